//! What a signing key produces, checked with another library.
#![allow(clippy::unwrap_used)]

use aws_lc_rs::signature::Ed25519KeyPair;
use fabric_channel::Certificate;
use p256::ecdsa::signature::Verifier as _;
use p256::ecdsa::{Signature, VerifyingKey};
use p256::pkcs8::DecodePublicKey as _;
use p256::pkcs8::{EncodePrivateKey as _, LineEnding};
use replica_host::keys::VoteKey;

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
    let p384 = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    assert!(matches!(SigningKey::from_pem(p384.serialize_pem().as_bytes()), Err(SigningKeyError::Kind)));
    assert!(matches!(SigningKey::from_pem(TLS_CERTIFICATE), Err(SigningKeyError::NotPem)));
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
