//! The leader timeout, and the measurements that it adapts to.
//!
//! `deadlines.rs` uses the timeout to replace a leader that orders nothing, or leaves out waiting requests. [`pace`]
//! replaces a leader that stays just below the timeout. [`absence`] skips an absent leader without waiting for the
//! timeout.

mod absence;
mod pace;
#[cfg(test)]
mod tests;

use std::time::Duration;

use super::state::Replica;
use super::state::pace::Work;
use crate::certificate::Proof;
use crate::id::Time;
use crate::limits::Limits;
use crate::request::Request;
use crate::seal::Sealed;

impl Replica {
    /// Starts all timers at the first event, because the times in a recovered state are unrelated to the host's clock.
    pub(super) fn start_clocks(&mut self, now: Time) {
        if !self.leader_timeout.is_started {
            self.regencies.start_clock(now);
            self.deadlines.restart(now);
            self.leader_timeout.is_started = true;
            self.leader_timeout.progress = now;
            self.leader_timeout.absence.listens_since = now;
            (self.leader_timeout.pace.since, self.leader_timeout.long_pace.since) = (now, now);
        }
    }

    /// Counts a batch that is about to be delivered towards the leader's average time per instance, and towards its
    /// limit on unknown client ids. A leader can make up requests at will. So only requests that this replica
    /// acknowledged or announced as overdue count as a reason to propose, and during a backlog only acknowledged
    /// requests count as work.
    pub(super) fn measure_leader(&mut self, now: Time, proof: &Proof, batch: &[Sealed<Request>]) {
        if proof.epoch() == self.epoch() && !self.is_bound(proof.instance()) && self.leader() != self.me {
            self.charge_leader(now, batch);
        }
        let promised = || batch.iter().filter(|request| self.pending.is_promised(request.digest()));
        let (bytes, growth) = (promised().map(|request| request.bytes().len()).sum(), self.batch_growth());
        if self.has_backlog(now) {
            let work = Work::of(promised(), &self.limits).scaled_for_large_batch(bytes, growth, &self.limits);
            return self.leader_timeout.paced(now, Time(0), work);
        }
        let promised_since = batch.iter().filter_map(|request| self.pending.promised_since(request.digest()));
        if let Some(since) = promised_since.chain(self.deadlines.owed_since()).min() {
            self.leader_timeout.paced(now, since, Work::INSTANCE.scaled_for_large_batch(bytes, growth, &self.limits));
        }
    }

    /// How long a request may wait before this replica announces it to the others as overdue. After twice as long the
    /// replica asks for a leader change (STOP).
    pub(super) fn timeout(&self) -> Duration {
        let Limits { request_timeout: floor, request_timeout_max: cap, .. } = self.limits;
        let measured = self.trusted_accept_time().saturating_mul(ACCEPT_TIMES_PER_TIMEOUT);
        let floor = floor.max(self.decision_time());
        let base = measured.clamp(floor, cap.max(floor));
        base.saturating_mul(1 << self.leader_timeout.failed_regencies.saturating_sub(1).min(TIMEOUT_DOUBLINGS_MAX))
            .min(cap.max(floor))
    }
}

/// The leader timeout as a multiple of the measured time from a WRITE certificate to the delivery. That time is one of
/// a decision's three message delays, and a timeout leaves time for several decisions.
const ACCEPT_TIMES_PER_TIMEOUT: u32 = 16;

/// The leader timeout doubles with consecutive failed leader changes, at most this many times.
const TIMEOUT_DOUBLINGS_MAX: u32 = 6;
