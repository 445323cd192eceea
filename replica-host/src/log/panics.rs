//! Counts the panics of the process, most of which it survives.
//!
//! Panics are caught in many places, and the runtime swallows those of detached tasks, so only a hook sees them all.
//! The hook belongs to the whole process: a program calls [`count`], and a library never replaces it.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::BTreeMap;
use std::panic::{PanicHookInfo, set_hook};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::output;

/// The panics so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Panics {
    /// How many panics occurred, caught or not.
    pub count: u64,
    /// File and line of the first panic. Its message is not kept, because it may quote what a client has sent.
    pub first_place: Option<String>,
}

/// Installs a panic hook that counts every panic, and prints those of one source line only once in ten seconds. Whoever
/// has found an input that panics could otherwise flood the log.
pub fn count() {
    HOOKED.call_once(|| {
        set_hook(Box::new(|info| {
            let place = info.location().map(|at| format!("{}:{}", at.file(), at.line())).unwrap_or_default();
            // Release the lock before printing, which may wait a moment.
            let is_due = panic_log().note(place, Instant::now());
            if is_due {
                print(info);
            }
        }));
    });
}

/// Prints a panic in the format of the standard hook. That hook itself would block for as long as nobody reads the
/// standard error.
fn print(info: &PanicHookInfo<'_>) {
    let (thread, trace) = (std::thread::current(), Backtrace::capture());
    let trace =
        if trace.status() == BacktraceStatus::Captured { format!("stack backtrace:\n{trace}") } else { String::new() };
    output::say(&format!("\nthread '{}' {info}\n{trace}", thread.name().unwrap_or("<unnamed>")));
}

/// The panics so far. `None` if the program has not called [`count`].
#[must_use]
pub fn so_far() -> Option<Panics> {
    HOOKED.is_completed().then(|| panic_log().panics.clone())
}

struct PanicLog {
    panics: Panics,
    /// When a panic was last printed, by source file and line. The size of the program bounds this map.
    printed: BTreeMap<String, Instant>,
}

impl PanicLog {
    const fn new() -> Self {
        Self { panics: Panics { count: 0, first_place: None }, printed: BTreeMap::new() }
    }

    /// Counts a panic, and returns whether to print it. Must not panic, because a panic in a hook aborts the process.
    fn note(&mut self, place: String, now: Instant) -> bool {
        self.panics.count = self.panics.count.saturating_add(1);
        self.panics.first_place.get_or_insert_with(|| place.clone());
        let is_due = self.printed.get(&place).is_none_or(|last| now.saturating_duration_since(*last) >= PRINT_INTERVAL);
        if is_due {
            self.printed.insert(place, now);
        }
        is_due
    }
}

fn panic_log() -> MutexGuard<'static, PanicLog> {
    static TALLY: Mutex<PanicLog> = Mutex::new(PanicLog::new());
    TALLY.lock().unwrap_or_else(PoisonError::into_inner)
}

static HOOKED: Once = Once::new();

const PRINT_INTERVAL: Duration = Duration::from_secs(10);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::process::{Command, Stdio};

    use super::*;

    /// Runs the test program again as a child, because a panic hook belongs to the whole process.
    #[test]
    fn a_panic_holds_up_no_thread_while_the_standard_error_is_not_read_and_is_printed_later() {
        const IS_CHILD: &str = "PANICS_IN_THIS_PROCESS";
        if std::env::var_os(IS_CHILD).is_some() {
            count();
            std::panic::catch_unwind(|| panic!("{}", "more than a pipe holds ".repeat(100_000))).unwrap_err();
            println!("the thread goes on");
            std::io::stdin().read_line(&mut String::new()).unwrap();
            return;
        }
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["a_panic_holds_up_no_thread", "--nocapture"]).env(IS_CHILD, "1");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let (said, log) = (BufReader::new(child.stdout.take().unwrap()), BufReader::new(child.stderr.take().unwrap()));
        let (sender, outcome) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let goes_on = said.lines().any(|line| line.unwrap().contains("the thread goes on"));
            sender.send(goes_on && log.lines().any(|line| line.unwrap().contains(concat!(" panicked at ", file!()))))
        });
        let outcome = outcome.recv_timeout(Duration::from_secs(120));
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(outcome, Ok(true));
    }

    #[test]
    fn a_flood_at_one_place_is_counted_whole_printed_once_per_interval_and_hides_no_other() {
        let (mut panic_log, start) = (PanicLog::new(), Instant::now());
        let mut note = |place: &str, seconds| panic_log.note(place.to_owned(), start + Duration::from_secs(seconds));
        let printed: Vec<u64> = (0..25).filter(|seconds| note("b.rs:7", *seconds)).collect();
        assert_eq!(printed, [0, 10, 20]);
        assert!(note("a.rs:1", 25));
        assert_eq!(panic_log.panics, Panics { count: 26, first_place: Some("b.rs:7".to_owned()) });
    }
}
