//! The runtime of the process of a node or frontend, and the watch over its start, its end and its commands.
//!
//! A start may wait for a disk or a token at any point, and no endpoint answers before it is over. So it runs in a task
//! of its own, while its caller hears signals and logs the step that it has come to.

use std::fmt::Display;
use std::io::Write as _;
use std::panic::{set_hook, take_hook};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use replica_host::disk;
use replica_host::replica::disk_thread;
use tokio::sync::{RwLock, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tracing::instrument::{Instrument as _, WithSubscriber as _};

use crate::tasks::{aside, spawn};

/// Runs a program to its end. Blocking work gets only a while longer, because no supervisor restarts a process that has
/// stopped serving and waits for a mount that hangs.
///
/// # Errors
/// That of `program`, or the system gives no threads.
pub fn block_on(program: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let outcome = runtime.block_on(program);
    let ended = Instant::now();
    // A start that was given up goes on until it next waits, and would take the loss of the runtime for a fault.
    runtime.block_on(async { drop(timeout(BLOCKING_WORK_MAX, STARTS.write()).await) });
    hush_late_timers();
    runtime.shutdown_timeout(BLOCKING_WORK_MAX.saturating_sub(ended.elapsed()));
    if ended.elapsed() >= BLOCKING_WORK_MAX {
        let (seconds, disk) = (BLOCKING_WORK_MAX.as_secs(), disk_wait(BLOCKING_WORK_MAX));
        tracing::warn!(
            disk,
            "work on a disk or a token has not ended within {seconds} s, so the process ends without it"
        );
    }
    disk_thread::wait_for_all(BLOCKING_WORK_MAX.saturating_sub(ended.elapsed()));
    outcome
}

/// A task that has given up its worker to wait for a disk or a lock can outlive the runtime's timers. Tokio panics when
/// it next waits for one. That only ends the task, as the shutdown is meant to, so it must not be logged as a bug.
fn hush_late_timers() {
    let report = take_hook();
    set_hook(Box::new(move |panic| {
        if !panic.to_string().contains("A Tokio 1.x context was found, but it is being shutdown") {
            report(panic);
        }
    }));
}

/// Runs a start, and logs its step for as long as it lasts too long. Dropping this gives the start up.
pub(crate) async fn watch_start<T: Send + 'static>(start: impl Future<Output = T> + Send + 'static) -> T {
    let began = Instant::now();
    let (sender, step) = watch::channel(("looking at the data folder".to_owned(), began));
    // A program that embeds several nodes tells their lines apart by its span or its subscriber.
    let start = aside(start).in_current_span();
    let start = async move {
        let _starting = STARTS.read().await;
        start.await
    };
    let mut task = AbortOnDropHandle::new(spawn(STEP.scope(sender, start.with_current_subscriber())));
    loop {
        match timeout(START_LOG_INTERVAL, &mut task).await {
            Ok(Ok(started)) => return started,
            Ok(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is ending.
            Ok(Err(_)) => return std::future::pending().await,
            Err(_) => {
                let (what, since) = step.borrow().clone();
                tracing::warn!(
                    disk = disk_wait(START_LOG_INTERVAL / 2),
                    "still starting after {} s: {what} has taken {} s so far",
                    began.elapsed().as_secs(),
                    since.elapsed().as_secs()
                );
            }
        }
    }
}

/// Names what the start does from now on, such as `loading the keys`. Does nothing in any other task.
pub(crate) fn begin_start_step(what: impl Display) {
    _ = STEP.try_with(|step| drop(step.send_replace((what.to_string(), Instant::now()))));
}

/// Names the file for which this process has waited at least so long.
pub(crate) fn disk_wait(at_least: Duration) -> Option<String> {
    let ((operation, path), lasted) = disk::longest_wait().filter(|(_, lasted)| *lasted >= at_least)?;
    Some(format!("the disk has taken {} s so far to {operation} {}: check it", lasted.as_secs(), path.display()))
}

/// Tells the user of a command which file it hangs on, until the result is dropped. A command has no log.
#[must_use]
pub(crate) fn watch_command() -> mpsc::Sender<()> {
    let (watching, ended) = mpsc::channel::<()>();
    let watch = move || {
        while ended.recv_timeout(COMMAND_LOG_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            if let Some(wait) = disk_wait(COMMAND_LOG_INTERVAL / 2) {
                let _ = writeln!(std::io::stderr(), "WARNING: {wait}");
            }
        }
    };
    // The command works without the thread too.
    drop(std::thread::Builder::new().name("disk-watch".to_owned()).spawn(watch));
    watching
}

tokio::task_local! {
    /// What the start does, and since when.
    static STEP: watch::Sender<(String, Instant)>;
}

/// Each start holds it shared.
static STARTS: RwLock<()> = RwLock::const_new(());

const BLOCKING_WORK_MAX: Duration = Duration::from_secs(10);

const START_LOG_INTERVAL: Duration = Duration::from_secs(20);

const COMMAND_LOG_INTERVAL: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::sync::atomic::{AtomicBool, Ordering};

    use futures::FutureExt as _;
    use tracing::instrument::{Instrument, WithSubscriber};

    use super::{Duration, RecvTimeoutError, aside, block_on, mpsc, set_hook, spawn, take_hook};

    #[test]
    fn a_task_that_waits_for_a_disk_while_the_program_ends_is_reported_as_no_panic() {
        static IS_REPORTED: AtomicBool = AtomicBool::new(false);
        // Other tests share the hook.
        thread_local!(static IS_LATE: Cell<bool> = const { Cell::new(false) });
        let report = take_hook();
        set_hook(Box::new(move |panic| {
            IS_REPORTED.fetch_or(IS_LATE.get(), Ordering::SeqCst);
            report(panic);
        }));
        let ((began, has_begun), (alive, has_ended)) = (tokio::sync::oneshot::channel(), mpsc::channel::<()>());
        let late = async move {
            let _alive = alive;
            IS_LATE.set(began.send(()).is_ok());
            while tokio::time::sleep(Duration::from_secs(600)).now_or_never().is_none() {
                std::thread::sleep(Duration::from_millis(1));
            }
        };
        let ended = block_on(async {
            drop(spawn(aside(late)));
            Ok(has_begun.await?)
        });
        assert!(ended.is_ok());
        assert_eq!(has_ended.recv_timeout(Duration::from_secs(60)), Err(RecvTimeoutError::Disconnected));
        assert!(!IS_REPORTED.load(Ordering::SeqCst));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_start_logs_to_the_subscriber_and_in_the_span_of_its_caller() {
        let caller = async {
            let start = super::watch_start(async { tracing::Span::current().metadata().map(tracing::Metadata::name) });
            Instrument::instrument(start, tracing::info_span!("embedded")).await
        };
        assert_eq!(WithSubscriber::with_subscriber(caller, tracing_subscriber::registry()).await, Some("embedded"));
    }
}
