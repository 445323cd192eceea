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
mod tools;
mod wrong_block_signer;

#[cfg(test)]
mod tests;

use self::leading::{censor, equivocator, slow_leader, smuggler, twin, withholder};
use self::regency::{hider, leaper, stale, stopper, usurper, whisperer};
use super::actor::Actor;

/// Makes an actor from a seed.
pub type Make = fn(u64) -> Box<dyn Actor>;

/// Every kind of adversary. Each gives its own name.
#[must_use]
pub fn all() -> &'static [Make] {
    ALL
}

/// The kinds that tell one kind of lie: all but the mixture and the honest one at the end.
const SINGLE: &[Make] = ALL.split_at(ALL.len() - 2).0;

const ALL: &[Make] = &[
    equivocator::make,
    twin::make,
    hider::make,
    leaper::make,
    usurper::make,
    whisperer::make,
    stale::make,
    replayer::make,
    forger::make,
    hasty::make,
    mute::make,
    slow_leader::make,
    censor::make,
    withholder::make,
    stopper::make,
    early_cutter::make,
    lying_helper::make,
    asker::make,
    false_claimer::make,
    wrong_block_signer::make,
    smuggler::make,
    any::make,
    pass_through::make,
];
