//! A private key that is held in this process's memory.

use aws_lc_rs::digest::{self, Digest};
use aws_lc_rs::encoding::{AsBigEndian, AsDer, Curve25519SeedBin, EcPrivateKeyBin, Pkcs8V1Der};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, ECDSA_P521_SHA256_ASN1_SIGNING, EcdsaKeyPair,
    Ed25519KeyPair, KeyPair as _, RSA_PSS_SHA256, RsaKeyPair,
};
use fabric_proto::der::{self, Elements};
use fabric_proto::ecdsa::{Curve, EcdsaSignature};
use sha2::{Digest as _, Sha256};

pub(super) enum FileKey {
    Ecdsa(EcdsaKeyPair, Curve),
    Ed25519(Ed25519KeyPair),
    Rsa(RsaKeyPair),
}

impl FileKey {
    /// The key in PKCS#8, SEC 1 or PKCS#1, with its `SubjectPublicKeyInfo`. `None` if it is of another kind.
    pub(super) fn parse(der: &[u8]) -> Option<(Self, Vec<u8>)> {
        let curves = [
            (&ECDSA_P256_SHA256_ASN1_SIGNING, Curve::P256),
            (&ECDSA_P384_SHA384_ASN1_SIGNING, Curve::P384),
            (&ECDSA_P521_SHA256_ASN1_SIGNING, Curve::P521),
        ];
        let ecdsa =
            |(algorithm, curve)| Some(Self::Ecdsa(EcdsaKeyPair::from_private_key_der(algorithm, der).ok()?, curve));
        let key = (curves.into_iter().find_map(ecdsa))
            .or_else(|| Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok().map(Self::Ed25519))
            .or_else(|| RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)).ok().map(Self::Rsa))?;
        let spki = match &key {
            Self::Ecdsa(pair, _) => pair.public_key().as_der(),
            Self::Ed25519(pair) => pair.public_key().as_der(),
            Self::Rsa(pair) => pair.public_key().as_der(),
        };
        Some((key, spki.ok()?.as_ref().to_vec()))
    }

    pub(super) fn sign(&self, message: &[u8]) -> Vec<u8> {
        let signature = match self {
            Self::Ecdsa(pair, curve) => sign_ecdsa(pair, *curve, message),
            Self::Ed25519(pair) => pair.try_sign(message).map(|signature| signature.as_ref().to_vec()),
            Self::Rsa(pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(&RSA_PSS_SHA256, &SystemRandom::new(), message, &mut signature).map(|()| signature)
            }
        };
        signature.expect("a parsed key signs unless the system lacks randomness or memory")
    }

    /// Derives a secret from the key and a label. Hashes a private number of the key, not the file: every encoding of
    /// one key must give the same secret.
    pub(super) fn secret(&self, label: &[u8]) -> [u8; 32] {
        let hash = |number: &[u8]| Sha256::new().chain_update(label).chain_update(number).finalize().into();
        let secret = match self {
            Self::Ecdsa(pair, _) => pair.private_key().as_be_bytes().map(|it: EcPrivateKeyBin<'_>| hash(it.as_ref())),
            Self::Ed25519(pair) => {
                pair.seed().and_then(|seed| seed.as_be_bytes()).map(|it: Curve25519SeedBin<'_>| hash(it.as_ref()))
            }
            Self::Rsa(pair) => AsDer::<Pkcs8V1Der<'_>>::as_der(pair)
                .and_then(|pkcs8| smaller_prime(pkcs8.as_ref()).map(hash).ok_or(Unspecified)),
        };
        secret.expect("a parsed key has its private numbers")
    }

    pub(super) const fn kind(&self) -> &'static str {
        match self {
            Self::Ecdsa(_, Curve::P224) => "P-224",
            Self::Ecdsa(_, Curve::P256) => "P-256",
            Self::Ecdsa(_, Curve::P384) => "P-384",
            Self::Ecdsa(_, Curve::P521) => "P-521",
            Self::Ed25519(_) => "Ed25519",
            Self::Rsa(_) => "RSA",
        }
    }
}

fn sign_ecdsa(pair: &EcdsaKeyPair, curve: Curve, message: &[u8]) -> Result<Vec<u8>, Unspecified> {
    let signature = if curve == Curve::P384 {
        // The library signs on P-384 with SHA-384 only, so pad the SHA-256 digest. ECDSA treats a digest as a number,
        // which leading zeros do not change.
        let padded = [&[0; 16], &Sha256::digest(message)[..]].concat();
        pair.sign_digest(&Digest::import_less_safe(&padded, &digest::SHA384)?)?
    } else {
        pair.sign(&SystemRandom::new(), message)?
    };
    EcdsaSignature::parse_strict(signature.as_ref()).and_then(|parsed| parsed.encode_low_s(curve)).ok_or(Unspecified)
}

/// The smaller prime of an RSA key. Tools disagree on a key's private exponent and on the order of its primes, but not
/// on the primes.
fn smaller_prime(pkcs8: &[u8]) -> Option<&[u8]> {
    let mut info = Elements::new(pkcs8).inside(der::SEQUENCE)?;
    let (_version, _algorithm) = (info.integer()?, info.any()?);
    let mut key = info.inside(der::OCTET_STRING)?.inside(der::SEQUENCE)?;
    // The primes follow the version, the modulus and the two exponents.
    let primes = std::iter::from_fn(|| key.integer()).skip(4).take(2);
    primes.map(der::strip_leading_zeros).min_by_key(|prime| (prime.len(), *prime))
}
