//! Validates the encoding of block data that another node sends, before it is stored.

use bytes::Bytes;
use fabric_proto::block::check_entries;
use fabric_proto::common::BlockData;
use fabric_proto::wire;
use prost::Message as _;

/// Decodes a `common.BlockData` that another node has sent. A correct node sends only the canonical encoding, which is
/// the one that ledgers store.
///
/// The data hash does not cover the borders between entries, and an encoding can be padded. So the encoding is checked
/// too: peers would refuse a padded or wrongly split block, and all ledgers must hold equal bytes. The caller still has
/// to compare the header's data hash.
///
/// # Errors
/// The data does not parse, has an invalid entry, or is not canonical.
pub fn read_body(body: &Bytes) -> Result<BlockData, String> {
    // Count the block's envelopes before decoding them, to bound memory: an empty one is two bytes on the wire, but
    // takes 32 in memory.
    let count = wire::fields(body).count();
    if count > ENTRIES_UNCOUNTED_MAX.max(body.len() / ENTRY_BYTES_MIN) {
        return Err(format!("{} bytes cannot hold {count} envelopes", body.len()));
    }
    let data = BlockData::decode(body.clone()).map_err(|e| e.to_string())?;
    check_entries(&data.data).map_err(|e| e.to_string())?;
    if data.encode_to_vec() != *body {
        return Err("it is not in canonical form".to_owned());
    }
    Ok(data)
}

/// The encoded size of the smallest valid entry: an envelope with one byte each of payload and signature.
const ENTRY_BYTES_MIN: usize = 8;
/// Block data with at most this many entries skips the check that it has enough bytes for them. It is decoded, so that
/// the error can name the invalid entry.
const ENTRIES_UNCOUNTED_MAX: usize = 1024;
