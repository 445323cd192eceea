//! Keeps signals that do not mean "stop", such as those of a hook that rotates logs, from ending a server.

use std::io;

use nix::sys::signal::Signal::{SIGALRM, SIGHUP, SIGIO, SIGUSR1, SIGUSR2, SIGVTALRM, SIGXCPU, SIGXFSZ};
use tokio::signal::unix::{SignalKind, signal};

/// Ignores signals such as SIGUSR1 for the life of the process, and SIGHUP too if there is no terminal. Must be called
/// inside a tokio runtime.
///
/// Installs handlers that do nothing, so a program that this one starts has the defaults again.
///
/// # Errors
/// A signal handler cannot be installed.
pub fn ignore() -> io::Result<()> {
    let hang_up = std::fs::File::open("/dev/tty").is_err().then_some(SIGHUP);
    for ignored in [SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGIO, SIGXCPU, SIGXFSZ].into_iter().chain(hang_up) {
        drop(signal(SignalKind::from_raw(ignored as i32))?);
    }
    Ok(())
}
