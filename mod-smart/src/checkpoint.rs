//! Checkpoints: the state after an instance, signed by a quorum.
//!
//! The *state* is the table of client sessions and the application's snapshot as one byte string. It is transferred in
//! chunks. Its digest is the digest of its [`Manifest`], which lists the digests of the chunks. So a replica that holds
//! a [`StableCheckpoint`] and a manifest can fetch each chunk from a different replica and verify it separately.

mod chunked;
mod layout;
mod manifest;

pub use self::chunked::{ChunkedState, Chunking, Snapshot};
pub use self::layout::{chunk, join_pieces, join_state, split_chunks, split_state};
pub use self::manifest::Manifest;
use crate::codec::{CodecError, Reader, Wire, Writer};
use crate::id::{Digest, GroupId, InstanceId, ReplicaId};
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
