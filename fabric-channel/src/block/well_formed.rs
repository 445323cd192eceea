//! Whether peers accept the data of a block: every entry has to survive a round trip through Go's protobuf unchanged.
//!
//! This is the verifier's view, for blocks that exist already, wherever they come from. What may be *ordered* is
//! narrower and decided by [`fabric_proto::canonical`]: unknown fields at the end pass here because peers let them
//! pass, but are never put into a block. See fabric-channel/CONTRACT.md#envelope-encoding.

use bytes::Bytes;
use fabric_proto::wire;
use fabric_proto::{block, canonical};
use thiserror::Error;

/// Why peers refuse the data of a block.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DataError {
    /// A block without entries.
    #[error("the block holds no envelopes")]
    Empty,
    /// One entry is not well formed.
    #[error("envelope {index} {why}")]
    Entry {
        /// Position in the block, from zero.
        index: usize,
        why: EntryError,
    },
}

/// Why peers refuse one entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum EntryError {
    /// The entry does not parse as a protobuf message.
    #[error("does not parse")]
    Malformed,
    /// The payload is absent or empty.
    #[error("has no payload")]
    NoPayload,
    /// The signature is absent or empty.
    #[error("has no signature")]
    NoSignature,
    /// Encoding the parsed envelope again would give this many fewer bytes.
    #[error("has {0} trailing bytes")]
    TrailingBytes(usize),
    /// Encoding the parsed envelope again would give other bytes.
    #[error("is not in canonical form")]
    NotCanonical,
}

/// Checks that peers accept the encoding of every envelope in a block. A lone CONFIG envelope may lack its signature,
/// as that of a genesis block does. It must still be canonical, or other entries with the same data hash could pass for
/// it.
pub(crate) fn check_entries(entries: &[Bytes]) -> Result<(), DataError> {
    if entries.is_empty() {
        return Err(DataError::Empty);
    }
    let signature = if block::is_config(entries) { Signature::Optional } else { Signature::Required };
    for (index, entry) in entries.iter().enumerate() {
        check_entry(entry, signature).map_err(|why| DataError::Entry { index, why })?;
    }
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Signature {
    Required,
    Optional,
}

fn check_entry(entry: &[u8], signature: Signature) -> Result<(), EntryError> {
    let scanned = Scanned::read(entry).ok_or(EntryError::Malformed)?;
    if scanned.payload.is_empty() {
        return Err(EntryError::NoPayload);
    }
    if scanned.signature.is_empty() && signature == Signature::Required {
        return Err(EntryError::NoSignature);
    }
    let mut expected = canonical::encode(scanned.payload, scanned.signature).to_vec();
    expected.extend_from_slice(&scanned.unknown);
    if expected.len() < entry.len() {
        return Err(EntryError::TrailingBytes(entry.len() - expected.len()));
    }
    if expected != entry {
        return Err(EntryError::NotCanonical);
    }
    Ok(())
}

/// An envelope as Go's decoder keeps it: the last value of each known field, and all else among the unknown ones.
#[derive(Default)]
struct Scanned<'a> {
    payload: &'a [u8],
    signature: &'a [u8],
    unknown: Vec<u8>,
}

impl<'a> Scanned<'a> {
    fn read(input: &'a [u8]) -> Option<Self> {
        let mut scanned = Self::default();
        for field in wire::fields(input) {
            let field = field.ok()?;
            match (field.number, field.content()) {
                (PAYLOAD, Some(content)) => scanned.payload = content,
                (SIGNATURE, Some(content)) => scanned.signature = content,
                _ => field.keep(&mut scanned.unknown),
            }
        }
        Some(scanned)
    }
}

const PAYLOAD: u64 = 1;
const SIGNATURE: u64 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_go_writes_back_unchanged_is_accepted() {
        for entry in [
            &b"\x0a\x01p\x12\x01s"[..],
            b"\x0a\x01p\x12\x01s\x18\x05",
            b"\x0a\x01p\x12\x01s\x1b\x08\x01\x1c",
            b"\x0a\x01p\x12\x01s\x08\x05",
        ] {
            assert_eq!(check_entry(entry, Signature::Required), Ok(()), "{entry:02x?}");
        }
    }

    #[test]
    fn a_lone_config_envelope_may_lack_its_signature_but_must_be_canonical() {
        let genesis = &include_bytes!("../../tests/data/bft/genesis.block")[..];
        let genesis = <fabric_proto::common::Block as prost::Message>::decode(genesis).expect("a block");
        let unsigned = genesis.entries()[0].clone();
        let padded = Bytes::from([&b"\x0a\x01p"[..], &unsigned].concat());
        assert!(block::is_config(std::slice::from_ref(&padded)));
        let [unsigned, padded] = [[unsigned], [padded]];
        assert_eq!((check_entries(&unsigned), block::check_entries(&unsigned)), (Ok(()), Ok(())));
        assert_eq!(check_entries(&padded), Err(DataError::Entry { index: 0, why: EntryError::TrailingBytes(3) }));
        assert!(block::check_entries(&padded).is_err());
    }

    #[test]
    fn everything_else_is_refused() {
        for (entry, error) in [
            (&b""[..], EntryError::NoPayload),
            (b"\x12\x01s", EntryError::NoPayload),
            (b"\x0a\x01p\x12\x00", EntryError::NoSignature),
            (b"\x12\x01s\x0a\x01p", EntryError::NotCanonical),
            (b"\x18\x05\x0a\x01p\x12\x01s", EntryError::NotCanonical),
            (b"\x0a\x81\x00p\x12\x01s", EntryError::TrailingBytes(1)),
            // The tag of a kept field is re-encoded.
            (b"\x0a\x01p\x12\x01s\x98\x00\x05", EntryError::TrailingBytes(1)),
            (b"\x0a\x01q\x0a\x01p\x12\x01s", EntryError::TrailingBytes(3)),
            (b"\x0a\x05p", EntryError::Malformed),
            (b"\x00\x01", EntryError::Malformed),
            (b"\x0a\x01p\x12\x01s\x1b\x08\x01", EntryError::Malformed),
            (b"\x0a\x01p\x12\x01s\x1c", EntryError::Malformed),
            (b"\x0a\x01p\x12\x01s\x1f", EntryError::Malformed),
            (b"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", EntryError::Malformed),
        ] {
            assert_eq!(check_entry(entry, Signature::Required), Err(error), "{entry:02x?}");
        }
    }
}
