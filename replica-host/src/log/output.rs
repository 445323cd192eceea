//! Writes the log on a thread of its own, so that a reader that stalls does not stop the process.
//!
//! A container's log driver stalls when its collector is down, and that may be the collector of all nodes. Whoever logs
//! still waits for a reader that works, so no line is lost at a crash or an exit. `tracing-appender` cannot do that.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A writer to the standard error that does not block for long if nobody reads it. Each write must be a whole line.
#[must_use]
pub fn stderr() -> Box<dyn Write> {
    static OUTPUT: LazyLock<Option<Arc<Output>>> = LazyLock::new(|| Output::start(io::stderr(), WRITE_WAIT_MAX).ok());
    match OUTPUT.as_deref() {
        Some(output) => Box::new(output),
        None => Box::new(io::stderr()),
    }
}

/// A writer to the standard output that does not block for long if nobody reads it, for a program that shows its
/// progress there. It must be flushed before the process ends.
#[must_use]
pub fn stdout() -> Box<dyn Write> {
    static OUTPUT: LazyLock<Option<Arc<Output>>> = LazyLock::new(|| Output::start(io::stdout(), WRITE_WAIT_MAX).ok());
    match OUTPUT.as_deref() {
        Some(output) => Box::new(output),
        None => Box::new(io::stdout()),
    }
}

/// Writes plain text, not a log event, to the standard error, without blocking for long if nobody reads it.
pub fn say(text: &str) {
    drop(stderr().write_all(text.as_bytes()));
}

/// Writes the final message of a process, and waits only a limited time for a reader, so that the process can end. The
/// message may quote untrusted text, so every line but the first is indented.
pub fn finish(text: &str) {
    let text = super::printable::in_lines(text).split_inclusive('\n').collect::<Vec<_>>().join("  ");
    let mut output = stderr();
    drop(output.write_all(text.as_bytes()).and_then(|()| output.flush()));
}

struct Output {
    queue: Mutex<Queue>,
    changed: Condvar,
    write_wait_max: Duration,
}

#[derive(Default)]
struct Queue {
    bytes: Vec<u8>,
    /// How many lines were queued, how many of those are written, and how many found the queue full.
    queued: u64,
    written: u64,
    lost: u64,
    /// Whether a writer has timed out waiting since the queue was last empty. Writers do not wait while this is set.
    is_stalled: bool,
}

impl Output {
    fn start(sink: impl Write + Send + 'static, write_wait_max: Duration) -> io::Result<Arc<Self>> {
        let output = Arc::new(Self { queue: Mutex::default(), changed: Condvar::new(), write_wait_max });
        let draining = Arc::clone(&output);
        std::thread::Builder::new().name("log".to_owned()).spawn(move || draining.drain(sink))?;
        Ok(output)
    }

    fn drain(&self, mut sink: impl Write) {
        loop {
            let waiting = self.changed.wait_while(self.queue(), |queue| queue.written == queue.queued);
            let mut queue = waiting.unwrap_or_else(PoisonError::into_inner);
            let (bytes, queued, lost) =
                (std::mem::take(&mut queue.bytes), queue.queued, std::mem::take(&mut queue.lost));
            drop(queue);
            if lost > 0 {
                // Logging from the log's own thread cannot block here: the queue is still marked as stalled, so the
                // write does not wait for this thread.
                tracing::warn!(lost, "lines of the log were dropped, because standard error was not read");
            }
            // Ignore write errors: a reader that has gone is no reason to stop the process.
            drop(sink.write_all(&bytes).and_then(|()| sink.flush()));
            let mut queue = self.queue();
            queue.written = queued;
            queue.is_stalled &= queue.written < queue.queued;
            self.changed.notify_all();
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Write for &Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut queue = self.queue();
        if queue.is_stalled && queue.bytes.len() >= QUEUED_BYTES_MAX {
            queue.lost += 1;
            return Ok(line.len());
        }
        queue.bytes.extend_from_slice(line);
        queue.queued += 1;
        let number = queue.queued;
        self.changed.notify_all();
        let waiting =
            self.changed.wait_timeout_while(queue, self.write_wait_max, |it| it.written < number && !it.is_stalled);
        let (mut queue, waited) = waiting.unwrap_or_else(PoisonError::into_inner);
        queue.is_stalled |= waited.timed_out();
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        drop(self.changed.wait_timeout_while(self.queue(), FLUSH_TIME_MAX, |queue| queue.written < queue.queued));
        Ok(())
    }
}

const WRITE_WAIT_MAX: Duration = Duration::from_millis(500);

const FLUSH_TIME_MAX: Duration = Duration::from_secs(10);

const QUEUED_BYTES_MAX: usize = 4 << 20;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn a_line_is_written_when_its_call_returns() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let output = Output::start(file.reopen().unwrap(), Duration::from_secs(600)).unwrap();
        for count in 1..=100 {
            (&*output).write_all(b"a\n").unwrap();
            assert_eq!(file.as_file().metadata().unwrap().len(), 2 * count);
        }
    }

    #[test]
    fn a_reader_that_stalls_holds_nobody_up_and_later_gets_whole_lines_within_the_bound() {
        let (reader, sink) = io::pipe().unwrap();
        let (output, line) = (Output::start(sink, Duration::from_millis(10)).unwrap(), "x".repeat(999) + "\n");
        (0..20_000).for_each(|_| (&*output).write_all(line.as_bytes()).unwrap());
        let kept = output.queue().queued as usize;
        assert!((4_000..10_000).contains(&kept), "{kept}");
        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        assert!(lines.by_ref().take(kept).all(|read| read == line.trim_end()));
        (&*output).write_all(b"again\n").unwrap();
        assert_eq!(lines.next().unwrap(), "again");
    }
}
