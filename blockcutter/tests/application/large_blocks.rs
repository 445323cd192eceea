//! No batch size leads to a block that cannot be stored, nor from level 5 on to one that cannot be sent.

use std::assert_matches;

use blockcutter::limits::BLOCK_DATA_BYTES_MAX;
use blockcutter::{Command, Level, Ordering, SkipReason};
use bytes::Bytes;

use crate::world::{
    Genesis, ask_cut, bftch, blocks, envelope, envelope_of, opened, order, order_envelopes, replica, skips,
};

fn with_huge_batches(level: Level, count: u32) -> Ordering {
    let genesis = Genesis { count, absolute: 200 << 20, preferred: 200 << 20, ..Genesis::default() };
    let mut ordering = opened(&genesis.block());
    order(&mut ordering, replica(0), Command::RaiseLevel { level, consents: Vec::new() });
    ordering
}

fn large(number: u64, data_bytes: u32) -> Vec<Bytes> {
    vec![envelope_of(&bftch(), 3, number, data_bytes as usize)]
}

#[test]
#[ignore = "long tier: slow"]
fn a_cut_that_outgrows_a_message_is_split_but_at_earlier_levels_only_if_no_release_could_store_it() {
    for (level, mib, expected) in
        [(Level::GROUP_MARKS, 1, &[3][..]), (Level::GROUP_MARKS, 2, &[2, 1]), (Level::GUARDED, 1, &[2, 1])]
    {
        // The cut ends by its timeout, or by its count.
        for count in [4, 3] {
            let (mut ordering, mut out) = (with_huge_batches(level, count), Vec::new());
            for (number, mib) in [(1, 50), (2, 49), (3, mib)] {
                out.extend(order_envelopes(&mut ordering, large(number, mib << 20)));
            }
            out.extend([0, 1].into_iter().flat_map(|member| ask_cut(&mut ordering, member, 1)));
            let blocks = blocks(&out);
            assert_eq!(blocks.iter().map(|block| block.data.len()).collect::<Vec<_>>(), expected, "level {level}");
            assert!(blocks.windows(2).all(|pair| pair[1].header.previous_hash == pair[0].header.hash()[..]));
        }
    }
}

#[test]
fn an_envelope_that_no_block_can_hold_is_skipped_and_closes_no_cut() {
    let mut ordering = with_huge_batches(Level::GUARDED, 3);
    order_envelopes(&mut ordering, vec![envelope(1)]);
    let out = order_envelopes(&mut ordering, large(2, BLOCK_DATA_BYTES_MAX));
    assert_matches!(skips(&out)[..], [SkipReason::TooLarge { size_max: BLOCK_DATA_BYTES_MAX, .. }]);
    assert_eq!((out.len(), ordering.open_cut(&bftch()).unwrap().envelopes), (1, 1));
}
