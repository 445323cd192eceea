//! How an ordered configuration comes into force.

use std::assert_matches;

use blockcutter::{Command, EnvelopeReject, Ordering, Output, SkipReason};

use crate::world::{
    FRONTEND, Genesis, bftch, blocks, envelope, next_config, opened, order, order_config, order_envelopes, skips, view,
};

/// Four replicas with the channel open, which everybody may configure.
fn free() -> Ordering {
    opened(&Genesis::free().block())
}

#[test]
fn a_configuration_is_in_force_from_the_block_that_brings_it() {
    let mut ordering = free();
    let next = next_config(ordering.chain(&bftch()).unwrap().config(), 1);
    order_envelopes(&mut ordering, vec![envelope(1)]);
    let out = order_config(&mut ordering, 0, next.clone());
    let cut: Vec<_> = blocks(&out).iter().map(|block| (block.header.number, block.is_config)).collect();
    assert_eq!(cut, [(1, false), (2, true)]);
    let Some(Output::Configured { channel, config }) = out.last() else { panic!("{out:?}") };
    assert_eq!((channel, config.sequence(), config.batch_size().max_message_count), (&bftch(), 1, 1));
    assert_eq!(ordering.configurations()[&bftch()].sequence(), 1);
    assert_eq!(skips(&order_config(&mut ordering, 0, next)), [SkipReason::Duplicate]);

    // The state carries it, read with a configuration that is known and with one that is not.
    let again = ordering.successor(ordering.snapshot()).unwrap();
    let restored = Ordering::restore(view(4), ordering.snapshot()).unwrap();
    for mut carried in [again, restored] {
        assert_eq!(carried.snapshot(), ordering.snapshot());
        let chain = carried.chain(&bftch()).unwrap();
        assert_eq!((chain.last_config(), chain.config().batch_size().max_message_count), (2, 1));
        assert_eq!(blocks(&order_envelopes(&mut carried, vec![envelope(2)])).len(), 1);
    }
}

#[test]
fn of_two_configurations_that_lead_on_from_one_the_first_wins() {
    let mut ordering = free();
    let config = ordering.chain(&bftch()).unwrap().config().clone();
    let (first, second) = (next_config(&config, 2), next_config(&config, 3));
    assert_eq!(blocks(&order_config(&mut ordering, 0, first)).len(), 1);
    let late = order_config(&mut ordering, 0, second);
    assert_eq!(skips(&late), [SkipReason::OtherSequence { current: 1, found: 0 }]);
    assert_eq!(ordering.tip(&bftch()).unwrap().number, 1);
}

#[test]
fn what_was_admitted_under_another_configuration_is_validated_again_at_its_turn() {
    // Nobody signed these envelopes with a certificate of the channel, so that the real Writers policy does not permit them.
    let mut strict = opened(&Genesis::default().block());
    let under = |sequence| Command::Envelopes { channel: bftch(), sequence, envelopes: vec![envelope(1)] };
    for sequence in [1, 2, u64::MAX] {
        let out = order(&mut strict, FRONTEND, under(sequence));
        assert_matches!(&skips(&out)[..], [SkipReason::Envelope(EnvelopeReject::Filter(_))], "{out:?}");
    }
    assert_eq!(skips(&order(&mut strict, FRONTEND, under(0))), [], "a quorum vouches for it");
    assert_eq!(skips(&order(&mut free(), FRONTEND, under(9))), []);
}
