//! Completes a certified header with the body that was pushed for it.

use block_store::body::read_body;
use block_store::certificate::{Signed, slot0};
use bytes::Bytes;
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, BlockData, BlockHeader, OrdererBlockMetadata};
use fabric_proto::metadata::block_metadata;
use frontend_client::tally::Certified;
use prost::Message as _;

use super::error::CollectorError;

pub(super) fn check_body(body: &Bytes, expected: &[u8; 32]) -> Result<BlockData, String> {
    let data = read_body(body)?;
    if data_hash(&data.data) != *expected {
        return Err("its hash is not the one in the header".to_owned());
    }
    Ok(data)
}

/// Encodes the complete block from its certified header, its signatures and its data, exactly as every node writes it.
pub(super) fn assemble(number: u64, certified: &Certified<Signed>, data: BlockData) -> Result<Bytes, CollectorError> {
    let malformed = || CollectorError::Metadata(number);
    let value = OrdererBlockMetadata::decode(certified.value.clone()).map_err(|_| malformed())?;
    let last_config = value.last_config.ok_or_else(malformed)?.index;
    let mut metadata = block_metadata(last_config, value.consenter_metadata, Vec::new());
    metadata.metadata[0] = slot0(certified);
    let header = BlockHeader {
        number,
        previous_hash: Bytes::copy_from_slice(&certified.previous_hash),
        data_hash: Bytes::copy_from_slice(&certified.data_hash),
    };
    let block = Block { header: Some(header), data: Some(data), metadata: Some(metadata) };
    Ok(block.encode_to_vec().into())
}
