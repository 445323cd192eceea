//! The life cycle of a node's channels, from joining to removal.
//!
//! The [`Registrar`](registrar::Registrar) owns the channel table. [`Life`](channel_life::life::Life) decides what
//! becomes of each channel, and the module `performer` carries the steps out on the ledgers and the groups. Changes are
//! serialised; reads do not wait for them.

pub mod administration;
mod changes;
mod follower;
mod missing_blocks;
mod move_detection;
pub mod participation;
mod performer;
mod proposal_locks;
mod pruning;
pub mod registrar;
mod reporter;
pub(crate) mod start;
mod takeover;
mod trial;
mod upkeep;
