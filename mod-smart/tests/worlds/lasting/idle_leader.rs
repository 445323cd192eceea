//! A leader that delivers all the time, but not what the clients ask for.

use std::time::Duration;

use mod_smart::limits::CLIENTS_MAX;
use mod_smart::message::Propose;
use mod_smart::replica::StopReason;
use mod_smart::{Client, Epoch, Message, Regency, ReplicaId, Request, Sealed};

use super::{ADVERSARY, STEP, empty, is_ordered, say, status, stranger, stranger_again};
use crate::kit::keys::request;
use crate::worlds::world::{Packet, SECOND, World, regency};

/// The test speaks for the adversary from here on.
fn led_by_the_adversary() -> World {
    let mut world = World::flat(4, 1);
    world.submit(&World::hand_over(0, 0, ADVERSARY.0));
    world.run(SECOND);
    assert_eq!(world.replica(0).leader(), ADVERSARY);
    world.crash(ADVERSARY.0);
    world
}

fn is_replaced(world: &World) -> bool {
    regency(world, 1) > Regency(3)
}

fn order(world: &mut World, requests: &[Sealed<Request>]) {
    say(world, 0..3, &Message::Bodies(requests.to_vec()));
    world.run(STEP / 3);
    propose(world, requests);
}

fn propose(world: &mut World, requests: &[Sealed<Request>]) {
    let (instance, requests) = (world.replica(0).delivered().next(), requests.iter().map(|it| it.digest()).collect());
    say(world, 0..3, &Message::Propose(Propose { instance, epoch: Epoch(3), requests }));
    world.run_until(10 * STEP, |world| (0..3).all(|node| world.replica(node).delivered() >= instance));
}

#[test]
fn a_leader_that_ends_each_pause_with_a_fresh_request_is_replaced() {
    let mut world = led_by_the_adversary();
    for round in 1..=5 {
        for sequence in 14 * round - 13..=14 * round {
            world.submit(&World::request(1, sequence));
            world.run(5 * STEP);
        }
        order(&mut world, &[empty(2, round)]);
        order(&mut world, &[World::request(1, round)]);
    }
    assert!(is_replaced(&world));
}

/// How long a request waits that these members hold, if the leader orders one of its own after each pause.
fn wait_behind_decoys(holders: &[u16], pause: Duration) -> Duration {
    let mut world = led_by_the_adversary();
    say(&mut world, 0..3, &Message::Bodies((1..=2_000).map(|sequence| empty(1, sequence)).collect()));
    world.run(STEP);
    let (victim, began) = (World::request(1, 1), world.now);
    world.submit_to(&victim, holders.iter().copied());
    for round in 1.. {
        if is_ordered(&world, &victim) || world.now > began.after(20 * SECOND) {
            break;
        }
        order(&mut world, &[empty(2, round)]);
        world.run_until(pause, |world| is_ordered(world, &victim));
    }
    Duration::from_nanos(world.now.0 - began.0)
}

#[test]
fn requests_of_the_leaders_making_postpone_no_deadline() {
    for (holders, pause) in [&[0, 1, 2][..], &[2]].into_iter().flat_map(|it| [(it, 4 * STEP), (it, 70 * STEP)]) {
        let wait = wait_behind_decoys(holders, pause);
        assert!(wait < 7 * SECOND, "{wait:?} at {holders:?}, with pauses of {pause:?}");
    }
}

#[test]
fn a_leader_with_ever_new_names_is_replaced() {
    let mut world = led_by_the_adversary();
    for first in (0..2_000).step_by(100) {
        let names: Vec<_> = (first..first + 100).map(stranger).collect();
        propose(&mut world, &names);
        say(&mut world, 0..3, &Message::Bodies(names));
        world.run(2 * STEP);
    }
    world.submit(&World::request(1, 1));
    world.run(5 * STEP);
    assert!(is_replaced(&world));
    assert!((0..3).any(|node| world.replica(node).last_stop_reason() == Some(StopReason::Overtaken)));
}

/// The adversary leads, and the table of clients holds only its names.
fn with_a_full_table() -> World {
    let mut world = led_by_the_adversary();
    order(&mut world, &(0..CLIENTS_MAX as u64).map(stranger).collect::<Vec<_>>());
    assert!(!is_replaced(&world));
    world
}

/// Supplies the bodies only after the proposal, when no share applies to them.
fn push_through(world: &mut World, requests: Vec<Sealed<Request>>) {
    propose(world, &requests);
    say(world, 0..3, &Message::Bodies(requests));
    world.run(5 * STEP);
}

#[test]
fn a_leader_that_keeps_all_its_names_active_is_replaced_once_that_ends_a_session() {
    let mut world = with_a_full_table();
    push_through(&mut world, (0..CLIENTS_MAX as u64).map(|name| stranger_again(name, 2)).collect());
    assert!(!is_replaced(&world), "they may be clients that have not reached the followers");
    order(&mut world, &[stranger(CLIENTS_MAX as u64)]);
    world.submit(&World::request(1, 1));
    world.run(5 * STEP);
    assert!(is_replaced(&world));
}

#[test]
fn a_leader_that_ends_the_sessions_of_members_instead_of_ordering_their_offers_is_replaced() {
    let mut world = with_a_full_table();
    for member in 0..3 {
        world.submit_to(&request(Client::Replica(ReplicaId(member)), 999, 1, "orphan"), [member]);
    }
    world.run(45 * STEP);
    order(&mut world, &[stranger(CLIENTS_MAX as u64)]);
    world.run(SECOND);
    assert!(is_replaced(&world));
}

#[test]
fn names_that_a_leader_leaves_behind_depose_no_successor() {
    let mut world = with_a_full_table();
    let names: Vec<_> = (2_000..4_000).map(stranger).collect();
    propose(&mut world, &names);
    say(&mut world, 0..3, &Message::Bodies(names[1..].to_vec()));
    for _ in 0..50 {
        world.run(10 * STEP);
        world.submit(&World::request(1, 1));
    }
    assert_eq!(regency(&world, 1), Regency(4));
}

#[test]
fn short_lags_postpone_no_deadline() {
    let (mut world, victim) = (led_by_the_adversary(), World::request(1, 1));
    world.submit(&victim);
    for round in (1..500).step_by(2) {
        // Each member hears of two decisions just before it has them.
        let ahead = Message::Status(status(3, world.replica(0).delivered().0 + 2));
        say(&mut world, 0..3, &ahead);
        (0..3).for_each(|to| world.post(ReplicaId(to), Packet::Bytes(ReplicaId((to + 1) % 3), ahead.encode())));
        (round..round + 2).for_each(|sequence| order(&mut world, &[empty(2, sequence)]));
        if is_ordered(&world, &victim) {
            return;
        }
    }
    panic!("it still waits");
}

#[test]
fn a_request_of_one_holder_does_not_wait_behind_what_the_leader_has_sent_before_it() {
    let (mut world, victim) = (led_by_the_adversary(), World::request(1, 1));
    let fillers: Vec<_> = (1..=4_000).map(|sequence| empty(1, sequence)).collect();
    say(&mut world, 0..2, &Message::Bodies([&fillers[..], std::slice::from_ref(&victim)].concat()));
    world.submit_to(&victim, [2]);
    // The leader orders fillers as fast as the others offer them.
    world.run(45 * STEP);
    for offered in fillers.chunks(400) {
        propose(&mut world, offered);
        world.run(40 * STEP);
    }
    assert!(is_ordered(&world, &victim));
}

#[test]
fn quick_instances_of_its_own_do_not_hide_a_leader_that_orders_only_the_offers() {
    let mut world = led_by_the_adversary();
    let backlog: Vec<_> = (1..=4_000).map(|sequence| World::request(1, sequence)).collect();
    backlog.iter().for_each(|request| world.submit(request));
    world.run(30 * STEP);
    let mut decoys = (1..).map(|sequence| empty(2, sequence));
    for offered in backlog.chunks(200).take(19) {
        let due = world.now.after(17 * STEP);
        while world.now < due {
            order(&mut world, decoys.next().as_slice());
        }
        propose(&mut world, offered);
    }
    assert!(is_replaced(&world));
    assert!((0..3).any(|node| world.replica(node).last_stop_reason() == Some(StopReason::Slow)));
}

#[test]
fn a_leader_that_does_little_for_a_backlog_does_not_postpone_the_verdict_by_that() {
    let mut world = led_by_the_adversary();
    let backlog: Vec<_> = (1..=4_000).map(|sequence| World::request(1, sequence)).collect();
    backlog.iter().for_each(|request| world.submit(request));
    for few in backlog.chunks(200).take(8) {
        world.run(70 * STEP);
        propose(&mut world, few);
    }
    assert!(is_replaced(&world));
}
