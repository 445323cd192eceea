//! The leader timeout: the failure detector that decides when to ask for a new leader.
//!
//! - *Stalled*: requests wait and nothing was delivered for the timeout, so they are offered to all replicas. After
//!   twice the timeout the replica sends STOP. Each delivery and each regency restarts the timer, so load alone
//!   triggers nothing.
//! - *Overtaken*: a request has waited longer than the timeout, and so many others were delivered that a fair leader
//!   would have ordered it, so it is offered. If that happens a second time, the replica sends STOP. So a leader cannot
//!   starve a client.
//! - *Slow*: the average time from the earliest possible proposal to the delivery, over a window of instances, is far
//!   above the time that votes take. So a leader cannot stay just below the timeout. Over a window eight times as long
//!   the average only has to exceed what the votes explain, unless other leaders were no faster. So a slow leader
//!   cannot stay just below the first limit, and a group with only slow leaders tries each once.
//!
//! [`pace`] measures the times that these limits adapt to. [`absence`] spares the timeout of a leader that is plainly
//! not there.

mod absence;
mod pace;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use super::Replica;
use crate::action::{Action, Recipients};
use crate::id::{Digest, InstanceId, Regency, ReplicaId, RequestId, Time};
use crate::limits::{BATCH_REQUESTS_MAX, Limits};
use crate::message::Message;
use crate::quorum::Voters;
use absence::Absence;
use pace::{Measurement, Pace};

/// Why a replica asked to leave a regency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StopReason {
    /// Requests waited and nothing was delivered, or the regency did not begin.
    Stalled,
    /// The leader skipped a request while it ordered many later ones.
    Overtaken,
    /// Instances took far longer than the votes need.
    Slow,
    /// `f + 1` other replicas asked for it, so one of them is correct.
    Joined,
    /// A replica that lost its disk has caught up and can vote again from the next regency on.
    Readmission,
    /// A SYNC proved that a later regency had begun.
    Shown,
    /// The leader handed over to another replica.
    HandedOver,
    /// The leader restarted and may have forgotten proposals.
    Resigned,
    /// A quorum heard nothing from the leader of a regency that had not begun, or that leader was non-voting.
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

/// The timers and averages of the three checks.
#[derive(Debug, Default)]
pub(crate) struct LeaderTimeout {
    /// When something was last delivered, or the regency was entered.
    progress: Time,
    is_started: bool,
    has_offered: bool,
    /// Regencies entered since the last delivery. Each but the first doubles the timeout, so that a leader eventually
    /// has enough time. One that follows a leader that this replica reported as absent does not count.
    fruitless: u32,
    /// When this replica saw the WRITE certificates of open instances.
    certified: BTreeMap<InstanceId, Time>,
    /// Average of the time from there to the delivery, in nanoseconds.
    accept_time: u64,
    /// Whether that average is from the current regency.
    is_measured: bool,
    reports: BTreeMap<ReplicaId, u64>,
    pace: Pace,
    long_pace: Pace,
    /// The pace window doubles after each leader that was stopped as slow, until a leader meets the limit.
    doublings: u32,
    /// The measurements of recent regencies: at most one for each replica, from the last regency that it led.
    measurements: BTreeMap<Regency, Measurement>,
    absence: Absence,
}

impl LeaderTimeout {
    /// A regency was entered: its leader gets a full timeout.
    pub(crate) fn entered(&mut self, now: Time) {
        self.progress = now;
        self.has_offered = false;
        if !std::mem::take(&mut self.absence.is_reporting) {
            self.fruitless = self.fruitless.saturating_add(1);
        }
        self.certified.clear();
        self.is_measured = false;
        (self.pace, self.long_pace) = (Pace::beginning(now), Pace::beginning(now));
    }

    /// The regency has begun, so its leader is not absent.
    pub(crate) const fn begun(&mut self) {
        self.absence.is_reporting = false;
    }

    /// Restarts the timer when this replica starts voting. Earlier waiting is not the leader's fault.
    pub(crate) const fn restart(&mut self, now: Time) {
        self.progress = now;
        self.has_offered = false;
    }

    pub(crate) fn certified(&mut self, now: Time, instance: InstanceId) {
        self.certified.entry(instance).or_insert(now);
    }

    /// Measures an instance that was decided by votes and delivered. `waited_since` is the arrival time of its oldest
    /// request.
    pub(crate) fn voted(&mut self, now: Time, instance: InstanceId, waited_since: Time) {
        if let Some(at) = self.certified.remove(&instance) {
            let sample = now.0.saturating_sub(at.0);
            self.accept_time = if self.is_measured { self.accept_time / 8 * 7 + sample / 8 } else { sample };
            self.is_measured = true;
        }
        let could_propose = waited_since.max(self.progress);
        let taken = Duration::from_nanos(now.0.saturating_sub(could_propose.0));
        self.pace.add(taken);
        self.long_pace.add(taken);
    }

    /// A new request was delivered, by votes, catch-up or state transfer.
    pub(crate) fn progressed(&mut self, now: Time, instance: InstanceId) {
        self.progress = now;
        self.has_offered = false;
        self.fruitless = 0;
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
            self.leader_timeout.is_started = true;
            self.leader_timeout.progress = now;
            self.leader_timeout.absence.listens_since = now;
            (self.leader_timeout.pace.since, self.leader_timeout.long_pace.since) = (now, now);
        }
    }

    /// How long a request may wait before it is offered. STOP follows after twice as long.
    pub(super) fn timeout(&self) -> Duration {
        let Limits { request_timeout: floor, request_timeout_max: cap, .. } = self.limits;
        let measured = self.trusted_accept_time().saturating_mul(ACCEPT_TIMES_PER_TIMEOUT);
        let floor = floor.max(self.limits.decision_time);
        let base = measured.clamp(floor, cap.max(floor));
        base.saturating_mul(1 << self.leader_timeout.fruitless.saturating_sub(1).min(FRUITLESS_MAX)).min(cap.max(floor))
    }

    /// Since when this replica has been waiting for the leader, if it is.
    fn owed_since(&self) -> Option<Time> {
        if !self.regencies.is_synced() {
            return Some(self.leader_timeout.progress);
        }
        self.pending.oldest().map(|since| since.max(self.leader_timeout.progress))
    }

    pub(super) fn leader_timeout_deadline(&self) -> Option<Time> {
        let since = self.owed_since()?;
        let has_stopped = self.regencies.wants(self.me) > self.regencies.current;
        // A lagging replica needs no timer: the messages that end its lag resume the checks.
        if has_stopped || self.is_silent() || (self.leader_timeout.has_offered && self.is_known_to_lag()) {
            return None;
        }
        let timeouts = if self.leader_timeout.has_offered { 2 } else { 1 };
        Some(since.after(self.timeout() * timeouts))
    }

    /// Runs the three checks.
    pub(super) fn check_leader(&mut self, now: Time, actions: &mut Vec<Action>) {
        let timeout = self.timeout();
        if let Some(since) = self.owed_since() {
            if now >= since.after(timeout) && !self.leader_timeout.has_offered {
                self.leader_timeout.has_offered = true;
                self.offer(self.pending.eldest(BATCH_REQUESTS_MAX), actions);
            }
            if now >= since.after(timeout * 2) && !self.is_known_to_lag() {
                return self.stop(now, StopReason::Stalled, actions);
            }
        }
        let (offered, left_behind) = self.pending.take_overtaken(now, timeout, BATCH_REQUESTS_MAX);
        self.offer(offered, actions);
        if left_behind {
            return self.stop(now, StopReason::Overtaken, actions);
        }
        if self.is_leader_slow(now) {
            self.stop(now, StopReason::Slow, actions);
        }
    }

    /// Offers requests that waited too long to all replicas, so that a correct leader that never received them can
    /// propose them. An offer names digests; the receiver fetches the bodies that it lacks.
    fn offer(&self, requests: Vec<(RequestId, Digest)>, actions: &mut Vec<Action>) {
        self.offer_to(Recipients::Others, requests, actions);
    }

    /// An offer may have been lost, and in an idle group nothing else would restart the timer.
    pub(super) fn offer_again(&self, to: Recipients, actions: &mut Vec<Action>) {
        if self.leader_timeout.has_offered {
            self.offer_to(to, self.pending.eldest(BATCH_REQUESTS_MAX), actions);
        }
    }

    pub(super) fn offer_to(&self, to: Recipients, requests: Vec<(RequestId, Digest)>, actions: &mut Vec<Action>) {
        if !requests.is_empty() {
            actions.push(Action::Send(to, Message::Offer(requests)));
        }
    }

    /// Whether a correct replica has delivered beyond this replica's window. The group then makes progress, and only
    /// this replica is stalled.
    fn is_known_to_lag(&self) -> bool {
        let end = self.delivered.0 + self.limits.instances_open_max;
        let ahead = self.peers.iter().filter(|(_, peer)| peer.delivered.0 > end).map(|(id, _)| *id).collect();
        self.view.is_any_correct(ahead)
    }
}

/// A decision is three message delays, of which the accept time is one; a timeout leaves room for several decisions.
const ACCEPT_TIMES_PER_TIMEOUT: u32 = 16;

/// The timeout doubles at most this many times.
const FRUITLESS_MAX: u32 = 6;
