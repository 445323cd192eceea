//! The public key of a certificate, parsed once.
//!
//! A key verifies two kinds of signatures by different rules, each in a submodule.

mod certificate_signature;
pub(crate) mod fabric_signature;

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::digest::{self, Digest};
use aws_lc_rs::signature::{self, ParsedPublicKey, VerificationAlgorithm};
use bytes::Bytes;
use fabric_proto::der::{self, Elements};
use fabric_proto::ecdsa::Curve;

use crate::keys::algorithm::{Hash, KeyAlgorithm, KeyError, SignatureAlgorithm, key_algorithm_of, optional_element};
use crate::keys::p224_key::P224Key;
use crate::keys::rsa_key::RsaKey;
use crate::keys::table_cache::FrequentKey;

/// A public key and the bytes it was read from. Cloning is cheap.
#[derive(Clone)]
pub struct PublicKey(Arc<Parts>);

struct Parts {
    algorithm: KeyAlgorithm,
    spki_der: Bytes,
    /// Identifies the key in the cache of valid signatures.
    spki_digest: Digest,
    /// The key in AWS-LC's format: an uncompressed point, a PKCS#1 RSA key, or 32 octets.
    key_octets: Bytes,
    /// The key as AWS-LC has parsed it for Fabric signatures; absent for kinds of keys that make none.
    fabric_key: Option<ParsedPublicKey>,
    /// The parsed key if it is on P-224, which AWS-LC lacks.
    p224: Option<P224Key>,
    /// For a P-256 key only: counts its signatures, and finds its precomputed table once it has one.
    p256: Option<FrequentKey>,
}

impl PublicKey {
    /// Parses the key of a certificate: a whole `SubjectPublicKeyInfo`.
    pub(crate) fn from_spki(spki: &[u8]) -> Result<Self, KeyError> {
        let mut parts = Elements::new(spki).inside(der::SEQUENCE).ok_or(KeyError::Malformed)?;
        let mut identifier = parts.inside(der::SEQUENCE).ok_or(KeyError::Malformed)?;
        let oid = identifier.oid().ok_or(KeyError::Malformed)?;
        let parameters = optional_element(identifier).ok_or(KeyError::Malformed)?;
        let key_octets = parts.bits().ok_or(KeyError::Malformed)?.right_aligned().into_owned();
        let algorithm = key_algorithm_of(oid, parameters)?;
        let key_octets = match algorithm {
            // Compressed points are legal for AWS-LC and refused by Go.
            KeyAlgorithm::Ecdsa(_) => (key_octets.first() == Some(&UNCOMPRESSED_POINT)).then_some(key_octets),
            KeyAlgorithm::Ed25519 => (key_octets.len() == 32).then_some(key_octets),
            KeyAlgorithm::Rsa => RsaKey::read(&key_octets).map(RsaKey::encode),
            KeyAlgorithm::Unknown => None,
        };
        let key_octets = Bytes::from(key_octets.ok_or(KeyError::Malformed)?);
        let fabric_key = match fabric_verification_of(algorithm) {
            Some(verification) => {
                Some(ParsedPublicKey::new(verification, &key_octets).map_err(|_| KeyError::Malformed)?)
            }
            None => None,
        };
        let p224 = match algorithm {
            KeyAlgorithm::Ecdsa(Curve::P224) => Some(P224Key::read(&key_octets).ok_or(KeyError::Malformed)?),
            _ => None,
        };
        let p256 = match algorithm {
            KeyAlgorithm::Ecdsa(Curve::P256) => key_octets[..].try_into().ok().map(FrequentKey::new),
            _ => None,
        };
        let spki_der = Bytes::copy_from_slice(spki);
        let spki_digest = digest::digest(&digest::SHA256, spki);
        Ok(Self(Arc::new(Parts { algorithm, spki_der, spki_digest, key_octets, fabric_key, p224, p256 })))
    }

    /// A placeholder for a key that cannot be read. It verifies nothing. `name` is used as its encoding, and tells it
    /// apart from other keys.
    pub(crate) fn unknown(name: &[u8]) -> Self {
        Self(Arc::new(Parts {
            algorithm: KeyAlgorithm::Unknown,
            spki_der: Bytes::copy_from_slice(name),
            spki_digest: digest::digest(&digest::SHA256, name),
            key_octets: Bytes::new(),
            fabric_key: None,
            p224: None,
            p256: None,
        }))
    }

    /// The algorithm of the key, with its curve for ECDSA.
    #[must_use]
    pub fn algorithm(&self) -> KeyAlgorithm {
        self.0.algorithm
    }

    /// Verifies a consenter's signature on one of this service's own statements, under the key that identifies the
    /// consenter. That is a Fabric signature, or RSA-PSS with SHA-256, because on type etcdraft consenters are
    /// identified by TLS keys, which may be RSA.
    #[must_use]
    pub fn verifies_statement(&self, statement: &[u8], signature: &[u8]) -> bool {
        match self.0.algorithm {
            KeyAlgorithm::Rsa => self.has_signed(SignatureAlgorithm::RsaPss(Hash::Sha256), statement, signature),
            _ => self.verify(statement, signature).is_ok(),
        }
    }

    /// `SubjectPublicKeyInfo` in DER, byte for byte as the certificate holds it. Consenters recognise each other by
    /// these bytes.
    #[must_use]
    pub fn spki_der(&self) -> &Bytes {
        &self.0.spki_der
    }

    pub(crate) fn spki_digest(&self) -> &[u8] {
        self.0.spki_digest.as_ref()
    }
}

impl PartialEq for PublicKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.spki_der == other.0.spki_der
    }
}

impl Eq for PublicKey {}

impl fmt::Debug for PublicKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "PublicKey({:?})", self.0.algorithm)
    }
}

/// AWS-LC's algorithm for Fabric signatures under a kind of key.
fn fabric_verification_of(algorithm: KeyAlgorithm) -> Option<&'static dyn VerificationAlgorithm> {
    match algorithm {
        KeyAlgorithm::Ecdsa(Curve::P256) => Some(&signature::ECDSA_P256_SHA256_ASN1),
        KeyAlgorithm::Ecdsa(Curve::P384) => Some(&signature::ECDSA_P384_SHA256_ASN1),
        KeyAlgorithm::Ecdsa(Curve::P521) => Some(&signature::ECDSA_P521_SHA256_ASN1),
        KeyAlgorithm::Ed25519 => Some(&signature::ED25519),
        KeyAlgorithm::Ecdsa(Curve::P224) | KeyAlgorithm::Rsa | KeyAlgorithm::Unknown => None,
    }
}

const UNCOMPRESSED_POINT: u8 = 0x04;
