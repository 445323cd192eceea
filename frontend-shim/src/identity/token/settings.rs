//! The settings that locate a key in a token: the relevant part of Fabric's `BCCSP.PKCS11`.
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
    /// `KeyIDs`: the `CKA_ID` of individual keys, by SKI. An entry takes precedence over `alt_id`.
    pub key_ids: Vec<KeyId>,
}

impl TokenSettings {
    /// The `CKA_ID` of the key with this SKI.
    pub(super) fn key_id(&self, ski: &[u8; 32]) -> Vec<u8> {
        let named = self.key_ids.iter().rfind(|entry| entry.ski.eq_ignore_ascii_case(&hex::encode(ski)));
        let id = named.map(|entry| &entry.id).or(self.alt_id.as_ref().filter(|id| !id.is_empty()));
        id.map_or(&ski[..], String::as_bytes).to_vec()
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_named_by_its_entry_then_by_the_alternative_id_then_by_its_ski() {
        let mut settings = TokenSettings { alt_id: Some(String::new()), ..TokenSettings::default() };
        assert_eq!(settings.key_id(&[0xab; 32]), [0xab; 32]);
        settings.alt_id = Some("any".to_owned());
        settings.key_ids.push(KeyId { ski: "AB".repeat(32), id: "this".to_owned() });
        assert_eq!([settings.key_id(&[0xab; 32]), settings.key_id(&[1; 32])], [&b"this"[..], b"any"]);
    }

    #[test]
    fn the_pin_is_not_printed() {
        let settings = TokenSettings { pin: Pin::new("98765432"), ..TokenSettings::default() };
        assert!(!format!("{settings:?}{settings:#?}").contains("98765432"));
    }
}
