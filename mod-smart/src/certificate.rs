//! Quorum certificates: sets of signed votes that a third party can verify.
//!
//! There are two: the WRITE certificate and the proof of a decision (*External Provability*, thesis 3.5.2).

use crate::id::{Digest, Epoch, GroupId, InstanceId, ReplicaId};
use crate::quorum::{View, Voters};
use crate::seal::{Domain, Keyring, Reject, Signature, Signer};

/// The two votes of VP-Consensus.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VoteKind {
    /// The voter received a proposal with this digest and has its bodies on disk (PBFT: prepare).
    Write,
    /// The voter holds a WRITE certificate for this digest (PBFT: commit).
    Accept,
}

/// The signed content of a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Vote {
    pub kind: VoteKind,
    pub instance: InstanceId,
    pub epoch: Epoch,
    pub digest: Digest,
}

/// A vote signed with the voter's vote key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignedVote {
    pub vote: Vote,
    pub voter: ReplicaId,
    pub signature: Signature,
}

impl Vote {
    /// Signs this vote as `voter`.
    #[must_use]
    pub fn sign(self, group: GroupId, voter: ReplicaId, signer: &dyn Signer) -> SignedVote {
        SignedVote { vote: self, voter, signature: signer.sign(&self.preimage(group)) }
    }

    fn preimage(self, group: GroupId) -> Vec<u8> {
        let domain = match self.kind {
            VoteKind::Write => Domain::Write,
            VoteKind::Accept => Domain::Accept,
        };
        domain.preimage(group, &[&self.instance.0.to_be_bytes(), &self.epoch.0.to_be_bytes(), &self.digest.0])
    }
}

impl SignedVote {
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

/// A quorum of WRITEs for one (instance, epoch, digest). It obliges later leaders to propose the same batch for that
/// instance. In crash-only mode it holds no votes, because the replica that presents it is trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteCertificate(pub(crate) Votes);

/// A quorum of ACCEPTs for one (instance, epoch, digest): the batch is decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proof(pub(crate) Votes);

/// Votes of distinct replicas for one instance, epoch and digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Votes {
    pub(crate) instance: InstanceId,
    pub(crate) epoch: Epoch,
    pub(crate) digest: Digest,
    pub(crate) signatures: Vec<(ReplicaId, Signature)>,
}

impl Votes {
    fn collect(instance: InstanceId, epoch: Epoch, digest: Digest, votes: &[SignedVote]) -> Self {
        let signatures = votes.iter().map(|v| (v.voter, v.signature)).collect();
        Self { instance, epoch, digest, signatures }
    }

    /// Verifies the signatures, and that the voters reach the view's threshold for this kind of vote. A repeated voter
    /// counts once. One invalid signature rejects the whole set, because a correct replica never includes one.
    fn verify(&self, kind: VoteKind, view: &View, keyring: &dyn Keyring) -> Result<(), Reject> {
        let vote = Vote { kind, instance: self.instance, epoch: self.epoch, digest: self.digest };
        let mut voters = Voters::NONE;
        for &(voter, signature) in &self.signatures {
            SignedVote { vote, voter, signature }.verify(view, keyring)?;
            voters.insert(voter);
        }
        let is_enough = match kind {
            VoteKind::Write => view.is_certificate(voters),
            VoteKind::Accept => view.is_quorum(voters),
        };
        if is_enough { Ok(()) } else { Err(Reject::Certificate) }
    }
}

macro_rules! certificate {
    ($name:ident, $kind:expr) => {
        impl $name {
            /// Combines votes into a certificate. The caller guarantees that the votes are valid, equal and a quorum.
            #[must_use]
            pub(crate) fn collect(instance: InstanceId, epoch: Epoch, digest: Digest, votes: &[SignedVote]) -> Self {
                Self(Votes::collect(instance, epoch, digest, votes))
            }

            #[must_use]
            pub const fn instance(&self) -> InstanceId {
                self.0.instance
            }

            #[must_use]
            pub const fn epoch(&self) -> Epoch {
                self.0.epoch
            }

            #[must_use]
            pub const fn digest(&self) -> Digest {
                self.0.digest
            }

            /// The replicas whose votes are included.
            #[must_use]
            pub fn voters(&self) -> Voters {
                self.0.signatures.iter().map(|(voter, _)| *voter).collect()
            }

            /// Checks every signature and the quorum.
            ///
            /// # Errors
            /// A wrong signature, a voter that is no member, or too little weight.
            pub fn verify(&self, view: &View, keyring: &dyn Keyring) -> Result<(), Reject> {
                self.0.verify($kind, view, keyring)
            }
        }
    };
}

certificate!(WriteCertificate, VoteKind::Write);
certificate!(Proof, VoteKind::Accept);
