//! The time checks on client messages: Fabric's `General.Authentication` (fabric-channel/CONTRACT.md#deliver,
//! fabric-channel/CONTRACT.md#filters).
//!
//! Broadcast and Deliver read the time only through a [`Clock`], so that a test can let a certificate expire between
//! two blocks.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::limits::TIMESTAMP_WINDOW;

/// How strictly the times in requests and certificates are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Authentication {
    /// How far the timestamp of a Deliver request may differ from the local clock.
    pub time_window: Duration,
    /// Whether Broadcast and Deliver accept creators whose certificates have expired.
    pub no_expiration_checks: bool,
}

impl Default for Authentication {
    /// Fabric's defaults: a window of fifteen minutes, and expired certificates are refused.
    fn default() -> Self {
        Self { time_window: TIMESTAMP_WINDOW, no_expiration_checks: false }
    }
}

/// A source of the current time, which tests can replace. Clones share it.
#[derive(Clone)]
pub struct Clock(Arc<dyn Fn() -> SystemTime + Send + Sync>);

impl Clock {
    /// The clock of the system.
    #[must_use]
    pub fn system() -> Self {
        Self::new(SystemTime::now)
    }

    /// A clock that calls `now` for the time.
    #[must_use]
    pub fn new(now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        Self(Arc::new(now))
    }

    #[must_use]
    pub fn now(&self) -> SystemTime {
        (self.0)()
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Clock")
    }
}

/// The settings for checks of timestamps and expiry, with the clock that those checks read.
#[derive(Clone, Debug)]
pub struct Timing {
    pub authentication: Authentication,
    pub clock: Clock,
}

impl Timing {
    /// Reads the clock, for the validation of one message.
    #[must_use]
    pub fn moment(&self) -> Moment {
        Moment { now: self.clock.now(), checks_expiry: !self.authentication.no_expiration_checks }
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self { authentication: Authentication::default(), clock: Clock::system() }
    }
}

/// The time at which one message is validated, and whether expiry is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    pub now: SystemTime,
    /// Whether expired certificates are refused.
    pub checks_expiry: bool,
}

impl Moment {
    /// A moment at `now` in which expired certificates are refused.
    #[must_use]
    pub const fn at(now: SystemTime) -> Self {
        Self { now, checks_expiry: true }
    }

    /// Seconds since 1970. A clock before that gives 0.
    #[must_use]
    pub fn unix_s(self) -> i64 {
        let since = self.now.duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
    }

    /// The time to compare certificates' expiry with, in seconds since 1970. `None` if expiry checks are turned off.
    #[must_use]
    pub fn expiry_unix_s(self) -> Option<i64> {
        self.checks_expiry.then(|| self.unix_s())
    }

    /// True if, at this moment, a certificate that is valid through `end_unix_s` has expired. As in Fabric's Deliver,
    /// it is still valid at exactly `end_unix_s`. Always false if expiry checks are turned off.
    #[must_use]
    pub fn is_after(self, end_unix_s: i64) -> bool {
        let Ok(end) = u64::try_from(end_unix_s) else { return self.checks_expiry };
        let end = UNIX_EPOCH.checked_add(Duration::from_secs(end));
        self.checks_expiry && end.is_some_and(|end| self.now > end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_good_to_its_last_second_and_for_ever_without_the_check() {
        let at = |millis: u64| Moment::at(UNIX_EPOCH + Duration::from_millis(millis));
        assert!(!at(5_000).is_after(5));
        assert!(at(5_001).is_after(5));
        assert!(at(0).is_after(-1));
        assert!(!Moment { checks_expiry: false, ..at(9_000) }.is_after(5));
        assert!(!at(9_000).is_after(i64::MAX));
        assert_eq!((at(5_900).unix_s(), at(5_900).expiry_unix_s()), (5, Some(5)));
    }
}
