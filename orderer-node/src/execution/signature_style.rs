//! The two ways in which a block signature names its signer.

/// How this node names itself in its signatures on the blocks of one channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureStyle {
    /// By the node's serialized identity. Every peer understands this style.
    Creator,
    /// By the node's id in the consenter mapping. Needs capability V3_0.
    Identifier(u32),
}
