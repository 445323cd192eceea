//! A leader that delivers all the time, but not what the clients ask for.

use std::time::Duration;

use mod_smart::message::Propose;
use mod_smart::replica::StopReason;
use mod_smart::{Epoch, Message, Regency, Request, Sealed};

use super::{LIAR, STEP, empty, is_ordered, say, stranger};
use crate::worlds::world::{SECOND, World, regency};

/// The test speaks for the liar from here on.
fn led_by_the_liar() -> World {
    let mut world = World::flat(4, 1);
    world.submit(&World::hand_over(0, 0, LIAR.0));
    world.run(SECOND);
    assert_eq!(world.replica(0).leader(), LIAR);
    world.crash(LIAR.0);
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
    let mut world = led_by_the_liar();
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
    let mut world = led_by_the_liar();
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
    let mut world = led_by_the_liar();
    for first in (0..2_000).step_by(100) {
        let names: Vec<_> = (first..first + 100).map(stranger).collect();
        propose(&mut world, &names);
        say(&mut world, 0..3, &Message::Bodies(names));
        world.run(2 * STEP);
    }
    assert!(is_replaced(&world));
    assert!((0..3).any(|node| world.replica(node).last_stop_reason() == Some(StopReason::Overtaken)));
}
