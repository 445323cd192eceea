//! The binary encoding that all protocol values are built from.
//!
//! Numbers are fixed-width and big-endian; byte strings have a length prefix. One value has one encoding, and a decoder
//! consumes its whole input, so equal bytes mean equal values. Every length is checked against the remaining input
//! before anything is allocated: a decoder never allocates more than a small multiple of its input.
//!
//! `codec_table.rs` lists the tags, fields and bounds of every message and record.

mod primitives;
pub(crate) mod wire;

use bytes::Bytes;

pub use self::primitives::{CodecError, Reader, Writer};
pub(crate) use self::wire::Wire;

/// Encodes a value into a buffer with `capacity` bytes preallocated.
pub(crate) fn encode(value: &impl Wire, capacity: usize) -> Bytes {
    let mut writer = Writer::with_capacity(capacity);
    value.write(&mut writer);
    writer.finish()
}

/// Decodes a value that must consume the whole input.
pub(crate) fn decode<T: Wire>(bytes: Bytes) -> Result<T, CodecError> {
    let mut reader = Reader::new(bytes);
    let value = T::read(&mut reader)?;
    reader.finish()?;
    Ok(value)
}
