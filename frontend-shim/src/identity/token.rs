//! Signing keys in a PKCS#11 token.
//!
//! [`TokenKey`] is what the rest of the process sees: it bounds the time of every call and knows whether the token
//! works. Behind it is a [`Device`], which is a vendor's library except in tests and measurements.

mod device;
mod error;
mod key;
mod pkcs11;
mod settings;

pub use device::{Device, SESSIONS_MAX, Secret, SecretSource};
pub use error::{Cause, TokenError};
pub use key::TokenKey;
pub use settings::{KeyId, Pin, TokenSettings};
