//! How the votes of replicas cut a block after its timeout.

use std::time::Duration;

use blockcutter::SkipReason;
use fabric_proto::block;

use crate::world::{
    Genesis, ask_cut, bftch, blocks, cuts_opened, envelope, envelope_of, opened, order_envelopes, skips,
};

#[test]
fn a_cut_by_time_needs_two_of_four() {
    let mut ordering = opened(&Genesis::default().block());
    let out = order_envelopes(&mut ordering, vec![envelope(1), envelope(2)]);
    assert_eq!(cuts_opened(&out), [(1, Duration::from_millis(150))]);
    assert_eq!(cuts_opened(&order_envelopes(&mut ordering, vec![envelope(3)])), [], "it is open already");
    let open = ordering.open_cut(&bftch()).unwrap();
    assert_eq!((open.number, open.envelopes, open.timeout), (1, 3, Duration::from_millis(150)));

    assert!(ask_cut(&mut ordering, 2, 1).is_empty());
    assert!(ask_cut(&mut ordering, 2, 1).is_empty(), "one replica asking twice is one");
    for number in [0, 2, u64::MAX] {
        assert_eq!(skips(&ask_cut(&mut ordering, 0, number)), [SkipReason::NotOpenCut(number)]);
    }
    let out = ask_cut(&mut ordering, 0, 1);
    let [block] = &blocks(&out)[..] else { panic!("{out:?}") };
    assert_eq!((block.header.number, block.data.len(), out.len()), (1, 3, 1));
    assert_eq!(block.header.data_hash, block::data_hash(&block.data).as_slice());

    // The third replica is late, and nothing is open under the next number.
    assert_eq!(skips(&ask_cut(&mut ordering, 3, 1)), [SkipReason::NotOpenCut(1)]);
    assert_eq!(skips(&ask_cut(&mut ordering, 3, 2)), [SkipReason::NotOpenCut(2)]);
}

#[test]
fn asks_do_not_survive_the_cut_they_were_for() {
    let mut ordering = opened(&Genesis { count: 2, ..Genesis::default() }.block());
    order_envelopes(&mut ordering, vec![envelope(1)]);
    assert!(ask_cut(&mut ordering, 0, 1).is_empty());
    // The cut fills in the meantime, and the next one opens in the same body.
    let out = order_envelopes(&mut ordering, vec![envelope(2), envelope(3)]);
    assert_eq!((blocks(&out).len(), cuts_opened(&out)), (1, vec![(2, Duration::from_millis(150))]));
    assert!(ask_cut(&mut ordering, 1, 2).is_empty(), "the first ask was for block 1");
    assert_eq!(blocks(&ask_cut(&mut ordering, 0, 2)).len(), 1);
}

#[test]
fn an_overflow_makes_what_is_open_the_next_number() {
    let size = |data_bytes| {
        let bytes = envelope_of(&bftch(), 3, 0, data_bytes);
        fabric_proto::Envelope::decode(bytes).unwrap().size() as u32
    };
    let large = |number, data_bytes| envelope_of(&bftch(), 3, number, data_bytes);
    let (absolute, preferred) = (size(900), size(500));
    let mut ordering = opened(&Genesis { absolute, preferred, ..Genesis::default() }.block());

    assert_eq!(cuts_opened(&order_envelopes(&mut ordering, vec![large(1, 400)])).len(), 1);
    let out = order_envelopes(&mut ordering, vec![large(2, 400)]);
    assert_eq!((blocks(&out).len(), cuts_opened(&out)), (1, vec![(2, Duration::from_millis(150))]));
    // Above preferred: it stands alone behind what was open.
    let out = order_envelopes(&mut ordering, vec![large(3, 501)]);
    assert_eq!(blocks(&out).iter().map(|block| block.header.number).collect::<Vec<_>>(), [2, 3]);
    assert_eq!((cuts_opened(&out), ordering.open_cut(&bftch())), (vec![], None));
    // Above absolute: it is not ordered at all.
    let out = order_envelopes(&mut ordering, vec![large(4, 901), large(5, 900)]);
    let size_max = absolute;
    assert_eq!(skips(&out), [SkipReason::TooLarge { size: u64::from(size(901)), size_max }]);
    assert_eq!(blocks(&out).len(), 1);
}
