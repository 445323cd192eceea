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
use crate::limits::Limits;
use crate::quorum::Voters;
use crate::replica::Replica;
use crate::request::Request;
use crate::seal::Sealed;

/// The time and the work of the current leader in one measuring window, from which its average time per instance
/// follows.
#[derive(Debug, Default)]
pub(super) struct Pace {
    pub(super) since: Time,
    work: Work,
    total: Duration,
}

/// The amount that a leader has ordered, in thousandths of an instance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::replica) struct Work(u64);

/// How fast one regency was: the time from a WRITE certificate to the delivery, and the leader's time per instance.
#[derive(Debug, Default)]
pub(super) struct Measurement {
    pub(super) accept_time: Duration,
    /// The leader's average time per instance, over the longer of the two measuring windows. `None` until one has
    /// ended.
    pub(super) pace: Option<Duration>,
}

impl Work {
    pub(in crate::replica) const INSTANCE: Self = Self(1000);

    /// The work of ordering these requests, at most one instance. Half a batch counts as a whole instance, because
    /// requests that members forwarded or announced as overdue may take the other half.
    pub(in crate::replica) fn of<'a>(requests: impl Iterator<Item = &'a Sealed<Request>>, limits: &Limits) -> Self {
        let (count, bytes) = requests.fold((0, 0), |(count, bytes), it| (count + 1, bytes + it.bytes().len()));
        let part = |amount: usize, most: usize| 2 * Self::INSTANCE.0 * amount as u64 / most.max(1) as u64;
        Self(part(count, limits.batch_requests_max).max(part(bytes, limits.batch_bytes_max)).min(Self::INSTANCE.0))
    }

    /// A batch above `batch_bytes_max` counts in proportion to its size, up to `growth` instances. Never less than
    /// `self`.
    pub(in crate::replica) fn scaled_for_large_batch(self, bytes: usize, growth: usize, limits: &Limits) -> Self {
        let batches = Self::INSTANCE.0 * bytes as u64 / limits.batch_bytes_max.max(1) as u64;
        Self(self.0.max(batches.min(Self::INSTANCE.0 * growth as u64)))
    }
}

impl Pace {
    pub(super) fn beginning(now: Time) -> Self {
        Self { since: now, ..Self::default() }
    }

    pub(super) fn add(&mut self, taken: Duration, work: Work) {
        self.work.0 += work.0;
        self.total += taken;
    }

    /// If the measuring window is complete, returns the average time of an instance and starts the next window. A
    /// window ends early once the leader is more than `slack` behind `limit`. Otherwise the slowest leaders would be
    /// detected last.
    fn end(&mut self, now: Time, instances: u64, limit: Duration, slack: Duration) -> Option<Duration> {
        let done = u32::try_from(self.work.0 / Work::INSTANCE.0).unwrap_or(u32::MAX);
        let is_complete = u64::from(done) >= instances && now >= self.since.after(PACE_TIME_MIN);
        let is_lost = self.total > limit.saturating_mul(done).saturating_add(slack);
        (is_complete || is_lost).then(|| std::mem::replace(self, Self::beginning(now)).total / done.max(1))
    }
}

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

/// The shortest time over which a leader's speed is averaged. A shorter one gives no meaningful average.
const PACE_TIME_MIN: Duration = Duration::from_secs(1);
