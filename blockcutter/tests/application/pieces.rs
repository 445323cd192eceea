//! Snapshots of full de-duplication memories: their bytes on each level, and what a checkpoint costs at level 3.

use std::ops::Range;

use blockcutter::limits::{ORDERED_DIGESTS_MAX, PAGE_DIGESTS};
use blockcutter::{Command, Level, Ordering, SkipReason};
use bytes::Bytes;
use mod_smart::Manifest;
use mod_smart::checkpoint::{ChunkedState, Chunking};
use sha2::{Digest as _, Sha256};

use crate::world::{
    FRONTEND, Genesis, ask_open, bftch, channel, envelope, envelope_of, opened, order, order_envelopes, replica, skips,
};

const FULL: u64 = ORDERED_DIGESTS_MAX as u64;

fn send(ordering: &mut Ordering, numbers: Range<u64>) {
    for numbers in numbers.collect::<Vec<_>>().chunks(1000) {
        assert_eq!(skips(&order_envelopes(ordering, numbers.iter().copied().map(envelope).collect())), []);
    }
}

fn raise(ordering: &mut Ordering, level: Level) {
    order(ordering, replica(0), Command::RaiseLevel { level, consents: Vec::new() });
}

fn restored(ordering: &Ordering) -> Ordering {
    ordering.successor(ordering.snapshot()).unwrap()
}

fn chunked(ordering: &Ordering) -> ChunkedState {
    ChunkedState::new(&Bytes::new(), &ordering.shared_snapshot(), None).unwrap()
}

fn manifest(ordering: &Ordering) -> Manifest {
    chunked(ordering).manifest().clone()
}

#[test]
fn a_full_memory_has_one_digest_at_level_3_whenever_a_member_was_restored() {
    let mut running = opened(&Genesis::free().block());
    send(&mut running, 0..FULL + 300);
    let live: Vec<u8> = (300..FULL + 300).flat_map(|number| Sha256::digest(envelope(number))).collect();
    let counted = [&(FULL as u32).to_be_bytes()[..], &live, &[0], &[0; 4]].concat();
    assert!(running.snapshot().ends_with(&counted), "level 1 holds the live digests, a flag and no votes");

    raise(&mut running, Level::FORGETTING);
    let mut restarted = restored(&running);
    raise(&mut running, Level::COMPACT);
    raise(&mut restarted, Level::COMPACT);
    let mut next = FULL + 300;
    // Loose digests, a first run, the last digest of a page, and the next page.
    for count in [0, 1, 127, 8063, 1, 777] {
        send(&mut running, next..next + count);
        send(&mut restarted, next..next + count);
        next += count;
        restarted = restored(&restarted);
        assert_eq!(manifest(&restarted), manifest(&running));
    }
    let oldest = next - FULL;
    assert_eq!(skips(&order_envelopes(&mut restarted, vec![envelope(oldest)])), [SkipReason::Duplicate]);
    send(&mut restarted, oldest - 1..oldest + 1);
}

/// Members of different releases vote on this digest. A change of the bytes or of their chunks needs a new level.
#[test]
fn the_digest_of_a_state_of_level_3_is_pinned() {
    let mut ordering = opened(&Genesis::free().block());
    raise(&mut ordering, Level::COMPACT);
    // A page with evicted digests, whole pages, runs and loose digests.
    send(&mut ordering, 0..FULL + 1003);
    let state = ChunkedState::new(&Bytes::from_static(b"sessions"), &ordering.shared_snapshot(), None).unwrap();
    assert_eq!(state.chunking(), Chunking::ByPiece);
    let digest = state.manifest().digest().0.map(|byte| format!("{byte:02x}")).concat();
    assert_eq!(digest, "a1428a7b8abb53a9267f17cb0bb66ec309a979be1e430cb5a4c0fc2cdb4e9e99");
}

#[test]
fn at_level_3_a_checkpoint_has_few_bytes_that_the_one_before_did_not_share() {
    let mut ordering = opened(&Genesis::free().block());
    raise(&mut ordering, Level::COMPACT);
    send(&mut ordering, 0..FULL);
    let (mut before, mut new) = (chunked(&ordering), 0);
    for round in 0..20 {
        send(&mut ordering, FULL + 500 * round..FULL + 500 * (round + 1));
        let (after, known) = (chunked(&ordering), before.chunks().concat());
        let is_new = |part: &&Bytes| known.iter().all(|known| known.as_ptr() != part.as_ptr());
        new += after.chunks().iter().flatten().filter(is_new).map(Bytes::len).sum::<usize>();
        before = after;
    }
    assert!(new < 5 * 32 * 10_000, "{new} bytes for 10,000 digests");
}

#[test]
fn a_snapshot_of_level_3_with_a_wrong_byte_is_refused_or_is_another_state() {
    let mut ordering = opened(&Genesis::free().block());
    raise(&mut ordering, Level::COMPACT);
    send(&mut ordering, 0..130);
    let (snapshot, pieces) = (ordering.snapshot(), ordering.shared_snapshot().pieces);
    assert_eq!((&pieces[1], pieces[2].len()), (ordering.chain(&bftch()).unwrap().config_block(), 128 * 32));
    // States are compared by their fields, because `successor` itself compares their encodings.
    let fields = |ordering: &Ordering| format!("{ordering:?}");
    let (intact, mut others) = (fields(&restored(&ordering)), 0);
    assert!(fields(&restored(&ordering)) == intact, "equal states have equal fields");
    for at in 0..pieces[0].len() {
        assert!(ordering.successor(snapshot.slice(..snapshot.len() - 1 - at)).is_err());
        let mut damaged = snapshot.to_vec();
        damaged[at] ^= 1;
        if let Ok(restored) = ordering.successor(damaged.into()) {
            assert!(fields(&restored) != intact, "byte {at} makes no difference");
            others += 1;
        }
    }
    assert!(0 < others && others < pieces[0].len(), "{others} are accepted");
}

#[test]
fn at_level_5_a_channel_remembers_more_than_a_full_memory_also_when_it_is_restored() {
    let mut running = opened(&Genesis::free().block());
    raise(&mut running, Level::GUARDED);
    // Beyond the page that holds the first digest.
    let count = FULL + PAGE_DIGESTS as u64 + 300;
    send(&mut running, 0..count);
    let mut restarted = restored(&running);
    for ordering in [&mut running, &mut restarted] {
        send(ordering, count..count + 1000);
        assert_eq!(skips(&order_envelopes(ordering, vec![envelope(0)])), [SkipReason::Duplicate]);
    }
    assert_eq!(manifest(&restarted), manifest(&running));
}

#[test]
#[ignore = "long tier: slow"]
fn at_level_5_a_busy_channel_remembers_until_its_group_has_ordered_a_million_more() {
    let mut running = opened(&Genesis::free().block());
    let other = channel("other");
    for by in 0..3 {
        ask_open(&mut running, by, &other, &Genesis { channel: other.clone(), ..Genesis::free() }.block());
    }
    raise(&mut running, Level::GUARDED);
    send(&mut running, 0..3 * FULL);
    let mut restarted = restored(&running);
    let is_known = |ordering: &Ordering, number| {
        skips(&order_envelopes(&mut ordering.clone(), vec![envelope(number)])) == [SkipReason::Duplicate]
    };
    let mut next = 0;
    // Until 921,600 have followed the first, and until the periods of all have ended.
    for (until, oldest) in [(921_600 - 3 * FULL, 0), (16 * FULL, 2 * FULL)] {
        while next < until {
            let envelopes = (next..until.min(next + 4096)).map(|number| envelope_of(&other, 3, number, 1)).collect();
            order(&mut running, FRONTEND, Command::Envelopes { channel: other.clone(), sequence: 0, envelopes });
            next = until.min(next + 4096);
        }
        assert!(is_known(&running, oldest) && (oldest == 0 || !is_known(&running, oldest - 1)), "after {until}");
    }
    assert_eq!(manifest(&restored(&running)), manifest(&running));
    assert!(is_known(&restarted, 0));
    send(&mut restarted, 3 * FULL..4 * FULL);
    assert!(is_known(&restarted, 0), "a restored channel goes on growing");
}
