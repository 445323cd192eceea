//! Where a token's key is found: what matters of Fabric's `BCCSP.PKCS11`.
//!
//! `Security`, `Hash` and `Immutable` only affect keys that Fabric generates, and `SoftwareVerify` has no effect on an
//! orderer, which always verifies in software. They have no field here.

use std::fmt;
use std::path::PathBuf;

/// How to reach the signing key in a PKCS#11 token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenSettings {
    /// `Library`: the vendor's shared library. A bare file name is searched for by the system's loader.
    pub library: PathBuf,
    /// `Label`: the label of the token.
    pub label: String,
    /// `Pin`: the PIN of the token's user.
    pub pin: Pin,
    /// `AltID`: the `CKA_ID` of the key, as text, if that is not its SKI.
    pub alt_id: Option<String>,
    /// `KeyIDs`: the `CKA_ID` of single keys. An entry takes precedence over `alt_id`.
    pub key_ids: Vec<KeyId>,
}

/// One entry of `KeyIDs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyId {
    /// `SKI`: the SHA-256 of the uncompressed public point, in hexadecimal.
    pub ski: String,
    /// `ID`: the `CKA_ID` of that key, as text.
    pub id: String,
}

/// The PIN of a token. `Debug` does not show it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Pin(String);

impl Pin {
    /// The PIN as it was written.
    #[must_use]
    pub fn new(pin: impl Into<String>) -> Self {
        Self(pin.into())
    }

    /// The PIN itself, for logging in.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Pin(hidden)")
    }
}
