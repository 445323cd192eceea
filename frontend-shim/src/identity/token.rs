//! Signing keys in a PKCS#11 token.

mod settings;

pub use settings::{KeyId, Pin, TokenSettings};
