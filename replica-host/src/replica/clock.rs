//! A replica's clock, which discounts local delays so that they do not count against the leader.
//!
//! The clock pauses during a slow disk commit. Nothing that matters can leave the replica then, so its timers are of no
//! use. Replicas with healthy disks keep counting, so a leader whose disk is stuck still times out.
//!
//! A replica whose verification pools are overloaded gets proposals late and votes late. That is not the leader's fault
//! either. But others can cause the overload, so the clock only slows down: a malicious node cannot stop it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use mod_smart::Time;

use crate::work_pool::WorkPool;

/// A replica's clock. It counts the time since its start, without slow disk commits and with overload counted only in
/// part.
#[derive(Clone, Debug)]
pub struct Clock {
    reading: Arc<Mutex<Reading>>,
    /// The thread pools that verify the messages of clients and members. The clock runs slowly while one is overloaded.
    pools: Vec<WorkPool>,
}

/// The state of the clock at its last reading.
#[derive(Debug)]
struct Reading {
    read_at: Instant,
    elapsed: Duration,
    /// The total time for which the verification pools had been overloaded at the last reading.
    late: Duration,
    /// When the journal commit that is in progress began, if there is one.
    commit: Option<Instant>,
}

impl Reading {
    fn advance(&mut self, late: Duration) -> Duration {
        let now = Instant::now();
        // Time counts only up to `COMMIT_USUAL` after the start of a journal commit that is still in progress.
        let until = self.commit.map_or(now, |begun| now.min(begun + COMMIT_USUAL));
        let passed = until.saturating_duration_since(self.read_at);
        let discounted = late.saturating_sub(self.late).min(passed) / OVERLOAD_SLOWDOWN * (OVERLOAD_SLOWDOWN - 1);
        self.elapsed += passed - discounted;
        (self.read_at, self.late) = (now, late.max(self.late));
        self.elapsed
    }

    fn is_paused(&self) -> bool {
        self.commit.is_some_and(|begun| begun.elapsed() > COMMIT_USUAL)
    }
}

impl Clock {
    /// A clock that starts at zero, and that no overloaded pool slows down.
    #[must_use]
    pub fn start() -> Self {
        let reading = Reading { read_at: Instant::now(), elapsed: Duration::ZERO, late: Duration::ZERO, commit: None };
        Self { reading: Arc::new(Mutex::new(reading)), pools: Vec::new() }
    }

    /// Starts at zero, and runs slowly while any of these pools is overloaded.
    #[must_use]
    pub(crate) fn slowed_by(pools: Vec<WorkPool>) -> Self {
        Self { pools, ..Self::start() }
    }

    /// The current time, which is monotonic.
    #[must_use]
    pub fn now(&self) -> Time {
        Time(u64::try_from(self.read().1.as_nanos()).unwrap_or(u64::MAX))
    }

    /// The real time at which to check whether this clock has reached `time`. While the clock is paused, that is at
    /// least one polling interval away.
    #[must_use]
    pub fn instant(&self, time: Time) -> tokio::time::Instant {
        let (reading, elapsed) = self.read();
        let wait = Duration::from_nanos(time.0).saturating_sub(elapsed);
        let wait = if reading.is_paused() { wait.max(PAUSED_POLL_INTERVAL) } else { wait };
        tokio::time::Instant::from_std(reading.read_at + wait)
    }

    /// The instant of a past `time`, assuming that the clock has run at full speed since.
    #[must_use]
    pub fn past(&self, time: Time) -> Instant {
        let (reading, elapsed) = self.read();
        let ago = elapsed.saturating_sub(Duration::from_nanos(time.0));
        reading.read_at.checked_sub(ago).unwrap_or(reading.read_at)
    }

    pub(crate) fn commit_begins(&self) {
        self.read().0.commit = Some(Instant::now());
    }

    pub(crate) fn commit_ends(&self) {
        self.read().0.commit = None;
    }

    fn read(&self) -> (MutexGuard<'_, Reading>, Duration) {
        let late = self.pools.iter().map(WorkPool::time_overloaded).sum();
        let mut reading = self.reading.lock().unwrap_or_else(PoisonError::into_inner);
        let elapsed = reading.advance(late);
        (reading, elapsed)
    }
}

/// The replica's clock pauses while a journal commit takes longer than this.
const COMMIT_USUAL: Duration = Duration::from_millis(50);

/// The factor by which overload slows the clock. An attacker that overloads a node can prolong the time until a dead
/// leader is replaced by the same factor.
const OVERLOAD_SLOWDOWN: u32 = 4;

const PAUSED_POLL_INTERVAL: Duration = Duration::from_millis(20);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    /// An overloaded replica sees proposals late, and would blame a correct leader for that.
    #[test]
    fn the_clock_is_slow_while_checks_are_late_and_never_goes_back_nor_stands_still() {
        let pools = WorkPool::start("test", 1, 8).unwrap();
        let clock = Clock::slowed_by(vec![pools.clone()]);
        // The first job holds the thread, so the second is late for as long as the test runs.
        let (_gate, shut) = std::sync::mpsc::channel::<()>();
        assert!(pools.run(move || shut.recv()).now_or_never().is_none());
        assert!(pools.run(|| ()).now_or_never().is_none());
        let step = Duration::from_millis(20);
        std::thread::sleep(step);
        for _ in 0..5 {
            let (started, before) = (Instant::now(), clock.now());
            std::thread::sleep(step);
            let (after, passed) = (clock.now(), started.elapsed());
            assert!(after >= before.after(step / OVERLOAD_SLOWDOWN), "it goes on");
            assert!(after.after(step / 2) <= before.after(passed), "from {before:?} to {after:?} in {passed:?}");
        }
        let asked = tokio::time::Instant::now();
        assert!(clock.instant(clock.now().after(step)) >= asked + step, "nobody spins until then");
    }

    /// Otherwise a slow sync of the replica's own disk counts against its leader.
    #[test]
    fn the_clock_stands_still_while_the_disk_does_and_never_goes_back() {
        let clock = Clock::start();
        clock.commit_begins();
        std::thread::sleep(COMMIT_USUAL * 2);
        let stuck = clock.now();
        std::thread::sleep(COMMIT_USUAL * 4);
        assert!(clock.now() <= stuck.after(COMMIT_USUAL / 2), "it stands still");
        let asked = tokio::time::Instant::now();
        assert!(clock.instant(stuck) >= asked + PAUSED_POLL_INTERVAL, "nobody spins until then");
        clock.commit_ends();
        let after = clock.now();
        assert!(after >= stuck && after <= stuck.after(asked.elapsed()), "and goes on from there");
        std::thread::sleep(COMMIT_USUAL);
        assert!(clock.now() >= after.after(COMMIT_USUAL / 2));
    }

    #[test]
    fn usual_commits_cost_no_time() {
        let clock = Clock::start();
        for _ in 0..5 {
            clock.commit_begins();
            std::thread::sleep(Duration::from_millis(5));
            clock.commit_ends();
        }
        assert!(clock.now() >= Time(25_000_000));
    }
}
