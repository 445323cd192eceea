//! The private key of an administrator, which signs as Fabric signs (fabric-channel/CONTRACT.md#signing).

use aws_lc_rs::digest::{Digest, SHA256, SHA384};
use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, ECDSA_P521_SHA256_ASN1_SIGNING, EcdsaKeyPair,
    Ed25519KeyPair, KeyPair as _,
};
use fabric_channel::{Certificate, Curve, KeyAlgorithm};
use fabric_proto::ecdsa::EcdsaSignature;
use sha2::{Digest as _, Sha256};

pub(super) enum PrivateKey {
    Ecdsa(EcdsaKeyPair, Curve),
    Ed25519(Ed25519KeyPair),
}

impl PrivateKey {
    /// Parses a key in PKCS#8 or SEC 1. `None` unless it is the certificate's private key.
    pub(super) fn of(certificate: &Certificate, der: &[u8]) -> Option<Self> {
        let ecdsa =
            |algorithm, curve| Some(Self::Ecdsa(EcdsaKeyPair::from_private_key_der(algorithm, der).ok()?, curve));
        let key = match certificate.public_key().algorithm() {
            KeyAlgorithm::Ecdsa(curve @ Curve::P256) => ecdsa(&ECDSA_P256_SHA256_ASN1_SIGNING, curve)?,
            KeyAlgorithm::Ecdsa(curve @ Curve::P384) => ecdsa(&ECDSA_P384_SHA384_ASN1_SIGNING, curve)?,
            KeyAlgorithm::Ecdsa(curve @ Curve::P521) => ecdsa(&ECDSA_P521_SHA256_ASN1_SIGNING, curve)?,
            KeyAlgorithm::Ed25519 => Self::Ed25519(Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok()?),
            KeyAlgorithm::Ecdsa(Curve::P224) | KeyAlgorithm::Rsa | KeyAlgorithm::Unknown => return None,
        };
        let spki = match &key {
            Self::Ecdsa(pair, _) => pair.public_key().as_der(),
            Self::Ed25519(pair) => pair.public_key().as_der(),
        };
        (spki.ok()?.as_ref() == &certificate.spki_der()[..]).then_some(key)
    }

    /// ECDSA signs the SHA-256 digest on every curve, with a low S. Ed25519 signs the message.
    pub(super) fn sign(&self, message: &[u8]) -> Vec<u8> {
        let (pair, curve) = match self {
            Self::Ecdsa(pair, curve) => (pair, *curve),
            Self::Ed25519(pair) => return pair.sign(message).as_ref().to_vec(),
        };
        // On P-384, `aws-lc-rs` needs a digest of 48 bytes, so pad the SHA-256 digest with leading zeros. They do not
        // change the number that ECDSA signs.
        let (zeros, algorithm) = if curve == Curve::P384 { (&[0; 16][..], &SHA384) } else { (&[][..], &SHA256) };
        let digest = Digest::import_less_safe(&[zeros, &Sha256::digest(message)].concat(), algorithm);
        let signature = digest.and_then(|digest| pair.sign_digest(&digest));
        let low = signature.ok().and_then(|der| EcdsaSignature::parse_strict(der.as_ref())?.encode_low_s(curve));
        low.expect("a parsed key signs unless the system lacks randomness or memory")
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_identity_signs_what_fabric_verifies() {
        for kind in [
            &rcgen::PKCS_ECDSA_P256_SHA256,
            &rcgen::PKCS_ECDSA_P384_SHA384,
            &rcgen::PKCS_ECDSA_P521_SHA512,
            &rcgen::PKCS_ED25519,
        ] {
            let [pair, other] = [(); 2].map(|()| rcgen::KeyPair::generate_for(kind).unwrap());
            let certificate = rcgen::CertificateParams::default().self_signed(&pair).unwrap();
            let certificate = Certificate::from_der(certificate.der()).unwrap();
            assert!(PrivateKey::of(&certificate, &other.serialize_der()).is_none());
            let key = PrivateKey::of(&certificate, &pair.serialize_der()).unwrap();
            (0..20).for_each(|_| certificate.public_key().verify(b"update", &key.sign(b"update")).unwrap());
        }
    }
}
