//! The signals that ask a node or `dev` to stop in order.

use anyhow::Context as _;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// What a program does when the terminal closes that it was started from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Terminal {
    /// Stop in order.
    EndWith,
    /// Keeps the inherited behaviour: a parent that ignores the signal wants the program to stay.
    Outlive,
}

/// From when this exists, no signal that means "stop" ends the process by itself.
#[derive(Debug)]
pub struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    hang_up: Option<Signal>,
}

impl StopSignals {
    /// Begins to listen. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// The system does not let this process listen.
    pub fn hear(terminal: Terminal) -> anyhow::Result<Self> {
        let hear = |kind| signal(kind).context("cannot listen for signals");
        let hang_up = match terminal {
            Terminal::EndWith => Some(hear(SignalKind::hangup())?),
            Terminal::Outlive => None,
        };
        Ok(Self { interrupt: hear(SignalKind::interrupt())?, terminate: hear(SignalKind::terminate())?, hang_up })
    }

    /// Waits for one, and names it.
    pub async fn next(&mut self) -> &'static str {
        let hang_up = async {
            match &mut self.hang_up {
                Some(signal) => signal.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
            _ = hang_up => "SIGHUP",
        }
    }
}

/// Keeps signals that a Go program ignores from ending this process, for good. A write beyond the file size limit then
/// fails as on a full disk. Must be called inside a tokio runtime.
///
/// Without a terminal it ignores SIGHUP too. Hooks send that to ask for a reload, and systemd takes it for a clean end.
///
/// # Errors
/// The system does not let this process listen.
pub fn ignore_other_signals() -> anyhow::Result<()> {
    replica_host::log::stray_signals::ignore().context("cannot listen for signals")
}
