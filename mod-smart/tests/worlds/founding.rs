//! The first start of a group's members, in any order.

use std::time::Duration;

use mod_smart::certificate::{Vote, VoteKind};
use mod_smart::message::Propose;
use mod_smart::replica::Founding;
use mod_smart::{Digest, Epoch, InstanceId, Limits, Message, Regency, ReplicaId, View, Voters};

use crate::worlds::world::{GROUP, Key, SECOND, World, check_all_delivered, load, regency};

fn limits() -> Limits {
    Limits { batch_requests_max: 2, checkpoint_interval: 10, ..Limits::default() }
}

#[test]
fn a_new_group_whose_disks_are_all_empty_begins_in_its_first_regency() {
    for (n, seed) in [1, 2, 3, 4, 5, 7, 10].into_iter().flat_map(|n| (1..=10).map(move |seed| (n, seed))) {
        let mut world = World::empty(View::flat(GROUP, n).unwrap(), limits(), seed);
        for node in 0..n as u16 {
            let pause = world.random(50_000);
            world.run(Duration::from_micros(pause));
            world.start_silent(node);
        }
        // Those that begin first may vote before the last ones have asked everybody.
        load(&mut world, 1..=20);
        world.run(SECOND);
        check_all_delivered(&world, 20);
        for node in 0..n as u16 {
            assert!(!world.replica(node).is_silent());
            assert_eq!(regency(&world, node), Regency(0), "n = {n}, replica {node}");
        }
    }
}

/// A new group that is left with more than `f` non-voting members can never change its leader.
#[test]
fn a_new_group_begins_without_a_missing_member_which_joins_under_load() {
    for missing in 0..4 {
        let mut world = World::empty(View::flat(GROUP, 4).unwrap(), limits(), u64::from(missing));
        let present = || (0..4).filter(|node| *node != missing);
        present().for_each(|node| world.start_silent(node));
        load(&mut world, 1..=20);
        world.run(8 * SECOND);
        check_all_delivered(&world, 20);
        assert!(present().all(|node| !world.replica(node).is_silent() && regency(&world, node) >= Regency(1)));
        // A restart forgets who was heard, so the newcomer is not believed to be one.
        world.crash((missing + 2) % 4);
        world.restart((missing + 2) % 4);
        world.start_silent(missing);
        world.run(5 * SECOND);
        assert!(world.replica(missing).is_silent(), "an idle group has no checkpoint to stand on");
        load(&mut world, 21..=150);
        world.run(3 * SECOND);
        check_all_delivered(&world, 150);
        assert!(!world.replica(missing).is_silent(), "missing {missing}");
        world.crash((missing + 1) % 4);
        load(&mut world, 151..=160);
        world.run(5 * SECOND);
        check_all_delivered(&world, 160);
    }
}

/// Frontends admit a move by this threshold, and a channel whose new group cannot begin takes no correction.
#[test]
fn a_new_group_begins_exactly_if_its_running_members_are_a_founding_quorum() {
    let heavy = [ReplicaId(0), ReplicaId(1)].into_iter().collect();
    for view in [View::flat(GROUP, 6).unwrap(), View::weighted(GROUP, 1, 3, heavy).unwrap()] {
        for running in [view.n() - 2, view.n() - 1] {
            let present = view.replicas().take(running).collect();
            assert!(view.is_quorum(present));
            let mut world = World::empty(view.clone(), limits(), 3);
            (0..running as u16).for_each(|node| world.start_silent(node));
            load(&mut world, 1..=4);
            world.run(30 * SECOND);
            let has_begun = !world.delivered(0).is_empty();
            assert_eq!(has_begun, view.is_founding_quorum(present), "{running} of {view:?}");
        }
    }
}

#[test]
fn a_member_that_comes_for_the_first_time_speaks_at_once_though_the_group_has_begun() {
    let mut world = World::empty(View::flat(GROUP, 4).unwrap(), limits(), 8);
    (0..3).for_each(|node| world.start_silent(node));
    load(&mut world, 1..=20);
    world.run(5 * SECOND);
    let reigned = regency(&world, 0);
    world.start_silent(3);
    world.run(SECOND);
    assert!(!world.replica(3).is_silent(), "nobody has ever heard it");
    world.crash(1);
    load(&mut world, 21..=40);
    world.run(5 * SECOND);
    check_all_delivered(&world, 40);
    assert!(regency(&world, 3).0 <= reigned.0 + 1, "only the dead one can have been replaced");
    // From now on it is like any other: when its disk is lost it has something to forget.
    world.restart(1);
    world.wipe(3);
    world.start_silent(3);
    world.run(5 * SECOND);
    assert!(world.replica(3).is_silent());
}

/// Says to whoever asks that there was a past, and that the asker had a part in it.
fn claim_a_past(message: Message) -> Option<Message> {
    Some(match message {
        Message::ProbeReply(mut reply) => {
            reply.is_pristine = false;
            reply.is_stranger = false;
            reply.wants = Regency(1000);
            Message::ProbeReply(reply)
        }
        other => other,
    })
}

/// Without proofs a past is a claim like any other: the group begins in regency 1, where nothing can have been said; or
/// in the one after it, where a member came so late that the others wanted regency 1 already.
#[test]
fn a_new_group_whose_disks_are_all_empty_begins_though_an_adversary_claims_that_there_was_a_past() {
    for (adversary, seed) in (0..4).flat_map(|adversary| (1..=10).map(move |seed| (adversary, seed))) {
        let mut world = World::empty(View::flat(GROUP, 4).unwrap(), limits(), seed);
        world.nodes[usize::from(adversary)].lie = Some(claim_a_past);
        for node in 0..4 {
            let pause = world.random(50_000);
            world.run(Duration::from_micros(pause));
            world.start_silent(node);
        }
        let honest = || (0..4).filter(|node| *node != adversary);
        let has_begun = |world: &World| honest().all(|node| !world.replica(node).is_silent());
        assert!(world.run_until(2 * SECOND, has_begun), "adversary {adversary}, seed {seed}: nobody is waited for");
        load(&mut world, 1..=20);
        world.run(SECOND);
        check_all_delivered(&world, 20);
        for node in honest() {
            let begun_in = regency(&world, node);
            assert!((1..=2).contains(&begun_in.0), "adversary {adversary}, seed {seed}, replica {node}: {begun_in}");
        }
    }
}

/// Votes instead of asking, as if there were something to vote on.
fn vote_first(message: Message) -> Option<Message> {
    let Message::Probe(_) = message else { return Some(message) };
    let (instance, epoch, digest) = (InstanceId(1), Epoch(0), Digest([7; 32]));
    let vote = Vote { kind: VoteKind::Write, instance, epoch, digest };
    Some(Message::Vote(vote.sign(GROUP, ReplicaId(3), &Key::vote(ReplicaId(3)))))
}

/// Proposes instead of asking, in the regency that it leads.
fn propose_first(message: Message) -> Option<Message> {
    let Message::Probe(_) = message else { return Some(message) };
    Some(Message::Propose(Propose { instance: InstanceId(1), epoch: Epoch(0), requests: vec![Digest([7; 32])] }))
}

/// If a faulty member's early vote counted as a sign of a past, the others would stay non-voting for ever.
#[test]
fn a_new_group_whose_disks_are_all_empty_begins_though_an_adversary_speaks_before_everybody_else() {
    for (adversary, seed) in [0, 3].into_iter().flat_map(|adversary| (1..=10).map(move |seed| (adversary, seed))) {
        let mut world = World::empty(View::flat(GROUP, 4).unwrap(), limits(), seed);
        world.nodes[usize::from(adversary)].lie = Some(if adversary == 0 { propose_first } else { vote_first });
        world.start_silent(adversary);
        for node in (0..4).filter(|node| *node != adversary) {
            world.start_silent(node);
        }
        let has_begun =
            |world: &World| (0..4).filter(|node| *node != adversary).all(|node| !world.replica(node).is_silent());
        assert!(
            world.run_until(2 * SECOND, has_begun),
            "adversary {adversary}, seed {seed}: what an adversary says binds nobody"
        );
        load(&mut world, 1..=20);
        world.run(2 * SECOND);
        check_all_delivered(&world, 20);
    }
}

#[test]
fn an_adversary_that_calls_the_group_new_to_one_and_old_to_the_others_divides_nobody() {
    for seed in 1..=20 {
        let mut world = World::empty(View::flat(GROUP, 4).unwrap(), limits(), seed);
        world.cut = [1, 2].map(|peer| (ReplicaId(3), ReplicaId(peer))).into_iter().collect();
        (0..4).for_each(|node| world.start_silent(node));
        world.run(Duration::from_millis(50));
        assert!(!world.replica(0).is_silent(), "it is told that the group is new");
        assert!(world.replica(1).is_silent() && world.replica(2).is_silent());
        world.nodes[3].lie = Some(claim_a_past);
        world.cut.clear();
        // Replica 0 leads regency 0 and proposes at once.
        load(&mut world, 1..=20);
        world.run(2 * SECOND);
        check_all_delivered(&world, 20);
        for node in 0..3 {
            assert!(!world.replica(node).is_silent());
            assert!(regency(&world, node) <= Regency(1), "seed {seed}, replica {node}: {}", regency(&world, node));
        }
    }
}

#[test]
fn a_member_that_needed_a_regency_to_join_a_new_group_is_readmitted_at_once_after_losing_its_disk() {
    for seed in 1..=10 {
        let mut world = World::new(View::flat(GROUP, 4).unwrap(), limits(), seed);
        world.run(SECOND);
        let mut sequence = 0;
        for is_founding in [true, false] {
            world.wipe(3);
            world.start_silent(3);
            world.run(SECOND);
            if !is_founding {
                load(&mut world, sequence + 1..=sequence + 60);
                sequence += 60;
            }
            let votes = |world: &World| !world.replica(3).is_silent();
            assert!(world.run_until(15 * SECOND, votes), "seed {seed}, founding: {is_founding}");
            load(&mut world, sequence + 1..=sequence + 60);
            sequence += 60;
        }
        world.run(SECOND);
        check_all_delivered(&world, sequence as usize);
        assert_eq!(regency(&world, 0), Regency(2), "seed {seed}: one change for each");
    }
}

/// A member that has restarted no longer knows whom it has heard. Those that still wait for its reply must not be left
/// waiting for decisions that need their votes.
#[test]
fn a_new_group_begins_whenever_its_members_restart() {
    let views = [View::flat(GROUP, 4).unwrap(), View::crash_only(GROUP, 3).unwrap()];
    for (view, seed) in views.iter().flat_map(|view| (1..=150).map(move |seed| (view, seed))) {
        let (mut world, n) = (World::empty(view.clone(), limits(), seed), view.n() as u16);
        (0..n).for_each(|node| world.start_silent(node));
        // The first half hears everybody, and nobody of the second half hears the first.
        let deaf = (n / 2..n).flat_map(|to| (0..n / 2).map(move |from| (ReplicaId(from), ReplicaId(to))));
        let pause = world.random(3_000);
        world.run(Duration::from_micros(pause));
        world.cut = deaf.collect();
        load(&mut world, 1..=4);
        world.run(Duration::from_millis(50));
        (0..n).for_each(|node| world.crash(node));
        world.cut.clear();
        (0..n).for_each(|node| world.restart(node));
        load(&mut world, 1..=4);
        let has_begun = |world: &World| (0..n).all(|node| world.replica(node).delivered().0 > 0);
        assert!(world.run_until(30 * SECOND, has_begun), "{:?}, seed {seed}", view.fault_model());
    }
}

/// With weights two of four are a quorum, but a regency begins only with three.
#[test]
fn a_new_crash_only_group_with_weights_goes_on_although_its_first_voters_restart_and_change_the_leader() {
    let view = View::crash_only_weighted(GROUP, 1, 1, [ReplicaId(0)].into_iter().collect()).unwrap();
    let mut world = World::empty(view, limits(), 1);
    // Replicas 2 and 3 do not hear each other, so only 0 and 1 have all replies.
    world.cut = [(2, 3), (3, 2)].map(|(from, to)| (ReplicaId(from), ReplicaId(to))).into();
    (0..4).for_each(|node| world.start_silent(node));
    world.run(Duration::from_millis(50));
    assert_eq!([0, 1, 2, 3].map(|node| world.replica(node).is_silent()), [false, false, true, true]);
    load(&mut world, 1..=2);
    // Each of the two asks for another leader while the other is down.
    world.crash(0);
    load(&mut world, 3..=4);
    world.run(3 * SECOND);
    world.crash(1);
    world.restart(0);
    load(&mut world, 3..=4);
    world.run(3 * SECOND);
    world.restart(1);
    world.run(SECOND);
    for node in [2, 3] {
        world.crash(node);
        world.restart(node);
    }
    world.cut.clear();
    load(&mut world, 1..=8);
    let has_all = |world: &World| (0..4).all(|node| world.delivered(node).len() == 8);
    assert!(world.run_until(30 * SECOND, has_all), "{:?}", [0, 1, 2, 3].map(|node| world.replica(node).is_silent()));
    world.check_safety();
}

#[test]
fn a_group_that_is_known_to_have_begun_is_not_founded_again() {
    for (n, knowing) in [(4, 2), (4, 4), (3, 1)] {
        let mut world = World::empty(View::flat(GROUP, n).unwrap(), limits(), 5);
        for node in 0..n as u16 {
            world.start_knowing(node, if node < knowing { Founding::Past } else { Founding::Unknown });
        }
        world.run(30 * SECOND);
        assert!((0..n as u16).all(|node| world.replica(node).is_silent()), "{knowing} of {n}");
    }
}

#[test]
fn two_founders_of_three_begin_without_the_newcomer_which_votes_when_it_comes() {
    for newcomer in 0..3 {
        let mut world = World::empty(View::flat(GROUP, 3).unwrap(), limits(), u64::from(newcomer));
        let founders: Voters = (0..3).filter(|node| *node != newcomer).map(ReplicaId).collect();
        founders.iter().for_each(|node| world.start_knowing(node.0, Founding::By(founders)));
        load(&mut world, 1..=4);
        world.run(15 * SECOND);
        check_all_delivered(&world, 4);
        world.start_silent(newcomer);
        world.run(5 * SECOND);
        assert!(!world.replica(newcomer).is_silent() && !world.replica(newcomer).is_founder());
        assert!(founders.iter().all(|node| world.replica(node.0).is_founder()));
    }
}

/// The host acts on it a moment later, and a crash may come first.
#[test]
fn a_restart_makes_and_unmakes_no_founder() {
    let byzantine = [(1, 1), (4, 4), (4, 3), (7, 7), (7, 5)].map(|(n, founders)| (View::flat(GROUP, n), founders));
    for (view, founders) in byzantine.into_iter().chain([(View::crash_only(GROUP, 3), 3)]) {
        let view = view.unwrap();
        let n = view.n() as u16;
        let mut world = World::empty(view, limits(), u64::from(n));
        (0..founders).for_each(|node| world.start_silent(node));
        world.run(15 * SECOND);
        load(&mut world, 1..=4);
        world.run(5 * SECOND);
        (founders..n).for_each(|node| world.start_silent(node));
        world.run(15 * SECOND);
        check_all_delivered(&world, 4);
        for node in 0..n {
            assert_eq!(world.replica(node).is_founder(), node < founders, "{node} of {n}");
            world.crash(node);
            world.restart(node);
            assert_eq!(world.replica(node).is_founder(), node < founders, "{node} of {n}, restarted");
        }
    }
}

#[test]
fn a_founder_that_has_lost_its_disk_does_not_found_the_group_again_with_the_other_one() {
    let (mut world, founders) = (World::empty(View::flat(GROUP, 3).unwrap(), limits(), 1), Voters::from_bits(0b011));
    (0..2).for_each(|node| world.start_knowing(node, Founding::By(founders)));
    world.run(SECOND);
    world.wipe(0);
    world.start_knowing(0, Founding::By(founders));
    world.run(30 * SECOND);
    assert!(world.replica(0).is_silent());
}
