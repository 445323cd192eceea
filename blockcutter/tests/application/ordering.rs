//! Which of the ordered envelopes enter a block.

use std::assert_matches;

use blockcutter::limits::{ENVELOPES_MAX, ORDERED_DIGESTS_MAX};
use blockcutter::{Command, Ordering, Output, SkipReason, command};
use bytes::Bytes;
use mod_smart::{Client, FrontendId, InstanceId};

use crate::world::{
    FRONTEND, Genesis, ask_open, bftch, blocks, channel, envelope, envelope_of, next_config, opened, order,
    order_envelopes, real_genesis, replica, skips,
};

#[test]
fn an_envelope_through_several_frontends_is_ordered_once() {
    let mut ordering = opened(&Genesis { count: 2, ..Genesis::default() }.block());
    let mut cut = Vec::new();
    for frontend in 0..4 {
        let client = Client::Frontend(FrontendId([frontend; 32]));
        let envelopes = vec![envelope(1), envelope(2), envelope(3)];
        let out = order(&mut ordering, client, Command::Envelopes { channel: bftch(), sequence: 0, envelopes });
        assert_eq!(skips(&out), vec![SkipReason::Duplicate; if frontend == 0 { 0 } else { 3 }]);
        cut.extend(blocks(&out));
    }
    // Two in a block, one open: repeats are known in both places.
    assert_eq!(cut.iter().map(|block| block.data.clone()).collect::<Vec<_>>(), [[envelope(1), envelope(2)]]);
    assert_eq!(ordering.open_cut(&bftch()).unwrap().envelopes, 1);
    let twice_in_one_body = order_envelopes(&mut ordering, vec![envelope(4), envelope(4)]);
    assert_eq!(skips(&twice_in_one_body), [SkipReason::Duplicate]);
}

#[test]
fn an_envelope_that_has_left_the_memory_is_ordered_once_more() {
    let mut ordering = opened(&Genesis { count: 1000, ..Genesis::default() }.block());
    let order_range = |ordering: &mut Ordering, range: std::ops::Range<u64>| {
        let numbers: Vec<u64> = range.collect();
        for part in numbers.chunks(ENVELOPES_MAX) {
            let out = order_envelopes(ordering, part.iter().map(|&number| envelope(number)).collect());
            assert_eq!(skips(&out), []);
        }
    };
    let memory = ORDERED_DIGESTS_MAX as u64;
    order_range(&mut ordering, 0..memory);
    assert_eq!(skips(&order_envelopes(&mut ordering, vec![envelope(0)])), [SkipReason::Duplicate]);
    order_range(&mut ordering, memory..memory + 1);
    assert_eq!(skips(&order_envelopes(&mut ordering, vec![envelope(0)])), []);
    assert_eq!(skips(&order_envelopes(&mut ordering, vec![envelope(0)])), [SkipReason::Duplicate]);
}

#[test]
fn one_bad_envelope_does_not_take_its_neighbours_along() {
    let mut ordering = opened(&Genesis::default().block());
    let bad = [Bytes::new(), Bytes::from_static(b"\xff"), envelope_of(&channel("other"), 3, 1, 1)];
    let [first, second, third] = bad;
    let out = order_envelopes(&mut ordering, vec![first, envelope(1), second, envelope(2), third]);
    assert_matches!(&skips(&out)[..], [SkipReason::Envelope(_), SkipReason::Envelope(_), SkipReason::Envelope(_)]);
    assert_eq!(ordering.open_cut(&bftch()).unwrap().envelopes, 2);
}

#[test]
fn channels_are_cut_apart() {
    let mut ordering = opened(&Genesis { count: 2, ..Genesis::default() }.block());
    let other = channel("other");
    let genesis = Genesis { channel: other.clone(), count: 3, ..Genesis::default() }.block();
    for by in 0..3 {
        ask_open(&mut ordering, by, &other, &genesis);
    }
    let mut out = Vec::new();
    let of_other = |numbers: std::ops::Range<u64>| numbers.map(|n| envelope_of(&other, 3, n, 8)).collect::<Vec<_>>();
    let body = command::encode(&[
        Command::Envelopes { channel: other.clone(), sequence: 0, envelopes: of_other(0..2) },
        Command::Envelopes { channel: bftch(), sequence: 0, envelopes: vec![envelope(1), envelope(2)] },
        Command::Envelopes { channel: other.clone(), sequence: 0, envelopes: of_other(2..4) },
    ]);
    ordering.apply(InstanceId(1), FRONTEND, &body, &mut out);
    let cut: Vec<_> = blocks(&out).iter().map(|b| (b.channel.to_string(), b.header.number, b.data.len())).collect();
    assert_eq!(cut, [("bftch".to_owned(), 1, 2), ("other".to_owned(), 1, 3)]);
    assert_eq!(ordering.channels().cloned().collect::<Vec<_>>(), [bftch(), other.clone()]);
    assert_eq!(ordering.open_cut(&other).unwrap().number, 2);
}

#[test]
fn a_body_that_is_no_list_of_commands_is_skipped_whole() {
    let mut ordering = opened(&real_genesis());
    let good = command::encode(&[Command::Envelopes { channel: bftch(), sequence: 0, envelopes: vec![envelope(1)] }]);
    let mut out = Vec::new();
    ordering.apply(InstanceId(1), FRONTEND, &Bytes::from([&good[..], &[0]].concat()), &mut out);
    assert_matches!(&out[..], [Output::Skipped { channel: None, reason: SkipReason::Malformed(_) }], "{out:?}");
    out.clear();
    ordering.apply(InstanceId(1), FRONTEND, &Bytes::new(), &mut out);
    assert!(out.is_empty() && ordering.open_cut(&bftch()).is_none());
}

#[test]
fn blocks_that_are_hashed_after_their_decision_are_those_that_are_hashed_one_by_one() {
    let mut serial = opened(&Genesis { count: 2, ..Genesis::free() }.block());
    let (mut deferred, update) = (serial.clone(), next_config(serial.chain(&bftch()).unwrap().config(), 3));
    let envelopes = |sequence, numbers: std::ops::Range<u64>| {
        (FRONTEND, Command::Envelopes { channel: bftch(), sequence, envelopes: numbers.map(envelope).collect() })
    };
    let cut = |by| (replica(by), Command::CutAfterTimeout { channel: bftch(), number: 7 });
    let config = (FRONTEND, Command::Config { channel: bftch(), sequence: 0, envelope: update });
    let requests = [envelopes(0, 0..5), config, envelopes(1, 5..12), cut(0), cut(1), envelopes(1, 12..16)];
    let (mut expected, mut out) = (Vec::new(), Vec::new());
    let mut execution = deferred.execute(InstanceId(1), &mut out);
    for (client, command) in requests {
        execution.apply(client, &command::encode(std::slice::from_ref(&command)), &[], &mut |_, _| {});
        expected.extend(order(&mut serial, client, command));
    }
    let hashes = Vec::from_iter(execution.unhashed().map(fabric_proto::block::data_hash));
    assert_eq!(hashes.len(), 4, "those after the config block, which needs the tip");
    execution.finish(&hashes);
    assert_eq!((blocks(&out), deferred.snapshot()), (blocks(&expected), serial.snapshot()));
    assert!(blocks(&out).windows(2).all(|pair| pair[1].header.previous_hash == pair[0].header.hash()[..]));
}

#[test]
fn only_envelopes_that_stay_open_are_copied_out_of_their_request() {
    let mut ordering = opened(&Genesis { count: 2, ..Genesis::default() }.block());
    let envelopes = (0..3).map(envelope).collect();
    let (body, mut out) =
        (command::encode(&[Command::Envelopes { channel: bftch(), sequence: 0, envelopes }]), Vec::new());
    ordering.apply(InstanceId(1), FRONTEND, &body, &mut out);
    assert!(blocks(&out)[0].data.iter().all(|envelope| body.as_ptr_range().contains(&envelope.as_ptr())));
    drop(out);
    assert!(body.is_unique() && ordering.open_cut(&bftch()).is_some());
}
