//! The queue and the thread of one audit log.
//!
//! Lines count against the queue's limit until they are written. So a disk that fails for a while loses nothing until
//! the queue is full, and the line that counts the lost entries stands where they would have stood.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, mem, thread};

use serde::{Deserialize, Serialize};

use super::entry::{Entry, EventSource};
use super::files::Files;

/// The state of one of the two logs. The section `audit` of the status lists both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditReport {
    /// The log's name: `administrators` or `others`.
    pub log: String,
    /// Entries written since the start.
    pub written: u64,
    /// Entries lost since the start.
    pub lost: u64,
    /// Why the log cannot be written now. `None` if the last write succeeded.
    pub failure: Option<String>,
}

impl AuditReport {
    /// The name of the section in the status.
    pub const SECTION: &str = "audit";
}

/// Queues the lines of one log for a thread that writes them, so that no caller waits for the disk. The thread ends
/// when the writer is closed or dropped.
#[derive(Debug)]
pub(super) struct Writer {
    name: &'static str,
    bytes_max: usize,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    lines: VecDeque<String>,
    /// The bytes that count against the queue's limit: those of the queued lines, plus those that the writer thread has
    /// taken but not written yet.
    bytes: usize,
    written: u64,
    lost: u64,
    /// How many audit entries were dropped and are not yet reported in the log by a `lost` line.
    unreported: u64,
    failure: Option<String>,
    is_closed: bool,
    has_ended: bool,
}

impl Writer {
    /// Starts the thread that writes the queued lines to `files`. It waits for `pause` after each write.
    pub(super) fn start(files: Files, bytes_max: usize, pause: Duration) -> io::Result<Self> {
        let writer = Self { name: files.name(), bytes_max, shared: Arc::default() };
        let shared = Arc::clone(&writer.shared);
        thread::Builder::new().name("audit".into()).spawn(move || shared.run(&files, pause))?;
        Ok(writer)
    }

    pub(super) fn push(&self, mut line: String) {
        line.shrink_to_fit();
        let mut queue = self.shared.lock();
        if queue.is_closed || queue.bytes + line.len() > self.bytes_max {
            queue.lost += 1;
            queue.unreported += 1;
        } else {
            queue.report_losses();
            queue.push(line);
        }
        self.shared.changed.notify_all();
    }

    pub(super) fn report(&self) -> AuditReport {
        let queue = self.shared.lock();
        AuditReport {
            log: self.name.to_owned(),
            written: queue.written,
            lost: queue.lost,
            failure: queue.failure.clone(),
        }
    }

    /// Takes no more lines, and waits until the deadline at most for the last ones to be written.
    pub(super) fn close(&self, deadline: Instant) {
        let mut queue = self.shared.lock();
        queue.is_closed = true;
        self.shared.changed.notify_all();
        let time = deadline.saturating_duration_since(Instant::now());
        drop(self.shared.changed.wait_timeout_while(queue, time, |queue| !queue.has_ended));
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.close(Instant::now());
    }
}

impl Shared {
    fn run(&self, files: &Files, pause: Duration) {
        loop {
            let is_idle = |queue: &mut Queue| queue.lines.is_empty() && queue.unreported == 0 && !queue.is_closed;
            let mut queue = self.changed.wait_while(self.lock(), is_idle).unwrap_or_else(PoisonError::into_inner);
            // Queue a `lost` line that counts the dropped entries, but not at each retry while the disk fails: the
            // queue would grow without bound.
            if queue.failure.is_none() || queue.lines.is_empty() || queue.is_closed {
                queue.report_losses();
            }
            let (lines, is_last) = (mem::take(&mut queue.lines), queue.is_closed);
            drop(queue);
            let is_written = lines.is_empty() || self.write(files, lines);
            let mut queue = self.lock();
            if is_last {
                queue.has_ended = true;
                return self.changed.notify_all();
            }
            let pause = if is_written { pause } else { RETRY_AFTER };
            drop(self.changed.wait_timeout_while(queue, pause, |queue| !queue.is_closed));
        }
    }

    /// Writes the lines, and returns whether all were written. The others go back to the front of the queue.
    fn write(&self, files: &Files, mut lines: VecDeque<String>) -> bool {
        let bytes_of = |lines: &VecDeque<String>| lines.iter().map(String::len).sum::<usize>();
        let (count, bytes) = (lines.len(), bytes_of(&lines));
        let failure = files.append(&mut lines).err().map(|error| error.to_string());
        let mut queue = self.lock();
        queue.written += (count - lines.len()) as u64;
        queue.bytes -= bytes - bytes_of(&lines);
        lines.append(&mut queue.lines);
        queue.lines = lines;
        let before = mem::replace(&mut queue.failure, failure.clone());
        drop(queue);
        match (&before, &failure) {
            (None, Some(error)) => tracing::error!(log = files.name(), %error, "the audit log cannot be written"),
            (Some(_), None) => tracing::info!(log = files.name(), "the audit log is written again"),
            _ => {}
        }
        failure.is_none()
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    fn push(&mut self, line: String) {
        self.bytes += line.len();
        self.lines.push_back(line);
    }

    fn report_losses(&mut self) {
        if self.unreported > 0 {
            let mut entry = Entry::new(EventSource::Process, "lost");
            entry.entries = Some(mem::take(&mut self.unreported));
            self.push(entry.line());
        }
    }
}

const RETRY_AFTER: Duration = Duration::from_millis(500);
