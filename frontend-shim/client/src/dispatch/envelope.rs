//! What the dispatcher needs to know of an envelope: its channel, size, digest and client connection.

use fabric_proto::ChannelId;

/// SHA-256 of the bytes of an envelope.
pub type EnvelopeDigest = [u8; 32];

/// Identifies one pair of client connection and channel. The numbers should be spread evenly, like hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source(pub u64);

/// An admitted envelope, together with the client that waits for its answer.
pub trait Envelope {
    /// The channel that the envelope is for.
    fn channel(&self) -> &ChannelId;
    /// The size of the envelope.
    fn bytes(&self) -> usize;
}
