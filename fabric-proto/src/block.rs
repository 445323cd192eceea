//! The format of a block, as peers check it.
//!
//! A header is hashed and signed as the DER of `SEQUENCE { INTEGER number, OCTET STRING previous_hash, OCTET STRING
//! data_hash }`, never as protobuf (fabric-channel/CONTRACT.md#block-hashes). The data hash is the SHA-256 of the
//! concatenated entries.

use bytes::Bytes;
use sha2::{Digest, Sha256};

use crate::canonical::{self, CanonicalError, check_canonical};
use crate::der;
use crate::envelope::Envelope;
use crate::messages::common::{self, BlockMetadataIndex};

/// The last block of a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tip {
    pub number: u64,
    /// SHA-256 of the block header, which the next block names as its previous hash.
    pub header_hash: [u8; 32],
}

/// Position of a metadata entry in a block (fabric-channel/CONTRACT.md#block-metadata).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Slot {
    /// The block's signatures, with the metadata value that they sign.
    Signatures = 0,
    /// An unsigned copy of the last config block's number, for old readers.
    LastConfig = 1,
    /// The validation result of each transaction, which the peer fills in.
    TransactionsFilter = 2,
    /// Obsolete in Fabric, and left empty.
    Orderer = 3,
    /// The hash of the peer's state updates, which the peer fills in.
    CommitHash = 4,
}

/// Number of metadata slots in every block. Peers since Fabric 3 require them all.
pub const SLOT_COUNT: usize = 5;

// The slots must match Fabric's indices, and `SLOT_COUNT` must cover them all.
const _: () = assert!(Slot::Signatures as i32 == BlockMetadataIndex::Signatures as i32);
const _: () = assert!(Slot::LastConfig as i32 == BlockMetadataIndex::LastConfig as i32);
const _: () = assert!(Slot::TransactionsFilter as i32 == BlockMetadataIndex::TransactionsFilter as i32);
const _: () = assert!(Slot::Orderer as i32 == BlockMetadataIndex::Orderer as i32);
const _: () = assert!(Slot::CommitHash as i32 == BlockMetadataIndex::CommitHash as i32);
const _: () = assert!(Slot::CommitHash as usize + 1 == SLOT_COUNT);

/// The DER of a block header. `previous_hash` is empty in block 0.
pub fn header_der(number: u64, previous_hash: &[u8], data_hash: &[u8]) -> Vec<u8> {
    let mut content = Vec::with_capacity(HEADER_DER_BYTES_USUAL);
    der::push_unsigned(&mut content, &number.to_be_bytes());
    der::push(&mut content, der::OCTET_STRING, previous_hash);
    der::push(&mut content, der::OCTET_STRING, data_hash);
    let mut out = Vec::with_capacity(HEADER_DER_BYTES_USUAL);
    der::push(&mut out, der::SEQUENCE, &content);
    out
}

/// SHA-256 of [`header_der`]: what the next block's `previous_hash` must be.
pub fn header_hash(number: u64, previous_hash: &[u8], data_hash: &[u8]) -> [u8; 32] {
    Sha256::digest(header_der(number, previous_hash, data_hash)).into()
}

/// The data hash of a block: SHA-256 of its entries (marshalled envelopes), concatenated without separators.
pub fn data_hash<E: AsRef<[u8]>>(entries: impl IntoIterator<Item = E>) -> [u8; 32] {
    let (mut hash, mut bytes) = (Sha256::new(), 0);
    for entry in entries {
        hash.update(entry.as_ref());
        bytes += entry.as_ref().len();
    }
    crate::hashed::count(bytes);
    hash.finalize().into()
}

/// Checks the entries of a block that we produce, so that every peer accepts them
/// (fabric-channel/CONTRACT.md#envelope-encoding). There must be at least one. Each must be canonical. A lone CONFIG
/// envelope may lack its signature, as that of a genesis block does.
///
/// Never accepts what a peer refuses. Peers are more lenient: they accept unknown fields at the end of an envelope.
pub fn check_entries(entries: &[Bytes]) -> Result<(), EntriesError> {
    if entries.is_empty() {
        return Err(EntriesError::Empty);
    }
    let is_unsigned_config = |entry: &Bytes| {
        is_config(entries)
            && Envelope::decode(entry.clone()).is_ok_and(|it| canonical::encode(it.payload(), &[]) == entry)
    };
    for (index, entry) in entries.iter().enumerate() {
        if let Err(source) = check_canonical(entry)
            && !is_unsigned_config(entry)
        {
            return Err(EntriesError::Entry { index, source });
        }
    }
    Ok(())
}

/// True if the entries are exactly one CONFIG envelope.
pub fn is_config(entries: &[Bytes]) -> bool {
    let [only] = entries else {
        return false;
    };
    Envelope::decode(only.clone()).is_ok_and(|envelope| envelope.is_config())
}

/// Why peers would refuse the data of a block.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EntriesError {
    /// A block without entries.
    #[error("empty block")]
    Empty,
    /// One entry is not a canonical envelope.
    #[error("entry {index}: {source}")]
    Entry {
        /// Position in the block, from 0.
        index: usize,
        source: CanonicalError,
    },
}

impl common::BlockHeader {
    /// The DER encoding of this header, which is what gets hashed and signed. See [`header_der`].
    pub fn der(&self) -> Vec<u8> {
        header_der(self.number, &self.previous_hash, &self.data_hash)
    }

    /// The hash that the next block names as its `previous_hash`. See [`header_hash`].
    pub fn hash(&self) -> [u8; 32] {
        header_hash(self.number, &self.previous_hash, &self.data_hash)
    }

    /// Whether this is block 0 without a data hash, as the Fabric Operations Console makes it. No later block vouches
    /// for the data of such a block.
    pub fn is_unhashed_genesis(&self) -> bool {
        self.number == 0 && self.data_hash.is_empty()
    }

    /// Whether `entries` match the header's data hash. Use this only for a block from a trusted source, because any
    /// entries fit an [unhashed](Self::is_unhashed_genesis) genesis block.
    pub fn fits_trusted(&self, entries: &[Bytes]) -> bool {
        self.is_unhashed_genesis() || self.data_hash == data_hash(entries)[..]
    }
}

impl common::BlockData {
    /// The hash that the block's header must name as its `data_hash`. See [`data_hash`].
    pub fn hash(&self) -> [u8; 32] {
        data_hash(&self.data)
    }
}

impl common::Block {
    /// The block's marshalled envelopes. Empty if the block has no data.
    pub fn entries(&self) -> &[Bytes] {
        self.data.as_ref().map_or(&[], |data| &data.data)
    }

    /// True if the block holds exactly one envelope, of type CONFIG.
    pub fn is_config(&self) -> bool {
        is_config(self.entries())
    }

    /// Whether this is block 0 without a data hash. See [`common::BlockHeader::is_unhashed_genesis`].
    pub fn is_unhashed_genesis(&self) -> bool {
        self.header.as_ref().is_some_and(common::BlockHeader::is_unhashed_genesis)
    }

    /// A copy of the block with a data hash, for code that reads the configuration and demands that hash. Only a
    /// genesis block without a data hash changes: its copy has another header, and so belongs to no chain.
    #[must_use]
    pub fn with_data_hash(&self) -> Self {
        let mut block = self.clone();
        if let Some(header) = block.header.as_mut().filter(|header| header.is_unhashed_genesis()) {
            header.data_hash = Bytes::copy_from_slice(&data_hash(self.entries()));
        }
        block
    }
}

/// The size of a block header in DER, with the largest block number and two SHA-256 hashes: 2 + 11 + 34 + 34 bytes.
const HEADER_DER_BYTES_USUAL: usize = 81;

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn header_der_covers_all_numbers() {
        let cases: [(u64, &[u8]); 5] = [
            (0, &[0x30, 7, 2, 1, 0, 4, 0, 4, 0]),
            (127, &[0x30, 7, 2, 1, 127, 4, 0, 4, 0]),
            (128, &[0x30, 8, 2, 2, 0, 128, 4, 0, 4, 0]),
            (1 << 63, &[0x30, 15, 2, 9, 0, 128, 0, 0, 0, 0, 0, 0, 0, 4, 0, 4, 0]),
            (u64::MAX, &[0x30, 15, 2, 9, 0, 255, 255, 255, 255, 255, 255, 255, 255, 4, 0, 4, 0]),
        ];
        for (number, expected) in cases {
            assert_eq!(header_der(number, &[], &[]), expected, "{number}");
        }
    }

    #[test]
    fn usual_header_der_fits_the_reserved_space() {
        assert_eq!(header_der(u64::MAX, &[1; 32], &[2; 32]).len(), HEADER_DER_BYTES_USUAL);
    }

    #[test]
    fn oversized_hashes_take_long_lengths() {
        let der = header_der(1, &[7; 200], &[]);
        assert_eq!(der[..8], [0x30, 0x81, 208, 2, 1, 1, 4, 0x81]);
        assert_eq!(der.len(), 211);
    }

    #[test]
    fn data_hash_has_no_separators() {
        assert_eq!(data_hash([&b"ab"[..], b"c"]), data_hash([b"abc"]));
        assert_eq!(data_hash([b""; 0]), <[u8; 32]>::from(Sha256::digest(b"")));
    }

    #[test]
    fn an_empty_block_is_refused() {
        assert_eq!(check_entries(&[]), Err(EntriesError::Empty));
        let malformed = Bytes::from_static(b"\xff");
        assert_matches!(check_entries(&[malformed]), Err(EntriesError::Entry { index: 0, .. }));
    }
}
