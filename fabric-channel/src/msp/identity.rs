//! An identity of a channel: a certificate with the result of its validation by an MSP.
//!
//! Validation happens once, when the identity is deserialised; verifying signatures and matching principals only use
//! the result. Invariant: the certificate is sanitised, so equal identities have equal identifiers. See
//! fabric-channel/CONTRACT.md#identity-validation.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::msp::SerializedIdentity;
use prost::Message as _;

use crate::keys::algorithm::KeyAlgorithm;
use crate::keys::public_key::fabric_signature::{SignatureError, SigningHash, Verification};
use crate::msp::identity_error::InvalidIdentity;
use crate::msp::node_ous::OuIdentifier;
use crate::x509::certificate::Certificate;

/// An X.509 identity of a channel, with the result of its validation. Cloning is cheap. Two identities are equal if
/// they have the same MSP and the same certificate, once its signature is normalised to low-S.
#[derive(Clone)]
pub struct Identity(Arc<Parts>);

struct Parts {
    key: IdentityKey,
    certificate: Certificate,
    validity: Result<(), InvalidIdentity>,
    units: Vec<OuIdentifier>,
    roles: Roles,
    signing_hash: SigningHash,
}

/// What tells identities apart: the MSP ID, and the hash of the certificate with its signature normalised to low-S.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct IdentityKey {
    msp_id: String,
    identifier: Bytes,
}

/// The roles an identity holds in its MSP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Roles {
    pub(crate) member: bool,
    pub(crate) admin: bool,
    pub(crate) client: bool,
    pub(crate) peer: bool,
    pub(crate) orderer: bool,
}

impl Identity {
    pub(crate) fn new(
        msp_id: String,
        identifier: &[u8],
        roles: Roles,
        units: Vec<OuIdentifier>,
        validity: Result<(), InvalidIdentity>,
        signing_hash: SigningHash,
        certificate: Certificate,
    ) -> Self {
        let identifier = Bytes::copy_from_slice(identifier);
        Self(Arc::new(Parts {
            key: IdentityKey { msp_id, identifier },
            certificate,
            validity,
            units,
            roles,
            signing_hash,
        }))
    }

    /// What tells this identity apart from others.
    #[must_use]
    pub fn key(&self) -> &IdentityKey {
        &self.0.key
    }

    #[must_use]
    pub fn msp_id(&self) -> &str {
        &self.0.key.msp_id
    }

    /// The identity's certificate, sanitised as in Fabric: an ECDSA signature on it is normalised to low-S.
    #[must_use]
    pub fn certificate(&self) -> &Certificate {
        &self.0.certificate
    }

    /// Whether the MSP accepts the identity. That was decided when it was deserialised.
    ///
    /// # Errors
    ///
    /// [`InvalidIdentity`], the first rule that the identity breaks.
    pub fn validity(&self) -> Result<(), InvalidIdentity> {
        self.0.validity.clone()
    }

    /// The identity's organizational units with the chain that certifies them; empty if there is no chain.
    #[must_use]
    pub fn units(&self) -> &[OuIdentifier] {
        &self.0.units
    }

    /// Whether the identity has the role of an orderer. None if it has no role at all, as in an MSP without NodeOUs.
    #[must_use]
    pub fn is_orderer(&self) -> Option<bool> {
        let roles = self.roles();
        (roles.orderer || roles.client || roles.peer || roles.admin).then_some(roles.orderer)
    }

    /// Whether the identity has the role of a peer, or no role at all.
    #[must_use]
    pub fn may_be_peer(&self) -> bool {
        self.roles().peer || self.is_orderer().is_none()
    }

    /// Whether [`Self::verify`] can accept the signatures that a node or a tool makes with this identity's key. Nodes
    /// and tools always sign over SHA-256, so this is false for an ECDSA key whose MSP names another hash. Ed25519 uses
    /// no separate hash.
    #[must_use]
    pub fn verifies_usual_signatures(&self) -> bool {
        self.0.signing_hash == SigningHash::Sha256
            || self.0.certificate.public_key().algorithm() == KeyAlgorithm::Ed25519
    }

    pub(crate) fn roles(&self) -> Roles {
        self.0.roles
    }

    /// Verifies a Fabric signature by this identity. Says nothing about the validity of the identity.
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> Result<(), SignatureError> {
        self.0.certificate.public_key().verify_over(self.0.signing_hash, message, signature)
    }

    /// Verifies a Fabric signature by this identity, unless this process has made the signature itself.
    pub(crate) fn verify_unless_own(&self, message: &[u8], signature: &[u8]) -> Result<(), SignatureError> {
        self.0.certificate.public_key().verify_unless_own(self.0.signing_hash, message, signature)
    }

    /// Starts to verify a signature with precomputed tables, and defers the curve arithmetic for batching. Use it only
    /// for decisions that replicas need not agree on, such as the admission of an envelope.
    pub(crate) fn begin_verifying(&self, message: &[u8], signature: &[u8]) -> Verification {
        // Build no precomputed table for an invalid identity: anybody can make such identities, and could fill the
        // tables' memory with them.
        if self.0.validity.is_err() {
            return Verification::Done(self.verify(message, signature));
        }
        self.0.certificate.public_key().begin_verifying(self.0.signing_hash, message, signature)
    }

    /// The approximate size of the identity in memory.
    pub(crate) fn memory_bytes(&self) -> usize {
        COPIES_OF_DER * self.0.certificate.der().len() + PARSED_BYTES
    }

    /// The identity as a `SerializedIdentity` message around the sanitised certificate.
    #[must_use]
    pub fn serialise(&self) -> Bytes {
        serialise(self.msp_id(), self.0.certificate.to_pem().as_bytes())
    }
}

impl PartialEq for Identity {
    fn eq(&self, other: &Self) -> bool {
        self.0.key == other.0.key
    }
}

impl Eq for Identity {}

impl fmt::Debug for Identity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Identity({} {:?})", self.0.key.msp_id, self.0.certificate.subject_text())
    }
}

/// MSP and subject, for display.
impl fmt::Display for Identity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {:?}", self.0.key.msp_id, self.0.certificate.subject_text())
    }
}

/// MSP and the first octets of the identifier.
impl fmt::Display for IdentityKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}#", self.msp_id)?;
        self.identifier.iter().take(IDENTIFIER_OCTETS_SHOWN).try_for_each(|octet| write!(formatter, "{octet:02x}"))
    }
}

impl IdentityKey {
    /// The ID by which identities and policies name the MSP.
    #[must_use]
    pub fn msp_id(&self) -> &str {
        &self.msp_id
    }

    /// Hash of the sanitised certificate, SHA-256 unless the MSP names another function.
    #[must_use]
    pub fn identifier(&self) -> &[u8] {
        &self.identifier
    }
}

/// A `SerializedIdentity` message from its two parts: what creators and IDENTITY principals are made of.
#[must_use]
pub fn serialise(msp_id: &str, certificate_pem: &[u8]) -> Bytes {
    let message = SerializedIdentity { mspid: msp_id.to_owned(), id_bytes: Bytes::copy_from_slice(certificate_pem) };
    message.encode_to_vec().into()
}

/// For estimating an identity's memory: how many times it holds its certificate. That is once whole, again in parts,
/// and once more with names, OUs and extensions as strings.
const COPIES_OF_DER: usize = 3;
/// For estimating an identity's memory: the bytes of its parsed key and the fixed overhead of its structures.
const PARSED_BYTES: usize = 2048;
const IDENTIFIER_OCTETS_SHOWN: usize = 8;
