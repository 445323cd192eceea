//! What goes wrong while a group is founded.

use std::time::Duration;

use mod_smart::message::{ProbeReply, Status};
use mod_smart::{Evidence, InstanceId, Limits, Message, Record, Regency, ReplicaId, View};

use super::{ADVERSARY, say, status};
use crate::worlds::world::{GROUP, Packet, SECOND, World, check_all_delivered, load};

/// What a member's probes carry.
fn nonce(world: &World, of: u16) -> u64 {
    let Record::Silent(silence) = &world.node(of).disk.journal[0] else { panic!("it begins as non-voting") };
    silence.nonce
}

#[test]
fn a_reply_after_the_first_decision_keeps_no_founder_from_voting() {
    for seed in 1..=5 {
        let mut world = World::empty(View::flat(GROUP, 4).unwrap(), Limits::default(), seed);
        (0..4).for_each(|node| world.start_silent(node));
        world.cut.insert((ADVERSARY, ReplicaId(2)));
        let probe = Message::Probe(nonce(&world, ADVERSARY.0));
        say(&mut world, [2], &probe);
        world.submit(&World::request(1, 1));
        world.run(Duration::from_millis(100));
        let delivered = Evidence::Decision(world.node(ADVERSARY.0).disk.decisions(InstanceId(1), 1).remove(0).proof);
        let nonce = nonce(&world, 2);
        let reply = ProbeReply { nonce, is_pristine: false, is_stranger: false, delivered, wants: Regency(0) };
        say(&mut world, [2], &Message::ProbeReply(reply));
        world.crash(ADVERSARY.0);
        load(&mut world, 2..=20);
        world.run(6 * SECOND);
        check_all_delivered(&world, 20);
    }
}

#[test]
fn three_empty_members_do_not_begin_again_beside_a_survivor() {
    for seed in 1..=5 {
        let mut world = World::flat(4, seed);
        load(&mut world, 1..=5);
        world.run(SECOND);
        (0..3).for_each(|node| world.wipe(node));
        (0..3).for_each(|node| world.start_silent(node));
        world.run(30 * SECOND);
        assert!((0..3).all(|node| world.replica(node).is_silent()), "seed {seed}");
    }
}

#[test]
fn a_crash_only_group_begins_after_a_torn_first_commit() {
    let mut world = World::empty(View::crash_only(GROUP, 3).unwrap(), Limits::default(), 1);
    world.start_silent(0);
    world.crash(0);
    world.nodes[0].disk.journal.truncate(1);
    world.restart(0);
    world.cut = [(ReplicaId(1), ReplicaId(2)), (ReplicaId(2), ReplicaId(1))].into();
    (1..3).for_each(|node| world.start_silent(node));
    world.submit(&World::request(1, 1));
    world.run(Duration::from_millis(50));
    world.cut.clear();
    load(&mut world, 2..=10);
    world.run(5 * SECOND);
    check_all_delivered(&world, 10);
}

#[test]
fn a_member_that_was_readmitted_is_not_taken_for_a_founder() {
    let mut world = World::flat(4, 1);
    load(&mut world, 1..=5);
    world.run(SECOND);
    (0..3).for_each(|node| world.wipe(node));
    (0..3).for_each(|node| world.start_silent(node));
    world.run(SECOND);
    let readmitted = Message::Status(Status { stable: InstanceId(150), ..status(0, 150) });
    world.post(ReplicaId(0), Packet::Bytes(ReplicaId(1), readmitted.encode()));
    world.run(SECOND);
    let mut silences = world.node(0).disk.journal.iter().rev();
    let until = silences.find_map(|record| if let Record::Silent(silence) = record { silence.until } else { None });
    assert!(until.unwrap().delivered > InstanceId(0));
}
