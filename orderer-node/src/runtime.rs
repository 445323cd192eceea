//! The async runtime of a node or frontend process, and the logging of a start, stop or command that takes too long.
//!
//! A start may wait for a disk or a token at any point, and no endpoint answers before it is over. So the start runs in
//! its own task, while the caller handles signals and logs the current step.

pub(crate) mod hangs;

use std::fmt::Display;
use std::io::Write as _;
use std::panic::{set_hook, take_hook};
use std::sync::Once;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use replica_host::disk;
use replica_host::replica::disk_thread;
use tokio::sync::{RwLock, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tracing::instrument::{Instrument as _, WithSubscriber as _};

use crate::tasks::{aside, spawn};

/// Runs `program` to its end on a new tokio runtime. Unfinished blocking work then gets only a limited time. Otherwise
/// a hung mount would keep a process alive that has stopped serving, and no supervisor would restart it.
///
/// # Errors
/// `program` fails, or the runtime's threads cannot be started.
pub fn block_on(program: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let outcome = runtime.block_on(program);
    let ended = Instant::now();
    // Wait for any node start that was cancelled. It runs on until its next await, and would report the shutdown of the
    // runtime as a fault.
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

/// Wraps the panic hook to hide one harmless panic. A task that has given up its worker to wait for a disk or a lock
/// can outlive the runtime's timers, and Tokio panics when the task next waits for a timer. The panic only ends the
/// task, as the shutdown intends, so it must not be logged as a bug. Awaiting such tasks instead would tie the stop to
/// a disk that may hang.
fn hush_late_timers() {
    const LATE: &str = "A Tokio 1.x context was found, but it is being shutdown";
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let report = take_hook();
        set_hook(Box::new(move |panic| {
            if tokio::task::try_id().is_none() || !panic.to_string().contains(LATE) {
                report(panic);
            }
        }));
    });
}

/// Runs `start` in its own task, and logs its current step periodically if it takes long. Dropping the future cancels
/// the start.
pub(crate) async fn watch_start<T: Send + 'static>(start: impl Future<Output = T> + Send + 'static) -> T {
    // `block_on` installs this panic hook too, but a program that embeds a node does not use `block_on` and ends the
    // runtime itself.
    hush_late_timers();
    let began = Instant::now();
    let (sender, step) = watch::channel(("looking at the data folder".to_owned(), began));
    // Keep the caller's span and subscriber, by which a program that embeds several nodes tells their log lines apart.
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
            // The task was cancelled, because the runtime is shutting down.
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

/// Names the step that the node's start is beginning, such as `loading the keys`, for the warning about a slow start.
/// Does nothing outside the task of [`watch_start`].
pub(crate) fn begin_start_step(what: impl Display) {
    _ = STEP.try_with(|step| drop(step.send_replace((what.to_string(), Instant::now()))));
}

/// Describes this process's longest pending disk operation, if it has lasted `at_least`.
pub(crate) fn disk_wait(at_least: Duration) -> Option<String> {
    let ((operation, path), lasted) = disk::longest_wait().filter(|(_, lasted)| *lasted >= at_least)?;
    Some(format!("the disk has taken {} s so far to {operation} {}: check it", lasted.as_secs(), path.display()))
}

/// Starts a thread that warns on stderr when an operator's command hangs on a file, since a command has no log. The
/// thread ends when the result is dropped.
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
    // Ignore a failure to spawn the thread: the command works without it.
    drop(std::thread::Builder::new().name("disk-watch".to_owned()).spawn(watch));
    watching
}

tokio::task_local! {
    /// The start's current step, and when that step began.
    static STEP: watch::Sender<(String, Instant)>;
}

/// Each node start in progress holds a read lock, so that the shutdown can wait for all starts by taking the write
/// lock.
static STARTS: RwLock<()> = RwLock::const_new(());

const BLOCKING_WORK_MAX: Duration = Duration::from_secs(10);

const START_LOG_INTERVAL: Duration = Duration::from_secs(20);

const COMMAND_LOG_INTERVAL: Duration = Duration::from_secs(10);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::process::Command;
    use std::sync::{Arc, Barrier};

    use futures::FutureExt as _;
    use skips::deadline::InTime as _;
    use tokio::runtime::{Handle, Runtime};
    use tokio::sync::oneshot;
    use tracing::instrument::{Instrument, WithSubscriber};

    use super::{Duration, RecvTimeoutError, aside, block_on, mpsc, spawn, watch_start};

    const DEADLINE: Duration = Duration::from_secs(60);

    /// Waits for a disk until the runtime's timers have gone, and then for one of them.
    async fn outlive_the_timers(began: oneshot::Sender<()>, _alive: mpsc::Sender<()>) {
        // A runtime that ends does not start the thread that was to take over this task's worker. Its timers then stay
        // until this task ends. So the runtime may end only when each worker has a thread.
        let workers = Handle::current().metrics().num_workers();
        let all_run = Arc::new(Barrier::new(workers + 1));
        for all_run in std::iter::repeat_n(Arc::clone(&all_run), workers) {
            drop(spawn(async move { all_run.wait() }));
        }
        all_run.wait();
        began.send(()).unwrap();
        while tokio::time::sleep(Duration::from_secs(600)).now_or_never().is_none() {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// The stderr of `program`, which runs in a process of its own because all tests share the panic hook.
    fn stderr_of(program: fn()) -> String {
        const IS_CHILD: &str = "TEST_IS_CHILD";
        if std::env::var_os(IS_CHILD).is_some() {
            program();
            std::process::exit(0);
        }
        let test = std::thread::current().name().unwrap().to_owned();
        let mut child = Command::new(std::env::current_exe().unwrap());
        let output = child.args([&test, "--exact", "--nocapture"]).env(IS_CHILD, "1").output_in_time().unwrap();
        let (stdout, stderr) = (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
        assert!(output.status.success() && stdout.contains("running 1 test"), "{stdout}{stderr}");
        stderr
    }

    #[test]
    fn a_task_that_waits_for_a_disk_while_the_program_ends_is_reported_as_no_panic() {
        let stderr = stderr_of(|| {
            let ((began, has_begun), (alive, has_ended)) = (oneshot::channel(), mpsc::channel());
            let program = async {
                drop(spawn(aside(outlive_the_timers(began, alive))));
                Ok(has_begun.await?)
            };
            block_on(program).unwrap();
            assert_eq!(has_ended.recv_timeout(DEADLINE), Err(RecvTimeoutError::Disconnected));
        });
        assert_eq!(stderr, "");
    }

    #[test]
    fn a_task_that_waits_for_a_disk_while_an_embedding_runtime_ends_is_reported_as_no_panic() {
        let stderr = stderr_of(|| {
            let ((began, has_begun), (alive, has_ended)) = (oneshot::channel(), mpsc::channel());
            let runtime = Runtime::new().unwrap();
            runtime.block_on(async {
                watch_start(async { drop(spawn(aside(outlive_the_timers(began, alive)))) }).await;
                has_begun.await.unwrap();
            });
            runtime.shutdown_timeout(DEADLINE);
            assert_eq!(has_ended.recv_timeout(DEADLINE), Err(RecvTimeoutError::Disconnected));
        });
        assert_eq!(stderr, "");
    }

    #[test]
    fn a_timer_of_an_ended_runtime_is_still_reported_outside_any_task() {
        let stderr = stderr_of(|| {
            let runtime = Runtime::new().unwrap();
            runtime.block_on(watch_start(async {}));
            let handle = runtime.handle().clone();
            drop(runtime);
            let mistake = move || handle.block_on(async { tokio::time::sleep(DEADLINE).await });
            assert!(std::thread::spawn(mistake).join().is_err());
        });
        assert!(stderr.contains("it is being shutdown"), "{stderr}");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_start_logs_to_the_subscriber_and_in_the_span_of_its_caller() {
        let caller = async {
            let start = watch_start(async { tracing::Span::current().metadata().map(tracing::Metadata::name) });
            Instrument::instrument(start, tracing::info_span!("embedded")).await
        };
        assert_eq!(WithSubscriber::with_subscriber(caller, tracing_subscriber::registry()).await, Some("embedded"));
    }
}
