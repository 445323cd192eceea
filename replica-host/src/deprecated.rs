//! The old names of renamed public items.

/// The old name of [`crate::net::listener::Classifier`].
#[deprecated(since = "0.2.0", note = "use `Classifier`")]
pub type Judge = crate::net::listener::Classifier;
