//! What a token must be able to do with one private key.

use super::error::Cause;

/// Calls that a token gets at the same time. If a signature takes 10 ms, they make 3,200 in a second.
pub const SESSIONS_MAX: usize = 32;

/// One private key in a token. Any call may block for ever.
pub trait Device: Send + Sync + 'static {
    /// How many calls it takes at the same time.
    fn sessions(&self) -> usize {
        SESSIONS_MAX
    }

    /// Signs a message as Fabric does.
    ///
    /// # Errors
    /// The token fails.
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Cause>;

    /// The secret of the key under a label. Stores nothing.
    ///
    /// # Errors
    /// The token fails.
    fn secret(&self, label: &[u8]) -> Result<Secret, Cause>;

    /// Stores the secret of a label.
    ///
    /// # Errors
    /// The token fails, or holds another secret under this label.
    fn store_secret(&self, label: &[u8], value: [u8; 32]) -> Result<(), Cause>;

    /// Tries whether it would store a secret, and leaves nothing behind.
    ///
    /// # Errors
    /// The token fails or refuses.
    fn probe_storage(&self) -> Result<(), Cause> {
        Ok(())
    }
}

/// A secret that belongs to a private key.
#[derive(Clone)]
pub struct Secret {
    /// The secret itself.
    pub value: [u8; 32],
    /// Whether it can be had again.
    pub origin: SecretSource,
}

/// Where a [`Secret`] comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretSource {
    /// It is stored with the key.
    Kept,
    /// The token computes it from the key, for as long as it permits that.
    Derived,
    /// It is lost unless it is stored.
    New,
}
