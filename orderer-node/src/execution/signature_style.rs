//! The two ways in which a block signature names its signer.

/// How this node names itself in its signatures on the blocks of one channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureStyle {
    /// By its serialized identity; understood by every peer.
    Creator,
    /// By its number in the consenter mapping; needs capability V3_0.
    Identifier(u32),
}
