//! The error with which a config update is refused because it would stop its channel.

/// An update would stop its channel. The text names the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Stops(pub String);
