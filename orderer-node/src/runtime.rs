//! The runtime of the process of a node or frontend, and the watch over its start, its end and its commands.
//!
//! A start may wait for a disk or a token at any point, and no endpoint answers before it is over. So it runs in a task
//! of its own, while its caller hears signals and logs the step that it has come to.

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
/// Awaiting such tasks instead would tie the stop to a disk that may hang.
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

/// Runs a start, and logs its step for as long as it lasts too long. Dropping this gives the start up.
pub(crate) async fn watch_start<T: Send + 'static>(start: impl Future<Output = T> + Send + 'static) -> T {
    // A program that embeds a node ends the runtime itself.
    hush_late_timers();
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
