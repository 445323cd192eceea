//! Signing keys in a PKCS#11 token.
//!
//! [`TokenKey`] is what the rest of the process sees: it bounds the time of every call and knows whether the token
//! works. It calls a [`Device`], which wraps the vendor's PKCS#11 library. Tests and benchmarks substitute other
//! devices.

mod device;
mod error;
mod key;
mod pkcs11;
mod settings;

pub use device::{Device, SESSIONS_MAX, Secret, SecretSource};
pub use error::{Cause, TokenError};
pub use key::TokenKey;
pub use settings::{KeyId, Pin, TokenSettings};
