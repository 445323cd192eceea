//! The leader timeout, and the measurements that it adapts to.
//!
//! `deadlines.rs` uses the timeout to replace a leader that orders nothing, or leaves out waiting requests. [`pace`]
//! replaces a leader that stays just below the timeout. [`absence`] skips an absent leader without waiting for the
//! timeout.

mod absence;
mod pace;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use super::Replica;
use crate::certificate::Proof;
use crate::id::{InstanceId, Regency, ReplicaId, Time};
use crate::limits::Limits;
use crate::quorum::Voters;
use crate::request::Request;
use crate::seal::Sealed;
use absence::Absence;
pub(super) use pace::Work;
use pace::{Measurement, Pace};

/// Why a replica asked to leave a regency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StopReason {
    /// Requests waited and nothing was delivered, or the regency did not begin.
    Stalled,
    /// The leader left out requests that members had announced as overdue while it ordered others, or evicted real
    /// clients from the session table by making up client ids.
    Overtaken,
    /// The leader's instances took far longer than the voting rounds explain.
    Slow,
    /// `f + 1` other replicas asked to leave the regency, so one of them is correct.
    Joined,
    /// A replica that lost its disk has caught up and can vote again from the next regency on.
    Readmission,
    /// A SYNC message proved that the group had already changed to a later leader.
    Shown,
    /// The leader handed over to another replica.
    HandedOver,
    /// The leader restarted and may have forgotten proposals that it had sent.
    Resigned,
    /// The new leader was skipped before it took over, because a quorum heard nothing from it, or because it was
    /// non-voting.
    Absent,
}

impl std::fmt::Display for StopReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Stalled => "nothing was delivered in time",
            Self::Overtaken => "a request was left behind",
            Self::Slow => "the leader was too slow",
            Self::Joined => "others asked for it",
            Self::Readmission => "a non-voting replica is admitted",
            Self::Shown => "a later regency had begun",
            Self::HandedOver => "the leader handed over",
            Self::Resigned => "the leader restarted and resigned",
            Self::Absent => "an absent leader was passed over",
        })
    }
}

/// The measurements that determine the leader timeout and how long a leader's instances may take on average.
#[derive(Debug, Default)]
pub(crate) struct LeaderTimeout {
    /// When a request was last delivered, or else when the regency was entered. The leader timeout counts from then.
    progress: Time,
    is_started: bool,
    /// Whether something was delivered in this regency.
    has_delivered: bool,
    /// How many regencies were entered since a leader last delivered a batch and left no overdue request of this
    /// replica waiting. Each but the first doubles the timeout, so that a leader eventually has enough time. A regency
    /// does not count if this replica reported the previous leader as absent.
    failed_regencies: u32,
    /// When this replica saw the WRITE certificates of open instances.
    certified: BTreeMap<InstanceId, Time>,
    /// The average time from a WRITE certificate to the delivery, in nanoseconds.
    accept_time: u64,
    /// Whether the time from a WRITE certificate to the delivery, `accept_time`, was measured in the current regency.
    is_measured: bool,
    reports: BTreeMap<ReplicaId, u64>,
    pace: Pace,
    long_pace: Pace,
    /// How often the number of instances over which a leader's speed is averaged has doubled. It doubles with each
    /// leader that is found too slow, until a leader meets the limit.
    doublings: u32,
    /// How fast votes and instances were under recent leaders. There is at most one entry for each replica, from the
    /// last regency that it led.
    measurements: BTreeMap<Regency, Measurement>,
    absence: Absence,
}

impl LeaderTimeout {
    /// Resets the measurements on entering a regency, so that the new leader gets a full timeout.
    pub(crate) fn entered(&mut self, now: Time) {
        self.progress = now;
        self.has_delivered = false;
        if !std::mem::take(&mut self.absence.is_reporting) {
            self.failed_regencies = self.failed_regencies.saturating_add(1);
        }
        self.certified.clear();
        self.is_measured = false;
        (self.pace, self.long_pace) = (Pace::beginning(now), Pace::beginning(now));
    }

    /// Stops reporting the leader as absent, because the leader change to it has completed.
    pub(crate) const fn begun(&mut self) {
        self.absence.is_reporting = false;
    }

    /// Restarts the timer when this replica starts voting. Earlier waiting is not the leader's fault.
    pub(crate) const fn restart(&mut self, now: Time) {
        self.progress = now;
    }

    /// When a request was last delivered, or else when the regency was entered. The leader timeout counts from then.
    pub(crate) const fn progress(&self) -> Time {
        self.progress
    }

    /// Called when no overdue request that this replica announced is still waiting. If the leader has delivered
    /// anything, undoes the doubling of the timeout that failed leader changes caused.
    pub(crate) const fn owes_nothing(&mut self) {
        if self.has_delivered {
            self.failed_regencies = 0;
        }
    }

    pub(crate) fn certified(&mut self, now: Time, instance: InstanceId) {
        self.certified.entry(instance).or_insert(now);
    }

    /// Measures the time from the WRITE certificate to the delivery, for an instance that was decided by votes and not
    /// fetched.
    pub(crate) fn voted(&mut self, now: Time, instance: InstanceId) {
        if let Some(at) = self.certified.remove(&instance) {
            let sample = now.0.saturating_sub(at.0);
            self.accept_time = if self.is_measured { self.accept_time / 8 * 7 + sample / 8 } else { sample };
            self.is_measured = true;
        }
    }

    /// Adds a delivered batch to the leader's average time per instance. `waited_since` is when the leader first had a
    /// reason to propose.
    fn paced(&mut self, now: Time, waited_since: Time, work: Work) {
        let taken = Duration::from_nanos(now.0.saturating_sub(waited_since.max(self.progress).0));
        self.pace.add(taken, work);
        self.long_pace.add(taken, work);
    }

    /// Records that a new request was delivered, by votes, catch-up or state transfer.
    pub(crate) fn progressed(&mut self, now: Time, instance: InstanceId) {
        self.progress = now;
        self.has_delivered = true;
        self.absence.reported = Voters::NONE;
        self.certified.retain(|at, _| *at > instance);
    }

    /// The average time from a certificate to the delivery, in nanoseconds.
    pub(crate) const fn accept_time(&self) -> u64 {
        self.accept_time
    }

    pub(crate) fn reported(&mut self, peer: ReplicaId, accept_time: u64) {
        self.reports.insert(peer, accept_time);
    }
}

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
