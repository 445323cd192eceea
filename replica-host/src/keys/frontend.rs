//! The identity of a frontend: the key that signs (seals) its requests, tied to a certificate by a credential.
//!
//! A frontend makes a fresh Ed25519 key at every start; its public half names the frontend. Nodes admit certificates,
//! not keys, so the key of the certificate signs a statement that names the ordering group, the frontend and the
//! certificate. The frontend shows this credential at the start of each session.

use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P384_SHA384_ASN1, ECDSA_P521_SHA512_ASN1, ED25519, Ed25519KeyPair, KeyPair as _,
    RSA_PSS_2048_8192_SHA256, UnparsedPublicKey, VerificationAlgorithm,
};
use bytes::Bytes;
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{FrontendId, GroupId, Signature, Signer};
use rustls_pki_types::CertificateDer;
use sha2::{Digest as _, Sha256};
use x509_parser::oid_registry;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use x509_parser::x509::SubjectPublicKeyInfo;

use super::ed25519;
use crate::stages::Stage;
use crate::tls::TlsError;
use crate::tls::identity::TlsIdentity;

/// The Ed25519 key with which a frontend signs its requests. Its public half is the frontend's id.
pub struct FrontendKey {
    pair: Ed25519KeyPair,
    id: FrontendId,
}

impl FrontendKey {
    /// Generates a new random key.
    ///
    /// # Errors
    /// The system gives no randomness.
    pub fn generate() -> Result<Self, KeyError> {
        let pair = Ed25519KeyPair::generate().map_err(|_| KeyError::Randomness)?;
        let id = pair.public_key().as_ref().try_into().map_err(|_| KeyError::Randomness)?;
        Ok(Self { pair, id: FrontendId(id) })
    }

    /// The id of the frontend, which is the public half of this key.
    #[must_use]
    pub const fn id(&self) -> FrontendId {
        self.id
    }
}

impl Signer for FrontendKey {
    fn sign(&self, message: &[u8]) -> Signature {
        let mut signature = Signature([0; 64]);
        signature.0.copy_from_slice(Stage::Seal.within(|| self.pair.sign(message)).as_ref());
        signature
    }
}

impl std::fmt::Debug for FrontendKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "FrontendKey({})", self.id)
    }
}

/// Did this frontend's key sign these bytes? A node's keyring calls this for each request.
#[must_use]
pub fn verify_frontend(frontend: FrontendId, message: &[u8], signature: &Signature) -> bool {
    ed25519::verify_client(&frontend.0, message, signature)
}

/// Ties a frontend to the owner of a certificate, for one ordering group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credential {
    /// The frontend's id, which is its public key.
    pub frontend: FrontendId,
    /// The certificate in DER. The application decides whether its owner may run frontends.
    pub certificate: Bytes,
    /// The signature of the certificate's key over (group, frontend, certificate).
    pub signature: Bytes,
}

/// Why a key or credential is invalid.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// No randomness to make a key from.
    #[error("the system gives no randomness")]
    Randomness,
    /// Our own certificate's key cannot sign.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The credential's certificate does not parse.
    #[error("the credential's certificate is malformed")]
    Certificate,
    /// The certificate's key is not ECDSA (P-256, P-384, P-521), Ed25519 or RSA.
    #[error("the credential's certificate has a key of a kind that is not supported")]
    KeyKind,
    /// The certificate's key did not sign the credential.
    #[error("the credential's signature is wrong")]
    Signature,
    /// The certificate or the signature exceeds its size limit.
    #[error("the credential's certificate or signature is too long")]
    Size,
}

impl Credential {
    /// Makes a credential for `frontend` in `group`, signed with the key of the certificate in `identity`.
    ///
    /// # Errors
    /// The certificate's key is of a kind that cannot sign.
    pub fn issue(group: GroupId, frontend: FrontendId, identity: &TlsIdentity) -> Result<Self, KeyError> {
        let certificate = Bytes::copy_from_slice(identity.certificate());
        let signature = identity.sign(&preimage(group, frontend, &certificate))?.into();
        Ok(Self { frontend, certificate, signature })
    }

    /// Verifies that the certificate's key has signed this credential for `group`. Does not check whether the
    /// certificate is valid or trusted.
    pub fn verify(&self, group: GroupId) -> Result<(), KeyError> {
        if self.certificate.len() > CERTIFICATE_BYTES_MAX || self.signature.len() > SIGNATURE_BYTES_MAX {
            return Err(KeyError::Size);
        }
        let (rest, parsed) = X509Certificate::from_der(&self.certificate).map_err(|_| KeyError::Certificate)?;
        if !rest.is_empty() {
            return Err(KeyError::Certificate);
        }
        let spki = parsed.public_key();
        let key = UnparsedPublicKey::new(algorithm_of(spki)?, &spki.subject_public_key.data);
        let preimage = preimage(group, self.frontend, &self.certificate);
        key.verify(&preimage, &self.signature).map_err(|_| KeyError::Signature)
    }

    /// The certificate as the type that `rustls` uses.
    #[must_use]
    pub fn certificate_der(&self) -> CertificateDer<'_> {
        CertificateDer::from(&self.certificate[..])
    }

    pub fn encode(&self, writer: &mut Writer) {
        writer.raw(&self.frontend.0);
        writer.bytes(&self.certificate);
        writer.bytes(&self.signature);
    }

    /// Decodes a credential without verifying it.
    pub fn decode(reader: &mut Reader) -> Result<Self, CodecError> {
        let frontend = FrontendId(reader.array()?);
        Ok(Self { frontend, certificate: reader.bytes()?, signature: reader.bytes()? })
    }
}

fn preimage(group: GroupId, frontend: FrontendId, certificate: &[u8]) -> Vec<u8> {
    let mut preimage = b"ordering frontend credential 1".to_vec();
    preimage.extend_from_slice(&group.0);
    preimage.extend_from_slice(&frontend.0);
    preimage.extend_from_slice(&Sha256::digest(certificate));
    preimage
}

fn algorithm_of(spki: &SubjectPublicKeyInfo<'_>) -> Result<&'static dyn VerificationAlgorithm, KeyError> {
    let algorithm = &spki.algorithm;
    if algorithm.algorithm == oid_registry::OID_SIG_ED25519 {
        return Ok(&ED25519);
    }
    if algorithm.algorithm == oid_registry::OID_PKCS1_RSAENCRYPTION {
        return Ok(&RSA_PSS_2048_8192_SHA256);
    }
    if algorithm.algorithm != oid_registry::OID_KEY_TYPE_EC_PUBLIC_KEY {
        return Err(KeyError::KeyKind);
    }
    match algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok()) {
        Some(curve) if curve == oid_registry::OID_EC_P256 => Ok(&ECDSA_P256_SHA256_ASN1),
        Some(curve) if curve == oid_registry::OID_NIST_EC_P384 => Ok(&ECDSA_P384_SHA384_ASN1),
        Some(curve) if curve == oid_registry::OID_NIST_EC_P521 => Ok(&ECDSA_P521_SHA512_ASN1),
        _ => Err(KeyError::KeyKind),
    }
}

const CERTIFICATE_BYTES_MAX: usize = 16 << 10;
/// The longest signature that a credential may have: that of the largest RSA key, of 8192 bits.
const SIGNATURE_BYTES_MAX: usize = 1024;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use super::*;

    const GROUP: GroupId = GroupId([7; 32]);

    fn identity(algorithm: &'static rcgen::SignatureAlgorithm) -> TlsIdentity {
        let key = rcgen::KeyPair::generate_for(algorithm).unwrap();
        let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap();
        TlsIdentity::from_pem(certificate.pem().as_bytes(), key.serialize_pem().as_bytes()).unwrap()
    }

    fn read_back(credential: &Credential) -> Credential {
        let mut writer = Writer::default();
        credential.encode(&mut writer);
        let mut reader = Reader::new(writer.finish());
        let copy = Credential::decode(&mut reader).unwrap();
        reader.finish().unwrap();
        copy
    }

    #[test]
    fn a_credential_verifies_in_its_group_and_survives_its_bytes() {
        let frontend = FrontendKey::generate().unwrap().id();
        for algorithm in [
            &rcgen::PKCS_ECDSA_P256_SHA256,
            &rcgen::PKCS_ECDSA_P384_SHA384,
            &rcgen::PKCS_ECDSA_P521_SHA512,
            &rcgen::PKCS_ED25519,
            &rcgen::PKCS_RSA_SHA256,
        ] {
            let credential = Credential::issue(GROUP, frontend, &identity(algorithm)).unwrap();
            let copy = read_back(&credential);
            assert_eq!(copy, credential);
            copy.verify(GROUP).unwrap();
            assert_matches!(copy.verify(GroupId([8; 32])), Err(KeyError::Signature));
        }
    }

    #[test]
    fn nothing_of_a_credential_can_be_exchanged() {
        let (mine, other) = (identity(&rcgen::PKCS_ECDSA_P256_SHA256), identity(&rcgen::PKCS_ECDSA_P256_SHA256));
        let frontend = FrontendKey::generate().unwrap().id();
        let good = Credential::issue(GROUP, frontend, &mine).unwrap();
        assert_matches!(good.verify(GroupId([8; 32])), Err(KeyError::Signature));
        let stolen = Credential { frontend: FrontendId([1; 32]), ..good.clone() };
        assert_matches!(stolen.verify(GROUP), Err(KeyError::Signature));
        let borrowed = Credential { certificate: Bytes::copy_from_slice(other.certificate()), ..good.clone() };
        assert_matches!(borrowed.verify(GROUP), Err(KeyError::Signature));
        let mut long = good.certificate.to_vec();
        long.push(0);
        let long = Credential { certificate: long.into(), ..good.clone() };
        assert_matches!(long.verify(GROUP), Err(KeyError::Certificate));
        let garbage = Credential { certificate: Bytes::from_static(b"garbage"), ..good };
        assert_matches!(garbage.verify(GROUP), Err(KeyError::Certificate));
    }

    #[test]
    fn requests_are_sealed_with_the_key_that_names_the_frontend() {
        let (key, other) = (FrontendKey::generate().unwrap(), FrontendKey::generate().unwrap());
        let signature = key.sign(b"request");
        assert!(verify_frontend(key.id(), b"request", &signature));
        assert!(!verify_frontend(key.id(), b"another", &signature));
        assert!(!verify_frontend(other.id(), b"request", &signature));
        assert!(!verify_frontend(FrontendId([0xff; 32]), b"request", &signature));
    }
}
