//! A user of `fabric-channel`: an auditor of a channel that Fabric made.

use fabric_channel::authoring::edit::BatchEdit;
use fabric_channel::authoring::{Outcome, UpdateDraft};
use fabric_channel::filters::{self, FilterReject};
use fabric_channel::{BlockReject, BlockVerifier, ChannelConfig, ConfigChange, ExpiryCheck, bft_quorum, consenter_set};
use fabric_proto::common::Block;
use fabric_proto::{Envelope, canonical};
use prost::Message as _;

use super::encoded_block;

fn block(number: u64) -> Block {
    Block::decode(encoded_block(number)).unwrap()
}

fn config() -> ChannelConfig {
    ChannelConfig::from_block(&block(0)).unwrap()
}

#[test]
fn the_genesis_block_says_how_blocks_are_verified() {
    let config = config();
    assert_eq!((config.channel_id().as_str(), config.sequence()), ("bftch", 0));
    assert_eq!(bft_quorum(config.consenters().len()), 3);
    assert!(config.is_orderer_msp("OrdererMSP") && consenter_set::is_same(&config, &config));
    let verifier = BlockVerifier::new(&config);
    for number in 1..=4 {
        let previous = block(number - 1).header.unwrap().hash();
        assert_eq!(verifier.verify_block(&block(number), number, Some(&previous)), Ok(()));
    }
    assert_eq!(verifier.verify_block(&block(2), 1, None), Err(BlockReject::WrongNumber { expected: 1, actual: 2 }));
}

#[test]
fn the_filters_admit_an_envelope_only_with_its_signature() {
    let (config, envelope) = (config(), Envelope::decode(block(1).entries()[0].clone()).unwrap());
    filters::check(&config, &envelope, None).unwrap();
    let other = Envelope::decode(block(2).entries()[0].clone()).unwrap();
    let mixed = Envelope::decode(canonical::encode(envelope.payload(), other.signature())).unwrap();
    let reject: FilterReject = filters::check(&config, &mixed, None).unwrap_err();
    assert!(reject.is_forbidden());
}

#[test]
fn an_update_is_drafted_and_needs_signatures() {
    let config = config();
    let mut desired = config.bundle().tree().clone();
    let edit =
        BatchEdit { max_message_count: Some(77), absolute_max_bytes: None, preferred_max_bytes: None, timeout: None };
    edit.apply(&mut desired).unwrap();
    let update = Envelope::decode(UpdateDraft::new(config.bundle(), &desired).unwrap().envelope()).unwrap();
    // The last day of 2026: the certificates are valid.
    let expiry = ExpiryCheck::At { now_unix_s: 1_798_675_200 };
    let outcome = Outcome::of(config.bundle(), &update, expiry).unwrap();
    assert_eq!(outcome.config().unwrap().batch_size().max_message_count, 77);
    assert!(ConfigChange::evaluate(config.bundle(), &update, expiry).is_err());
}
