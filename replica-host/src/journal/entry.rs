//! The payload of a frame: one record, and for a decision the positions of its request bodies.
//!
//! ```text
//! count u32 | count x (segment u32, offset u32, length u32) | mod_smart::Record
//! ```
//!
//! A decision has one position for each of its requests, in their order; every other record has none. A position with
//! all bits set says that the writer no longer had that body's position in memory.
//!
//! In a segment of the packed format, which replaces repeated X.509 certificates by numbers, a request body with
//! certificates is stored as
//!
//! ```text
//! all ones u32 | the record's tag u8 | the rest of the record, packed
//! ```

use bytes::Bytes;
use mod_smart::codec::{CodecError, Reader};
use mod_smart::limits::BATCH_REQUESTS_MAX;
use mod_smart::{InstanceId, Record};

use crate::dictionary::Packer;
use crate::journal::frame::Position;

/// A record as it is stored in the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) record: Record,
    /// For a decision: the position of each request's body, if it was known.
    pub(crate) bodies: Vec<Option<Position>>,
    /// The length that the entry's payload has without the packing of certificates.
    pub(crate) plain_bytes: usize,
}

impl Entry {
    pub(crate) fn decode(payload: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(payload.clone());
        let bodies = reader.list(BATCH_REQUESTS_MAX, POSITION_BYTES, position)?;
        let record = Record::decode(payload.slice(4 + bodies.len() * POSITION_BYTES..))?;
        let expected = if let Record::Decided(decided) = &record { decided.requests.len() } else { 0 };
        if bodies.len() != expected {
            return Err(CodecError::Count(bodies.len() as u64));
        }
        Ok(Self { record, bodies, plain_bytes: payload.len() })
    }
}

/// The payload size of an encoded record with `positions` body positions.
pub(crate) fn size(positions: usize, record: &[Bytes; 2]) -> usize {
    4 + positions * POSITION_BYTES + record[0].len() + record[1].len()
}

/// Appends the payload of an encoded record.
pub(crate) fn push(buffer: &mut Vec<u8>, bodies: &[Option<Position>], record: &[Bytes; 2]) {
    buffer.extend_from_slice(&(bodies.len() as u32).to_be_bytes());
    for body in bodies {
        let Position { segment, offset, length } = body.unwrap_or(FORGOTTEN);
        buffer.extend_from_slice([segment, offset, length].map(u32::to_be_bytes).as_flattened());
    }
    record.iter().for_each(|part| buffer.extend_from_slice(part));
}

/// Appends the payload of a request body's record with repeated certificates replaced by numbers. `offset` is where the
/// payload will be in the segment. Returns false and appends nothing if the body cannot be packed.
pub(crate) fn push_packed(buffer: &mut Vec<u8>, packer: &mut Packer, offset: usize, [tag, rest]: &[Bytes; 2]) -> bool {
    let start = buffer.len();
    buffer.extend_from_slice(PACKED);
    buffer.extend_from_slice(tag);
    let is_packed = tag.len() == 1 && packer.pack(rest, (offset + buffer.len() - start) as u64, buffer);
    if !is_packed {
        buffer.truncate(start);
    }
    is_packed
}

/// Splits the payload of a packed record into the first bytes of its unpacked form and the rest, which is still packed.
/// `None` if the payload is not packed.
pub(crate) fn split_packed(payload: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (tag, packed) = payload.strip_prefix(PACKED)?.split_first()?;
    Some((vec![0, 0, 0, 0, *tag], packed))
}

/// The instance whose consensus a record belongs to. `None` for bodies and for records about regencies and checkpoints.
pub(crate) fn instance(record: &Record) -> Option<InstanceId> {
    match record {
        Record::Proposed(propose) => Some(propose.instance),
        Record::Voted(vote) => Some(vote.instance),
        Record::Certified(certificate) => Some(certificate.instance()),
        Record::Decided(decided) => Some(decided.proof.instance()),
        _ => None,
    }
}

fn position(reader: &mut Reader) -> Result<Option<Position>, CodecError> {
    let position = Position { segment: reader.u32()?, offset: reader.u32()?, length: reader.u32()? };
    Ok((position != FORGOTTEN).then_some(position))
}

const POSITION_BYTES: usize = 12;

const PACKED: &[u8] = &[0xff; 4];

const FORGOTTEN: Position = Position { segment: u32::MAX, offset: u32::MAX, length: u32::MAX };
