//! The reasons for which a block or one of its signatures is rejected.

use fabric_proto::block::SLOT_COUNT;
use thiserror::Error;

use crate::block::well_formed::DataError;
use crate::keys::public_key::SignatureError;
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
    /// Nobody in the consenter mapping has this id, or nobody whose identity can be read.
    #[error("there is no consenter {0} with a readable identity")]
    UnknownConsenter(u32),
    /// The creator cannot be read.
    #[error("the signer's identity is not accepted: {0}")]
    Identity(#[from] IdentityError),
    /// The signature value.
    #[error(transparent)]
    Signature(#[from] SignatureError),
}

impl Reject {
    /// True if peers refuse a block that contains such a signature, however many good ones it has beside it.
    #[must_use]
    pub fn spoils_block(&self) -> bool {
        matches!(self, Self::MalformedSignatureHeader | Self::MalformedIdentifierHeader)
    }
}

/// Why a peer refuses a block.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BlockReject {
    /// No header.
    #[error("the block has no header")]
    NoHeader,
    /// Not the next number.
    #[error("block number {actual} where {expected} is expected")]
    WrongNumber {
        /// The next number of the chain.
        expected: u64,
        /// The number in the header.
        actual: u64,
    },
    /// Not linked to the previous header.
    #[error("block {number}: the previous hash is not the hash of the previous header")]
    WrongPreviousHash {
        /// The block.
        number: u64,
    },
    /// Fewer metadata slots than there are meanings.
    #[error("block {number}: {count} metadata slots, {SLOT_COUNT} are needed")]
    TooFewSlots {
        /// The block.
        number: u64,
        /// Slots present; none without metadata.
        count: usize,
    },
    /// The data.
    #[error("block {number}: {why}")]
    Data {
        /// The block.
        number: u64,
        /// What is wrong with it.
        why: DataError,
    },
    /// Data and header do not belong together.
    #[error("block {number}: the data hash in the header is not the hash of the data")]
    WrongDataHash {
        /// The block.
        number: u64,
    },
    /// The slot SIGNATURES does not parse.
    #[error("block {number}: the signatures in the metadata do not parse")]
    MalformedSignatures {
        /// The block.
        number: u64,
    },
    /// More signatures than anybody needs.
    #[error("block {number}: {count} signatures are more than {BLOCK_SIGNATURES_MAX}")]
    TooManySignatures {
        /// The block.
        number: u64,
        /// How many.
        count: usize,
    },
    /// A signature that spoils the block.
    #[error("block {number}: signature {index}: {why}")]
    Signature {
        /// The block.
        number: u64,
        /// Position among the signatures, from zero.
        index: usize,
        /// What is wrong with it.
        why: Reject,
    },
    /// Too few good signatures, or not those that the policy asks for.
    #[error("block {number}: the signatures do not satisfy the BlockValidation policy")]
    PolicyNotSatisfied {
        /// The block.
        number: u64,
    },
}
