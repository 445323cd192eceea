//! The digest by which an envelope is recognised as a duplicate.

/// SHA-256 of the bytes of an envelope.
pub type EnvelopeDigest = [u8; 32];
