//! Identifies an envelope by its hash.

use sha2::{Digest as _, Sha256};

/// What an envelope is recognised by: SHA-256 of its bytes.
pub type Key = [u8; 32];

/// The key of an envelope.
#[must_use]
pub fn key_of(envelope: &[u8]) -> Key {
    Sha256::digest(envelope).into()
}
