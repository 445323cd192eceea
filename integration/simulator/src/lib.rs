//! A deterministic simulator: one thread, one seed, every fault that the protocol must survive.
//!
//! A *world* is a group of nodes with their frontends in virtual time. The nodes run the real protocol core, journal,
//! checkpoint store, ledger and block cutter; messages travel as bytes through the core's codecs and seals. The
//! [`network`], the disks and the [`keys`] are simulated. The [`plan`] draws all parameters from the seed. [`faults`]
//! are injected in the *safety phase*, while the [`checkers`] observe every step. Then faults end, and in the *liveness
//! phase* all correct replicas must reach the same state. An *adversary* is a Byzantine replica, driven by an [`actor`]
//! until the end of the run. [`scenarios`] are worlds with fixed parameters that each measure one thing. The worlds of
//! [`service`] run a replicated map in place of the ordering service, and those of `lives` an operator's procedures,
//! and in those of `endurance` an adversary searches for the most harm. [`mutants`] are known mistakes that must be
//! found.
//!
//! Nothing reads a clock or depends on an unplanned order: two runs of a seed must have the same [`trace`] hash.
//!
//! A world shares the persist barrier and the routing of messages with the host, but differs from it in these points,
//! which only the tests of `replica-host` and of real processes cover:
//!
//! - It recovers with the host's checks, but has its own loop over the records, and a flag in place of the file
//!   `forgotten`.
//! - A replica that detects forgotten votes always restarts. The host first checks that the group can spare it.
//! - It handles one event at a time, where the host handles many before one sync. It sends a replica's own requests in
//!   one message, and orders no empty requests in an idle group.
//! - Its clocks do not stop for a slow disk. It has no bound on concurrent reads, and no queue for early requests.
#![forbid(unsafe_code)]

pub mod actor;
pub mod actors;
pub mod campaign;
pub mod channel;
pub mod checkers;
mod clients;
mod clocks;
pub mod command;
pub mod counts;
pub mod endurance;
pub mod faults;
mod frontend_access;
pub mod keys;
pub mod lives;
pub mod mutants;
pub mod network;
mod node;
mod outcome;
pub mod plan;
mod queue;
pub mod scenarios;
pub mod series;
pub mod service;
mod store;
pub mod trace;
mod world;

pub use outcome::Outcome;
pub use plan::Options;

/// Runs one world to its end.
///
/// # Errors
/// The options are invalid or contradict each other.
pub fn run(options: &Options) -> anyhow::Result<Outcome> {
    if options.is_service {
        return service::run(options);
    }
    let mut world = world::World::new(options)?;
    world.run();
    Ok(world.into_outcome())
}
