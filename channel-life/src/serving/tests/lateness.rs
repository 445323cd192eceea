//! What a late node says and does, when it is the only one and when all members are as late.

use mod_smart::InstanceId;

use super::World;
use crate::serving::Heights;

/// One second in which all members are alike. They cut 200 blocks if they serve, and certify 100.
fn saturate(world: &mut World) -> String {
    let serves = world.monitor.verdict().takes_envelopes();
    let stored = world.heights.stored + 200 * u64::from(serves);
    let certified = stored.min(world.heights.certified + 100);
    world.heights = Heights { cut: stored, stored, certified, ..world.heights };
    for id in 1..=4 {
        world.has_blocks(id, &[(stored - 1, 1)]);
        world.says(id, |it| it.unserved = it.channels.iter().filter(|_| !serves).cloned().collect());
    }
    world.after(1)
}

#[test]
fn a_saturated_group_refuses_envelopes_only_while_it_has_blocks_to_certify() {
    let mut world = World::serving();
    let states: Vec<String> = (0..240).map(|_| saturate(&mut world)).collect();
    assert!(states.iter().all(|state| state == "serving" || state == "waiting behind"), "{states:?}");
    let pauses: Vec<usize> = states.split(|state| state == "serving").map(<[_]>::len).filter(|it| *it > 0).collect();
    assert!(pauses.len() > 1 && pauses.iter().all(|seconds| *seconds <= 30), "{pauses:?}");
    assert_eq!(world.heights.certified, 10 + 100 * 240, "certification never lacks work");
}

#[test]
fn a_node_that_is_as_late_as_the_others_names_the_stage_and_the_load() {
    let stages: [(fn(&mut World), _, _); 3] = [
        (|world| world.group.delivered = InstanceId(30), 15, "executing"),
        (|world| world.heights.cut = 11, 15, "storing"),
        (|world| (0..35).for_each(|_| _ = saturate(world)), 0, "signatures"),
    ];
    for (make_late, seconds, stage) in stages {
        let mut world = World::serving();
        make_late(&mut world);
        assert_eq!(world.after(seconds), "waiting behind");
        let verdict = world.monitor.verdict().to_string();
        assert!(verdict.contains(stage) && verdict.contains("reduce the load"), "{verdict}");
        assert!(!verdict.contains("behind the others"), "{verdict}");
    }
}

/// The others have 31 blocks, and this node gets no decisions.
fn left_behind() -> World {
    let mut world = World::serving();
    (2..=4).for_each(|id| world.has_blocks(id, &[(30, 1)]));
    world.group.believed = InstanceId(30);
    world
}

/// Whether readers of a channel without an election timeout are sent away after so many more seconds.
fn sends_away_after(world: &mut World, seconds: u32) -> bool {
    world.after(seconds);
    world.monitor.sends_readers_away(world.now, None)
}

#[test]
fn a_node_that_stays_behind_serving_members_sends_its_readers_away_on_type_bft_too() {
    let mut world = left_behind();
    assert_eq!([40, 5, 600].map(|seconds| sends_away_after(&mut world, seconds)), [false, true, true]);
    world.group.executed = InstanceId(30);
    world.heights = Heights { cut: 31, stored: 31, certified: 31, ..world.heights };
    assert!(!sends_away_after(&mut world, 0));
}

#[test]
fn readers_of_type_bft_stay_while_too_few_other_members_serve() {
    let mut world = left_behind();
    (3..=4).for_each(|id| world.says(id, |it| it.unserved.clone_from(&it.channels)));
    assert!(!sends_away_after(&mut world, 600));
}
