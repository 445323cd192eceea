//! X.509 algorithm identifiers, parsed as Go parses them.

use aws_lc_rs::digest::{self};
use fabric_proto::der::{self, Elements, dotted};
use fabric_proto::ecdsa::Curve;
use thiserror::Error;

/// Kinds of public keys that certificates of a channel carry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyAlgorithm {
    /// ECDSA over one of the NIST curves.
    Ecdsa(Curve),
    /// Ed25519, for identities only on channels with capability V3_0.
    Ed25519,
    /// RSA, for certificate authorities and TLS only.
    Rsa,
    /// The key of a certificate that is already in a chain's configuration and that this service cannot read. It
    /// verifies nothing.
    Unknown,
}

/// How a certificate or a revocation list is signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SignatureAlgorithm {
    Ecdsa(Hash),
    Ed25519,
    RsaPkcs1(Hash),
    RsaPss(Hash),
    /// An algorithm that is unknown, or known to be refused.
    Unsupported,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hash {
    /// Accepted in revocation lists only.
    Sha1,
    Sha256,
    Sha384,
    Sha512,
}

/// Why a public key cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum KeyError {
    /// An algorithm or curve outside of [`KeyAlgorithm`].
    #[error("public key algorithm {0} is not supported")]
    Unsupported(String),
    /// The key does not parse under its own algorithm.
    #[error("public key is malformed")]
    Malformed,
}

impl SignatureAlgorithm {
    pub(crate) fn is_over_sha1(self) -> bool {
        matches!(self, Self::Ecdsa(Hash::Sha1) | Self::RsaPkcs1(Hash::Sha1))
    }
}

impl Hash {
    pub(super) fn algorithm(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha1 => &digest::SHA1_FOR_LEGACY_USE_ONLY,
            Self::Sha256 => &digest::SHA256,
            Self::Sha384 => &digest::SHA384,
            Self::Sha512 => &digest::SHA512,
        }
    }
}

/// Parses the content of the algorithm identifier of a certificate's signature. None if it is malformed.
pub(crate) fn signature_algorithm_of(identifier: &[u8]) -> Option<SignatureAlgorithm> {
    let mut identifier = Elements::new(identifier);
    Some(signature_algorithm(identifier.oid()?, optional_element(identifier)?))
}

/// Parses the content of the algorithm identifier of a revocation list's signature. None if it is malformed.
pub(crate) fn signature_algorithm_in_crl(identifier: &[u8]) -> Option<SignatureAlgorithm> {
    older_identifier(Elements::new(identifier)).map(|(oid, parameters)| signature_algorithm(oid, parameters))
}

/// Reads an algorithm identifier as Go's older parser `encoding/asn1` does. Returns its OID and its parameters.
fn older_identifier(mut identifier: Elements<'_>) -> Option<(&[u8], Option<&[u8]>)> {
    let oid = identifier.oid()?;
    Some((oid, if identifier.is_empty() { None } else { Some(identifier.older_any()?) }))
}

fn signature_algorithm(oid: &[u8], parameters: Option<&[u8]>) -> SignatureAlgorithm {
    match oid {
        ECDSA_SHA1 => SignatureAlgorithm::Ecdsa(Hash::Sha1),
        ECDSA_SHA256 => SignatureAlgorithm::Ecdsa(Hash::Sha256),
        ECDSA_SHA384 => SignatureAlgorithm::Ecdsa(Hash::Sha384),
        ECDSA_SHA512 => SignatureAlgorithm::Ecdsa(Hash::Sha512),
        ED25519 if parameters.is_none() => SignatureAlgorithm::Ed25519,
        RSA_SHA1 | RSA_SHA1_OF_ISO => SignatureAlgorithm::RsaPkcs1(Hash::Sha1),
        RSA_SHA256 => SignatureAlgorithm::RsaPkcs1(Hash::Sha256),
        RSA_SHA384 => SignatureAlgorithm::RsaPkcs1(Hash::Sha384),
        RSA_SHA512 => SignatureAlgorithm::RsaPkcs1(Hash::Sha512),
        RSA_PSS => match parameters.and_then(pss_hash_of) {
            Some(hash) => SignatureAlgorithm::RsaPss(hash),
            None => SignatureAlgorithm::Unsupported,
        },
        _ => SignatureAlgorithm::Unsupported,
    }
}

/// The next element, if there is one. None if it is malformed.
#[allow(clippy::option_option, reason = "absent and malformed are different things")]
pub(super) fn optional_element(mut elements: Elements<'_>) -> Option<Option<&[u8]>> {
    if elements.is_empty() { Some(None) } else { elements.any().map(|element| Some(element.raw)) }
}

/// The hash of RSA-PSS parameters. Message and mask must use the same hash, and the salt must be as long as its digest.
fn pss_hash_of(parameters: &[u8]) -> Option<Hash> {
    let mut parameters = Elements::new(parameters).inside(der::SEQUENCE)?;
    let hash = hash_of(parameters.older_explicit(0xa0, der::SEQUENCE)??)?;
    let mut mask = parameters.older_explicit(0xa1, der::SEQUENCE)??;
    let is_usual = mask.oid()? == MGF1 && hash_of(mask.inside(der::SEQUENCE)?)? == hash;
    let salt = parameters.older_explicit(0xa2, der::INTEGER)??.rest();
    let trailer = parameters.older_explicit(0xa3, der::INTEGER)?;
    let is_salt = salt == [hash.algorithm().output_len() as u8];
    (is_usual && is_salt && trailer.is_none_or(|trailer| trailer.rest() == [1])).then_some(hash)
}

/// Parses the identifier of a SHA-2 hash, whose parameters must be absent or NULL.
fn hash_of(mut identifier: Elements<'_>) -> Option<Hash> {
    let oid = identifier.oid()?;
    match oid {
        _ if !matches!(optional_element(identifier)?, None | Some([5, 0])) => None,
        SHA256 => Some(Hash::Sha256),
        SHA384 => Some(Hash::Sha384),
        SHA512 => Some(Hash::Sha512),
        _ => None,
    }
}

pub(super) fn key_algorithm_of(oid: &[u8], parameters: Option<&[u8]>) -> Result<KeyAlgorithm, KeyError> {
    match (oid, parameters) {
        (EC_PUBLIC_KEY, Some(curve)) => curve_of(curve).map(KeyAlgorithm::Ecdsa),
        (ED25519, None) => Ok(KeyAlgorithm::Ed25519),
        (RSA, Some([5, 0])) => Ok(KeyAlgorithm::Rsa),
        (EC_PUBLIC_KEY | ED25519 | RSA, _) => Err(KeyError::Malformed),
        _ => Err(KeyError::Unsupported(shown_oid(oid))),
    }
}

fn curve_of(parameters: &[u8]) -> Result<Curve, KeyError> {
    match Elements::new(parameters).oid().ok_or(KeyError::Malformed)? {
        P256 => Ok(Curve::P256),
        P384 => Ok(Curve::P384),
        P521 => Ok(Curve::P521),
        P224 => Ok(Curve::P224),
        other => Err(KeyError::Unsupported(format!("curve {}", shown_oid(other)))),
    }
}

const EC_PUBLIC_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];
const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 1];

/// The identifier of both Ed25519 keys and Ed25519 signatures.
const ED25519: &[u8] = &[0x2b, 0x65, 0x70];
const P224: &[u8] = &[0x2b, 0x81, 4, 0, 33];
const P256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7];
const P384: &[u8] = &[0x2b, 0x81, 4, 0, 34];
const P521: &[u8] = &[0x2b, 0x81, 4, 0, 35];
const ECDSA_SHA1: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 1];
const ECDSA_SHA256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];
const ECDSA_SHA384: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 3];
const ECDSA_SHA512: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 4];
const MGF1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 8];
const RSA_PSS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 10];
const RSA_SHA1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 5];
const RSA_SHA1_OF_ISO: &[u8] = &[0x2b, 14, 3, 2, 29];
const RSA_SHA256: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 11];
const RSA_SHA384: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 12];
const RSA_SHA512: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 13];
const SHA256: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 1];
const SHA384: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 2];
const SHA512: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 3];

/// An object identifier for an error message. It is truncated, because the sender chooses its length and each component
/// allocates a string.
pub(crate) fn shown_oid(oid: &[u8]) -> String {
    match oid.split_at_checked(OID_OCTETS_SHOWN) {
        Some((shown, [_, ..])) => dotted(shown) + "…",
        _ => dotted(oid),
    }
}

const OID_OCTETS_SHOWN: usize = 64;
