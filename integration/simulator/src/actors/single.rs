//! The list of the adversaries that follow a single strategy.

use super::leading::{censor, equivocator, slow_leader, smuggler, twin, withholder};
use super::regency::{hider, leaper, stale, stopper, usurper, whisperer};
use super::{asker, early_cutter, false_claimer, forger, hasty, lying_helper, mute, replayer, wrong_block_signer};
use crate::actor::Make;

/// The kinds that tell one kind of lie: all but the mixture `any` and the honest `pass_through`.
pub(super) const SINGLE: &[Make] = &[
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
];
