//! A state as chunks that share the application's memory, so that a checkpoint need not copy or hash all of it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::layout::join_pieces;
use super::manifest::{Manifest, digest_of_parts};
use crate::codec::{CodecError, Writer};
use crate::id::Digest;
use crate::limits::{STATE_CHUNK_BYTES, STATE_CHUNKS_MAX};

/// An application's snapshot: the concatenation of its pieces.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The snapshot's bytes, as consecutive slices that share the application's memory.
    pub pieces: Vec<Bytes>,
    /// How the snapshot is split into chunks for hashing and state transfer.
    pub chunking: Chunking,
}

/// How a state is cut into chunks. The cuts determine the state's digest, so all replicas must cut equal states alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chunking {
    /// A new chunk begins every [`STATE_CHUNK_BYTES`], regardless of the snapshot's pieces.
    Fixed,
    /// Each piece of the snapshot begins a chunk, so an unchanged piece keeps its chunks even if its offset changes. A
    /// state that fits into one chunk, or that would have more than [`STATE_CHUNKS_MAX`], is split as [`Self::Fixed`].
    ByPiece,
}

impl Snapshot {
    /// The size of all pieces together.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.pieces.iter().map(Bytes::len).sum()
    }

    /// The snapshot as one byte string.
    #[must_use]
    pub fn concat(&self) -> Bytes {
        match &self.pieces[..] {
            [whole] => whole.clone(),
            pieces => pieces.concat().into(),
        }
    }
}

impl From<Bytes> for Snapshot {
    fn from(whole: Bytes) -> Self {
        Self { pieces: vec![whole], chunking: Chunking::Fixed }
    }
}

/// A checkpoint's state (the bytes of [`super::join_state`]) split into chunks, with the manifest of their digests.
#[derive(Clone, Debug)]
pub struct ChunkedState {
    chunks: Vec<Vec<Bytes>>,
    manifest: Manifest,
    chunking: Chunking,
}

impl ChunkedState {
    /// Splits a state into chunks. A chunk that shares its memory with a chunk of the `earlier` state is not hashed
    /// again.
    ///
    /// # Errors
    /// The state is larger than [`STATE_CHUNKS_MAX`] chunks.
    pub fn new(sessions: &Bytes, application: &Snapshot, earlier: Option<&Self>) -> Result<Self, CodecError> {
        let mut prefix = Writer::with_capacity(sessions.len() + 8);
        prefix.bytes(sessions);
        let bytes = application.bytes();
        prefix.u32(u32::try_from(bytes).map_err(|_| CodecError::Count(bytes as u64))?);
        let prefix = prefix.finish();
        let (pieces, bytes_total) = (|| [&prefix].into_iter().chain(&application.pieces), prefix.len() + bytes);

        let count_by_piece: usize = pieces().map(|piece| piece.len().div_ceil(STATE_CHUNK_BYTES)).sum();
        let is_worthwhile = bytes_total > STATE_CHUNK_BYTES && count_by_piece <= STATE_CHUNKS_MAX;
        let chunking = if is_worthwhile { application.chunking } else { Chunking::Fixed };
        let chunks = cut(pieces(), chunking);
        if chunks.len() > STATE_CHUNKS_MAX {
            return Err(CodecError::Count(chunks.len() as u64));
        }

        let hashed = earlier.into_iter().flat_map(|earlier| earlier.chunks.iter().zip(&earlier.manifest.chunks));
        let known: BTreeMap<_, _> = hashed.filter_map(|(parts, digest)| Some((address(parts)?, *digest))).collect();
        let digest = |parts: &Vec<Bytes>| {
            address(parts).and_then(|address| known.get(&address).copied()).unwrap_or_else(|| digest_of_parts(parts))
        };
        let manifest = Manifest { bytes_total: bytes_total as u64, chunks: chunks.iter().map(digest).collect() };
        Ok(Self { chunks, manifest, chunking })
    }

    /// Rebuilds a state that was split as [`Chunking::ByPiece`], from chunks that the caller has verified against this
    /// manifest.
    #[must_use]
    pub fn from_verified(manifest: Manifest, chunks: &[Bytes]) -> Self {
        let chunks = chunks.iter().map(|chunk| vec![chunk.clone()]).collect();
        Self { chunks, manifest, chunking: Chunking::ByPiece }
    }

    /// The chunks that have one of these digests. If the state was split as [`Chunking::ByPiece`], the chunks are not
    /// copied.
    #[must_use]
    pub fn find(&self, digests: &BTreeSet<Digest>) -> BTreeMap<Digest, Bytes> {
        let found = self.manifest.chunks.iter().zip(&self.chunks).filter(|(digest, _)| digests.contains(digest));
        found.map(|(digest, parts)| (*digest, join_pieces(parts.clone()))).collect()
    }

    /// The chunks in order. Each chunk is a list of parts, to be concatenated.
    #[must_use]
    pub fn chunks(&self) -> &[Vec<Bytes>] {
        &self.chunks
    }

    #[must_use]
    pub const fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    #[must_use]
    pub const fn chunking(&self) -> Chunking {
        self.chunking
    }
}

fn cut<'a>(pieces: impl Iterator<Item = &'a Bytes>, chunking: Chunking) -> Vec<Vec<Bytes>> {
    let (mut chunks, mut space) = (Vec::<Vec<Bytes>>::new(), 0);
    for piece in pieces {
        if chunking == Chunking::ByPiece {
            space = 0;
        }
        let mut rest = piece.clone();
        while !rest.is_empty() {
            if space == 0 {
                chunks.push(Vec::new());
                space = STATE_CHUNK_BYTES;
            }
            let (part, last) = (rest.split_to(space.min(rest.len())), chunks.len() - 1);
            space -= part.len();
            chunks[last].push(part);
        }
    }
    chunks
}

/// The memory address and length of a chunk that has a single part. `Bytes` are immutable, so two live chunks with
/// equal address and length are equal.
fn address(parts: &[Bytes]) -> Option<(usize, usize)> {
    let [part] = parts else { return None };
    Some((part.as_ptr().addr(), part.len()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::checkpoint::{join_state, split_chunks, split_state};

    const SESSIONS: Bytes = Bytes::from_static(b"sessions");

    fn snapshot(sizes: &[usize], chunking: Chunking) -> Snapshot {
        let piece = |size: &usize| (0..*size).map(|at| (at / 3 + size) as u8).collect();
        Snapshot { pieces: sizes.iter().map(piece).collect(), chunking }
    }

    fn is_cut_as_one_string(snapshot: &Snapshot) -> bool {
        let (state, whole) =
            (ChunkedState::new(&SESSIONS, snapshot, None).unwrap(), join_state(&SESSIONS, &snapshot.concat()));
        assert_eq!(state.chunks().concat().concat(), whole);
        assert!((0..).zip(state.chunks()).all(|(index, parts)| state.manifest().has(index, &parts.concat())));
        *state.manifest() == Manifest::of(&whole).unwrap()
    }

    #[test]
    fn pieces_decide_the_digest_only_if_asked_to_and_if_the_state_is_neither_tiny_nor_too_finely_divided() {
        let sizes = [5, 0, STATE_CHUNK_BYTES - 21, 2 * STATE_CHUNK_BYTES + 1, 9];
        assert!(is_cut_as_one_string(&snapshot(&sizes, Chunking::Fixed)));
        assert!(!is_cut_as_one_string(&snapshot(&sizes, Chunking::ByPiece)));
        assert!(is_cut_as_one_string(&snapshot(&sizes[..3], Chunking::ByPiece)));
        assert!(!is_cut_as_one_string(&snapshot(&vec![20; STATE_CHUNKS_MAX - 1], Chunking::ByPiece)));
        assert!(is_cut_as_one_string(&snapshot(&vec![20; STATE_CHUNKS_MAX], Chunking::ByPiece)));
    }

    #[test]
    fn chunks_split_as_their_concatenation_does_wherever_they_end() {
        let state = join_state(&SESSIONS, &Bytes::from_static(b"application"));
        let longer = [&state[..], b"!"].concat();
        for bytes in (0..=longer.len()).map(|end| &longer[..end]) {
            for size in 1..=longer.len() {
                let split = split_chunks(bytes.chunks(size).map(Bytes::copy_from_slice).collect());
                let joined = split.map(|(sessions, pieces)| (sessions, join_pieces(pieces)));
                assert_eq!(joined, split_state(Bytes::copy_from_slice(bytes)));
            }
        }
    }

    #[test]
    fn a_piece_that_only_moved_is_not_hashed_again() {
        let mut snapshot = snapshot(&[100, STATE_CHUNK_BYTES, 50], Chunking::ByPiece);
        let mut earlier = ChunkedState::new(&SESSIONS, &snapshot, None).unwrap();
        let marked = Digest([7; 32]);
        earlier.manifest.chunks.fill(marked);
        snapshot.pieces.remove(0);
        snapshot.pieces[1].truncate(49);
        let later = ChunkedState::new(&SESSIONS, &snapshot, Some(&earlier)).unwrap();
        assert_eq!(later.manifest.chunks.iter().map(|it| *it == marked).collect::<Vec<_>>(), [false, true, false]);
    }
}
