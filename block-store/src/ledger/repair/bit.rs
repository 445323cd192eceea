//! Sets back the [one bit](flipped_bit) that has changed in a record or a head.
//!
//! Wider damage may look like that, so a block must also match its data hash.

use bytes::Bytes;
use fabric_proto::block::data_hash;
use fabric_proto::common::Block;
use prost::Message as _;
use replica_host::disk::flipped_bit::{self, Bit};

use crate::ledger::segment::{
    self, HEAD_BYTES, Head, HeadError, Kind, LENGTH_AND_CHECKSUM_BYTES, RECORD_OVERHEAD_BYTES,
};

/// Sets back the one changed bit of the record at the start of `bytes`, and returns the offset of its byte. Changes
/// nothing if the record is intact, or one bit does not explain its damage.
pub(super) fn correct(bytes: &mut [u8]) -> Option<usize> {
    if bytes.len() < RECORD_OVERHEAD_BYTES || is_sound(bytes) {
        return None;
    }
    let suspects = by_checksum(bytes).into_iter().chain(flipped_bit::all_of(LENGTH_AND_CHECKSUM_BYTES));
    flipped_bit::set_back(bytes, suspects, is_sound)
}

/// The same for the head of a file.
pub(super) fn correct_head(bytes: &mut [u8]) -> Option<usize> {
    let is_sound = |bytes: &[u8]| {
        bytes.first_chunk().is_some_and(|head| matches!(Head::decode(head), Ok(_) | Err(HeadError::Version(_))))
    };
    if bytes.len() < HEAD_BYTES || is_sound(bytes) {
        return None;
    }
    flipped_bit::set_back(bytes, flipped_bit::all_of(HEAD_BYTES), is_sound)
}

/// The bit of its content that would explain the record's checksum.
fn by_checksum(bytes: &[u8]) -> Option<Bit> {
    let content = LENGTH_AND_CHECKSUM_BYTES..segment::declared_len(bytes)?;
    let difference = u32::from_be_bytes(*bytes[4..].first_chunk()?) ^ crc32c::crc32c(&bytes[content.clone()]);
    flipped_bit::explaining(difference, content)
}

fn is_sound(bytes: &[u8]) -> bool {
    match segment::parse(bytes) {
        Ok((record, _)) => record.kind != Kind::Block || is_block(record.number, record.payload),
        Err(_) => false,
    }
}

fn is_block(number: u64, encoded: Bytes) -> bool {
    let Ok(block) = Block::decode(encoded) else { return false };
    let hash = data_hash(block.entries());
    block.header.is_some_and(|header| header.number == number && header.data_hash == hash[..])
}
