//! Two signed votes of one member: their encoding, and the check that they contradict each other.

use std::fmt;

use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use mod_smart::certificate::{SignedVote, Vote, VoteKind};
use mod_smart::checkpoint::{CheckpointVote, SignedCheckpoint};
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{Client, Digest, Epoch, InstanceId, Keyring, Message, ReplicaId, Signature, View};

use crate::keys::{BindingReject, PinnedKey, VoteBinding, VotePublicKey};

/// Two signed votes of one member, and the statement that ties the signing key to that member. They prove misbehaviour
/// only if [`DoubleVote::verify`] accepts them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DoubleVote {
    /// The member's signed statement that names the group, the member and its vote key.
    pub binding: VoteBinding,
    pub ballots: [Ballot; 2],
}

/// A signed WRITE, ACCEPT or checkpoint vote, without the voter's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ballot {
    /// What is voted on.
    pub subject: Subject,
    /// The digest of the batch or state that is voted for.
    pub digest: Digest,
    /// The signature of the voter's vote key.
    pub signature: Signature,
}

/// The question that a vote answers. A correct replica votes at most once on each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The WRITE or the ACCEPT vote of an instance in one epoch (regency).
    Round(VoteKind, InstanceId, Epoch),
    /// The checkpoint vote on the state after an instance.
    Checkpoint(InstanceId),
}

/// Why two votes prove nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DoubleVoteReject {
    /// The vote key is not the member's in this group.
    #[error(transparent)]
    Binding(#[from] BindingReject),
    /// The signature of the first (1) or second (2) vote is not one of the member's vote key for this group.
    #[error("vote {0} is not signed by the accused member's vote key for this group")]
    Signature(usize),
    /// The votes have different subjects, so a correct replica may cast both.
    #[error("the votes do not contradict each other: one is the {0}, the other the {1}")]
    Subjects(Subject, Subject),
    /// The votes are for the same digest, so they do not conflict.
    #[error("the votes do not contradict each other: both are for the same digest")]
    Digests,
}

impl DoubleVote {
    /// Verifies that the holder of `pinned` has signed both votes in the group of `view`, and that they contradict each
    /// other.
    pub fn verify(&self, view: &View, pinned: &PinnedKey) -> Result<(), DoubleVoteReject> {
        let Self { binding, ballots: [first, second] } = self;
        binding.verify(view.group(), binding.replica, pinned)?;
        if let Some(at) = self.ballots.iter().position(|ballot| !ballot.is_signed(view, binding)) {
            return Err(DoubleVoteReject::Signature(at + 1));
        }
        if first.subject != second.subject {
            return Err(DoubleVoteReject::Subjects(first.subject, second.subject));
        }
        if first.digest == second.digest { Err(DoubleVoteReject::Digests) } else { Ok(()) }
    }

    pub fn encode(&self, writer: &mut Writer) {
        self.binding.encode(writer);
        self.ballots.iter().for_each(|ballot| ballot.encode(writer));
    }

    /// Decodes a double vote without verifying it.
    pub fn decode(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(Self { binding: VoteBinding::decode(reader)?, ballots: [Ballot::decode(reader)?, Ballot::decode(reader)?] })
    }
}

impl Ballot {
    /// The vote that `message` carries, if it is a WRITE, an ACCEPT or a checkpoint vote.
    #[must_use]
    pub const fn of(message: &Message) -> Option<Self> {
        match message {
            Message::Vote(SignedVote { vote, signature, .. }) => {
                let subject = Subject::Round(vote.kind, vote.instance, vote.epoch);
                Some(Self { subject, digest: vote.digest, signature: *signature })
            }
            Message::Checkpoint(SignedCheckpoint { vote, signature, .. }) => {
                Some(Self { subject: Subject::Checkpoint(vote.instance), digest: vote.digest, signature: *signature })
            }
            _ => None,
        }
    }

    fn is_signed(self, view: &View, binding: &VoteBinding) -> bool {
        let (Self { subject, digest, signature }, voter, key) = (self, binding.replica, OneKey(binding.vote_key));
        let verdict = match subject {
            Subject::Round(kind, instance, epoch) => {
                SignedVote { vote: Vote { kind, instance, epoch, digest }, voter, signature }.verify(view, &key)
            }
            Subject::Checkpoint(instance) => {
                SignedCheckpoint { vote: CheckpointVote { instance, digest }, voter, signature }.verify(view, &key)
            }
        };
        verdict.is_ok()
    }

    fn encode(&self, writer: &mut Writer) {
        let (tag, instance) = self.subject.tag_and_instance();
        writer.u8(tag);
        writer.u64(instance.0);
        if let Subject::Round(_, _, epoch) = self.subject {
            writer.u64(epoch.0);
        }
        writer.raw(&self.digest.0);
        writer.raw(&self.signature.0);
    }

    fn decode(reader: &mut Reader) -> Result<Self, CodecError> {
        let subject = match (reader.u8()?, InstanceId(reader.u64()?)) {
            (WRITE, instance) => Subject::Round(VoteKind::Write, instance, Epoch(reader.u64()?)),
            (ACCEPT, instance) => Subject::Round(VoteKind::Accept, instance, Epoch(reader.u64()?)),
            (CHECKPOINT, instance) => Subject::Checkpoint(instance),
            (other, _) => return Err(CodecError::Tag(other)),
        };
        Ok(Self { subject, digest: Digest(reader.array()?), signature: Signature(reader.array()?) })
    }
}

impl Subject {
    pub(super) const fn tag_and_instance(self) -> (u8, InstanceId) {
        match self {
            Self::Round(VoteKind::Write, instance, _) => (WRITE, instance),
            Self::Round(VoteKind::Accept, instance, _) => (ACCEPT, instance),
            Self::Checkpoint(instance) => (CHECKPOINT, instance),
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Round(VoteKind::Write, instance, epoch) => {
                write!(f, "WRITE of instance {} in regency {}", instance.0, epoch.0)
            }
            Self::Round(VoteKind::Accept, instance, epoch) => {
                write!(f, "ACCEPT of instance {} in regency {}", instance.0, epoch.0)
            }
            Self::Checkpoint(instance) => write!(f, "checkpoint after instance {}", instance.0),
        }
    }
}

/// A keyring with exactly one vote key. [`crate::keys::VoteKeys`] would not do: it accepts any signature for a member
/// that has two vote keys.
struct OneKey(VotePublicKey);

impl Keyring for OneKey {
    fn verify_replica(&self, _: ReplicaId, message: &[u8], signature: &Signature) -> bool {
        UnparsedPublicKey::new(&ED25519, self.0.0).verify(message, &signature.0).is_ok()
    }

    fn verify_client(&self, _: Client, _: &[u8], _: &Signature) -> bool {
        false
    }
}

const WRITE: u8 = 0;
const ACCEPT: u8 = 1;
pub(super) const CHECKPOINT: u8 = 2;
