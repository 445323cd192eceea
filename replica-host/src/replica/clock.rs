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
    face: Arc<Mutex<Face>>,
    /// Where what clients and members send is checked.
    checks: Vec<WorkPool>,
}

/// What the clock showed when somebody last looked, and what has held it back until then.
#[derive(Debug)]
struct Face {
    looked: Instant,
    shown: Duration,
    /// For how long checks were late.
    late: Duration,
    /// A commit is under way since then.
    commit: Option<Instant>,
}

impl Face {
    fn look(&mut self, late: Duration) -> Duration {
        let now = Instant::now();
        // A commit that takes longer than usual stands still from then on.
        let until = self.commit.map_or(now, |begun| now.min(begun + COMMIT_USUAL));
        let passed = until.saturating_duration_since(self.looked);
        let forgiven = late.saturating_sub(self.late).min(passed) / SLOWER * (SLOWER - 1);
        self.shown += passed - forgiven;
        (self.looked, self.late) = (now, late.max(self.late));
        self.shown
    }

    fn stands_still(&self) -> bool {
        self.commit.is_some_and(|begun| begun.elapsed() > COMMIT_USUAL)
    }
}

impl Clock {
    /// Starts now.
    #[must_use]
    pub fn start() -> Self {
        let face = Face { looked: Instant::now(), shown: Duration::ZERO, late: Duration::ZERO, commit: None };
        Self { face: Arc::new(Mutex::new(face)), checks: Vec::new() }
    }

    /// Starts now, and is slow while the work of any of these pools is late.
    #[must_use]
    pub fn forgiving(checks: Vec<WorkPool>) -> Self {
        Self { checks, ..Self::start() }
    }

    /// What time it is. Never goes back.
    #[must_use]
    pub fn now(&self) -> Time {
        Time(u64::try_from(self.looked_at().1.as_nanos()).unwrap_or(u64::MAX))
    }

    /// When to look whether it is this time. While the clock stands still, that is now and then.
    #[must_use]
    pub fn instant(&self, time: Time) -> tokio::time::Instant {
        let (face, shown) = self.looked_at();
        let wait = Duration::from_nanos(time.0).saturating_sub(shown);
        let wait = if face.stands_still() { wait.max(STANDSTILL_LOOK) } else { wait };
        tokio::time::Instant::from_std(face.looked + wait)
    }

    /// When it was this time, had the clock gone evenly since.
    #[must_use]
    pub fn past(&self, time: Time) -> Instant {
        let (face, shown) = self.looked_at();
        let ago = shown.saturating_sub(Duration::from_nanos(time.0));
        face.looked.checked_sub(ago).unwrap_or(face.looked)
    }

    /// A commit begins.
    pub(crate) fn commit_begins(&self) {
        self.looked_at().0.commit = Some(Instant::now());
    }

    /// The commit has ended.
    pub(crate) fn commit_ends(&self) {
        self.looked_at().0.commit = None;
    }

    fn looked_at(&self) -> (MutexGuard<'_, Face>, Duration) {
        let late = self.checks.iter().map(WorkPool::time_in_arrears).sum();
        let mut face = self.face.lock().unwrap_or_else(PoisonError::into_inner);
        let shown = face.look(late);
        (face, shown)
    }
}

/// A commit may take so long before the clock stands still.
const COMMIT_USUAL: Duration = Duration::from_millis(50);

/// So many times slower is the clock while checks are late. As many times longer a dead leader can be kept by those who send more than a node can check.
const SLOWER: u32 = 4;

/// How often to look at a clock that stands still.
const STANDSTILL_LOOK: Duration = Duration::from_millis(20);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_is_slow_while_checks_are_late_and_never_goes_back_nor_stands_still() {
        let checks = WorkPool::start("test", 1, 8).unwrap();
        let clock = Clock::forgiving(vec![checks.clone()]);
        let (started, before) = (Instant::now(), clock.now());
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut last = before;
        runtime.block_on(async {
            let job = || std::thread::sleep(Duration::from_millis(100));
            let all = futures::future::join_all((0..4).map(|_| checks.run(job)));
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
        let (passed, shown) = (started.elapsed(), Duration::from_nanos(clock.now().0 - before.0));
        assert!(shown < passed * 3 / 4 && shown > passed / SLOWER, "{shown:?} of {passed:?}");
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
        let look = clock.instant(stuck) - tokio::time::Instant::now();
        assert!(look > Duration::ZERO, "nobody spins until then");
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
