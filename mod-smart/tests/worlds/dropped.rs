//! A replica gives the reason for each message that it drops.

use bytes::Bytes;
use mod_smart::certificate::{Vote, VoteKind};
use mod_smart::checkpoint::CheckpointVote;
use mod_smart::message::{ProbeReply, Propose};
use mod_smart::{
    Digest, DropReason, Epoch, Event, Evidence, InstanceId, Limits, Message, Regency, ReplicaId, Sealed, StopData, View,
};

use crate::worlds::world::{GROUP, Key, Keys, SECOND, World, load};

/// Gives replica 1 a message, and returns why it was dropped.
fn reason(world: &mut World, sender: u16, message: Message) -> Option<DropReason> {
    let sealed = Sealed::<Message>::open(message.encode(), ReplicaId(sender), &world.view, &Keys).unwrap();
    world.handle(ReplicaId(1), Event::Message(sealed));
    world.replica(1).dropped().map(|dropped| dropped.reason)
}

fn propose(instance: u64, epoch: u64, request: u8) -> Message {
    let (instance, epoch) = (InstanceId(instance), Epoch(epoch));
    Message::Propose(Propose { instance, epoch, requests: vec![Digest([request; 32])] })
}

fn write(voter: u16, instance: u64, epoch: u64, batch: u8) -> Message {
    let (instance, epoch, voter) = (InstanceId(instance), Epoch(epoch), ReplicaId(voter));
    let vote = Vote { kind: VoteKind::Write, instance, epoch, digest: Digest([batch; 32]) };
    Message::Vote(vote.sign(GROUP, voter, &Key::vote(voter)))
}

fn stop_data(sender: u16, regency: u64) -> Message {
    let data = StopData { regency: Regency(regency), delivered: Evidence::Start, claims: Vec::new() };
    Message::StopData(data.sign(GROUP, ReplicaId(sender), &Key::vote(ReplicaId(sender))))
}

/// Sends the messages in order: the sender, the message, the expected reason.
fn check(world: &mut World, steps: impl IntoIterator<Item = (u16, Message, Option<DropReason>)>) {
    for (step, (sender, message, expected)) in steps.into_iter().enumerate() {
        assert_eq!(reason(world, sender, message.clone()), expected, "step {step}: {message:?}");
    }
}

#[test]
fn a_drop_names_sender_and_kind_until_the_next_event() {
    let mut world = World::flat(4, 1);
    reason(&mut world, 3, write(3, 900, 0, 1));
    let dropped = world.replica(1).dropped().unwrap();
    assert_eq!((dropped.sender, dropped.kind), (ReplicaId(3), "WRITE"));
    assert_eq!(dropped.reason.to_string(), "outside the window");
    world.handle(ReplicaId(1), Event::Wake);
    assert_eq!(world.replica(1).dropped(), None);
}

#[test]
fn proposals_and_votes_are_dropped_for_the_first_check_that_they_fail() {
    let mut world = World::flat(4, 1);
    load(&mut world, 1..=1);
    world.run(SECOND);
    let steps = [
        (0, propose(1, 0, 1), Some(DropReason::Delivered)),
        (2, propose(2, 0, 1), Some(DropReason::NotLeader)),
        (2, propose(2, 2, 1), Some(DropReason::FutureRegency)),
        (0, propose(900, 0, 1), Some(DropReason::OutsideWindow)),
        (0, propose(2, 0, 1), None),
        (0, propose(2, 0, 1), Some(DropReason::Duplicate)),
        (0, propose(2, 0, 2), Some(DropReason::Conflicting)),
        (2, write(2, 1, 0, 1), Some(DropReason::Delivered)),
        (2, write(2, 2, 0, 1), None),
        (2, write(2, 2, 0, 1), Some(DropReason::Duplicate)),
        (2, write(2, 2, 0, 2), Some(DropReason::Conflicting)),
        // A vote of a later regency is kept until that regency begins.
        (3, write(3, 2, 5, 1), None),
        (3, write(3, 2, 5, 1), Some(DropReason::Duplicate)),
        (3, write(3, 2, 4, 1), Some(DropReason::Superseded)),
    ];
    check(&mut world, steps);
}

#[test]
fn messages_of_a_regency_that_was_left_are_stale() {
    let steps = [
        (0, Message::Stop(Regency(2)), None),
        (0, Message::Stop(Regency(2)), Some(DropReason::Duplicate)),
        (0, Message::Stop(Regency(1)), Some(DropReason::Superseded)),
        (2, Message::Stop(Regency(2)), None),
        (0, propose(1, 0, 1), Some(DropReason::StaleRegency)),
        (3, write(3, 1, 0, 1), Some(DropReason::StaleRegency)),
        (3, stop_data(3, 1), Some(DropReason::StaleRegency)),
        (3, stop_data(3, 2), Some(DropReason::WrongRecipient)),
        (3, stop_data(3, 5), None),
    ];
    check(&mut World::flat(4, 1), steps);
}

#[test]
fn requests_that_are_not_served_and_replies_that_nobody_awaits_have_reasons() {
    let mut world = World::flat(4, 1);
    load(&mut world, 1..=1);
    world.run(SECOND);
    let (digest, bodies) = (Digest([7; 32]), |sequence| Message::Bodies(vec![World::request(1, sequence)]));
    let (delivered, wants) = (Evidence::Start, Regency(0));
    let reply = ProbeReply { nonce: 1, is_pristine: true, is_stranger: true, delivered, wants };
    let steps = [
        (2, Message::FetchDecisions(InstanceId(2)), Some(DropReason::Unavailable)),
        (2, Message::FetchDecisions(InstanceId(1)), None),
        (2, Message::FetchDecisions(InstanceId(1)), Some(DropReason::RateLimited)),
        (2, Message::FetchBodies(vec![digest]), Some(DropReason::Unavailable)),
        (2, Message::FetchBatch(InstanceId(2), digest), Some(DropReason::Unavailable)),
        (2, Message::FetchChunk(InstanceId(150), 0), Some(DropReason::Unavailable)),
        (2, Message::Decisions(world.node(2).disk.decisions(InstanceId(1), 1)), Some(DropReason::Delivered)),
        (2, Message::Batch(InstanceId(2), vec![digest]), Some(DropReason::Unsolicited)),
        (2, Message::Chunk(InstanceId(150), 0, Bytes::new()), Some(DropReason::Unsolicited)),
        (2, Message::ProbeReply(reply), Some(DropReason::Unsolicited)),
        (2, bodies(2), None),
        (2, bodies(2), Some(DropReason::Duplicate)),
        (2, bodies(1_000_000), Some(DropReason::OutsideWindow)),
    ];
    check(&mut world, steps);
}

#[test]
fn what_the_settings_or_a_lost_disk_rule_out_is_dropped() {
    let checkpoint = |instance| {
        let vote = CheckpointVote { instance: InstanceId(instance), digest: Digest([7; 32]) };
        Message::Checkpoint(vote.sign(GROUP, ReplicaId(2), &Key::vote(ReplicaId(2))))
    };
    let mut world = World::empty(View::crash_only(GROUP, 3).unwrap(), Limits::default(), 1);
    world.start_silent(1);
    let steps = [
        (2, write(2, 1, 0, 1), Some(DropReason::Invalid)),
        (2, checkpoint(149), Some(DropReason::Invalid)),
        (2, checkpoint(150), None),
        (2, checkpoint(150), Some(DropReason::Duplicate)),
        (2, stop_data(2, 1), Some(DropReason::NonVoting)),
    ];
    check(&mut world, steps);
}
