//! Delegated certificates: a member's long-term key vouches for a TLS key that no configuration names.
//!
//! The delegated key is made at the start and never leaves the process, so there is no file to steal and nothing to
//! expire. Its self-signed certificate has an extension with the long-term key and that key's signature over the
//! delegated one. Whoever proves the delegated key in a handshake counts as the owner of the long-term key.
//!
//! Earlier releases know only the TLS keys that configurations name, so a delegate is shown only where those fail.

use std::error::Error;

use bytes::Bytes;
use mod_smart::codec::{Reader, Writer};
use rcgen::{CertificateParams, CustomExtension, KeyPair, PublicKeyData as _};
use rustls::CertificateError;
use rustls_pki_types::CertificateDer;
use x509_parser::asn1_rs::{OctetString, Oid, SerializeError, ToDer as _};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::error::TlsError;
use super::provider::provider;
use super::spki::Spki;

/// The ALPN name that a client offers beside its protocol to ask for the server's delegated certificate instead of its
/// usual one. It is never negotiated.
pub(super) const ALPN_DELEGATE: &[u8] = b"ordering-delegate/1";

/// Why a TLS key that acts for a member's long-term key (a delegate) could not be made.
#[derive(Debug, thiserror::Error)]
pub enum DelegationError {
    /// The long-term key did not sign.
    #[error(transparent)]
    Signing(Box<dyn Error + Send + Sync>),
    /// The signature does not verify under the long-term key.
    #[error("its signature does not verify")]
    Unverified,
    /// The delegated key or its certificate cannot be made.
    #[error(transparent)]
    Certificate(#[from] rcgen::Error),
    /// The certificate extension with the long-term key and its signature cannot be encoded.
    #[error(transparent)]
    Voucher(#[from] SerializeError),
    /// TLS refuses the key or the certificate.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

impl Spki {
    /// The key by which the holder of a certificate is known. For a delegated certificate that is the long-term key
    /// that has signed for it, and otherwise the certificate's own key.
    ///
    /// # Errors
    /// The certificate does not parse.
    pub fn of_owner(certificate: &CertificateDer<'_>) -> Result<Self, TlsError> {
        owner_of(certificate).map_or_else(|| Self::of_certificate(certificate), Ok)
    }
}

pub(super) fn presented_owner(certificate: &CertificateDer<'_>) -> Result<Spki, rustls::Error> {
    Spki::of_owner(certificate).map_err(|_| CertificateError::BadEncoding.into())
}

/// Generates a TLS key and a self-signed certificate that acts for the long-term key `owner`. `sign` must sign with the
/// private half of `owner`.
pub(super) fn delegate<E: Error + Send + Sync + 'static>(
    owner: &Spki,
    sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
) -> Result<(CertificateDer<'static>, KeyPair), DelegationError> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut voucher = Writer::default();
    voucher.bytes(owner.der());
    let signature = sign(&preimage(&key.subject_public_key_info()));
    voucher.bytes(&signature.map_err(|cause| DelegationError::Signing(cause.into()))?);
    let certificate = certify(&key, &voucher.finish())?;
    if owner_of(&certificate).as_ref() != Some(owner) {
        return Err(DelegationError::Unverified);
    }
    Ok((certificate, key))
}

fn certify(key: &KeyPair, voucher: &[u8]) -> Result<CertificateDer<'static>, DelegationError> {
    let mut params = CertificateParams::default();
    params.custom_extensions.push(CustomExtension::from_oid_content(&OID, OctetString::new(voucher).to_der_vec()?));
    Ok(params.self_signed(key)?.into())
}

/// The long-term key that this certificate acts for: the one in its extension, if that key has signed the certificate's
/// own key. `None` for any other certificate.
fn owner_of(certificate: &CertificateDer<'_>) -> Option<Spki> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let extension = parsed.get_extension_unique(&Oid::from(&OID).ok()?).ok()??;
    let (_, voucher) = OctetString::from_der(extension.value).ok()?;
    let mut voucher = Reader::new(Bytes::copy_from_slice(voucher.as_ref()));
    let (owner, signature) = (voucher.bytes().ok()?, voucher.bytes().ok()?);
    // Take the certificate's key from the parser that the TLS handshake uses, not from `parsed`. The signature must
    // cover exactly the key that the handshake proves.
    let statement = preimage(Spki::of_certificate(certificate).ok()?.der());
    let der = owner[..].into();
    let key = webpki::RawPublicKeyEntity::try_from(&der).ok()?;
    let mut algorithms = provider().signature_verification_algorithms.all.iter();
    let is_signed = signature.len() <= SIGNATURE_BYTES_MAX
        && algorithms.any(|algorithm| key.verify_signature(*algorithm, &statement, &signature).is_ok());
    is_signed.then(|| Spki::from_der(owner.clone()))
}

/// The bytes that a long-term key signs to let the TLS key `delegated` act for it. The fixed prefix is longer than the
/// two nonces with which the signed part of a TLS 1.2 handshake begins, so no client can obtain such a signature from a
/// handshake.
fn preimage(delegated: &[u8]) -> Vec<u8> {
    [b"ordering service delegation 1: the following TLS key acts for the key that signs this", delegated].concat()
}

/// The OID of the certificate extension that holds the long-term key and its signature: a random UUID in the arc that
/// Microsoft leaves to everybody for that. The usual arc for UUIDs, 2.25, needs 128-bit components.
const OID: [u64; 14] = [1, 2, 840, 113_556, 1, 8000, 2554, 21723, 36329, 58265, 19844, 41238, 12_306_224, 4_966_444];

/// The longest signature that is verified in a delegated certificate, enough for P-521. Unauthenticated peers choose
/// the key, and RSA would let them choose the cost of verifying.
const SIGNATURE_BYTES_MAX: usize = 160;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use rcgen::SigningKey as _;

    use super::*;

    fn spki(key: &KeyPair) -> Spki {
        Spki::from_der(key.subject_public_key_info().into())
    }

    #[test]
    fn a_delegate_counts_as_the_key_that_has_vouched_for_it() {
        for algorithm in [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ED25519] {
            let owner = KeyPair::generate_for(algorithm).unwrap();
            let (certificate, key) = delegate(&spki(&owner), |statement| owner.sign(statement)).unwrap();
            assert_eq!(Spki::of_owner(&certificate).unwrap(), spki(&owner));
            assert_eq!(Spki::of_certificate(&certificate).unwrap(), spki(&key));
        }
    }

    #[test]
    fn a_voucher_that_is_copied_forged_or_cut_leaves_a_certificate_with_its_own_key() {
        let [owner, delegated, thief] =
            [(); 3].map(|()| KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        let voucher = |signer: &KeyPair, vouched: &KeyPair| {
            let mut voucher = Writer::default();
            voucher.bytes(spki(&owner).der());
            voucher.bytes(&signer.sign(&preimage(spki(vouched).der())).unwrap());
            voucher.finish()
        };
        let owner_of = |key: &KeyPair, voucher: &[u8]| Spki::of_owner(&certify(key, voucher).unwrap());
        let good = voucher(&owner, &delegated);
        assert_eq!(owner_of(&delegated, &good).unwrap(), spki(&owner));
        assert_eq!(owner_of(&thief, &good).unwrap(), spki(&thief));
        assert_eq!(owner_of(&thief, &voucher(&thief, &thief)).unwrap(), spki(&thief));
        for length in 0..good.len() {
            assert_eq!(owner_of(&delegated, &good[..length]).unwrap(), spki(&delegated));
        }
        let stolen = delegate(&spki(&owner), |statement| thief.sign(statement));
        assert_matches!(stolen, Err(DelegationError::Unverified));
    }
}
