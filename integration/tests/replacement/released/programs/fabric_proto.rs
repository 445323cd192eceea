//! A user of `fabric-proto`: a reader of blocks that Fabric made.

use bytes::Bytes;
use fabric_proto::block::{SLOT_COUNT, check_entries, data_hash, header_hash};
use fabric_proto::common::{Block, HeaderType};
use fabric_proto::low_s::{Curve, is_low_s};
use fabric_proto::metadata::{SignerHeader, block_metadata, last_config_index, parse_signatures_slot};
use fabric_proto::{ChannelId, Envelope, EnvelopeError, canonical};
use prost::Message as _;

use super::{encoded_block, read};

#[test]
fn blocks_are_chained_by_their_hashes() {
    let mut previous = Vec::new();
    for number in 0..=4 {
        let block = Block::decode(encoded_block(number)).unwrap();
        let header = block.header.as_ref().unwrap();
        assert_eq!((header.number, &header.previous_hash[..]), (number, &previous[..]));
        assert_eq!(data_hash(block.entries())[..], header.data_hash[..]);
        assert_eq!(header_hash(number, &previous, &header.data_hash), header.hash());
        assert_eq!(block.is_config(), number == 0);
        previous = header.hash().to_vec();
    }
}

#[test]
fn metadata_is_read_and_written() {
    let mut block = Block::decode(encoded_block(1)).unwrap();
    check_entries(block.entries()).unwrap();
    assert_eq!(last_config_index(&block).unwrap(), 0);
    let signatures = parse_signatures_slot(block.metadata.as_ref().unwrap()).unwrap().signatures;
    assert!(signatures.len() >= 3);
    for signature in &signatures {
        assert_eq!(SignerHeader::of(signature).bytes(), &signature.identifier_header);
        assert!(is_low_s(Curve::P256, &signature.signature).unwrap());
    }
    let metadata = block_metadata(7, Bytes::new(), signatures);
    assert_eq!(metadata.metadata.len(), SLOT_COUNT);
    block.metadata = Some(metadata);
    assert_eq!(last_config_index(&block).unwrap(), 7);
}

#[test]
fn an_envelope_is_decoded_and_encoded_again() {
    let bytes = read("bft/endorser_tx_envelope.pb");
    let envelope = Envelope::decode(bytes.clone()).unwrap();
    assert_eq!(envelope.header_type(), HeaderType::EndorserTransaction as i32);
    assert_eq!(ChannelId::new(envelope.channel_id()).unwrap().as_str(), "bftch");
    envelope.check_canonical().unwrap();
    assert_eq!(canonical::encode(envelope.payload(), envelope.signature()), bytes);
    assert!(matches!(Envelope::decode(Bytes::new()), Err(EnvelopeError::NoPayload)));
    assert!(ChannelId::new("Not a channel").is_err());
}
