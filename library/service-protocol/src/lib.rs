//! What the members and clients of a replicated service decide, as pure state machines.
//!
//! Applications depend on `replicated-service`, which adds sockets, disks and threads. The simulator runs this crate
//! without them. `docs/internals/library.md` gives the protocol and its reasons.
//!
//! Read in this order: [`service`], [`membership`], [`command`], [`executor`], [`server`], [`client`], [`succession`],
//! [`supervisor`], [`folder`].
#![forbid(unsafe_code)]

pub mod checkpoints;
pub mod client;
pub mod command;
pub mod executor;
pub mod folder;
pub mod identity;
pub mod limits;
pub mod membership;
pub mod message;
pub mod outcome;
pub mod paged_map;
mod pinned;
pub mod server;
pub mod service;
pub mod succession;
pub mod supervisor;
mod tally;
pub mod testing;
#[cfg(test)]
mod tests;
