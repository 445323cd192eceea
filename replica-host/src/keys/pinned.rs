//! The long-term key of a member. The application chooses its algorithm.

use std::sync::Arc;

/// The private half of a member's long-term key.
pub trait MemberKey {
    /// Signs `message` so that the member's [`PinnedKey`] verifies the signature.
    fn sign(&self, message: &[u8]) -> Vec<u8>;

    /// A secret that depends only on the private key and the label, and reveals nothing about the private key.
    fn derive_secret(&self, label: &[u8]) -> [u8; 32];
}

impl<K: MemberKey> MemberKey for Arc<K> {
    fn sign(&self, message: &[u8]) -> Vec<u8> {
        K::sign(self, message)
    }

    fn derive_secret(&self, label: &[u8]) -> [u8; 32] {
        K::derive_secret(self, label)
    }
}

/// The public half of a member's long-term key, as the group's configuration names it.
#[derive(Clone)]
pub struct PinnedKey(Arc<Verify>);

type Verify = dyn Fn(&[u8], &[u8]) -> bool + Send + Sync;

impl PinnedKey {
    /// Wraps a function that takes a message and a signature, in this order, and says whether the signature is valid.
    pub fn new(verify: impl Fn(&[u8], &[u8]) -> bool + Send + Sync + 'static) -> Self {
        Self(Arc::new(verify))
    }

    pub(crate) fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        (self.0)(message, signature)
    }
}
