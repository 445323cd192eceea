//! The replicated state machine of the ordering service: ordered commands in, chained blocks out.
//!
//! Every replica of an ordering group feeds the same bodies, in the same order, to an [`Ordering`] of its own and gets
//! the same blocks. This crate therefore has no clock, no randomness, no I/O and no unordered map: cutting a block
//! after the batch timeout is an ordered command, and every replica skips an invalid body in the same way. The caller
//! signs, stores and sends the blocks.
//!
//! Read in this order: [`command`], [`admission`], [`cutter`], [`chain`], [`ordering`], [`ahead`], [`timers`],
//! [`snapshot`], [`level`], [`update_rule`]. `legacy.rs` lists how the lower levels differ.
#![forbid(unsafe_code)]

pub mod admission;
pub mod ahead;
pub mod chain;
pub mod closing;
pub mod command;
pub mod config_block;
pub mod cutter;
mod legacy;
pub mod level;
pub mod limits;
mod opening;
pub mod opening_votes;
pub mod ordered;
pub mod ordering;
pub mod output;
pub mod request_batch;
pub mod shared;
pub mod snapshot;
pub mod timers;
pub mod update_rule;

pub use admission::{CommandReject, Configurations, EnvelopeReject, Objection, Rules, Verification, check};
pub use ahead::Ahead;
pub use chain::{Chain, OpenCut};
pub use command::{Command, CommandError};
pub use config_block::ConfigBlockReject;
pub use cutter::Cutter;
pub use fabric_proto::block::Tip;
pub use level::Level;
pub use limits::OPENING_VOTES_PER_REPLICA_MAX;
pub use opening_votes::{GenesisDigest, OpeningVote};
pub use ordering::{OrderedRange, Ordering};
pub use output::{CutBlock, Output, SkipReason};
pub use request_batch::RequestBatchBuilder;
pub use snapshot::RestoreError;
pub use timers::CutTimers;
