//! Checkpoints: the state after an instance, signed by a quorum.
//!
//! The *state* is the table of client sessions and the application's snapshot as one byte string. It is transferred in
//! chunks. Its digest is the digest of its [`Manifest`], which lists the digests of the chunks. So a replica that holds
//! a [`StableCheckpoint`] and a manifest can fetch each chunk from a different replica and verify it separately.

mod chunked;

use std::collections::VecDeque;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

pub use self::chunked::{ChunkedState, Chunking, Snapshot};
use crate::codec::{CodecError, Reader, Wire, Writer};
use crate::id::{Digest, GroupId, InstanceId, ReplicaId};
use crate::limits::{STATE_CHUNK_BYTES, STATE_CHUNKS_MAX};
use crate::quorum::{View, Voters};
use crate::seal::{Domain, Keyring, Reject, Signature, Signer};

/// A replica's claim that its state after an instance has this digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CheckpointVote {
    /// The instance after which the state was taken.
    pub instance: InstanceId,
    /// The digest of the state's [`Manifest`], which lists the digests of the state's chunks.
    pub digest: Digest,
}

/// A checkpoint vote signed with the sender's vote key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignedCheckpoint {
    pub vote: CheckpointVote,
    pub voter: ReplicaId,
    pub signature: Signature,
}

impl CheckpointVote {
    /// Signs this vote as `voter`.
    #[must_use]
    pub fn sign(self, group: GroupId, voter: ReplicaId, signer: &dyn Signer) -> SignedCheckpoint {
        SignedCheckpoint { vote: self, voter, signature: signer.sign(&self.preimage(group)) }
    }

    fn preimage(self, group: GroupId) -> Vec<u8> {
        Domain::Checkpoint.preimage(group, &[&self.instance.0.to_be_bytes(), &self.digest.0])
    }
}

impl SignedCheckpoint {
    /// Checks the signature.
    ///
    /// # Errors
    /// The voter is no member, or did not sign this.
    pub fn verify(&self, view: &View, keyring: &dyn Keyring) -> Result<(), Reject> {
        if !view.has(self.voter) {
            return Err(Reject::Sender);
        }
        if !keyring.verify_replica(self.voter, &self.vote.preimage(view.group()), &self.signature) {
            return Err(Reject::Signature);
        }
        Ok(())
    }
}

/// A quorum of equal checkpoint votes. It proves the state after the instance to any replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StableCheckpoint {
    pub(crate) vote: CheckpointVote,
    pub(crate) signatures: Vec<(ReplicaId, Signature)>,
}

impl StableCheckpoint {
    /// Combines checkpoint votes into a certificate. The caller guarantees that the votes are valid, equal and a
    /// quorum.
    #[must_use]
    pub(crate) fn collect(vote: CheckpointVote, votes: &[SignedCheckpoint]) -> Self {
        Self { vote, signatures: votes.iter().map(|v| (v.voter, v.signature)).collect() }
    }

    /// The instance after which the state was taken.
    #[must_use]
    pub const fn instance(&self) -> InstanceId {
        self.vote.instance
    }

    /// The digest of the state's [`Manifest`], which lists the digests of the state's chunks.
    #[must_use]
    pub const fn digest(&self) -> Digest {
        self.vote.digest
    }

    /// Checks every signature and the quorum.
    ///
    /// # Errors
    /// A wrong signature, a voter that is no member, or too little weight.
    pub fn verify(&self, view: &View, keyring: &dyn Keyring) -> Result<(), Reject> {
        let mut voters = Voters::NONE;
        for &(voter, signature) in &self.signatures {
            SignedCheckpoint { vote: self.vote, voter, signature }.verify(view, keyring)?;
            voters.insert(voter);
        }
        if view.is_quorum(voters) { Ok(()) } else { Err(Reject::Certificate) }
    }

    /// Appends the encoding of the certificate.
    pub fn encode(&self, writer: &mut Writer) {
        self.write(writer);
    }

    /// Decodes a certificate without verifying it.
    pub fn decode(reader: &mut Reader) -> Result<Self, CodecError> {
        Self::read(reader)
    }
}

/// The size of a state and the digests of its chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    pub(crate) bytes_total: u64,
    pub(crate) chunks: Vec<Digest>,
}

impl Manifest {
    /// Computes the manifest of a state that is split into chunks of equal size ([`Chunking::Fixed`]).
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

/// The chunk at `index` of a state that is split into chunks of equal size ([`Chunking::Fixed`]).
#[must_use]
pub fn chunk(state: &Bytes, index: u32) -> Option<Bytes> {
    let start = (index as usize).checked_mul(STATE_CHUNK_BYTES)?;
    (start < state.len()).then(|| state.slice(start..state.len().min(start + STATE_CHUNK_BYTES)))
}

/// Joins the encoded table of client sessions and the application's snapshot into one state.
#[must_use]
pub fn join_state(sessions: &Bytes, application: &Bytes) -> Bytes {
    let mut writer = Writer::with_capacity(sessions.len() + application.len() + 8);
    writer.bytes(sessions);
    writer.bytes(application);
    writer.finish()
}

/// Splits a state into the encoded table of client sessions and the application's snapshot.
pub fn split_state(state: Bytes) -> Result<(Bytes, Bytes), CodecError> {
    let mut reader = Reader::new(state);
    let (sessions, application) = (reader.bytes()?, reader.bytes()?);
    reader.finish()?;
    Ok((sessions, application))
}

/// Splits a state, given as chunks, into the encoded table of client sessions and the application's snapshot. The
/// snapshot is returned as pieces that share the chunks' memory.
pub fn split_chunks(chunks: Vec<Bytes>) -> Result<(Bytes, Vec<Bytes>), CodecError> {
    let mut rest = VecDeque::from(chunks);
    let sessions_bytes = Reader::new(take_front(&mut rest, 4)?).u32()?;
    let sessions = take_front(&mut rest, sessions_bytes as usize)?;
    let application_bytes = Reader::new(take_front(&mut rest, 4)?).u32()? as usize;
    match rest.iter().map(Bytes::len).sum::<usize>().checked_sub(application_bytes) {
        None => Err(CodecError::Truncated),
        Some(0) => Ok((sessions, rest.into())),
        Some(left) => Err(CodecError::Trailing(left)),
    }
}

/// Concatenates pieces. Each is released once it is copied, so that the bytes are not held twice.
#[must_use]
pub fn join_pieces(mut pieces: Vec<Bytes>) -> Bytes {
    if pieces.len() == 1 {
        return pieces.remove(0);
    }
    let mut whole = Vec::with_capacity(pieces.iter().map(Bytes::len).sum());
    pieces.into_iter().for_each(|piece| whole.extend_from_slice(&piece));
    whole.into()
}

/// Removes the first `bytes` bytes from `chunks`. The result is a copy, so that it keeps no chunk alive.
fn take_front(chunks: &mut VecDeque<Bytes>, bytes: usize) -> Result<Bytes, CodecError> {
    let mut taken = Vec::new();
    while taken.len() < bytes {
        let first = chunks.front_mut().ok_or(CodecError::Truncated)?;
        taken.extend_from_slice(&first.split_to(first.len().min(bytes - taken.len())));
        if first.is_empty() {
            chunks.pop_front();
        }
    }
    Ok(taken.into())
}

fn digest_of_chunk(chunk: &[u8]) -> Digest {
    digest_of_parts(&[chunk])
}

fn digest_of_parts(parts: &[impl AsRef<[u8]>]) -> Digest {
    let hash = Sha256::new().chain_update(b"mod-smart chunk 1");
    Digest(parts.iter().fold(hash, Sha256::chain_update).finalize().into())
}
