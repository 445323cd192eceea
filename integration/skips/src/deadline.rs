//! Deadlines for child processes, which the standard library awaits for ever.

use std::io;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Runs a command with a deadline.
pub trait InTime {
    /// Like `output`, but the test fails if the program does not end.
    fn output_in_time(&mut self) -> io::Result<Output> {
        self.answer_in_time(Stdio::null())
    }

    /// The same with this standard input.
    fn answer_in_time(&mut self, input: Stdio) -> io::Result<Output>;

    /// Like `status`, but the test fails if the program does not end.
    fn status_in_time(&mut self) -> io::Result<ExitStatus>;
}

impl InTime for Command {
    fn answer_in_time(&mut self, input: Stdio) -> io::Result<Output> {
        let child = self.stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let (_watchdog, (sender, output)) = (Watchdog::of(&child), mpsc::channel());
        // A shell's children may hold the pipes after it is killed.
        thread::spawn(move || drop(sender.send(child.wait_with_output())));
        output.recv_timeout(2 * LIMIT).unwrap_or_else(|_| panic!("the output of {self:?} does not end"))
    }

    fn status_in_time(&mut self) -> io::Result<ExitStatus> {
        let mut child = self.spawn()?;
        let _watchdog = Watchdog::of(&child);
        child.wait()
    }
}

/// Kills a process unless it is dropped in time, and then fails the test. That ends all waits for the process.
pub struct Watchdog(Option<(Sender<()>, JoinHandle<bool>)>);

impl Watchdog {
    /// Begins to count.
    pub fn of(child: &Child) -> Self {
        let (pid, (alive, dropped)) = (Pid::from_raw(child.id() as i32), mpsc::channel());
        let watching = thread::spawn(move || {
            dropped.recv_timeout(LIMIT) == Err(RecvTimeoutError::Timeout) && kill(pid, Signal::SIGKILL).is_ok()
        });
        Self(Some((alive, watching)))
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        let Some((alive, watching)) = self.0.take() else { return };
        drop(alive);
        let has_killed = matches!(watching.join(), Ok(true));
        assert!(!has_killed || thread::panicking(), "a process was killed, since it hung for {LIMIT:?}");
    }
}

/// Enough for a benchmark on a machine that stalls.
const LIMIT: Duration = Duration::from_secs(600);
