//! Leaders that are dead or non-voting when their turn comes are passed over, and no others.

use std::ops::Range;
use std::time::Duration;

use mod_smart::message::Status;
use mod_smart::replica::StopReason;
use mod_smart::{InstanceId, Limits, Message, Regency, ReplicaId, View, Voters};

use crate::worlds::world::{
    GROUP, Packet, SECOND, World, check_all_delivered, check_no_reports, load, regency, submit,
};

#[test]
fn dead_leaders_in_a_row_cost_one_timeout() {
    let first = |count: u16| (0..count).map(ReplicaId).collect::<Voters>();
    for (view, dead) in [
        (View::flat(GROUP, 7), 2),
        (View::flat(GROUP, 10), 3),
        (View::flat(GROUP, 13), 4),
        (View::weighted(GROUP, 2, 1, first(4)), 2),
        (View::crash_only(GROUP, 5), 2),
        (View::crash_only(GROUP, 7), 3),
        (View::crash_only_weighted(GROUP, 2, 1, first(2)), 2),
    ] {
        for seed in 1..=4 {
            let mut world = busy(view.clone().unwrap(), seed);
            (0..dead).for_each(|node| world.crash(node));
            let pause = pause_until_delivered(&mut world, dead);
            assert!(pause < TIMEOUT + SLACK, "{pause:?}, seed {seed}, {view:?}");
            assert_eq!(regency(&world, dead), Regency(dead.into()));
            assert!(was_passed_over(&world));
            world.run(SECOND);
            check_all_delivered(&world, REQUESTS + 1);
            check_no_reports(&world);
        }
    }
}

#[test]
fn a_request_whose_offer_was_lost_is_ordered_in_an_idle_group() {
    for has_new_links in [true, false] {
        let mut world = World::flat(4, 1);
        world.cut.extend((0..3).map(|other| (ReplicaId(3), ReplicaId(other))));
        world.submit_to(&World::request(1, 1), [3]);
        world.run(3 * SECOND);
        world.cut.clear();
        if has_new_links {
            (0..3).for_each(|other| world.handle(ReplicaId(3), mod_smart::Event::Connected(ReplicaId(other))));
        }
        let limit = if has_new_links { SECOND } else { 3 * world.limits.request_timeout_max };
        assert!(world.run_until(limit, |world| world.delivered(0).len() == 1), "new links: {has_new_links}");
    }
}

#[test]
fn an_idle_replica_tests_a_silent_leader_once_and_only_if_a_quorum_could_replace_it() {
    let testers = |world: &mut World| -> Vec<usize> {
        let now = world.now;
        let replicas = world.nodes.iter_mut().enumerate().filter_map(|(at, node)| Some((at, node.replica.as_mut()?)));
        replicas.filter_map(|(at, replica)| replica.take_leader_test(now).then_some(at)).collect()
    };
    let mut world = busy(View::flat(GROUP, 4).unwrap(), 1);
    world.run(10 * SECOND);
    assert_eq!(testers(&mut world), [0; 0]);
    deafen(&mut world, 3..4, 0);
    for expected in [&[][..], &[3], &[]] {
        world.run(4 * SECOND);
        assert_eq!(testers(&mut world), expected);
    }
    world.cut.clear();
    world.run(SECOND);
    world.crash(0);
    world.crash(1);
    world.run(10 * SECOND);
    assert_eq!(testers(&mut world), [0; 0], "no quorum runs");
    world.restart(1);
    world.run(SECOND);
    assert_eq!(testers(&mut world), [2, 3], "the restarted one has not listened for long enough");
}

#[test]
fn a_successor_that_dies_a_little_later_is_passed_over_when_it_has_been_silent_for_long_enough() {
    let mut world = busy(View::flat(GROUP, 7).unwrap(), 1);
    world.crash(0);
    submit(&mut world, 100..=100);
    // It has just offered the request.
    world.run(TIMEOUT / 2 + SLACK);
    world.crash(1);
    assert!(world.run_until(TIMEOUT, |world| world.delivered(2).len() > REQUESTS));
    assert!(was_passed_over(&world));
}

#[test]
fn a_dead_successor_is_passed_over_though_its_old_stop_has_not_expired() {
    let mut world = busy(View::flat(GROUP, 7).unwrap(), 1);
    (0..2).for_each(|node| world.crash(node));
    for node in 2..7 {
        world.post(ReplicaId(node), Packet::Bytes(ReplicaId(1), Message::Stop(Regency(1)).encode()));
    }
    let pause = pause_until_delivered(&mut world, 2);
    assert!(pause < TIMEOUT + SLACK, "{pause:?}");
}

#[test]
fn a_successor_that_says_that_it_is_non_voting_is_passed_over() {
    let mut world = busy(View::flat(GROUP, 7).unwrap(), 1);
    world.wipe(1);
    world.start_silent(1);
    world.run(SECOND);
    world.crash(0);
    let pause = pause_until_delivered(&mut world, 2);
    assert!(world.replica(1).is_silent() && pause < TIMEOUT + SLACK, "{pause:?}");
    assert_eq!(regency(&world, 2), Regency(2));
}

/// Replica 1 has asked for its regency, and then sends nothing for longer than it takes to be reported.
#[test]
fn a_slow_successor_that_took_part_in_the_change_gets_its_whole_timeout() {
    let mut world = busy(View::flat(GROUP, 7).unwrap(), 1);
    world.crash(0);
    world.nodes[1].lie = Some(|message| (!matches!(message, Message::Sync(_))).then_some(message));
    submit(&mut world, 100..=100);
    assert!(world.run_until(2 * TIMEOUT, |world| (1..7).all(|node| regency(world, node) == Regency(1))));
    deafen(&mut world, 2..7, 1);
    world.run(TIMEOUT - SLACK);
    assert!((2..7).all(|node| regency(&world, node) == Regency(1)));
}

/// The faulty replicas 0 and 6 ask for regency 2, or report leader 1, in the hope that the deaf ones tip the scale.
#[test]
fn faulty_replicas_and_those_with_a_bad_link_do_not_pass_over_a_leader_that_the_others_hear() {
    for (deaf, wants, seed) in [(2..3, 2, 1), (2..3, 0, 2), (2..4, 2, 3), (2..4, 0, 4)] {
        let mut world = busy(View::flat(GROUP, 7).unwrap(), seed);
        deafen(&mut world, deaf.clone(), 1);
        world.run(SECOND);
        await_sync_of_1_among_adversaries(&mut world, wants);
        assert!((1..6).all(|node| regency(&world, node) == Regency(1)), "{deaf:?}, {wants}");
    }
}

/// Nobody can know of a silence before its own start.
#[test]
fn replicas_that_have_just_restarted_report_nobody() {
    let mut world = busy(View::flat(GROUP, 7).unwrap(), 1);
    world.run(SECOND);
    deafen(&mut world, 2..6, 1);
    for node in 2..6 {
        world.crash(node);
        world.restart(node);
    }
    await_sync_of_1_among_adversaries(&mut world, 0);
    assert!((1..6).all(|node| regency(&world, node) == Regency(1)));
}

/// Replica 1 reaches only replica 6 and so cannot lead. With 6 missing, the reports are no quorum.
#[test]
fn replicas_that_differ_in_their_suspicions_fall_back_on_the_timeout() {
    let mut world = busy(View::flat(GROUP, 7).unwrap(), 1);
    deafen(&mut world, 2..6, 1);
    world.cut.extend((2..7).map(|node| (ReplicaId(node), ReplicaId(1))));
    world.crash(0);
    let pause = pause_until_delivered(&mut world, 2);
    assert!(pause > 2 * TIMEOUT && pause < 2 * TIMEOUT + SLACK, "{pause:?}");
    assert_eq!(regency(&world, 2), Regency(2));
}

/// Replicas come back and others die, so that four leaders are absent with no delivery in between.
#[test]
fn no_more_than_f_leaders_are_passed_over_between_two_deliveries() {
    let mut world = busy(View::flat(GROUP, 10).unwrap(), 1);
    [1, 2, 4].into_iter().for_each(|node| world.crash(node));
    let mute: fn(Message) -> _ =
        |message| (!matches!(message, Message::Propose(_) | Message::Sync(_))).then_some(message);
    (world.nodes[0].lie, world.nodes[3].lie) = (Some(mute), Some(mute));
    submit(&mut world, 100..=100);
    assert!(world.run_until(2 * TIMEOUT, |world| regency(world, 9) == Regency(3)));
    // Leaders 1 and 2 were passed over, 3 times out, and 4 is the third to be passed over.
    world.restart(1);
    world.crash(5);
    assert!(world.run_until(2 * TIMEOUT, |world| regency(world, 9) == Regency(5)));
    let entered = world.now;
    assert!(world.run_until(10 * TIMEOUT, |world| regency(world, 9) == Regency(6)));
    assert!(world.now > entered.after(TIMEOUT), "leader 5 gets its timeout, which has doubled once");
}

/// A group that has delivered until a moment ago.
fn busy(view: View, seed: u64) -> World {
    let mut world = World::new(view, Limits::default(), seed);
    world.run(SECOND + Duration::from_millis(113 * seed));
    load(&mut world, 1..=REQUESTS as u64);
    world.run(Duration::from_millis(20));
    world
}

/// How long one more request takes to this replica's application.
fn pause_until_delivered(world: &mut World, node: u16) -> Duration {
    let since = world.now;
    submit(world, 100..=100);
    assert!(world.run_until(20 * SECOND, |world| world.delivered(node).len() > REQUESTS));
    Duration::from_nanos(world.now.0 - since.0)
}

fn was_passed_over(world: &World) -> bool {
    let mut replicas = world.nodes.iter().filter_map(|node| node.replica.as_ref());
    replicas.any(|replica| replica.last_stop_reason() == Some(StopReason::Absent))
}

fn deafen(world: &mut World, nodes: Range<u16>, to: u16) {
    world.cut.extend(nodes.map(|node| (ReplicaId(to), ReplicaId(node))));
}

/// Takes the correct replicas 1 to 5 into regency 1 by the resignation of replica 0, and keeps them waiting there for
/// half a timeout. Meanwhile replicas 0 and 6 send STATUS with this wish.
fn await_sync_of_1_among_adversaries(world: &mut World, wants: u64) {
    world.crash(0);
    world.crash(6);
    world.nodes[1].lie = Some(|message| (!matches!(message, Message::Sync(_))).then_some(message));
    for (regency, wants) in [(0, 1), (1, wants)] {
        let status = Status {
            regency: Regency(regency),
            delivered: InstanceId(0),
            is_proposed: false,
            is_synced: false,
            wants: Regency(wants),
            is_silent: false,
            accept_time: 0,
            stable: InstanceId(0),
        };
        for (adversary, to) in [0, 6].into_iter().flat_map(|adversary| (1..6).map(move |to| (adversary, to))) {
            world.post(ReplicaId(to), Packet::Bytes(ReplicaId(adversary), Message::Status(status).encode()));
        }
        world.run(TIMEOUT / 4);
    }
}

const REQUESTS: usize = 3;

/// Twice the default request timeout: after that long a replica sends STOP.
const TIMEOUT: Duration = Duration::from_millis(800);

/// Enough for the messages of some leader changes and a decision.
const SLACK: Duration = Duration::from_millis(60);
