//! The certified chain of one channel on disk.
//!
//! The ledger is append-only. A new block must have the next number and name the header hash of the block before it.
//! Appending a stored block again changes nothing; another block under a used number is a fork and is refused
//! (fabric-channel/CONTRACT.md#ledger).
//!
//! Certificates (the content of metadata slot 0) may come later and in any order, but clients see only the certified
//! prefix. A node appends blocks, its collector of signatures certifies them, and Deliver streams read them. Reading
//! never waits for a sync.
//!
//! After a state transfer a node [expects](Ledger::expect) blocks that it never cut. Until they are fetched, the blocks
//! that it cuts wait in the `backlog`.
//!
//! A [pruned](Ledger::prune) ledger has every block from [`Ledger::first`] on, and a few earlier ones in its `base`. A
//! damaged ledger that was opened for `repair` has all blocks but those that the damage has hit.
//!
//! The disk space in docs/install.md follows from two runs of `orderer dev --load 300 --for 20`, with envelopes of
//! 1,292 bytes, and `du -sb` of one node's ledger. With `--max-message-count 100`, 6,003 envelopes took 7,872,423
//! bytes. With 10, 5,999 took 8,166,934.

mod backlog;
mod base;
mod block;
mod budget;
mod cache;
mod error;
mod files;
mod flaws;
mod index;
mod missing;
mod pieces;
mod pruning;
mod reading;
mod recovery;
mod repair;
mod segment;
mod state;
mod summary;
#[cfg(test)]
mod tests;
mod writing;

pub use fabric_proto::block::Tip;

pub use self::block::packed::PIECE_BYTES;
pub use self::block::weight::is_too_much_held;
pub use self::block::{MalformedBlock, StoredBlock};
pub use self::error::LedgerError;
pub use self::flaws::DamageReport;
pub use self::missing::{Link, Missing};
pub use self::pieces::BlockPieces;
pub use self::pruning::PruneError;
pub use self::repair::front::Damage;
pub use self::repair::scrub::Scrub;
pub use self::state::{Heights, Ledger, LedgerOptions};
