//! The reasons for which a block or one of its signatures is rejected.

use fabric_proto::block::SLOT_COUNT;
use thiserror::Error;

use crate::block::well_formed::DataError;
use crate::keys::public_key::fabric_signature::SignatureError;
use crate::limits::BLOCK_SIGNATURES_MAX;
use crate::msp::identity_error::IdentityError;

/// Why one block signature does not count.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Reject {
    /// The signature header does not parse. In a stored block this makes the whole block invalid.
    #[error("the signature header does not parse")]
    MalformedSignatureHeader,
    /// The identifier header does not parse. In a stored block this makes the whole block invalid.
    #[error("the identifier header does not parse")]
    MalformedIdentifierHeader,
    /// The consenter mapping has no entry with this id and a readable identity.
    #[error("there is no consenter {0} with a readable identity")]
    UnknownConsenter(u32),
    /// The signer's serialised identity cannot be read.
    #[error("the signer's identity is not accepted: {0}")]
    Identity(#[from] IdentityError),
    /// The signature value does not verify.
    #[error(transparent)]
    Signature(#[from] SignatureError),
}

impl Reject {
    /// True if peers refuse a block that contains such a signature, however many good ones it has beside it.
    #[must_use]
    pub fn invalidates_block(&self) -> bool {
        matches!(self, Self::MalformedSignatureHeader | Self::MalformedIdentifierHeader)
    }
}

/// Why a peer refuses a block.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BlockReject {
    /// The block has no header.
    #[error("the block has no header")]
    NoHeader,
    /// The block does not have the next number of the chain.
    #[error("block number {actual} where {expected} is expected")]
    WrongNumber {
        /// The number that the next block of the chain must have.
        expected: u64,
        /// The number in the header.
        actual: u64,
    },
    /// The previous hash is not the hash of the previous header.
    #[error("block {number}: the previous hash is not the hash of the previous header")]
    WrongPreviousHash { number: u64 },
    /// The metadata has fewer than [`SLOT_COUNT`] slots.
    #[error("block {number}: {count} metadata slots, {SLOT_COUNT} are needed")]
    TooFewSlots {
        number: u64,
        /// The number of metadata slots that the block has; 0 if it has no metadata.
        count: usize,
    },
    /// The entries are not well formed.
    #[error("block {number}: {why}")]
    Data { number: u64, why: DataError },
    /// The data hash in the header does not match the data.
    #[error("block {number}: the data hash in the header is not the hash of the data")]
    WrongDataHash { number: u64 },
    /// The slot SIGNATURES does not parse.
    #[error("block {number}: the signatures in the metadata do not parse")]
    MalformedSignatures { number: u64 },
    /// The block has more than [`BLOCK_SIGNATURES_MAX`] signatures.
    #[error("block {number}: {count} signatures are more than {BLOCK_SIGNATURES_MAX}")]
    TooManySignatures { number: u64, count: usize },
    /// One signature invalidates the whole block; see [`Reject::invalidates_block`].
    #[error("block {number}: signature {index}: {why}")]
    Signature {
        number: u64,
        /// Position among the signatures, from zero.
        index: usize,
        why: Reject,
    },
    /// The valid signatures do not satisfy the BlockValidation policy.
    #[error("block {number}: the signatures do not satisfy the BlockValidation policy")]
    PolicyNotSatisfied { number: u64 },
}
