//! The lock that serialises all changes of a node's channels and groups, and records what its holder is doing.
//!
//! Work that waits for a disk or a token under it holds up the changes of all channels. Nobody gets the lock without
//! naming the work, so the node can always say what they wait for.

pub(crate) mod deadline;

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use channel_life::life::Life;
use fabric_proto::ChannelId;
use mod_smart::GroupId;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, sleep};

use crate::runtime::begin_start_step;

#[derive(Debug)]
pub(crate) struct LifeLock<T = Life> {
    life: Arc<Mutex<T>>,
    current: Arc<ArcSwapOption<Begun>>,
}

/// The guard of the lock on the node's changes. Dropping it releases the lock.
pub(crate) struct Held<T = Life> {
    life: OwnedMutexGuard<T>,
    current: Arc<ArcSwapOption<Begun>>,
}

/// What is done under the lock, in words for the operator such as `opening its ledger`.
#[derive(Debug)]
pub(crate) enum Work {
    Channel(ChannelId, &'static str),
    Group(GroupId, &'static str),
    Node(&'static str),
}

#[derive(Debug)]
struct Begun {
    work: Work,
    at: Instant,
}

impl<T> LifeLock<T> {
    pub(crate) fn new(life: T) -> Self {
        Self { life: Arc::new(Mutex::new(life)), current: Arc::default() }
    }

    pub(crate) async fn hold(&self, work: Work) -> Held<T> {
        let held = Held { life: Arc::clone(&self.life).lock_owned().await, current: Arc::clone(&self.current) };
        held.begin(work);
        held
    }

    /// Describes what the lock's holder is doing, and for how long it has done so.
    pub(crate) fn work(&self) -> Option<String> {
        self.current.load_full().map(|begun| begun.to_string())
    }

    /// A warning with the consequence and the remedy, if the holder's work has lasted too long.
    pub(crate) fn hold_up(&self) -> Option<String> {
        self.overdue().map(|begun| begun.warning())
    }

    fn overdue(&self) -> Option<Arc<Begun>> {
        self.current.load_full().filter(|begun| begun.at.elapsed() >= WORK_TIME_MAX)
    }
}

/// Logs a warning when one operation holds the lock on changes for too long, and again when it ends. Runs until the
/// lock is dropped.
pub(crate) async fn log_hold_ups(lock: Weak<LifeLock>) {
    let mut logged = None;
    while let Some(overdue) = lock.upgrade().map(|lock| lock.overdue()) {
        let began = overdue.as_ref().map(|begun| begun.at);
        if began != logged {
            match overdue {
                Some(begun) => tracing::warn!("{}", begun.warning()),
                None => tracing::info!("joins, removals and moves go on"),
            }
        }
        logged = began;
        sleep(Duration::from_secs(1)).await;
    }
}

impl<T> Held<T> {
    /// Records that the lock's holder has begun other work, and restarts the timing.
    pub(crate) fn begin(&self, work: Work) {
        begin_start_step(&work);
        self.current.store(Some(Arc::new(Begun { work, at: Instant::now() })));
    }
}

impl<T> Drop for Held<T> {
    fn drop(&mut self) {
        self.current.store(None);
    }
}

impl<T> Deref for Held<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.life
    }
}

impl<T> DerefMut for Held<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.life
    }
}

impl Begun {
    fn warning(&self) -> String {
        format!("{self}, and all joins, removals and moves of this node wait for that: {REMEDY}")
    }
}

impl fmt::Display for Begun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has taken {} s so far", self.work, self.at.elapsed().as_secs())
    }
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Channel(id, what) => write!(f, "channel {id}: {what}"),
            Self::Group(group, what) => write!(f, "group {group}: {what}"),
            Self::Node(what) => f.write_str(what),
        }
    }
}

pub(crate) const REMEDY: &str = "see whether a disk hangs or the token fails, and correct that";

const WORK_TIME_MAX: Duration = Duration::from_secs(20);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_work_that_lasts_too_long_is_a_hold_up_and_only_until_it_ends() {
        let lock = LifeLock::new(());
        let held = lock.hold(Work::Node("looking")).await;
        sleep(WORK_TIME_MAX / 2).await;
        held.begin(Work::Channel(ChannelId::new("ch").unwrap(), "reading"));
        sleep(WORK_TIME_MAX / 2).await;
        assert_eq!(lock.hold_up(), None);
        sleep(WORK_TIME_MAX / 2).await;
        assert!(lock.hold_up().unwrap().starts_with("channel ch: reading has taken 20 s so far"));
        drop(held);
        assert_eq!(lock.work(), None);
    }
}
