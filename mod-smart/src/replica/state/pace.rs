//! The running averages of a leader's time per instance, by which a slow leader is detected.

use std::time::Duration;

use crate::id::Time;
use crate::limits::Limits;
use crate::request::Request;
use crate::seal::Sealed;

/// The time and the work of the current leader in one measuring window, from which its average time per instance
/// follows.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    pub(crate) since: Time,
    work: Work,
    total: Duration,
}

/// The amount that a leader has ordered, in thousandths of an instance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Work(u64);

/// How fast one regency was: the time from a WRITE certificate to the delivery, and the leader's time per instance.
#[derive(Debug, Default)]
pub(crate) struct Measurement {
    pub(crate) accept_time: Duration,
    /// The leader's average time per instance, over the longer of the two measuring windows. `None` until one has
    /// ended.
    pub(crate) pace: Option<Duration>,
}

impl Work {
    pub(crate) const INSTANCE: Self = Self(1000);

    /// The work of ordering these requests, at most one instance. Half a batch counts as a whole instance, because
    /// requests that members forwarded or announced as overdue may take the other half.
    pub(crate) fn of<'a>(requests: impl Iterator<Item = &'a Sealed<Request>>, limits: &Limits) -> Self {
        let (count, bytes) = requests.fold((0, 0), |(count, bytes), it| (count + 1, bytes + it.bytes().len()));
        let part = |amount: usize, most: usize| 2 * Self::INSTANCE.0 * amount as u64 / most.max(1) as u64;
        Self(part(count, limits.batch_requests_max).max(part(bytes, limits.batch_bytes_max)).min(Self::INSTANCE.0))
    }

    /// A batch above `batch_bytes_max` counts in proportion to its size, up to `growth` instances. Never less than
    /// `self`.
    pub(crate) fn scaled_for_large_batch(self, bytes: usize, growth: usize, limits: &Limits) -> Self {
        let batches = Self::INSTANCE.0 * bytes as u64 / limits.batch_bytes_max.max(1) as u64;
        Self(self.0.max(batches.min(Self::INSTANCE.0 * growth as u64)))
    }
}

impl Pace {
    pub(crate) fn beginning(now: Time) -> Self {
        Self { since: now, ..Self::default() }
    }

    pub(crate) fn add(&mut self, taken: Duration, work: Work) {
        self.work.0 += work.0;
        self.total += taken;
    }

    /// If the measuring window is complete, returns the average time of an instance and starts the next window. A
    /// window ends early once the leader is more than `slack` behind `limit`. Otherwise the slowest leaders would be
    /// detected last.
    pub(crate) fn end(&mut self, now: Time, instances: u64, limit: Duration, slack: Duration) -> Option<Duration> {
        let done = u32::try_from(self.work.0 / Work::INSTANCE.0).unwrap_or(u32::MAX);
        let is_complete = u64::from(done) >= instances && now >= self.since.after(PACE_TIME_MIN);
        let is_lost = self.total > limit.saturating_mul(done).saturating_add(slack);
        (is_complete || is_lost).then(|| std::mem::replace(self, Self::beginning(now)).total / done.max(1))
    }
}

/// The shortest time over which a leader's speed is averaged. A shorter one gives no meaningful average.
const PACE_TIME_MIN: Duration = Duration::from_secs(1);
