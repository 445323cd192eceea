//! Detection of a leader that is slow but stays below the timeout.
//!
//! The *pace* is the average time from the earliest possible proposal to the delivery. Over a window of instances, the
//! pace must not be far above the time that votes take. Over a window eight times as long, a leader is slow as soon as
//! its pace exceeds what the votes explain, unless other leaders were no faster. So a slow leader cannot stay just
//! below the first limit, and a group with only slow leaders tries each of them once.
//!
//! The reference is the *accept time*: from a WRITE certificate to the delivery, as the replicas report it to each
//! other. The `f + 1`-th smallest report counts, so at least one correct replica measures no less. That is not enough
//! against a malicious leader. If it delays one correct replica and withholds its own ACCEPT, every quorum has to wait,
//! and all other replicas measure slow votes. So measurements under a leader raise its own limits only up to a cap.
//! Higher limits also need measurements under `f` other leaders, so that one of the `f + 1` is correct.

use std::time::Duration;

use crate::id::{Regency, ReplicaId, Time};
use crate::quorum::Voters;
use crate::replica::state::Replica;
use crate::replica::state::pace::Measurement;

impl Replica {
    /// The time from a WRITE certificate to the delivery, as the replicas report it: the `f + 1`-th smallest report.
    fn agreed_accept_time(&self) -> Duration {
        let own = Duration::from_nanos(self.leader_timeout.accept_time);
        let reports = self.leader_timeout.reports.iter().map(|(peer, time)| (Duration::from_nanos(*time), *peer));
        self.confirmed(reports.chain([(own, self.me)]), Voters::NONE).unwrap_or(own)
    }

    /// The time from a WRITE certificate to the delivery that the replicas report, capped by measurements under other
    /// leaders so that the current leader cannot inflate it alone.
    pub(super) fn trusted_accept_time(&self) -> Duration {
        let agreed = self.agreed_accept_time();
        let leader = [self.leader()].into_iter().collect();
        if self.view.is_any_correct(leader) {
            return agreed;
        }
        let others = self.measured_under_others().map(|(leader, measured)| (measured.accept_time, leader));
        agreed.min(self.confirmed(others, leader).unwrap_or_default().max(ACCEPT_TIME_UNCONFIRMED_MAX))
    }

    /// The smallest of `times` such that the replicas that report at most that time, together with `heard`, must
    /// include a correct replica.
    fn confirmed(&self, times: impl Iterator<Item = (Duration, ReplicaId)>, mut heard: Voters) -> Option<Duration> {
        let mut times: Vec<_> = times.collect();
        times.sort_unstable();
        let is_last = |replica| heard.insert(replica) && self.view.is_any_correct(heard);
        times.iter().map(|(_, replica)| *replica).position(is_last).map(|at| times[at].0)
    }

    /// The speeds that were measured in the last regency of each other leader, where there are any.
    fn measured_under_others(&self) -> impl Iterator<Item = (ReplicaId, &Measurement)> {
        let current = self.regencies.current;
        let oldest = Regency(current.0.saturating_sub(self.view.n() as u64 - 1));
        self.leader_timeout
            .measurements
            .range(oldest..current)
            .map(|(regency, measured)| (self.view.leader(*regency), measured))
    }

    /// Whether the leader's average time per instance exceeded its limit in a measuring window that has just ended.
    /// Starts the next window.
    pub(in crate::replica) fn is_leader_slow(&mut self, now: Time) -> bool {
        let (regency, agreed, fine) = (self.regencies.current, self.agreed_accept_time(), self.fine_limit());
        let floor = self.limits.pace_floor.max(self.allowed());
        let coarse = self.trusted_accept_time().saturating_mul(ACCEPT_TIMES_PER_INSTANCE).max(floor);
        let slack = self.timeout() * self.turns() as u32;
        let leads = self.leader() == self.me;
        let leader_timeout = &mut self.leader_timeout;
        let doublings = leader_timeout.doublings.min(PACE_DOUBLINGS_MAX);
        let (window, long_window) =
            (self.limits.pace_window << doublings, self.limits.pace_window * WINDOWS_PER_LONG_WINDOW);
        let mut is_slow = false;
        if let Some(average) = leader_timeout.pace.end(now, window, coarse, slack * (1 << doublings)) {
            is_slow = average > coarse && !leads;
            leader_timeout.doublings = if is_slow { leader_timeout.doublings + 1 } else { 0 };
            leader_timeout.measurements.entry(regency).or_default().accept_time = agreed;
        }
        if let Some(average) = leader_timeout.long_pace.end(now, long_window, fine, slack) {
            is_slow |= average > fine && !leads;
            let measured = Measurement { accept_time: agreed, pace: Some(average) };
            leader_timeout.measurements.insert(regency, measured);
        }
        while leader_timeout.measurements.len() > self.view.n() {
            leader_timeout.measurements.pop_first();
        }
        is_slow
    }

    /// The average time per instance that any leader may take: a third more than the round trips explain, or than the
    /// operator has configured.
    fn allowed(&self) -> Duration {
        self.decision_time() / 3 * 4
    }

    /// The stricter of the two limits on a leader's average time per instance, which applies over the long measuring
    /// window. It is what the voting rounds explain or, once every replica has led, a third more than under the fastest
    /// other leader.
    fn fine_limit(&self) -> Duration {
        let fair = self.trusted_accept_time().saturating_mul(ACCEPT_TIMES_PER_FAIR_INSTANCE);
        let floor = self.limits.pace_floor.saturating_mul(2).max(self.allowed());
        let had_all_turns = self.regencies.current.0 + 1 >= self.view.n() as u64;
        let best =
            self.measured_under_others().filter_map(|(_, measured)| measured.pace).min().filter(|_| had_all_turns);
        fair.max(floor).max(best.map_or(Duration::ZERO, |best| best / 3 * 4))
    }
}

/// A leader is slow if its instances average more than this multiple of the time from a WRITE certificate to the
/// delivery. That is several times what the three phases need.
const ACCEPT_TIMES_PER_INSTANCE: u32 = 12;

/// How long an instance may take on average over the long measuring window, as a multiple of the time from a WRITE
/// certificate to the delivery: one for each of the three phases, plus one for the leader's own delivery, its disk sync
/// and network jitter.
const ACCEPT_TIMES_PER_FAIR_INSTANCE: u32 = 4;

/// The length of the long measuring window, in ordinary windows of `pace_window` instances. A stricter limit on the
/// leader's time per instance applies over the long window.
const WINDOWS_PER_LONG_WINDOW: u64 = 8;

/// A measured time from WRITE certificate to delivery is trusted up to this value, without confirmation under other
/// leaders. The value suits a group that spans one or two continents.
const ACCEPT_TIME_UNCONFIRMED_MAX: Duration = Duration::from_millis(50);

const PACE_DOUBLINGS_MAX: u32 = 8;
