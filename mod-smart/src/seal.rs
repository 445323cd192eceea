//! Authentication: only verified values enter the core.
//!
//! Only this crate can construct a [`Sealed`], in functions that verify or sign. Every signature covers a domain, which
//! names the kind of statement and the ordering group, followed by the statement. [`Domain`] lists all kinds.

use bytes::Bytes;

use crate::codec::CodecError;
use crate::id::{Client, Digest, GroupId, ReplicaId, Sponsor};

/// A value whose origin was checked, with the bytes it arrived as.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sealed<M> {
    value: M,
    seal: Seal,
    bytes: Bytes,
    /// The member, organisation or key through which a request was submitted. Set only on the request's way from the
    /// host to the replica.
    pub(crate) sponsor: Option<Sponsor>,
}

/// How the origin of a sealed value is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seal {
    /// The value came over an authenticated link. Parts that a third party must verify carry their own signatures.
    Link {
        /// The replica at the other end.
        sender: ReplicaId,
    },
    /// The value is a request, and its client has signed this digest.
    Request { digest: Digest },
}

impl<M> Sealed<M> {
    pub(crate) const fn assemble(value: M, seal: Seal, bytes: Bytes) -> Self {
        Self { value, seal, bytes, sponsor: None }
    }

    #[must_use]
    pub const fn value(&self) -> &M {
        &self.value
    }

    /// The bytes that the value was decoded from, or that encode it.
    #[must_use]
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// How the value's origin was authenticated.
    #[must_use]
    pub const fn seal(&self) -> &Seal {
        &self.seal
    }

    pub(crate) fn into_value(self) -> M {
        self.value
    }
}

/// An Ed25519 signature, or whatever 64 bytes a [`Keyring`] takes for one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Signature(pub [u8; 64]);

impl std::fmt::Debug for Signature {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:02x}{:02x}..", self.0[0], self.0[1])
    }
}

/// The public keys that the core's messages are verified with. The node has real ones; the simulator has its own.
pub trait Keyring {
    /// Whether this replica's vote key signed these bytes.
    fn verify_replica(&self, replica: ReplicaId, message: &[u8], signature: &Signature) -> bool;

    /// Whether this client signed these bytes and is allowed to submit requests.
    fn verify_client(&self, client: Client, message: &[u8], signature: &Signature) -> bool;
}

/// A private key.
pub trait Signer {
    fn sign(&self, message: &[u8]) -> Signature;
}

/// Why an input is rejected before it enters the core. A rejection is never this replica's fault, so it is counted and
/// never fatal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Reject {
    /// The bytes do not decode.
    #[error("malformed: {0}")]
    Malformed(#[from] CodecError),
    /// A signature does not verify.
    #[error("wrong signature")]
    Signature,
    /// A vote sent by a replica other than the voter, or a sender that is no member of the view.
    #[error("sender is not who may say this")]
    Sender,
    /// A certificate or proof without a quorum of distinct valid votes.
    #[error("certificate without a quorum")]
    Certificate,
    /// A decision whose requests do not hash to the digest its proof names.
    #[error("decision does not match its proof")]
    Decision,
}

/// The kinds of statement that are signed in this protocol. The signed bytes name the kind, so a signature of one kind
/// is never valid for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Domain {
    /// A client's request.
    Request,
    /// A WRITE vote.
    Write,
    /// An ACCEPT vote.
    Accept,
    /// The STOPDATA of a regency change.
    StopData,
    /// A checkpoint vote.
    Checkpoint,
}

impl Domain {
    /// The bytes a signature covers: a fixed prefix, the kind, the group, and the parts, each of fixed length for its
    /// kind.
    #[must_use]
    pub fn preimage(self, group: GroupId, parts: &[&[u8]]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(128);
        bytes.extend_from_slice(b"mod-smart seal 1");
        bytes.push(match self {
            Self::Request => 1,
            Self::Write => 2,
            Self::Accept => 3,
            Self::StopData => 4,
            Self::Checkpoint => 5,
        });
        bytes.extend_from_slice(&group.0);
        for part in parts {
            bytes.extend_from_slice(part);
        }
        bytes
    }
}

/// Produces zero signatures, for tests that never verify them.
#[cfg(test)]
pub(crate) struct NoKey;

#[cfg(test)]
impl Signer for NoKey {
    fn sign(&self, _: &[u8]) -> Signature {
        Signature([0; 64])
    }
}
