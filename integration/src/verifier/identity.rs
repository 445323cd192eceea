//! The verifier's cryptography, on `crrl`: not the library that nodes sign with.
//!
//! `p256` only decodes. Its arithmetic is generic, so it would be compiled here, unoptimised in tests.

use crrl::p256::PublicKey;
use p256::ecdsa::Signature;
use sha2::{Digest as _, Sha256};
use x509_parser::certificate::X509Certificate;
use x509_parser::pem::parse_x509_pem;

use super::flaw::Flaw;

/// The public key of a certificate in PEM.
pub(super) fn key_of(certificate_pem: &[u8]) -> Result<PublicKey, Flaw> {
    with_certificate(certificate_pem, |certificate| {
        let point = &certificate.public_key().subject_public_key.data;
        PublicKey::decode(point).ok_or(Flaw::Certificate)
    })
}

/// Did `authority_pem` sign the certificate?
pub(super) fn is_issued_by(certificate_pem: &[u8], authority_pem: &[u8]) -> Result<bool, Flaw> {
    let authority = key_of(authority_pem)?;
    with_certificate(certificate_pem, |certificate| {
        let signature = Signature::from_der(&certificate.signature_value.data).map_err(|_| Flaw::Certificate)?;
        Ok(verifies(&authority, certificate.tbs_certificate.as_ref(), &signature))
    })
}

/// Is this a signature of the message as Fabric accepts it: DER, and the smaller of the two possible `s`?
pub(super) fn is_signed(key: &PublicKey, message: &[u8], signature_der: &[u8]) -> bool {
    let Ok(signature) = Signature::from_der(signature_der) else { return false };
    signature.normalize_s() == signature && verifies(key, message, &signature)
}

fn verifies(key: &PublicKey, message: &[u8], signature: &Signature) -> bool {
    key.verify_hash(&signature.to_bytes(), &Sha256::digest(message))
}

fn with_certificate<T>(
    certificate_pem: &[u8],
    read: impl FnOnce(&X509Certificate<'_>) -> Result<T, Flaw>,
) -> Result<T, Flaw> {
    let (_, pem) = parse_x509_pem(certificate_pem).map_err(|_| Flaw::Certificate)?;
    let certificate = pem.parse_x509().map_err(|_| Flaw::Certificate)?;
    read(&certificate)
}
