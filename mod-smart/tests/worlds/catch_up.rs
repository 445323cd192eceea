//! Catch-up with replies that take longer than a fetch interval.

use std::time::Duration;

use mod_smart::message::Status;
use mod_smart::{Client, FrontendId, InstanceId, Limits, Message, ReplicaId, View};

use crate::kit::keys::request;
use crate::worlds::world::{GROUP, Packet, SECOND, World, check_all_delivered, load_every};

const LAGGARD: u16 = 2;
const ADVERSARY: ReplicaId = ReplicaId(3);

/// A group whose laggard is down, and has missed `decisions` decisions of `bytes` bytes each. The others' logs have
/// them all.
fn world_with_laggard(decisions: u64, bytes: usize) -> World {
    let limits = Limits { batch_requests_max: 1, checkpoint_interval: 10_000, ..Limits::default() };
    let mut world = World::new(View::flat(GROUP, 4).unwrap(), limits, 1);
    world.crash(LAGGARD);
    for sequence in 1..=decisions {
        world.submit(&request(Client::Frontend(FrontendId([9; 32])), 1, sequence, vec![7_u8; bytes]));
        world.run(Duration::from_millis(10));
    }
    world.run(SECOND);
    world
}

#[test]
fn a_laggard_gets_more_than_half_of_what_its_slow_link_carries() {
    // Twelve replies, each of which takes a third of a second.
    let mut world = world_with_laggard(240, 64 << 10);
    world.nodes[usize::from(LAGGARD)].downlink = Some(4_000_000);
    world.restart(LAGGARD);
    world.run(7 * SECOND);
    check_all_delivered(&world, 240);
}

fn give_no_decisions(message: Message) -> Option<Message> {
    (!matches!(message, Message::Decisions(_))).then_some(message)
}

fn only_claim_decisions(message: Message) -> Option<Message> {
    match message {
        Message::Status(status) => Some(Message::Status(Status { delivered: InstanceId(1 << 40), ..status })),
        other => give_no_decisions(other),
    }
}

#[test]
fn a_laggard_knows_that_clients_can_do_without_it_only_while_all_three_others_run() {
    let mut world = world_with_laggard(20, 10);
    world.nodes[..2].iter_mut().for_each(|node| node.lie = Some(give_no_decisions));
    world.nodes[ADVERSARY.index()].lie = Some(only_claim_decisions);
    world.restart(LAGGARD);
    world.run(2 * SECOND);
    assert_eq!(world.replica(LAGGARD).highest_claimed_by_most(world.now), world.replica(0).delivered());
    world.crash(1);
    world.run(3 * SECOND);
    assert_eq!(world.replica(LAGGARD).highest_claimed_by_most(world.now), InstanceId(0));
}

/// Restarts the laggard. Nobody gives it decisions, until the adversary sends the first one three seconds late.
fn restart_with_late_reply(world: &mut World, lie: fn(Message) -> Option<Message>) {
    world.nodes[..2].iter_mut().for_each(|node| node.lie = Some(give_no_decisions));
    world.nodes[ADVERSARY.index()].lie = Some(lie);
    world.restart(LAGGARD);
    world.run(3 * SECOND);
    let reply = Message::Decisions(world.node(0).disk.decisions(InstanceId(1), 1));
    world.post(ReplicaId(LAGGARD), Packet::Bytes(ADVERSARY, reply.encode()));
    assert!(world.run_until(SECOND, |world| world.delivered(LAGGARD).len() == 1));
    world.nodes[..2].iter_mut().for_each(|node| node.lie = None);
}

#[test]
fn a_late_reply_of_an_adversary_does_not_delay_the_next_missed_decision() {
    let mut world = world_with_laggard(1, 4 << 20);
    restart_with_late_reply(&mut world, only_claim_decisions);
    world.cut = [0, 1, 3].map(|peer| (ReplicaId(peer), ReplicaId(LAGGARD))).into();
    world.submit_to(&World::request(1, 1), [0, 1, 3]);
    world.run(Duration::from_millis(100));
    world.cut.clear();
    world.run(SECOND);
    check_all_delivered(&world, 2);
}

/// It is asked only for the first decision, so none of its later replies is timed.
fn claim_one_decision(message: Message) -> Option<Message> {
    match message {
        Message::Status(status) => Some(Message::Status(Status { delivered: InstanceId(1), ..status })),
        other => give_no_decisions(other),
    }
}

#[test]
fn an_adversary_that_overtakes_every_reply_does_not_keep_the_turns_long() {
    let mut world = world_with_laggard(1, 4 << 20);
    load_every(&mut world, 1..=200, Duration::from_millis(10));
    world.run(SECOND);
    // This stretches a turn to four seconds.
    restart_with_late_reply(&mut world, claim_one_decision);
    world.front_runner = Some(ADVERSARY);
    // Ten replies, a fetch interval apart.
    world.run(3 * SECOND);
    check_all_delivered(&world, 201);
}
