//! Corrects a [single flipped bit](flipped_bit) in a record or a segment head.
//!
//! Wider damage may look like one flipped bit, so a corrected block must also match its data hash.

use bytes::Bytes;
use fabric_proto::block::data_hash;
use fabric_proto::common::Block;
use prost::Message as _;
use replica_host::disk::flipped_bit::{self, Bit};

use crate::ledger::segment::{
    self, HEAD_BYTES, Head, HeadError, Kind, LENGTH_AND_CHECKSUM_BYTES, RECORD_OVERHEAD_BYTES,
};

/// Corrects the one flipped bit of the record at the start of `bytes`, and returns the offset of its byte. Changes
/// nothing if the record is intact, or one bit does not explain its damage.
pub(super) fn correct(bytes: &mut [u8]) -> Option<usize> {
    if bytes.len() < RECORD_OVERHEAD_BYTES || is_sound(bytes) {
        return None;
    }
    let suspects = by_checksum(bytes).into_iter().chain(flipped_bit::all_of(LENGTH_AND_CHECKSUM_BYTES));
    flipped_bit::set_back(bytes, suspects, is_sound)
}

/// Corrects the one flipped bit of the segment head at the start of `bytes`, and returns the offset of its byte.
pub(super) fn correct_head(bytes: &mut [u8]) -> Option<usize> {
    let is_sound = |bytes: &[u8]| {
        bytes.first_chunk().is_some_and(|head| matches!(Head::decode(head), Ok(_) | Err(HeadError::Version(_))))
    };
    if bytes.len() < HEAD_BYTES || is_sound(bytes) {
        return None;
    }
    flipped_bit::set_back(bytes, flipped_bit::all_of(HEAD_BYTES), is_sound)
}

/// The bit of the record's content whose flip would explain the checksum mismatch.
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
