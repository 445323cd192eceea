//! Every bound of this crate, in one place.
//!
//! Channel configurations are written by administrators and ordered by consensus, but they arrive as bytes from
//! outside, so the work they can cause is bounded here.

/// Signature checks made while building the chains of one certificate; the bound that Go's verifier uses.
pub const CHAIN_SIGNATURE_CHECKS_MAX: usize = 100;

/// Nesting of rules in a signature policy, and of principals in a combined principal. The protobuf decoder stops
/// deeper input before this is reached; the bound keeps compiled policies safe to evaluate recursively wherever
/// they come from.
pub const POLICY_DEPTH_MAX: usize = 64;

/// Verified identities that the MSPs of one configuration cache. The process caches as many for all its channels.
pub const KNOWN_IDENTITIES_MAX: usize = 4096;

/// Total bytes of the cached identities; unusually large ones leave space for fewer.
pub const KNOWN_IDENTITIES_BYTES_MAX: usize = 24 << 20;

/// Longest serialised identity that is cached; usual member certificates have a tenth of that size.
pub const KNOWN_IDENTITY_BYTES_MAX: usize = 16 << 10;

/// P-256 keys for which a process keeps a wide table of multiples, 148 KiB each.
pub const PREPARED_KEYS_MAX: usize = 256;

/// Total bytes of the narrow tables that a process keeps for further P-256 keys, 52 KiB each.
pub(crate) const NARROW_TABLES_BYTES_MAX: usize = 128 << 20;

/// Valid signatures that a process remembers, in 1.1 MiB.
pub const VALID_SIGNATURES_MAX: usize = 32_768;

/// Signatures in one batch verification. Larger batches are no cheaper.
pub const SIGNATURES_TOGETHER_MAX: usize = 64;

/// Depth of configuration groups below the root.
pub const GROUP_DEPTH_MAX: usize = 16;

/// Consenters of one channel.
pub const CONSENTERS_MAX: usize = 256;

/// Signatures verified in the metadata of one block; a longer list makes the block invalid.
pub const BLOCK_SIGNATURES_MAX: usize = 4 * CONSENTERS_MAX;

/// Groups, values and policies in one configuration tree or in one set of an update.
pub const CONFIG_ELEMENTS_MAX: usize = 16_384;

/// Signatures in one configuration update; a longer list makes the update invalid.
pub const UPDATE_SIGNATURES_MAX: usize = 1024;

/// Elements and signatures that the error about missing authorisation explains; the others are counted.
pub const UNAUTHORISED_SHOWN_MAX: usize = 16;

/// Bytes of the text that describes one policy in an error.
pub const POLICY_TEXT_BYTES_MAX: usize = 1024;

/// Cached results of certificate signature checks; some hundred kilobytes in all.
pub const KNOWN_SIGNATURES_MAX: usize = 4096;

/// Signature checks under the intermediates that a TLS client presents. A client chooses these keys before it is
/// authenticated, and the checks run in the task of its handshake. Go allows [`CHAIN_SIGNATURE_CHECKS_MAX`].
pub const CLIENT_INTERMEDIATE_CHECKS_MAX: usize = 10;

/// The estimated memory that decoding an update or a configuration may take for each of its bytes, on top of
/// [`ESTIMATED_BYTES_BASE`]. This and the next three constants change only with a level.
pub(crate) const ESTIMATED_PER_BYTE: u64 = 10;

/// The estimated memory that decoding an update or a configuration of any size may take.
pub(crate) const ESTIMATED_BYTES_BASE: u64 = 10 << 20;

/// The bytes that checking an input's signatures or certificates may hash for each of its bytes, on top of
/// [`HASHED_BYTES_BASE`]. So this many signatures are allowed on an update of any size.
pub(crate) const HASHED_PER_BYTE: u64 = 64;

/// The bytes that checking the signatures or certificates of an input of any size may hash.
pub(crate) const HASHED_BYTES_BASE: u64 = 32 << 20;
