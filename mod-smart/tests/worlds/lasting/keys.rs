//! One key of the library has many callers, each with a name of its own.

use std::ops::Range;

use mod_smart::id::Sponsor;
use mod_smart::{Answer, Event, Limits, ReplicaId, Request, Sealed, View};

use super::{STEP, is_ordered, stranger, stranger_again};
use crate::worlds::world::{GROUP, SECOND, World};

const BUSY_KEY: u8 = 1;
const OTHER_KEY: u8 = 2;

/// Limits whose pool has capacity for fewer than 500 empty requests.
fn small_pool() -> Limits {
    Limits { pending_bytes_max: 3 << 18, fetched_bytes_reserve: 1 << 18, ..Limits::default() }
}

fn service(limits: Limits) -> World {
    World::new(View::flat(GROUP, 4).unwrap(), limits, 1)
}

/// Submits as the library's sessions with this key do.
fn submit(key: u8, world: &mut World, nodes: Range<u16>, requests: impl IntoIterator<Item = Sealed<Request>>) {
    for request in requests {
        let request = request.sponsored_by(Sponsor::of_key([key; 32]));
        nodes.clone().for_each(|node| world.handle(ReplicaId(node), Event::Request(request.clone())));
    }
}

#[test]
fn the_callers_of_one_key_cannot_fill_the_pool() {
    let (mut world, request) = (service(small_pool()), World::request(1, 1));
    submit(BUSY_KEY, &mut world, 0..4, (0..1_000).map(stranger));
    submit(OTHER_KEY, &mut world, 0..4, [request.clone()]);
    assert!(world.run_until(SECOND, |world| is_ordered(world, &request)));
}

#[test]
fn each_caller_of_a_key_has_a_turn_in_a_batch() {
    let mut world = service(Limits { batch_requests_max: 16, ..Limits::default() });
    submit(OTHER_KEY, &mut world, 0..4, (1..=300).map(|sequence| World::request(1, sequence)));
    let calls: Vec<_> = (0..60).map(stranger).collect();
    submit(BUSY_KEY, &mut world, 0..4, calls.clone());
    assert!(world.run_until(SECOND, |world| calls.iter().all(|call| is_ordered(world, call))));
    assert!(world.replica(1).delivered().0 <= 8, "{}", world.replica(1).delivered());
}

#[test]
fn a_leader_at_which_a_key_has_used_its_share_is_not_deposed_for_what_its_followers_hold_of_that_key() {
    let (mut world, request) = (service(Limits { batch_requests_max: 4, ..small_pool() }), World::request(1, 1));
    let mut flood = (0..10_000).map(|number| stranger_again(number % 100, 1 + number / 100));
    submit(BUSY_KEY, &mut world, 0..1, flood.by_ref().take(1_000));
    submit(BUSY_KEY, &mut world, 0..4, [request.clone()]);
    for _ in 0..150 {
        world.run(STEP);
        submit(BUSY_KEY, &mut world, 0..1, flood.by_ref().take(30));
    }
    assert!(world.answers.contains(&(ReplicaId(0), request.value().id, Answer::Overloaded)));
    assert!(is_ordered(&world, &request));
    assert!((0..4).all(|node| world.replica(node).last_stop_reason().is_none()));
}
