//! No batch size leads to a block that cannot be stored, nor from level 5 on to one that cannot be sent.

use blockcutter::limits::BLOCK_DATA_BYTES_MAX;
use blockcutter::{Command, Level, Ordering, SkipReason};
use bytes::Bytes;

use crate::world::{Genesis, bftch, blocks, envelope, envelope_of, opened, order, order_envelopes, replica, skips};

fn with_huge_batches(level: Level) -> Ordering {
    let genesis = Genesis { count: 500, absolute: 200 << 20, preferred: 200 << 20, ..Genesis::default() };
    let mut ordering = opened(&genesis.block());
    order(&mut ordering, replica(0), Command::RaiseLevel { level, consents: Vec::new() });
    ordering
}

fn large(number: u64, data_bytes: u32) -> Vec<Bytes> {
    vec![envelope_of(&bftch(), 3, number, data_bytes as usize)]
}

#[test]
fn a_cut_ends_before_it_outgrows_a_message_but_at_earlier_levels_only_if_no_release_could_store_it() {
    let (none, first_two) = (Vec::new(), vec![2]);
    for (level, expected) in [
        (Level::GROUP_MARKS, [none.clone(), none.clone(), none.clone(), vec![2, 1]]),
        (Level::GUARDED, [none.clone(), none.clone(), first_two, none]),
    ] {
        let mut ordering = with_huge_batches(level);
        let cut = [(1, 50 << 20), (2, 49 << 20), (3, 1 << 20), (4, 1 << 20)].map(|(number, bytes)| {
            let out = order_envelopes(&mut ordering, large(number, bytes));
            blocks(&out).iter().map(|block| block.data.len()).collect::<Vec<_>>()
        });
        assert_eq!(cut, expected, "level {level}");
    }
}

#[test]
fn an_envelope_that_no_block_can_hold_is_skipped_and_closes_no_cut() {
    let mut ordering = with_huge_batches(Level::GUARDED);
    order_envelopes(&mut ordering, vec![envelope(1)]);
    let out = order_envelopes(&mut ordering, large(2, BLOCK_DATA_BYTES_MAX));
    assert!(matches!(skips(&out)[..], [SkipReason::TooLarge { size_max: BLOCK_DATA_BYTES_MAX, .. }]));
    assert_eq!((out.len(), ordering.open_cut(&bftch()).unwrap().envelopes), (1, 1));
}
