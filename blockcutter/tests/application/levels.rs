//! The rules of level 2 apply exactly from the instance that raises the level.

use std::assert_matches;

use blockcutter::limits::{CHANNELS_MAX, OPENING_VOTES_PER_REPLICA_MAX};
use blockcutter::{Command, Level, Objection, Ordering, Output, RestoreError, SkipReason, Verification, command};
use bytes::Bytes;
use fabric_proto::ChannelId;
use mod_smart::InstanceId;

use crate::succession::moved;
use crate::world::{
    FRONTEND, Genesis, ask_cut, ask_open, bftch, blocks, channel, envelope, envelope_of, next_config, opened, order,
    order_config, order_envelopes, replica, skips, view, without_consenter,
};

fn raise_to(level: u16) -> Command {
    Command::RaiseLevel { level: Level(level), consents: Vec::new() }
}

fn raise(ordering: &mut Ordering) {
    assert_matches!(order(ordering, replica(0), raise_to(2))[..], [Output::LevelRaised(Level(2))]);
}

fn restored(ordering: &Ordering) -> Ordering {
    ordering.successor(ordering.snapshot()).unwrap()
}

#[test]
fn a_level_is_raised_once_by_a_member_and_never_lowered() {
    let mut ordering = opened(&Genesis::free().block());
    for stranger in [FRONTEND, replica(4)] {
        assert_eq!(skips(&order(&mut ordering, stranger, raise_to(2))), [SkipReason::NotAllowed]);
    }
    assert_eq!(restored(&ordering).level(), Level(1));
    raise(&mut ordering);
    for level in 0..=2 {
        assert!(order(&mut ordering, replica(1), raise_to(level)).is_empty());
    }
    assert_eq!(restored(&ordering).level(), Level(2));
}

#[test]
fn a_later_level_is_neither_executed_nor_restored() {
    let mut ordering = opened(&Genesis::free().block());
    assert_matches!(order(&mut ordering, replica(0), raise_to(6))[..], [Output::LevelUnknown(Level(6))]);
    let later = Bytes::from([&[0, 7], &ordering.snapshot()[2..]].concat());
    assert_eq!(ordering.successor(later).unwrap_err(), RestoreError::Version { found: 7 });
}

#[test]
fn a_member_that_was_restored_before_the_rise_has_the_state_of_the_others_after_it() {
    let mut running = opened(&Genesis::free().block());
    let envelopes = (0..12).map(envelope).collect();
    assert_eq!(
        blocks(&order_at(&mut running, 7, Command::Envelopes { channel: bftch(), sequence: 0, envelopes })).len(),
        1
    );
    let mut restarted = restored(&running);
    raise(&mut running);
    raise(&mut restarted);
    assert_eq!(restarted.snapshot(), running.snapshot());
}

#[test]
fn of_a_channel_that_has_moved_a_tombstone_stays_whether_it_moved_before_the_rise_or_after() {
    let (mut before, _) = moved();
    let (range, last) = (before.ordered_range(&bftch()), before.configurations()[&bftch()].clone());
    raise(&mut before);
    let mut after = opened(&Genesis::free().block());
    raise(&mut after);
    order_envelopes(&mut after, (0..12).map(envelope).collect());
    let removal = without_consenter(&after.configurations()[&bftch()], 4);
    order_config(&mut after, 0, removal);
    assert_eq!(after.snapshot(), before.snapshot());

    let mut ordering = restored(&after);
    assert!(ordering.snapshot().len() < 200 && ordering.channels().len() == 0);
    assert_eq!(ordering.ordered_range(&bftch()), range);
    for member in 0..4 {
        assert_eq!(
            skips(&ask_open(&mut ordering, member, &bftch(), &Genesis::free().block())),
            [SkipReason::ChannelOpen]
        );
    }
    assert_eq!(skips(&order_config(&mut ordering, 1, next_config(&last, 9))), [SkipReason::Moved]);
    assert_eq!(skips(&ask_cut(&mut ordering, 0, 4)), [SkipReason::NotOpenCut(4)]);
}

/// It may have been acknowledged, so all must take it; and nobody here has verified it, so the next group must.
#[test]
fn what_a_forgotten_channel_leaves_over_is_taken_and_never_passed_on_as_verified() {
    let (mut ordering, _) = moved();
    raise(&mut ordering);
    let under = |sequence| Command::Envelopes { channel: bftch(), sequence, envelopes: vec![envelope(50)] };
    let rules = ordering.rules();
    let validated = |sequence| rules.validate(&command::encode(&[under(sequence)]), FRONTEND, None, Verification::Full);
    for sequence in [0, 1] {
        assert!(validated(sequence).is_ok() && rules.has_reached(&bftch(), sequence));
        let out = order(&mut ordering, FRONTEND, under(sequence));
        assert_matches!(&out[..], [Output::LeftOver { sequence: 0, envelopes, .. }] if *envelopes == [envelope(50)]);
    }
    assert!(matches!(validated(2), Err(Objection::Ahead { .. })) && !rules.has_reached(&bftch(), 2));
}

#[test]
fn a_thousand_channels_of_the_past_refuse_no_new_one_and_the_longest_idle_forgets_its_envelopes() {
    let mut ordering = Ordering::new(view(1));
    (0..CHANNELS_MAX).for_each(|number| assert_eq!(skips(&order_at(&mut ordering, 1, open(number))), []));
    assert_eq!(skips(&order_at(&mut ordering, 1, open(CHANNELS_MAX))), [SkipReason::TooManyChannels]);
    raise(&mut ordering);
    let send = |number| {
        let channel = name(number);
        Command::Envelopes { envelopes: vec![envelope_of(&channel, 3, 0, 1)], channel, sequence: 0 }
    };
    (0..CHANNELS_MAX).for_each(|number| drop(order_at(&mut ordering, 2 + number as u64, send(number))));
    let mut ordering = restored(&ordering);
    let mut early = ordering.clone();
    order_at(&mut early, 2_000, open(CHANNELS_MAX));
    assert_eq!(skips(&order_at(&mut early, 2_001, send(0))), [SkipReason::Duplicate], "not idle for long");
    assert_matches!(order_at(&mut ordering, 20_000, open(CHANNELS_MAX))[..], [Output::Opened { .. }]);
    let mut ordering = restored(&ordering);
    assert_eq!(skips(&order_at(&mut ordering, 20_001, send(1))), [SkipReason::Duplicate]);
    assert_eq!(blocks(&order_at(&mut ordering, 20_001, send(0)))[0].header.number, 2);
}

#[test]
fn a_thousand_joins_that_were_withdrawn_refuse_no_new_one() {
    let mut ordering = Ordering::new(view(4));
    order(&mut ordering, replica(1), open(0));
    (0..OPENING_VOTES_PER_REPLICA_MAX).for_each(|number| drop(order_at(&mut ordering, 1, open(number))));
    assert_eq!(skips(&order_at(&mut ordering, 1, open(OPENING_VOTES_PER_REPLICA_MAX))), [SkipReason::TooManyAsks]);
    raise(&mut ordering);
    order_at(&mut ordering, 2, open(OPENING_VOTES_PER_REPLICA_MAX));
    let asks: Vec<_> = restored(&ordering).opening_votes().map(|vote| (vote.replica.0, vote.channel)).collect();
    assert_eq!(asks, [(1, name(0)), (0, name(OPENING_VOTES_PER_REPLICA_MAX))]);
}

fn name(number: usize) -> ChannelId {
    channel(&format!("c{number}"))
}

fn open(number: usize) -> Command {
    Command::OpenChannel {
        channel: name(number),
        genesis: Genesis { channel: name(number), count: 1, ..Genesis::free() }.block(),
    }
}

fn order_at(ordering: &mut Ordering, instance: u64, command: Command) -> Vec<Output> {
    let mut out = Vec::new();
    ordering.apply(InstanceId(instance), replica(0), &command::encode(&[command]), &mut out);
    out
}
