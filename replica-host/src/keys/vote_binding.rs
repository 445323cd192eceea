//! The statement that ties a vote key to a member.
//!
//! A binding names group, replica and vote key, and is signed by the member's pinned key (in Fabric, for example, the
//! key of its enrolment identity or of its server TLS certificate). It is self-contained, so any node can forward it.
//!
//! The vote key does not sign the binding, so a malicious replica could bind another's vote key as its own. That
//! replica's votes would then count for both, which gains nothing: a malicious replica can vote as it likes anyway.

use bytes::Bytes;
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{GroupId, ReplicaId};

use super::pinned::{MemberKey, PinnedKey};
use super::vote::{VoteKey, VotePublicKey};

/// A member's signed statement: "In this group, votes of this replica are signed with this key."
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoteBinding {
    /// The group in which the binding holds.
    pub group: GroupId,
    /// The replica that votes.
    pub replica: ReplicaId,
    pub vote_key: VotePublicKey,
    /// The signature of the member's long-term (pinned) key over the group, the replica and the vote key.
    pub signature: Bytes,
}

/// Why a member's statement of its vote key fails verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BindingReject {
    /// The binding was made for another ordering group.
    #[error("the vote key binding is for group {0}")]
    Group(GroupId),
    /// The binding names another replica.
    #[error("the vote key binding is of replica {0}")]
    Replica(ReplicaId),
    /// The pinned key did not sign the binding.
    #[error("the vote key binding of replica {0} is not signed by the key that the channel configuration names")]
    Signature(ReplicaId),
}

impl VoteBinding {
    /// The longest signature of a binding if the member's long-term key is not RSA. A [`PinnedKey`] of such a kind must
    /// refuse longer ones, as nodes of release 0.3.0 do, or the members would disagree on whether a binding is valid.
    pub const SHORT_SIGNATURE_BYTES_MAX: usize = 160;

    /// Makes the statement that `replica` votes with `vote_key` in `group`, signed with the replica's long-term key.
    #[must_use]
    pub fn sign(group: GroupId, replica: ReplicaId, vote_key: &VoteKey, pinned: &impl MemberKey) -> Self {
        let vote_key = vote_key.public();
        let signature = pinned.sign(&preimage(group, replica, vote_key)).into();
        Self { group, replica, vote_key, signature }
    }

    /// Like [`Self::sign`], but signs with a function that may fail.
    pub fn try_sign<E>(
        group: GroupId,
        replica: ReplicaId,
        vote_key: &VoteKey,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<Self, E> {
        let vote_key = vote_key.public();
        Ok(Self { group, replica, vote_key, signature: sign(&preimage(group, replica, vote_key))?.into() })
    }

    /// Whether the signature is too long for the mesh's ordinary frame for bindings, which nodes of release 0.3.0 read.
    /// Of valid bindings, only those signed with RSA keys are.
    pub(crate) const fn is_long(&self) -> bool {
        self.signature.len() > Self::SHORT_SIGNATURE_BYTES_MAX
    }

    /// Verifies that the pinned key of `replica` signed this binding for `group`.
    pub fn verify(&self, group: GroupId, replica: ReplicaId, pinned: &PinnedKey) -> Result<(), BindingReject> {
        if self.group != group {
            return Err(BindingReject::Group(self.group));
        }
        if self.replica != replica {
            return Err(BindingReject::Replica(self.replica));
        }
        let is_signed = pinned.verifies(&preimage(group, replica, self.vote_key), &self.signature);
        if is_signed { Ok(()) } else { Err(BindingReject::Signature(replica)) }
    }

    pub fn encode(&self, writer: &mut Writer) {
        writer.raw(&self.group.0);
        writer.u16(self.replica.0);
        writer.raw(&self.vote_key.0);
        writer.bytes(&self.signature);
    }

    /// Decodes a binding without verifying it.
    pub fn decode(reader: &mut Reader) -> Result<Self, CodecError> {
        let group = GroupId(reader.array()?);
        let replica = ReplicaId(reader.u16()?);
        let vote_key = VotePublicKey(reader.array()?);
        let signature = reader.bytes()?;
        if signature.len() > SIGNATURE_BYTES_MAX {
            return Err(CodecError::Count(signature.len() as u64));
        }
        // Copy the signature: a binding lives as long as the node, and a slice would keep the whole frame in memory.
        Ok(Self { group, replica, vote_key, signature: Bytes::copy_from_slice(&signature) })
    }
}

fn preimage(group: GroupId, replica: ReplicaId, vote_key: VotePublicKey) -> Vec<u8> {
    let mut preimage = b"orderer-node vote binding 1".to_vec();
    preimage.extend_from_slice(&group.0);
    preimage.extend_from_slice(&replica.0.to_be_bytes());
    preimage.extend_from_slice(&vote_key.0);
    preimage
}

/// The longest signature that a binding may have: that of the largest RSA key, of 8192 bits.
const SIGNATURE_BYTES_MAX: usize = 1024;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use crate::test_keys::pinned;

    use super::*;

    const GROUP: GroupId = GroupId([7; 32]);

    #[test]
    fn a_binding_verifies_and_survives_its_bytes() {
        let (key, public) = pinned();
        let binding = VoteBinding::sign(GROUP, ReplicaId(2), &VoteKey::derive(&key), &key);
        let mut writer = Writer::default();
        binding.encode(&mut writer);
        let mut reader = Reader::new(writer.finish());
        let copy = VoteBinding::decode(&mut reader).unwrap();
        reader.finish().unwrap();
        assert_eq!(copy, binding);
        assert_eq!(copy.verify(GROUP, ReplicaId(2), &public), Ok(()));
    }

    #[test]
    fn nothing_of_a_binding_can_be_exchanged() {
        let ((key, public), (other, other_public)) = (pinned(), pinned());
        let good = VoteBinding::sign(GROUP, ReplicaId(2), &VoteKey::derive(&key), &key);
        let forged = BindingReject::Signature(ReplicaId(2));
        assert_eq!(good.verify(GroupId([8; 32]), ReplicaId(2), &public), Err(BindingReject::Group(GROUP)));
        assert_eq!(good.verify(GROUP, ReplicaId(1), &public), Err(BindingReject::Replica(ReplicaId(2))));
        assert_eq!(good.verify(GROUP, ReplicaId(2), &other_public), Err(forged));
        let another_key = VoteBinding { vote_key: VoteKey::derive(&other).public(), ..good.clone() };
        assert_eq!(another_key.verify(GROUP, ReplicaId(2), &public), Err(forged));
        let another_group = VoteBinding { group: GroupId([8; 32]), ..good.clone() };
        assert_eq!(another_group.verify(GroupId([8; 32]), ReplicaId(2), &public), Err(forged));
        let another_replica = VoteBinding { replica: ReplicaId(1), ..good };
        assert_eq!(another_replica.verify(GROUP, ReplicaId(1), &public), Err(BindingReject::Signature(ReplicaId(1))));
    }

    #[test]
    fn an_overlong_signature_does_not_decode() {
        let mut writer = Writer::default();
        writer.raw(&[0; 66]);
        writer.bytes(&[0; SIGNATURE_BYTES_MAX + 1]);
        assert_eq!(VoteBinding::decode(&mut Reader::new(writer.finish())), Err(CodecError::Count(1025)));
    }
}
