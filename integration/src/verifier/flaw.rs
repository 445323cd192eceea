//! The reasons for which the verifier rejects a block.

/// What is wrong with a block.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    /// Bytes that are not the message they should be.
    #[error("malformed: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// Something that must be there is not.
    #[error("no {0}")]
    Missing(&'static str),
    /// Not the block that comes next.
    #[error("block {found} where block {expected} comes next")]
    Number {
        /// What comes next.
        expected: u64,
        /// What came.
        found: u64,
    },
    /// It follows another block.
    #[error("the previous hash is not the hash of the header before")]
    PreviousHash,
    /// The header is of other data.
    #[error("the data hash is not the hash of the data")]
    DataHash,
    /// Fewer than five metadata slots.
    #[error("{0} metadata slots")]
    Slots(usize),
    /// An entry that peers refuse a whole block for.
    #[error("entry {0} is not an envelope in canonical form")]
    Entry(usize),
    /// A certificate that does not parse or has no P-256 key.
    #[error("a certificate that cannot be used")]
    Certificate,
    /// A signature of somebody whom the channel does not know.
    #[error("a signature of an unknown consenter")]
    UnknownSigner,
    /// A signature that does not verify, or has the larger `s`.
    #[error("a wrong signature")]
    Signature,
    /// Too few have signed.
    #[error("the signatures do not satisfy the BlockValidation policy")]
    Unsatisfied,
    /// A BlockValidation policy of a form that is not understood here, or that is not the one that follows from the
    /// consenters.
    #[error("a BlockValidation policy that is not understood")]
    Policy,
}
