//! A leader that proposes before its journal is synced, and what its restart costs.

use std::assert_matches;
use std::time::Duration;

use mod_smart::message::Status;
use mod_smart::replica::StopReason;
use mod_smart::{Event, InstanceId, Limits, Message, Record, Regency, ReplicaId, View};

use crate::worlds::world::{GROUP, SECOND, World, check_all_delivered, check_no_reports, load, regency};

/// Far below the leader timeout.
const MOMENT: Duration = Duration::from_millis(50);

/// A group whose hosts send early proposals, and whose leader has just ordered three requests of client 1.
fn busy(view: View, limits: Limits) -> World {
    let mut world = World::new(view, limits, 3);
    world.proposes_early = true;
    load(&mut world, 1..=3);
    world.run(MOMENT);
    world
}

fn four() -> World {
    busy(View::flat(GROUP, 4).unwrap(), Limits::default())
}

/// Runs `step` while the leader's disk completes no commit, and restarts the leader.
fn forgetting(world: &mut World, step: impl FnOnce(&mut World)) {
    let sent = world.early_proposals;
    world.nodes[0].is_disk_stalled = true;
    step(world);
    assert!(world.early_proposals > sent, "nothing was proposed early");
    world.nodes[0].is_disk_stalled = false;
    world.restart(0);
}

/// The leader proposes a request that only these replicas get, and forgets both.
fn forget_a_proposal(world: &mut World, holders: &[u16]) {
    forgetting(world, |world| {
        world.submit_to(&World::request(2, 1), holders.iter().copied());
        world.run(Duration::from_millis(10));
    });
}

#[test]
fn only_the_first_proposal_after_a_pause_waits_for_its_record() {
    let mut world = four();
    assert_eq!(world.early_proposals, world.replica(0).delivered().0 - 1);
    world.run(2 * SECOND);
    load(&mut world, 4..=6);
    world.run(MOMENT);
    assert_eq!(world.early_proposals, world.replica(0).delivered().0 - 2);
    check_all_delivered(&world, 6);
    assert_eq!(regency(&world, 0), Regency(0));
}

#[test]
fn a_proposal_does_not_overtake_the_resignation() {
    let limits = Limits { instances_open_max: 4, batch_requests_max: 1, ..Limits::default() };
    let mut world = World::new(View::flat(GROUP, 4).unwrap(), limits, 1);
    world.proposes_early = true;
    (1..=4).for_each(|sequence| world.handle(ReplicaId(0), Event::Request(World::request(1, sequence))));
    let proposed = world.node(0).disk.journal.iter().filter(|record| matches!(record, Record::Proposed(_)));
    assert_eq!((proposed.count(), world.early_proposals), (4, 0), "its own WRITE has not come back");
}

#[test]
fn a_leader_that_forgot_a_proposal_and_its_body_is_replaced_at_once_and_not_accused() {
    for (n, window) in [(2, 1), (3, 1), (4, 1), (4, 4), (7, 2)] {
        let mut world = busy(View::flat(GROUP, n).unwrap(), Limits { instances_open_max: window, ..Limits::default() });
        forget_a_proposal(&mut world, &[0]);
        world.submit(&World::request(3, 1));
        world.run(MOMENT);
        check_all_delivered(&world, 4);
        check_no_reports(&world);
        assert_eq!(regency(&world, 1), Regency(1));
        assert_eq!(world.replica(0).last_stop_reason(), Some(StopReason::Resigned));
    }
}

#[test]
fn a_leader_that_forgot_whole_decisions_fetches_them() {
    let mut world = busy(View::flat(GROUP, 4).unwrap(), Limits { tentative: true, ..Limits::default() });
    let before = world.replica(0).delivered();
    forgetting(&mut world, |world| {
        load(world, 4..=9);
        world.run(MOMENT);
        assert!(world.replica(1).delivered() > InstanceId(before.0 + 1));
    });
    assert_eq!(world.replica(0).delivered(), before);
    world.submit(&World::request(2, 1));
    world.run(SECOND);
    check_all_delivered(&world, 10);
    world.check_finality();
    check_no_reports(&world);
    assert_eq!(regency(&world, 0), Regency(1));
}

#[test]
fn a_group_that_loses_power_under_load_orders_again_without_a_timeout() {
    let mut world = four();
    forget_a_proposal(&mut world, &[0, 1, 2]);
    (1..4).for_each(|node| world.restart(node));
    world.submit(&World::request(3, 1));
    world.run(MOMENT);
    check_all_delivered(&world, 5);
    check_no_reports(&world);
}

#[test]
fn the_restart_of_an_idle_leader_or_of_a_follower_costs_no_leader_change() {
    for (node, pause) in [(0, 2 * SECOND), (1, Duration::ZERO)] {
        let mut world = four();
        world.run(pause);
        world.restart(node);
        load(&mut world, 4..=6);
        world.run(MOMENT);
        check_all_delivered(&world, 6);
        assert_eq!(regency(&world, 2), Regency(0));
    }
}

#[test]
fn a_leader_that_was_replaced_while_it_was_away_changes_nothing_and_names_that_reason() {
    let mut world = four();
    world.crash(0);
    load(&mut world, 4..=6);
    world.run(SECOND);
    world.restart(0);
    world.run(SECOND);
    check_all_delivered(&world, 6);
    assert_eq!((regency(&world, 0), world.replica(0).last_stop_reason()), (Regency(1), Some(StopReason::Shown)));
}

/// Earlier releases take the resignation for the STOP of one replica.
#[test]
fn followers_that_know_no_resignation_replace_the_leader_after_their_timeout() {
    let mut world = four();
    world.nodes[0].lie = Some(|message| match message {
        Message::Status(status) if status.regency == Regency(0) => {
            Some(Message::Status(Status { is_synced: true, ..status }))
        }
        other => Some(other),
    });
    forget_a_proposal(&mut world, &[0]);
    // Longer than an ordinary STOP lasts, and across another restart.
    world.run(30 * SECOND);
    world.restart(0);
    world.run(MOMENT);
    assert_eq!(regency(&world, 1), Regency(0), "an ordinary STOP of the leader moves nobody");
    world.submit(&World::request(3, 1));
    world.run(SECOND);
    check_all_delivered(&world, 4);
    check_no_reports(&world);
}

#[test]
fn the_resignation_outlives_the_truncation_of_the_journal() {
    let mut world = busy(View::flat(GROUP, 4).unwrap(), Limits { checkpoint_interval: 4, ..Limits::default() });
    load(&mut world, 4..=60);
    world.run(MOMENT);
    assert_matches!(world.node(0).disk.journal[0], Record::Mark(_));
    forget_a_proposal(&mut world, &[0]);
    world.submit(&World::request(3, 1));
    world.run(MOMENT);
    check_all_delivered(&world, 61);
    check_no_reports(&world);
}

#[test]
fn the_resignation_outlives_the_expiry_of_a_stop() {
    let limits = Limits { request_timeout_max: SECOND / 2, status_interval: 5 * SECOND, ..Limits::default() };
    let mut world = busy(View::flat(GROUP, 4).unwrap(), limits);
    world.handle(ReplicaId(0), Event::HandOver { regency: Regency(0), to: ReplicaId(2) });
    world.run(2 * SECOND);
    assert_eq!(regency(&world, 0), Regency(0), "nobody joined");
    forget_a_proposal(&mut world, &[0]);
    world.submit(&World::request(3, 1));
    world.run(MOMENT);
    check_all_delivered(&world, 4);
    check_no_reports(&world);
}

#[test]
fn a_crash_only_group_and_a_group_of_one_propose_nothing_early() {
    for view in [View::crash_only(GROUP, 3).unwrap(), View::flat(GROUP, 1).unwrap()] {
        let mut world = busy(view, Limits::default());
        world.restart(0);
        load(&mut world, 4..=6);
        world.run(MOMENT);
        check_all_delivered(&world, 6);
        assert_eq!((world.early_proposals, regency(&world, 0)), (0, Regency(0)));
    }
}
