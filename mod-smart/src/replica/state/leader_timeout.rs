//! The measurements behind the leader timeout, and when each peer was last heard.

use std::collections::BTreeMap;
use std::time::Duration;

use super::pace::{Measurement, Pace, Work};
use crate::id::{InstanceId, Regency, ReplicaId, Time};
use crate::quorum::Voters;

/// The measurements that determine the leader timeout and how long a leader's instances may take on average.
#[derive(Debug, Default)]
pub(crate) struct LeaderTimeout {
    /// When a request was last delivered, or else when the regency was entered. The leader timeout counts from then.
    pub(crate) progress: Time,
    pub(crate) is_started: bool,
    /// Whether something was delivered in this regency.
    has_delivered: bool,
    /// How many regencies were entered since a leader last delivered a batch and left no overdue request of this
    /// replica waiting. Each but the first doubles the timeout, so that a leader eventually has enough time. A regency
    /// does not count if this replica reported the previous leader as absent.
    pub(crate) failed_regencies: u32,
    /// When this replica saw the WRITE certificates of open instances.
    certified: BTreeMap<InstanceId, Time>,
    /// The average time from a WRITE certificate to the delivery, in nanoseconds.
    pub(crate) accept_time: u64,
    /// Whether the time from a WRITE certificate to the delivery, `accept_time`, was measured in the current regency.
    is_measured: bool,
    pub(crate) reports: BTreeMap<ReplicaId, u64>,
    pub(crate) pace: Pace,
    pub(crate) long_pace: Pace,
    /// How often the number of instances over which a leader's speed is averaged has doubled. It doubles with each
    /// leader that is found too slow, until a leader meets the limit.
    pub(crate) doublings: u32,
    /// How fast votes and instances were under recent leaders. There is at most one entry for each replica, from the
    /// last regency that it led.
    pub(crate) measurements: BTreeMap<Regency, Measurement>,
    pub(crate) absence: Absence,
}

/// When this replica last heard from each peer, and which leaders it has reported as absent.
#[derive(Debug, Default)]
pub(crate) struct Absence {
    /// When this replica started. A peer's silence counts only from this time on.
    pub(crate) listens_since: Time,
    pub(crate) heard: BTreeMap<ReplicaId, LastHeard>,
    /// Whether this replica is reporting the leader of its current regency as absent, so that the group skips that
    /// leader before it takes over.
    pub(crate) is_reporting: bool,
    /// The leaders that this replica has reported as absent since its last delivery: at most `f`, each once.
    pub(crate) reported: Voters,
    /// The last regency in which this idle replica tested a silent leader by submitting an empty request, and since
    /// when that leader had been silent. Prevents a second test for the same silence.
    pub(crate) tested: Option<(Regency, Time)>,
}

/// When a peer was last heard, and what its last STATUS said about leadership.
#[derive(Debug, Default)]
pub(crate) struct LastHeard {
    pub(crate) at: Time,
    /// The peer is non-voting after a disk loss, and does not ask for a leader change to be readmitted. It counts as
    /// absent.
    pub(crate) abstains: bool,
    /// The regency whose leader the peer reports as absent.
    pub(crate) reports: Option<Regency>,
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
    pub(crate) fn paced(&mut self, now: Time, waited_since: Time, work: Work) {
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
