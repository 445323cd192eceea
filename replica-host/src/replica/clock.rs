//! The clock of a replica. It stands still while the replica's own disk does, and is slow while its processors are late.
//!
//! Nothing that matters can leave a replica while its disk keeps a commit, so no timer of it is of use then; and a replica
//! that waits for its own disk must not hold that against the leader. Whoever's disk is well goes on to count, so a leader
//! whose disk is stuck is accused all the same.
//!
//! A replica that has more to check than its processors can do learns late of what its leader proposes, and is late with its votes. That is not
//! the leader's doing either. But others can bring it about, so the clock only slows down then: no liar stops it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use mod_smart::Time;

use crate::work_pool::WorkPool;

/// Nanoseconds since it was started, as far as they count.
#[derive(Clone, Debug)]
pub struct Clock {
    reading: Arc<Mutex<Reading>>,
    /// Where what clients and members send is checked.
    pools: Vec<WorkPool>,
}

/// What the clock showed when somebody last looked, and what has held it back until then.
#[derive(Debug)]
struct Reading {
    read_at: Instant,
    elapsed: Duration,
    /// For how long checks were late.
    late: Duration,
    /// A commit is under way since then.
    commit: Option<Instant>,
}

impl Reading {
    fn advance(&mut self, late: Duration) -> Duration {
        let now = Instant::now();
        // A commit that takes longer than usual stands still from then on.
        let until = self.commit.map_or(now, |begun| now.min(begun + COMMIT_USUAL));
        let passed = until.saturating_duration_since(self.read_at);
        let forgiven = late.saturating_sub(self.late).min(passed) / SLOWER * (SLOWER - 1);
        self.elapsed += passed - forgiven;
        (self.read_at, self.late) = (now, late.max(self.late));
        self.elapsed
    }

    fn is_paused(&self) -> bool {
        self.commit.is_some_and(|begun| begun.elapsed() > COMMIT_USUAL)
    }
}

impl Clock {
    /// Starts now.
    #[must_use]
    pub fn start() -> Self {
        let reading = Reading { read_at: Instant::now(), elapsed: Duration::ZERO, late: Duration::ZERO, commit: None };
        Self { reading: Arc::new(Mutex::new(reading)), pools: Vec::new() }
    }

    /// Starts now, and is slow while the work of any of these pools is late.
    #[must_use]
    pub(crate) fn slowed_by(pools: Vec<WorkPool>) -> Self {
        Self { pools, ..Self::start() }
    }

    /// What time it is. Never goes back.
    #[must_use]
    pub fn now(&self) -> Time {
        Time(u64::try_from(self.read().1.as_nanos()).unwrap_or(u64::MAX))
    }

    /// When to look whether it is this time. While the clock stands still, that is now and then.
    #[must_use]
    pub fn instant(&self, time: Time) -> tokio::time::Instant {
        let (reading, elapsed) = self.read();
        let wait = Duration::from_nanos(time.0).saturating_sub(elapsed);
        let wait = if reading.is_paused() { wait.max(PAUSED_POLL_INTERVAL) } else { wait };
        tokio::time::Instant::from_std(reading.read_at + wait)
    }

    /// When it was this time, had the clock gone evenly since.
    #[must_use]
    pub(crate) fn past(&self, time: Time) -> Instant {
        let (reading, elapsed) = self.read();
        let ago = elapsed.saturating_sub(Duration::from_nanos(time.0));
        reading.read_at.checked_sub(ago).unwrap_or(reading.read_at)
    }

    /// A commit begins.
    pub(crate) fn commit_begins(&self) {
        self.read().0.commit = Some(Instant::now());
    }

    /// The commit has ended.
    pub(crate) fn commit_ends(&self) {
        self.read().0.commit = None;
    }

    fn read(&self) -> (MutexGuard<'_, Reading>, Duration) {
        let late = self.pools.iter().map(WorkPool::time_in_arrears).sum();
        let mut reading = self.reading.lock().unwrap_or_else(PoisonError::into_inner);
        let elapsed = reading.advance(late);
        (reading, elapsed)
    }
}

/// A commit may take so long before the clock stands still.
const COMMIT_USUAL: Duration = Duration::from_millis(50);

/// So many times slower is the clock while checks are late. As many times longer a dead leader can be kept by those who send more than a node can check.
const SLOWER: u32 = 4;

/// How often to look at a clock that stands still.
const PAUSED_POLL_INTERVAL: Duration = Duration::from_millis(20);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_is_slow_while_checks_are_late_and_never_goes_back_nor_stands_still() {
        let pools = WorkPool::start("test", 1, 8).unwrap();
        let clock = Clock::slowed_by(vec![pools.clone()]);
        let (started, before) = (Instant::now(), clock.now());
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut last = before;
        runtime.block_on(async {
            let job = || std::thread::sleep(Duration::from_millis(100));
            let all = futures::future::join_all((0..4).map(|_| pools.run(job)));
            let looking = async {
                for _ in 0..100 {
                    tokio::task::yield_now().await;
                    std::thread::sleep(Duration::from_millis(5));
                    assert!(clock.now() >= last);
                    last = clock.now();
                }
            };
            futures::join!(all, looking);
        });
        let (passed, elapsed) = (started.elapsed(), Duration::from_nanos(clock.now().0 - before.0));
        assert!(elapsed < passed * 3 / 4 && elapsed > passed / SLOWER, "{elapsed:?} of {passed:?}");
        let due = clock.now().after(Duration::from_secs(1));
        assert!(clock.instant(due) > tokio::time::Instant::now(), "nobody spins until then");
    }

    #[test]
    fn the_clock_stands_still_while_the_disk_does_and_never_goes_back() {
        let clock = Clock::start();
        clock.commit_begins();
        std::thread::sleep(COMMIT_USUAL * 2);
        let stuck = clock.now();
        std::thread::sleep(COMMIT_USUAL * 4);
        assert!(clock.now() <= stuck.after(COMMIT_USUAL / 2), "it stands still");
        let poll = clock.instant(stuck) - tokio::time::Instant::now();
        assert!(poll > Duration::ZERO, "nobody spins until then");
        clock.commit_ends();
        let after = clock.now();
        assert!(after >= stuck && after <= stuck.after(COMMIT_USUAL), "and goes on from there");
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
