//! Bounds the wait for a change that an administrator has asked for.
//!
//! All changes of a node take turns, and one that waits for a disk or a token cannot be broken off.

use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::life_lock::{Held, LifeLock, REMEDY, Work};

/// How long the caller of a change waits.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Deadline {
    Never,
    /// The deadline counts from this time, when a request came whose sender waits for the answer.
    AfterRequestAt(Instant),
}

impl Deadline {
    /// Takes the lock on the node's changes. A change that does not get it in time is dropped, so that it cannot take
    /// effect hours later.
    pub(crate) async fn lock<T>(self, life: &LifeLock<T>, work: Work) -> Result<Held<T>, String> {
        self.wait(TURN_WAIT_MAX, life.hold(work)).await.ok_or_else(|| {
            let (seconds, advice) = (TURN_WAIT_MAX.as_secs(), advice(life));
            format!("other changes have kept this node busy for {seconds} s, so this one was not begun; {advice}. Then try again")
        })
    }

    /// Waits for a change to finish. After the deadline the change goes on, so that nothing is left half done, and the
    /// error tells the operator to `look` for its outcome.
    pub(crate) async fn outcome<T, L>(
        self,
        life: &LifeLock<L>,
        change: JoinHandle<T>,
        look: &str,
    ) -> Result<T, String> {
        let ended = self.wait(OUTCOME_WAIT_MAX, change).await.ok_or_else(|| {
            let (seconds, advice) = (OUTCOME_WAIT_MAX.as_secs(), advice(life));
            format!("it is not finished after {seconds} s, and goes on; {advice}. {look} to see the outcome")
        })?;
        ended.map_err(|error| error.to_string())
    }

    async fn wait<T>(self, limit: Duration, awaited: impl Future<Output = T>) -> Option<T> {
        match self {
            Self::Never => Some(awaited.await),
            Self::AfterRequestAt(asked) => timeout_at(asked + limit, awaited).await.ok(),
        }
    }
}

fn advice<T>(life: &LifeLock<T>) -> String {
    life.work().map_or_else(|| REMEDY.to_owned(), |work| format!("{work}: {REMEDY}"))
}

/// How long a request waits for the lock on changes. It is long, because a healthy node may replay a group's journal
/// while it holds the lock.
const TURN_WAIT_MAX: Duration = Duration::from_secs(90);

/// How long a request waits for its change to finish. It is shorter than the HTTP server's timeout, so the caller
/// learns the cause.
const OUTCOME_WAIT_MAX: Duration = Duration::from_secs(100);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use tokio::time::sleep;

    use super::*;
    use crate::http_server::HttpLimits;
    use crate::tasks::spawn;

    /// Counts a change that takes so long once it has the turn.
    async fn change(deadline: Deadline, changes: &Arc<LifeLock<u32>>, takes: Duration) -> Result<(), String> {
        let shared = Arc::clone(changes);
        let changing = spawn(async move {
            let mut count = deadline.lock(&shared, Work::Node("counting")).await?;
            sleep(takes).await;
            *count += 1;
            Ok::<(), String>(())
        });
        deadline.outcome(changes, changing, "Count").await?
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_that_hangs_is_answered_and_goes_on_and_one_behind_it_is_refused_for_good() {
        let (changes, limits) = (Arc::new(LifeLock::new(0)), HttpLimits::default());
        for answer in ["goes on", "was not begun"] {
            let asked = Instant::now();
            let why = change(Deadline::AfterRequestAt(asked), &changes, HANG).await.unwrap_err();
            assert!(why.contains(answer) && why.contains("counting has taken"), "{why}");
            assert!(limits.read_time_max + asked.elapsed() < limits.write_time_max);
        }
        assert_eq!(*changes.hold(Work::Node("reading")).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_without_a_limit_outwaits_a_hang() {
        let changes = Arc::new(LifeLock::new(0));
        change(Deadline::AfterRequestAt(Instant::now()), &changes, HANG).await.unwrap_err();
        change(Deadline::Never, &changes, HANG).await.unwrap();
        assert_eq!(*changes.hold(Work::Node("reading")).await, 2);
    }

    const HANG: Duration = Duration::from_secs(3600);
}
