//! One ordering node: the process that runs the ordering service on a replica for each of its groups.
//!
//! `replica-host` runs the replicas. This crate adds what is Fabric's: [`execution`] turns decisions into signed
//! blocks, [`sessions`] serves frontends, and [`channels`] joins, moves and removes channels. A [`standalone`]
//! frontend is such a process without a vote.
//!
//! Programs use it through `orderer-node` and `frontend-shim`, which export the released modules.
#![forbid(unsafe_code)]

pub mod channels;
pub mod client;
#[doc(hidden)]
pub mod commands;
pub mod config;
mod deprecated;
pub mod error_text;
pub mod execution;
pub mod fault;
pub mod keys;
pub mod node;
pub mod operations;
pub mod recover;
pub mod sessions;
pub mod standalone;
#[doc(hidden)]
pub mod stop_signals;
#[doc(hidden)]
pub mod verify;

/// The commands `rehearse` and `export`.
#[doc(hidden)]
pub mod migration {
    pub use crate::channels::registrar::migration::export::{ExportArgs, export};
    pub use crate::channels::registrar::migration::rehearsal::rehearse;
}

/// The commands `check` and `restore`.
#[doc(hidden)]
pub mod procedures {
    pub use crate::channels::registrar::procedures::check::{CheckArgs, check};
    pub use crate::channels::registrar::procedures::restore::{RestoreArgs, restore};
}
