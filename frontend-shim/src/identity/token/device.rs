//! The operations that a PKCS#11 token must offer for one private key.

use super::error::Cause;

/// The most calls that a token gets at the same time. If a signature takes 10 ms, that allows 3,200 a second.
pub const SESSIONS_MAX: usize = 32;

/// One private key in a token. Any call may block for ever.
pub trait Device: Send + Sync + 'static {
    /// How many calls the device takes at the same time.
    fn sessions(&self) -> usize {
        SESSIONS_MAX
    }

    /// Signs a message as Fabric does.
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Cause>;

    /// The secret that is tied to the key and to `label`. It is read from the token if it is stored there, or else
    /// derived from the key, or else made at random. Stores nothing.
    fn secret(&self, label: &[u8]) -> Result<Secret, Cause>;

    /// Stores `value` in the token as the key's secret for `label`.
    ///
    /// # Errors
    /// The token fails, or holds another secret under this label.
    fn store_secret(&self, label: &[u8], value: [u8; 32]) -> Result<(), Cause>;

    /// Tests whether the token would store a secret, and leaves nothing behind.
    ///
    /// # Errors
    /// The token fails or refuses.
    fn probe_storage(&self) -> Result<(), Cause> {
        Ok(())
    }
}

/// A secret that is tied to a private key, and from which other keys, such as a consenter's vote key, are derived.
#[derive(Clone)]
pub struct Secret {
    pub value: [u8; 32],
    /// Where the secret comes from, and so whether it can be reproduced later.
    pub origin: SecretSource,
}

/// Where a [`Secret`] comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretSource {
    /// The secret is stored with the key.
    Kept,
    /// The token derives the secret from the key, for as long as it permits derivation.
    Derived,
    /// The secret is not reproducible: it is lost unless it is stored.
    New,
}
