//! The manifest of a checkpoint's state: its size and the digests of its chunks.

use sha2::{Digest as _, Sha256};

use crate::codec::CodecError;
use crate::id::Digest;
use crate::limits::{STATE_CHUNK_BYTES, STATE_CHUNKS_MAX};

/// The size of a state and the digests of its chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    pub(crate) bytes_total: u64,
    pub(crate) chunks: Vec<Digest>,
}

impl Manifest {
    /// Computes the manifest of a state that is split into chunks of equal size ([`super::Chunking::Fixed`]).
    ///
    /// # Errors
    /// The state is larger than [`STATE_CHUNKS_MAX`] chunks.
    pub fn of(state: &[u8]) -> Result<Self, CodecError> {
        Self::new(state.len() as u64, state.chunks(STATE_CHUNK_BYTES).map(digest_of_chunk).collect())
    }

    /// The manifest of a state of this size whose chunks have these digests.
    ///
    /// # Errors
    /// There are more than [`STATE_CHUNKS_MAX`] chunks.
    pub fn new(bytes_total: u64, chunks: Vec<Digest>) -> Result<Self, CodecError> {
        if chunks.len() > STATE_CHUNKS_MAX {
            return Err(CodecError::Count(chunks.len() as u64));
        }
        Ok(Self { bytes_total, chunks })
    }

    /// The digest that checkpoint votes carry.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let mut hash = Sha256::new();
        hash.update(b"mod-smart state 1");
        hash.update(self.bytes_total.to_be_bytes());
        for chunk in &self.chunks {
            hash.update(chunk.0);
        }
        Digest(hash.finalize().into())
    }

    /// The size of the state.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes_total
    }

    #[must_use]
    pub fn chunks(&self) -> usize {
        self.chunks.len()
    }

    #[must_use]
    pub fn digests(&self) -> &[Digest] {
        &self.chunks
    }

    /// The digest of the chunk with this number.
    #[must_use]
    pub fn chunk(&self, index: u32) -> Option<Digest> {
        self.chunks.get(index as usize).copied()
    }

    /// Whether these bytes hash to the digest that the manifest lists for chunk `index`.
    #[must_use]
    pub fn has(&self, index: u32, chunk: &[u8]) -> bool {
        self.chunk(index).is_some_and(|expected| expected == digest_of_chunk(chunk))
    }
}

fn digest_of_chunk(chunk: &[u8]) -> Digest {
    digest_of_parts(&[chunk])
}

pub(super) fn digest_of_parts(parts: &[impl AsRef<[u8]>]) -> Digest {
    let hash = Sha256::new().chain_update(b"mod-smart chunk 1");
    Digest(parts.iter().fold(hash, Sha256::chain_update).finalize().into())
}
