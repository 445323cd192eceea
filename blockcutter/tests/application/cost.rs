//! From level 5 on, a configuration that is too costly to read is skipped, and one that no quorum has voted for stays
//! unread. Lower levels judge them as earlier releases do.

use std::assert_matches;

use blockcutter::{Command, Level, Ordering, Output, SkipReason, Verification, command};
use bytes::Bytes;
use fabric_channel::authoring::UpdateDraft;
use fabric_channel::config_tree::Value;
use fabric_channel::{ChannelConfig, ConfigChange, ExpiryCheck, hashed_bytes};
use fabric_proto::common::{ConfigSignature, ConfigUpdateEnvelope, Payload};
use fabric_proto::{Envelope, canonical, wire};
use prost::Message as _;

use crate::succession::{moved, take_up};
use crate::world::{
    FRONTEND, Genesis, ask_open, bftch, block_of, blocks, count_update, next_config, opened, order, replica, skips,
    view, wrap,
};

#[test]
fn a_costly_update_is_executed_at_level_4_and_skipped_unread_at_level_5() {
    for level in [Level::GROUP_MARKS, Level::GUARDED] {
        let mut ordering = raised(opened(&Genesis::free().block()), level);
        let current = ordering.chain(&bftch()).unwrap().config().clone();
        let config = |envelope| Command::Config { channel: bftch(), sequence: 0, envelope };
        let out = vote_and_order(&mut ordering, level, config(costly(&current)));
        assert_eq!(blocks(&out).len(), usize::from(level < Level::GUARDED));
        if level == Level::GUARDED {
            assert_eq!(blocks(&order(&mut ordering, replica(0), config(next_config(&current, 7)))).len(), 1);
        }
    }
}

#[test]
fn a_costly_genesis_block_opens_its_channel_at_level_4_and_is_skipped_unread_at_level_5() {
    let current = opened(&Genesis::free().block()).chain(&bftch()).unwrap().config().clone();
    let genesis = block_of(0, Bytes::new(), vec![costly(&current)]);
    for level in [Level::GROUP_MARKS, Level::GUARDED] {
        let mut ordering = raised(Ordering::new(view(1)), level);
        vote_and_order(&mut ordering, level, Command::OpenChannel { channel: bftch(), genesis: genesis.clone() });
        assert_eq!(ordering.chain(&bftch()).is_some(), level < Level::GUARDED);
    }
}

#[test]
fn at_level_5_only_the_vote_that_completes_a_quorum_has_its_block_read() {
    let open = Command::OpenChannel { channel: bftch(), genesis: Genesis::free().block() };
    for vote in [open, take_up(&moved().1)] {
        let mut ordering = raised(Ordering::new(view(4)), Level::GUARDED);
        let (body, before) = (command::encode(std::slice::from_ref(&vote)), hashed_bytes());
        for by in 0..3 {
            assert_eq!(ordering.rules().validate(&body, replica(by), None, Verification::Full), Ok(()));
            assert_eq!(hashed_bytes(), before, "reading it hashes its certificates");
            assert_eq!(skips(&order(&mut ordering, replica(by), vote.clone())), []);
            assert_eq!(ordering.chain(&bftch()).is_some(), by == 2);
        }
    }
}

#[test]
fn at_level_5_a_quorum_for_an_invalid_block_opens_nothing_and_can_vote_again() {
    let mut ordering = raised(Ordering::new(view(4)), Level::GUARDED);
    let junk = Bytes::from_static(b"\xff");
    let out: Vec<_> = (0..3).flat_map(|by| ask_open(&mut ordering, by, &bftch(), &junk)).collect();
    assert_matches!(&out[..], [Output::Skipped { reason: SkipReason::ConfigBlock(_), .. }], "{out:?}");
    let mut ordering = ordering.successor(ordering.snapshot()).unwrap();
    for by in 0..3 {
        assert_eq!(skips(&ask_open(&mut ordering, by, &bftch(), &Genesis::free().block())), []);
        assert_eq!(ordering.chain(&bftch()).is_some(), by == 2);
    }
}

#[test]
fn a_vote_for_an_open_channel_is_executed_unread_at_every_level() {
    let (same, other) = (Genesis::free().block(), Genesis::default().block());
    for level in (Level::FIRST.0..=Level::HIGHEST.0).map(Level) {
        let mut ordering = raised(opened(&same), level);
        let (state, before) = (ordering.snapshot(), hashed_bytes());
        assert_eq!(skips(&ask_open(&mut ordering, 3, &bftch(), &same)), [SkipReason::ChannelOpen]);
        assert_eq!(skips(&ask_open(&mut ordering, 3, &bftch(), &other)), [SkipReason::OtherGenesis]);
        assert_eq!(hashed_bytes(), before, "reading it hashes its certificates");
        assert_eq!(ordering.snapshot(), state);
    }
}

#[test]
fn an_update_padded_with_signatures_is_refused_from_a_frontend_and_taken_from_a_member() {
    let ordering = opened(&Genesis { absolute: 1 << 20, ..Genesis::free() }.block());
    let current = ordering.chain(&bftch()).unwrap().config().clone();
    let padded = |signatures: usize| {
        let mut update = ConfigUpdateEnvelope::decode(count_update(&current, 7).data().clone()).unwrap();
        let mut long = update.config_update.to_vec();
        wire::push_content(&mut long, 15, &[0; 100_000]);
        (update.config_update, update.signatures) = (long.into(), vec![ConfigSignature::default(); signatures]);
        let mut payload = Payload::decode(count_update(&current, 7).payload().clone()).unwrap();
        payload.data = update.encode_to_vec().into();
        let update = Envelope::decode(canonical::encode(&payload.encode_to_vec(), b"signature")).unwrap();
        let envelope = wrap(&ConfigChange::evaluate(current.bundle(), &update, ExpiryCheck::Skip).unwrap());
        command::encode(&[Command::Config { channel: bftch(), sequence: 0, envelope }])
    };
    let arriving =
        |ordering: &Ordering, body| ordering.rules().admit_arriving(&body, FRONTEND, Verification::Full, &[]).map(drop);
    assert_eq!(arriving(&ordering, padded(64)), Ok(()));
    assert!(arriving(&ordering, padded(1024)).unwrap_err().to_string().contains("it has 1024 signatures"));
    assert_eq!(ordering.rules().validate(&padded(1024), FRONTEND, None, Verification::Full), Ok(()));
    assert_eq!(arriving(&raised(ordering, Level::GUARDED), padded(1024)), Ok(()), "there it is skipped unread");
}

fn raised(mut ordering: Ordering, level: Level) -> Ordering {
    order(&mut ordering, replica(0), Command::RaiseLevel { level, consents: Vec::new() });
    ordering
}

/// Members vote for the command on both levels, so that a rise finds them in agreement.
fn vote_and_order(ordering: &mut Ordering, level: Level, command: Command) -> Vec<Output> {
    let (body, before) = (command::encode(std::slice::from_ref(&command)), hashed_bytes());
    assert_eq!(ordering.rules().validate(&body, replica(0), None, Verification::Full), Ok(()));
    let out = order(ordering, replica(0), command);
    assert_eq!(hashed_bytes() == before, level == Level::GUARDED, "reading it hashes its certificates");
    if level == Level::GUARDED {
        assert!(skips(&out)[0].to_string().contains("remove empty or repeated entries"), "{:?}", skips(&out));
    }
    out
}

/// The CONFIG envelope after which an unused value of the channel lists 15,000 empty consenters.
fn costly(current: &ChannelConfig) -> Bytes {
    let mut tree = current.bundle().tree().clone();
    let unused = Value { value: [0x0a, 0].repeat(15_000).into(), mod_policy: "Admins".to_owned(), ..Value::default() };
    tree.root.as_mut().unwrap().values.insert("Orderers".to_owned(), unused);
    let update = Envelope::decode(UpdateDraft::new(current.bundle(), &tree).unwrap().envelope()).unwrap();
    wrap(&ConfigChange::evaluate(current.bundle(), &update, ExpiryCheck::Skip).unwrap())
}
