//! What can go wrong for a user of this crate.

use std::fmt::{self, Display};

use service_protocol::membership::BadMembership;
use service_protocol::outcome::Failure;

/// Why a call of this crate has failed. The text names the cause.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file, a key or a setting cannot be used.
    #[error("{0}")]
    Config(String),
    /// The node cannot start or go on: its address, its disk or its service has failed.
    #[error("{0}")]
    Node(String),
    /// Members do not answer. Nothing was ordered.
    #[error("{0}")]
    Unreachable(String),
    /// No result came in time. The operation may have been executed, or may still be, but never twice.
    #[error("{0}")]
    Timeout(String),
    /// The operation has no result, for the reason that the [`Failure`] gives.
    #[error(transparent)]
    Failure(#[from] Failure),
}

impl Error {
    pub(crate) fn config(cause: impl Display) -> Self {
        Self::Config(format!("{cause:#}"))
    }

    pub(crate) fn node(cause: impl Display) -> Self {
        Self::Node(format!("{cause:#}"))
    }
}

impl From<BadMembership> for Error {
    fn from(cause: BadMembership) -> Self {
        Self::config(cause)
    }
}

/// Prints the plain message, because `main` and `unwrap` show an error through `Debug`.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}
