//! The adversaries, one per file.
//!
//! Each file describes the attack, its source and the protocol's defence.
//!
//! Adversaries collude: each holds the keys of all, and `tools::sides` lets them equivocate alike without
//! communicating.

mod any;
mod asker;
mod early_cutter;
mod false_claimer;
mod forger;
mod hasty;
pub(crate) mod leading;
mod lying_helper;
pub(crate) mod mute;
mod pass_through;
mod regency;
mod replayer;
mod single;
mod tools;
mod wrong_block_signer;

#[cfg(test)]
mod tests;

use std::sync::LazyLock;

use self::single::SINGLE;
pub use crate::actor::Make;

/// Every kind of adversary. Each gives its own name.
#[must_use]
pub fn all() -> &'static [Make] {
    const OTHERS: &[Make] = &[any::make, pass_through::make];
    static ALL: LazyLock<Vec<Make>> = LazyLock::new(|| [SINGLE, OTHERS].concat());
    &ALL
}
