//! What a source adds to a block is not kept, neither in the ledger nor in an error.

use block_store::verified_chain::VerifiedChain;
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, ConfigEnvelope, ConfigGroup, Envelope, Metadata, Payload};
use fabric_proto::metadata::{parse_signatures_slot, signatures_slot};
use prost::Message as _;
use replica_host::log::printable::TEXT_BYTES_MAX;

use super::world::{World, channel};

/// A ledger that took such a block would have no space for its certificate, and the node could never become a
/// consenter.
#[test]
fn a_source_cannot_make_a_block_too_large_for_its_certificate() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 3, 3);
    let chain = VerifiedChain::below(&ledger, 1).unwrap();
    let mut block = Block::decode(truth.read(1).unwrap().unwrap().encoded()).unwrap();
    assert!(chain.verify(&channel(), &block).is_ok());
    let mut slot0 = parse_signatures_slot(block.metadata.as_ref().unwrap()).unwrap();
    let mut more = slot0.signatures[0].clone();
    more.signature = vec![7; 51 << 20].into();
    slot0.signatures.push(more);
    block.metadata.as_mut().unwrap().metadata[0] = signatures_slot(slot0.value, slot0.signatures);
    assert!(chain.verify(&channel(), &block).unwrap_err().contains("its signatures take"));
}

#[test]
fn signatures_that_count_for_nothing_are_not_stored() {
    let world = World::new();
    let (truth, ledger) = (world.ledger(), world.ledger());
    world.grow(&truth, 3, 3);
    let right = Block::decode(truth.read(1).unwrap().unwrap().encoded()).unwrap();
    let (mut block, chain) = (right.clone(), VerifiedChain::below(&ledger, 1).unwrap());
    let Metadata { value, mut signatures } = parse_signatures_slot(block.metadata.as_ref().unwrap()).unwrap();
    signatures.extend_from_within(..2);
    signatures.last_mut().unwrap().signature = vec![7; 70].into();
    block.metadata.as_mut().unwrap().metadata[0] = signatures_slot(value, signatures);
    chain.verify(&channel(), &block).unwrap().store(&ledger).unwrap();
    assert_eq!(Block::decode(ledger.read(1).unwrap().unwrap().encoded()).unwrap(), right);
}

/// Nobody signs block 0, so any source can choose the names in it.
#[test]
fn an_error_quotes_only_the_beginning_of_a_long_name_in_a_block() {
    let mut block = Block::decode(World::new().genesis.clone()).unwrap();
    let mut envelope = Envelope::decode(block.entries()[0].clone()).unwrap();
    let mut payload = Payload::decode(envelope.payload).unwrap();
    let mut content = ConfigEnvelope::decode(payload.data).unwrap();
    let root = content.config.as_mut().unwrap().channel_group.as_mut().unwrap();
    root.groups.insert("x".repeat(8 * TEXT_BYTES_MAX), ConfigGroup::default());
    payload.data = content.encode_to_vec().into();
    envelope.payload = payload.encode_to_vec().into();
    block.data.as_mut().unwrap().data[0] = envelope.encode_to_vec().into();
    let hash = data_hash(block.entries());
    block.header.as_mut().unwrap().data_hash = hash.to_vec().into();
    let error = VerifiedChain::default().verify(&channel(), &block).unwrap_err();
    assert!(error.contains("xxxx") && error.len() < 2 * TEXT_BYTES_MAX, "{} bytes: {error:.200}", error.len());
}
