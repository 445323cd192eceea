//! Rate-limits a log line that others can trigger.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The rate limit of one log message: at most one line in ten seconds, with a count of the suppressed ones.
#[derive(Debug, Default)]
pub struct LogPace {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    last: Option<Instant>,
    held_back: u64,
    /// The hashes of the subjects logged in the last interval, each with the time of its line. The oldest comes first.
    subjects: Vec<(u64, Instant)>,
}

/// Rate-limits the `tracing` macro call that it wraps, as in `paced!(warn!("..."))`. Uses the given [`LogPace`], or
/// else a static one for this call site.
#[macro_export]
macro_rules! paced {
    ($level:ident!($($line:tt)+)) => {{
        static PACE: $crate::log::pace::LogPace = $crate::log::pace::LogPace::new();
        if let Some(held_back) = PACE.due() {
            ::tracing::$level!(held_back, $($line)+);
        }
    }};
    ($pace:expr, $level:ident!($($line:tt)+)) => {{
        if let Some(held_back) = $pace.due() {
            ::tracing::$level!(held_back, $($line)+);
        }
    }};
}

pub(crate) use paced;

impl LogPace {
    #[must_use]
    pub const fn new() -> Self {
        Self { state: Mutex::new(State { last: None, held_back: 0, subjects: Vec::new() }) }
    }

    /// Asks whether the line may be logged now. If so, returns how many were suppressed since the last one.
    pub fn due(&self) -> Option<u64> {
        self.due_at(Instant::now())
    }

    /// Like [`Self::due`], but with a separate limit for each `subject`. Unauthenticated peers must not be able to vary
    /// the subject, or they could flood the log.
    pub fn due_about(&self, subject: impl Hash) -> Option<u64> {
        let (subject, now) = (BuildHasherDefault::<DefaultHasher>::default().hash_one(subject), Instant::now());
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.subjects.retain(|(_, at)| now - *at < INTERVAL);
        if state.subjects.iter().any(|(recent, _)| *recent == subject) {
            state.held_back += 1;
            return None;
        }
        if state.subjects.len() == SUBJECTS_MAX {
            state.subjects.remove(0);
        }
        state.subjects.push((subject, now));
        Some(std::mem::take(&mut state.held_back))
    }

    /// Runs the future `lasting`, and calls `write` to log a state that holds while it runs, such as "the link is up".
    /// If the rate limit forbids the line now, it is written later, so that the log does not end on an outdated state.
    /// It is left out only if `lasting` ends first.
    pub async fn during<T>(&self, lasting: impl Future<Output = T>, write: impl FnOnce(u64)) -> T {
        let writing = async {
            let mut waits = 0;
            let held_back = loop {
                if let Some(held_back) = self.due() {
                    break held_back;
                }
                waits += 1;
                sleep(INTERVAL).await;
            };
            write(held_back.saturating_sub(waits));
            std::future::pending::<T>().await
        };
        tokio::select! {
            biased;
            ended = writing => ended,
            ended = lasting => ended,
        }
    }

    fn due_at(&self, now: Instant) -> Option<u64> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.last.is_some_and(|last| now - last < INTERVAL) {
            state.held_back += 1;
            return None;
        }
        state.last = Some(now);
        Some(std::mem::take(&mut state.held_back))
    }
}

const INTERVAL: Duration = Duration::from_secs(10);

/// The most subjects for which [`LogPace::due_about`] keeps separate limits. Beyond that the oldest is forgotten: a
/// line too many is better than one that is lost.
const SUBJECTS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_per_interval() {
        let (pace, start) = (LogPace::default(), Instant::now());
        assert_eq!(pace.due_at(start), Some(0));
        assert_eq!((pace.due_at(start), pace.due_at(start)), (None, None));
        assert_eq!(pace.due_at(start + INTERVAL), Some(2));
        assert_eq!(pace.due_at(start + INTERVAL), None);
    }

    #[test]
    fn a_place_that_is_given_a_pace_goes_by_that_alone() {
        let paces = [LogPace::new(), LogPace::new()];
        for pace in [&paces[0], &paces[0], &paces[1]] {
            crate::paced!(pace, trace!("a line"));
        }
        let later = Instant::now() + INTERVAL;
        assert_eq!(paces.map(|pace| pace.due_at(later)), [Some(1), Some(0)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_line_that_is_held_back_is_written_later_if_it_still_holds() {
        let (pace, mut written) = (LogPace::default(), Vec::new());
        for (state, lasts) in [("first", INTERVAL / 10), ("brief", INTERVAL / 10), ("lasting", INTERVAL * 3)] {
            pace.during(sleep(lasts), |held_back| written.push((state, held_back))).await;
        }
        assert_eq!(written, [("first", 0), ("lasting", 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_subject_that_is_repeated_waits() {
        let pace = LogPace::new();
        let due = |subject: u64| pace.due_about(subject);
        assert_eq!([2, 2, 1, 2, 1].map(due), [Some(0), None, Some(1), None, None]);
        sleep(INTERVAL).await;
        assert_eq!([2, 1, 2].map(due), [Some(2), Some(0), None]);
        assert!((3..100).all(|subject| due(subject).is_some()));
    }
}
