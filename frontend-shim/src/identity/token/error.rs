//! The errors of a token.

use std::time::Duration;

/// A failure of a token, with the token's label.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("PKCS#11 token {label:?}: {cause}")]
pub struct TokenError {
    pub label: String,
    pub cause: Cause,
}

/// What is wrong with a token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    /// The vendor's library cannot be loaded.
    #[error("the library cannot be loaded: {0}")]
    Library(String),
    /// No slot has a token of this label.
    #[error("no token has this label; the library has {0:?}")]
    NoToken(Vec<String>),
    /// The login failed in a way that a repetition would not cure.
    #[error("the PIN is refused ({0}); it is not tried again before a restart, so that the token does not lock")]
    Pin(String),
    /// The certificate's key is of a kind that Fabric does not keep in tokens.
    #[error("the certificate's key is not ECDSA on P-256, P-384 or P-521")]
    KeyKind,
    /// No private key has the `CKA_ID`, given in hexadecimal.
    #[error("no private key has the CKA_ID {0}; give the certificate's key this ID, or name its ID in AltID or KeyIDs")]
    NoKey(String),
    /// The token's signature does not verify under the certificate. Holds the key's `CKA_ID` in hexadecimal.
    #[error("the private key with the CKA_ID {0} does not belong to the certificate")]
    WrongKey(String),
    /// The token's data objects with this label disagree, or one of them does not hold 32 bytes.
    #[error("the data objects labelled {0:?} do not hold one secret of 32 bytes; keep only the one that was in use")]
    Secrets(String),
    /// A secret cannot be stored.
    #[error(
        "the data object {object:?} cannot be stored ({why}); let this user create objects, or set CKA_DERIVE on the \
         key, or store 32 random bytes as a private data object of that label"
    )]
    NotKept {
        /// The label of the data object.
        object: String,
        /// The token's answer.
        why: String,
    },
    /// A call to the token has not returned within this time.
    #[error("no answer within {0:?}; check the device, the connection to it and the log of its library")]
    Silent(Duration),
    /// Any other failure.
    #[error("{0}")]
    Failed(String),
    /// The token's rules forbid a private data object. [`Self::NotKept`] is any other failure to store one.
    #[error("it stores no private data objects ({0})")]
    NoDataObjects(String),
}

impl Cause {
    /// May a later attempt succeed, without a restart or a change to the token's content?
    #[must_use]
    pub const fn is_transient(&self) -> bool {
        !matches!(self, Self::Pin(_) | Self::Secrets(_) | Self::NotKept { .. } | Self::NoDataObjects(_))
    }
}

/// Keeps only the names of the function and the error code. `cryptoki`'s own text is a paragraph of the standard, which
/// says less.
impl From<cryptoki::error::Error> for Cause {
    fn from(error: cryptoki::error::Error) -> Self {
        match error {
            cryptoki::error::Error::Pkcs11(code, function) => Self::Failed(format!("C_{function:?} gave {code:?}")),
            error => Self::Failed(error.to_string()),
        }
    }
}
