//! The reference to the last block of a chain.

/// The last block of a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tip {
    /// The block number.
    pub number: u64,
    /// SHA-256 of the block header, which the next block names as its previous hash.
    pub header_hash: [u8; 32],
}
