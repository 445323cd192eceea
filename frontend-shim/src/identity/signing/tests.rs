//! What a signing key produces, checked with another library.
#![allow(clippy::unwrap_used)]

use std::assert_matches;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use fabric_channel::Certificate;
use fabric_proto::der::{self, Elements};
use p256::ecdsa::signature::Verifier as _;
use p256::ecdsa::{Signature, VerifyingKey};
use p256::pkcs8::{DecodePublicKey as _, EncodePrivateKey as _, LineEnding};
use replica_host::keys::VoteKey;
use sha2::{Digest as _, Sha256};

use super::*;

const TLS_KEY: &[u8] = include_bytes!("../../../../orderer-node/tests/data/tls/server.key");
const TLS_CERTIFICATE: &[u8] = include_bytes!("../../../../orderer-node/tests/data/tls/server.crt");

#[test]
fn two_hundred_signatures_are_low_s_and_verify_with_another_library() {
    let key = SigningKey::from_pem(TLS_KEY).unwrap();
    let other = VerifyingKey::from_public_key_der(key.spki_der()).unwrap();
    for number in 0..200_u32 {
        let message = number.to_be_bytes();
        let der = key.sign(&message);
        let signature = Signature::from_der(&der).unwrap();
        assert_eq!(signature.normalize_s(), signature, "high s");
        other.verify(&message, &signature).unwrap();
        assert!(other.verify(b"another", &signature).is_err());
    }
}

#[test]
fn a_key_knows_its_certificate() {
    let key = SigningKey::from_pem(TLS_KEY).unwrap();
    let certificate = Certificate::from_pem(TLS_CERTIFICATE).unwrap();
    assert!(key.is_key_of(&certificate));
    let stranger = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    assert!(!SigningKey::from_pem(stranger.serialize_pem().as_bytes()).unwrap().is_key_of(&certificate));
}

#[test]
fn sec1_keys_load_and_other_kinds_are_refused() {
    let secret = p256::SecretKey::from_slice(&[7; 32]).unwrap();
    let sec1 = secret.to_sec1_pem(p256::pkcs8::LineEnding::LF).unwrap();
    let with_parameters =
        format!("-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n{}", *sec1);
    SigningKey::from_pem(with_parameters.as_bytes()).unwrap();
    let mut x25519 = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x6e\x04\x22\x04\x20".to_vec();
    x25519.extend([7; 32]);
    assert_matches!(SigningKey::from_pem(&x25519), Err(SigningKeyError::Kind));
    assert_matches!(SigningKey::from_pem(TLS_CERTIFICATE), Err(SigningKeyError::NotPem));
}

fn key(secret: &p256::SecretKey) -> VoteKey {
    let pem = secret.to_pkcs8_pem(LineEnding::LF).unwrap();
    VoteKey::derive(&SigningKey::from_pem(pem.as_bytes()).unwrap())
}

#[test]
fn the_same_private_key_gives_the_same_vote_key_in_every_encoding() {
    let secret = p256::SecretKey::from_slice(&[7; 32]).unwrap();
    let sec1 = secret.to_sec1_pem(LineEnding::LF).unwrap();
    let from_sec1 = VoteKey::derive(&SigningKey::from_pem(sec1.as_bytes()).unwrap());
    assert_eq!(from_sec1.public(), key(&secret).public());
    assert_ne!(key(&p256::SecretKey::from_slice(&[8; 32]).unwrap()).public(), key(&secret).public());
}

/// Pins the derivation: a change of it would make every group's bindings contradict themselves.
#[test]
fn the_derivation_does_not_change() {
    let seed = Sha256::new().chain_update(b"orderer-node vote key 1").chain_update([7; 32]).finalize();
    let expected = Ed25519KeyPair::from_seed_unchecked(&seed).unwrap();
    let derived = key(&p256::SecretKey::from_slice(&[7; 32]).unwrap());
    assert_eq!(derived.public().0, expected.public_key().as_ref());
    assert_eq!(derived.public().to_string(), "44bd90b3");
}

#[test]
fn every_kind_of_key_signs_what_its_certificate_verifies() {
    for algorithm in
        [&rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ECDSA_P521_SHA512, &rcgen::PKCS_ED25519, &rcgen::PKCS_RSA_SHA256]
    {
        let pair = rcgen::KeyPair::generate_for(algorithm).unwrap();
        let certificate = rcgen::CertificateParams::default().self_signed(&pair).unwrap();
        let certificate = Certificate::from_der(certificate.der()).unwrap();
        let (key, public) = (SigningKey::from_pem(pair.serialize_pem().as_bytes()).unwrap(), certificate.public_key());
        assert!(key.is_key_of(&certificate), "{key:?}");
        // Half of the signatures of ECDSA have a high S at first.
        for signature in (0..20).map(|_| key.sign(b"statement")) {
            assert!(public.verifies_statement(b"statement", &signature), "{key:?}");
            assert!(!public.verifies_statement(b"another", &signature), "{key:?}");
            assert_eq!(public.verify(b"statement", &signature).is_ok(), algorithm != &rcgen::PKCS_RSA_SHA256);
        }
    }
}

/// Pins the derivation of secrets for the other kinds of keys.
#[test]
fn the_secret_of_a_key_is_the_hash_of_one_of_its_numbers_in_every_encoding() {
    let secret_of = |der: &[u8]| SigningKey::from_pem(der).unwrap().derive_secret(b"label");
    let hash_of = |number: &[u8]| <[u8; 32]>::from(Sha256::digest([b"label", number].concat()));
    let ed25519 = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
    for pkcs8 in [ed25519.to_pkcs8v1().unwrap(), ed25519.to_pkcs8().unwrap()] {
        assert_eq!(secret_of(pkcs8.as_ref()), hash_of(&[7; 32]));
    }
    for (algorithm, is_rsa) in [(&rcgen::PKCS_ECDSA_P384_SHA384, false), (&rcgen::PKCS_RSA_SHA256, true)] {
        let pkcs8 = rcgen::KeyPair::generate_for(algorithm).unwrap().serialize_der();
        let mut info = Elements::new(&pkcs8).inside(der::SEQUENCE).unwrap();
        let inner = std::iter::from_fn(|| info.any()).nth(2).unwrap().content;
        let mut fields = Elements::new(inner).inside(der::SEQUENCE).unwrap();
        let fields: Vec<_> = std::iter::from_fn(|| fields.any()).map(|field| field.content).collect();
        let number = if is_rsa { der::strip_leading_zeros(fields[4].min(fields[5])) } else { fields[1] };
        assert_eq!(secret_of(&pkcs8), hash_of(number));
        if is_rsa {
            assert_eq!(secret_of(inner), hash_of(number), "PKCS#1");
        }
    }
}
