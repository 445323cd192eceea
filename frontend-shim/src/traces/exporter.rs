//! The thread that sends finished traces to the collector, one request at a time.
//!
//! The SDK's batch processor does not fit: it bounds its queue in spans and not in bytes, splits a trace between
//! requests, and does not report what it drops.

use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{io, thread};

use replica_host::log::pace::LogPace;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::collector::Client;
use super::spans;
use super::tracer::Tracer;

/// Ends the exporter when it is dropped, and waits a moment for the last traces to leave.
#[derive(Debug)]
pub(crate) struct ExporterGuard {
    closed: CancellationToken,
    /// A channel that disconnects when the exporter's thread has ended. The lock only makes the guard `Sync`.
    ended: std::sync::Mutex<mpsc::Receiver<()>>,
}

impl Drop for ExporterGuard {
    fn drop(&mut self) {
        self.closed.cancel();
        let _ = self.ended.get_mut().map(|ended| ended.recv_timeout(CLOSE_TIME_MAX));
    }
}

/// Starts the exporter's thread. It has its own runtime, so it takes no time from ordering's tasks, and outlasts the
/// runtime of the process.
pub(super) fn start(tracer: Tracer, client: Client) -> io::Result<ExporterGuard> {
    let ((running, ended), closed) = (mpsc::channel(), tracer.closed().clone());
    let exporter = Exporter { tracer, client, pace: LogPace::default() };
    thread::Builder::new().name("traces".into()).spawn(move || {
        let _running = running;
        match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                runtime.block_on(exporter.run());
                // Do not wait for blocking tasks: a DNS lookup may still be running.
                runtime.shutdown_background();
            }
            Err(error) => exporter.on_failure(error.to_string()),
        }
    })?;
    Ok(ExporterGuard { closed, ended: ended.into() })
}

struct Exporter {
    tracer: Tracer,
    client: Client,
    pace: LogPace,
}

impl Exporter {
    async fn run(&self) {
        let closed = self.tracer.closed().clone();
        while closed.run_until_cancelled(sleep(INTERVAL)).await.is_some() {
            self.export_finished().await;
        }
        self.tracer.table().finish_all();
        let _ = timeout(CLOSE_TIME_MAX, self.export_finished()).await;
    }

    /// Exports finished traces, and goes on while full batches wait and the collector takes them.
    async fn export_finished(&self) {
        let mut expire_due = Instant::now();
        loop {
            let now = Instant::now();
            if now >= expire_due {
                self.tracer.table().expire(now);
                expire_due = now + INTERVAL;
            }
            let traces = self.tracer.table().take_finished(BATCH_TRACES_MAX);
            let spans: Vec<_> = traces.iter().flat_map(|trace| spans::of(trace)).collect();
            let count = spans.len() as u64;
            if count == 0 {
                return;
            }
            match self.client.export(spans).await {
                Ok(rejected) => {
                    let (rejected, mut counts) = (rejected.min(count), self.tracer.counts());
                    counts.exported += count - rejected;
                    counts.dropped += rejected;
                    counts.failure = None;
                }
                Err(error) => {
                    self.tracer.counts().dropped += count;
                    return self.on_failure(format!("{}: {error:#}", self.client.address));
                }
            }
            if traces.len() < BATCH_TRACES_MAX {
                return;
            }
        }
    }

    fn on_failure(&self, why: String) {
        if self.pace.due().is_some() {
            tracing::warn!("traces cannot be exported: {why}");
        }
        self.tracer.counts().failure = Some(why);
    }
}

const INTERVAL: Duration = Duration::from_millis(500);
/// The most traces in one export. With the longest channel names and transaction ids, such a request has 2.2 MiB, and
/// gRPC servers take 4 MiB by default.
const BATCH_TRACES_MAX: usize = 256;
/// How long closing waits for the last export. A collector that hangs must not keep the process from ending.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(1);
