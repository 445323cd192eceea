//! A follower brings requests of its own making, under a correct leader.

use mod_smart::id::Sponsor;
use mod_smart::limits::CLIENTS_MAX;
use mod_smart::{Answer, Client, Event, Limits, Message, Regency, ReplicaId, Request, Sealed, View};

use super::{ADVERSARY, STEP, empty, is_ordered, say, stranger, stranger_again};
use crate::kit::keys::request;
use crate::worlds::world::{GROUP, SECOND, World, regency};

fn with_limits(limits: Limits) -> World {
    World::new(View::flat(GROUP, 4).unwrap(), limits, 1)
}

/// Fills the table of clients, and gives the number of the next new name.
fn fill_the_table(world: &mut World) -> u64 {
    say(world, 0..3, &Message::Bodies((0..CLIENTS_MAX as u64).map(stranger).collect()));
    world.run(SECOND);
    CLIENTS_MAX as u64
}

#[test]
fn ever_new_names_end_no_session_of_a_client_that_pauses_for_seconds() {
    let mut world = World::flat(4, 1);
    let mut name = fill_the_table(&mut world);
    for sequence in 1..=3 {
        let request = World::request_in_session(1, 1_000 + 100 * CLIENTS_MAX as u64, sequence);
        world.submit(&request);
        for _ in 0..300 {
            say(&mut world, 0..3, &Message::Bodies((name..name + 5).map(stranger).collect()));
            name += 5;
            world.run(STEP);
        }
        assert!(is_ordered(&world, &request), "request {sequence}");
    }
    assert_eq!(regency(&world, 0), Regency(0));
}

#[test]
fn names_that_only_the_followers_are_given_depose_no_leader() {
    let mut world = World::flat(4, 1);
    let first = fill_the_table(&mut world);
    for name in (first..).step_by(10).take(1_000) {
        say(&mut world, [1], &Message::Bodies((name..name + 5).map(stranger).collect()));
        say(&mut world, [2], &Message::Bodies((name + 5..name + 10).map(stranger).collect()));
        world.run(STEP);
    }
    assert_eq!([1, 2].map(|node| world.replica(node).last_stop_reason()), [None; 2]);
    assert!(world.delivered(0).len() < CLIENTS_MAX + 200, "they are passed on slowly");
}

#[test]
fn a_member_cannot_fill_the_pool() {
    let limits = Limits {
        pending_bytes_max: 12 << 20,
        fetched_bytes_reserve: 2 << 20,
        batch_bytes_max: 1 << 20,
        ..Limits::default()
    };
    let mut world = with_limits(limits);
    world.crash(0);
    for session in 1..=3 {
        say(&mut world, [1], &Message::Bodies((1..=4_000).map(|sequence| empty(session, sequence)).collect()));
    }
    world.run(STEP);
    world.submit_to(&World::request(1, 1), [1]);
    world.run(STEP);
    assert_eq!(world.answers.last().map(|(.., answer)| *answer), Some(Answer::Held));
}

#[test]
fn many_names_of_one_member_take_one_turn_in_a_batch() {
    let mut world = with_limits(Limits { batch_requests_max: 16, ..Limits::default() });
    say(&mut world, 0..3, &Message::Bodies((0..900).map(stranger).collect()));
    world.run(STEP);
    let requests: Vec<_> = (1..=30).map(|sequence| World::request(1, sequence)).collect();
    requests.iter().for_each(|request| world.submit(request));
    let before = world.replica(0).delivered();
    assert!(world.run_until(SECOND, |world| is_ordered(world, &requests[29])));
    assert!(world.replica(0).delivered().0 <= before.0 + 6);
}

#[test]
fn a_busy_leader_is_not_deposed_for_what_only_its_followers_hold() {
    let mut world = with_limits(Limits { batch_requests_max: 4, ..Limits::default() });
    for (client, sequence) in (10..110).flat_map(|client| (1..=30).map(move |sequence| (client, sequence))) {
        world.submit_to(&World::request(client, sequence), [0]);
    }
    let theirs: Vec<_> = (1..=8).map(|sequence| World::request(1, sequence)).collect();
    theirs.iter().for_each(|request| world.submit_to(request, [1, 2]));
    assert!(world.run_until(SECOND, |world| theirs.iter().all(|request| is_ordered(world, request))));
    assert!(world.replica(0).pending().0 > 1_000, "it is still busy");
    assert!((0..4).all(|node| world.replica(node).last_stop_reason().is_none()));
}

#[test]
fn a_member_that_keeps_its_names_active_does_not_make_a_busy_client_the_next_to_be_evicted() {
    let mut world = World::flat(4, 1);
    let names = fill_the_table(&mut world);
    for round in 1..=4 {
        let request = World::request_in_session(1, 1_000 + 100 * names, round);
        world.submit(&request);
        world.run(10 * STEP);
        assert!(is_ordered(&world, &request), "request {round}");
        say(&mut world, 0..3, &Message::Bodies((1..names).map(|name| stranger_again(name, 1 + round)).collect()));
        world.run(10 * STEP);
        say(&mut world, 0..3, &Message::Bodies(vec![stranger(names + round)]));
        world.run(10 * STEP);
    }
}

#[test]
fn clients_that_do_not_reach_a_busy_leader_wait_for_no_ration_of_names() {
    let mut world = World::flat(4, 1);
    fill_the_table(&mut world);
    let stranded: Vec<_> = (1..=150).map(|name| stranger_again(name, 2)).collect();
    stranded.iter().for_each(|request| world.submit_to(request, 1..4));
    for sequence in 2..700 {
        world.submit(&stranger_again(0, sequence));
        world.run(STEP);
    }
    assert!(stranded.iter().all(|request| is_ordered(&world, request)));
}

#[test]
fn large_requests_of_a_member_take_at_most_every_second_batch() {
    let mut world = with_limits(Limits { batch_bytes_max: 10_000, ..Limits::default() });
    let large = |sequence| request(Client::Replica(ADVERSARY), 1, sequence, "x".repeat(9_700));
    say(&mut world, 0..3, &Message::Bodies((1..=100).map(large).collect()));
    let requests: Vec<_> = (1..=100).map(|sequence| World::request(1, sequence)).collect();
    requests.iter().for_each(|request| world.submit(request));
    assert!(world.run_until(SECOND, |world| requests.iter().all(|request| is_ordered(world, request))));
    assert!(world.replica(0).delivered().0 <= 8, "{}", world.replica(0).delivered());
}

/// Submits in a frontend's session with each correct replica.
fn submit_through(sponsor: &str, world: &mut World, requests: impl IntoIterator<Item = Sealed<Request>>) {
    for request in requests {
        let request = request.sponsored_by(Sponsor::named([sponsor]));
        (0..3).for_each(|node| world.handle(ReplicaId(node), Event::Request(request.clone())));
    }
}

fn with_a_small_pool() -> World {
    with_limits(Limits { pending_bytes_max: 3 << 18, fetched_bytes_reserve: 1 << 18, ..Limits::default() })
}

fn is_held_at_once(world: &mut World) -> bool {
    submit_through("correct", world, [World::request(1, 1)]);
    world.run(STEP);
    world.held.contains_key(&World::request(1, 1).digest())
}

#[test]
fn the_sessions_of_one_sponsor_cannot_fill_the_pool() {
    let mut world = with_a_small_pool();
    submit_through("liar", &mut world, (0..600).map(stranger));
    assert!(is_held_at_once(&mut world));
}

#[test]
fn a_member_gains_no_quota_by_submitting_what_it_has_brought() {
    let mut world = with_a_small_pool();
    for request in (1..=600).map(|sequence| stranger_again(0, sequence)) {
        let brought = Message::Bodies(vec![request.clone()]).loop_back(ADVERSARY);
        (0..3).for_each(|node| world.handle(ReplicaId(node), Event::Message(brought.clone())));
        submit_through("liar", &mut world, [request]);
    }
    assert!(is_held_at_once(&mut world));
}

#[test]
fn the_sessions_of_one_sponsor_take_a_few_turns_in_a_batch_even_if_it_submits_the_others_requests_first() {
    let mut world = with_limits(Limits { batch_requests_max: 16, ..Limits::default() });
    let requests: Vec<_> = (1..=30).map(|sequence| World::request(1, sequence)).collect();
    submit_through("liar", &mut world, (0..900).map(stranger).chain(requests.clone()));
    submit_through("correct", &mut world, requests.clone());
    assert!(world.run_until(SECOND, |world| is_ordered(world, &requests[29])));
    assert!(world.replica(0).delivered().0 <= 8, "{}", world.replica(0).delivered());
    assert!(world.run_until(SECOND, |world| world.delivered(0).len() == 930), "every promise is kept");
}
