//! Verification of an issuer's signature over a certificate or a revocation list.
//!
//! The signed object names the hash, and a high S is allowed. As in Go, MD5 is refused, and SHA-1 counts in revocation
//! lists only. See fabric-channel/CONTRACT.md#identity-validation, step 3.

use aws_lc_rs::digest::{self, Digest};
use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use fabric_proto::ecdsa::{Curve, EcdsaSignature};

use super::PublicKey;
use crate::keys::algorithm::{Hash, KeyAlgorithm, SignatureAlgorithm};
use crate::keys::hashed;
use crate::keys::rsa_key::RsaKey;

impl PublicKey {
    /// True if Go would verify this signature over a certificate or a revocation list, but AWS-LC refuses the key.
    /// Peers may then accept what this service cannot check.
    pub(crate) fn cannot_verify(&self, algorithm: SignatureAlgorithm, signature: &[u8]) -> bool {
        let bits_min = match (self.0.algorithm, algorithm) {
            (KeyAlgorithm::Ed25519, SignatureAlgorithm::Ed25519) => return is_non_canonical_point(&self.0.key_octets),
            (KeyAlgorithm::Rsa, SignatureAlgorithm::RsaPss(_) | SignatureAlgorithm::RsaPkcs1(Hash::Sha384)) => 2048,
            (KeyAlgorithm::Rsa, SignatureAlgorithm::RsaPkcs1(_)) => 1024,
            _ => return false,
        };
        RsaKey::read(&self.0.key_octets)
            .is_some_and(|key| key.could_make(signature) && !(bits_min..=8192).contains(&key.bits()))
    }

    /// Verifies the signature over a certificate or a revocation list.
    pub(crate) fn has_signed(&self, algorithm: SignatureAlgorithm, to_be_signed: &[u8], signature: &[u8]) -> bool {
        hashed::count(to_be_signed);
        if let (Some(key), SignatureAlgorithm::Ecdsa(hash)) = (&self.0.p224, algorithm) {
            let digest = digest::digest(hash.algorithm(), to_be_signed);
            // Parse strictly: in a certificate's signature nothing may follow `r` and `s`, unlike in the signatures of
            // Fabric's identities.
            let parsed = EcdsaSignature::parse_strict(signature);
            return parsed.is_some_and(|parsed| key.verifies(digest.as_ref(), &parsed));
        }
        let kind = self.0.algorithm;
        if let (KeyAlgorithm::Ecdsa(_), SignatureAlgorithm::Ecdsa(Hash::Sha1), Some(key)) =
            (kind, algorithm, &self.0.fabric_key)
        {
            // Pad the SHA-1 digest to the length of SHA-256, because AWS-LC supports SHA-1 for some curves only. ECDSA
            // treats a digest as a number, which leading zeros do not change.
            let padded = [&[0; 12], digest::digest(Hash::Sha1.algorithm(), to_be_signed).as_ref()].concat();
            let digest = Digest::import_less_safe(&padded, &digest::SHA256);
            return digest.is_ok_and(|digest| key.verify_digest_sig(&digest, signature).is_ok());
        }
        if kind == KeyAlgorithm::Rsa && !RsaKey::read(&self.0.key_octets).is_some_and(|key| key.could_make(signature)) {
            return false;
        }
        let Some(verification) = certificate_verification_of(kind, algorithm) else {
            return false;
        };
        // `fabric_key` is already parsed for the usual algorithms, so reuse it for those.
        let is_parsed = matches!(algorithm, SignatureAlgorithm::Ecdsa(Hash::Sha256) | SignatureAlgorithm::Ed25519);
        let outcome = match &self.0.fabric_key {
            Some(key) if is_parsed => key.verify_sig(to_be_signed, signature),
            _ => UnparsedPublicKey::new(verification, &self.0.key_octets).verify(to_be_signed, signature),
        };
        outcome.is_ok()
    }
}

/// True for a non-canonical Ed25519 point: `y` is not below 2^255 - 19, or `x` is zero and has a sign. Go accepts
/// these, AWS-LC does not.
fn is_non_canonical_point(octets: &[u8]) -> bool {
    match octets {
        [0xed..=0xff, between @ .., 0x7f | 0xff] | [0xec, between @ .., 0xff] => between == [0xff; 30],
        [1, between @ .., 0x80] => between == [0; 30],
        _ => false,
    }
}

/// AWS-LC's algorithm for a certificate's signature; `None` if key and signature do not belong together or are not
/// supported.
fn certificate_verification_of(
    key: KeyAlgorithm,
    algorithm: SignatureAlgorithm,
) -> Option<&'static dyn VerificationAlgorithm> {
    use SignatureAlgorithm as Signed;
    Some(match (key, algorithm) {
        (KeyAlgorithm::Ecdsa(Curve::P256), Signed::Ecdsa(Hash::Sha256)) => &signature::ECDSA_P256_SHA256_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P256), Signed::Ecdsa(Hash::Sha384)) => &signature::ECDSA_P256_SHA384_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P256), Signed::Ecdsa(Hash::Sha512)) => &signature::ECDSA_P256_SHA512_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P384), Signed::Ecdsa(Hash::Sha256)) => &signature::ECDSA_P384_SHA256_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P384), Signed::Ecdsa(Hash::Sha384)) => &signature::ECDSA_P384_SHA384_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P384), Signed::Ecdsa(Hash::Sha512)) => &signature::ECDSA_P384_SHA512_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P521), Signed::Ecdsa(Hash::Sha256)) => &signature::ECDSA_P521_SHA256_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P521), Signed::Ecdsa(Hash::Sha384)) => &signature::ECDSA_P521_SHA384_ASN1,
        (KeyAlgorithm::Ecdsa(Curve::P521), Signed::Ecdsa(Hash::Sha512)) => &signature::ECDSA_P521_SHA512_ASN1,
        (KeyAlgorithm::Ed25519, Signed::Ed25519) => &signature::ED25519,
        (KeyAlgorithm::Rsa, Signed::RsaPkcs1(Hash::Sha1)) => &signature::RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY,
        (KeyAlgorithm::Rsa, Signed::RsaPkcs1(Hash::Sha256)) => {
            &signature::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY
        }
        (KeyAlgorithm::Rsa, Signed::RsaPkcs1(Hash::Sha384)) => &signature::RSA_PKCS1_2048_8192_SHA384,
        (KeyAlgorithm::Rsa, Signed::RsaPkcs1(Hash::Sha512)) => {
            &signature::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY
        }
        (KeyAlgorithm::Rsa, Signed::RsaPss(Hash::Sha256)) => &signature::RSA_PSS_2048_8192_SHA256,
        (KeyAlgorithm::Rsa, Signed::RsaPss(Hash::Sha384)) => &signature::RSA_PSS_2048_8192_SHA384,
        (KeyAlgorithm::Rsa, Signed::RsaPss(Hash::Sha512)) => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}
