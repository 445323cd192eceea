//! Self-made TLS credentials for tests.
#![allow(clippy::unwrap_used)]

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use sha2::{Digest as _, Sha256};

use crate::keys::{MemberKey, PinnedKey};
use crate::tls::identity::TlsIdentity;

/// The seed of an Ed25519 key.
pub(crate) struct TestKey([u8; 32]);

impl TestKey {
    fn pair(&self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&self.0).unwrap()
    }
}

impl MemberKey for TestKey {
    fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.pair().sign(message).as_ref().to_vec()
    }

    fn derive_secret(&self, label: &[u8]) -> [u8; 32] {
        Sha256::new().chain_update(label).chain_update(self.0).finalize().into()
    }
}

/// Both halves of a new member key.
pub(crate) fn pinned() -> (TestKey, PinnedKey) {
    let key = TestKey(std::array::from_fn(|_| fastrand::u8(..)));
    let public = UnparsedPublicKey::new(&ED25519, key.pair().public_key().as_ref().to_vec());
    (key, PinnedKey::new(move |message, signature| public.verify(message, signature).is_ok()))
}

/// A new self-signed certificate for `localhost`. The host pins keys, so it needs no authority.
pub(crate) fn certificate(common_name: &str) -> TlsIdentity {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut params = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(rcgen::DnType::CommonName, common_name);
    TlsIdentity::from_pem(params.self_signed(&key).unwrap().pem().as_bytes(), key.serialize_pem().as_bytes()).unwrap()
}
