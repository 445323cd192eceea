//! The signals that ask a node or `dev` for an orderly shutdown.

use anyhow::Context as _;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// What a program does on SIGHUP, which it gets when its terminal closes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Terminal {
    /// Shut down in an orderly way.
    EndWith,
    /// Keep the inherited handling of SIGHUP: a parent that ignores the signal, such as `nohup`, wants the program to
    /// stay.
    Outlive,
}

/// Handlers for the signals that ask for a shutdown. Once they are installed, those signals do not kill the process,
/// and the caller must act on them.
#[derive(Debug)]
pub struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    hang_up: Option<Signal>,
}

impl StopSignals {
    /// Installs the signal handlers. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// The system refuses to install a handler.
    pub fn hear(terminal: Terminal) -> anyhow::Result<Self> {
        let hear = |kind| signal(kind).context("cannot listen for signals");
        let hang_up = match terminal {
            Terminal::EndWith => Some(hear(SignalKind::hangup())?),
            Terminal::Outlive => None,
        };
        Ok(Self { interrupt: hear(SignalKind::interrupt())?, terminate: hear(SignalKind::terminate())?, hang_up })
    }

    /// Waits for the next stop signal, and returns its name.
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

/// Ignores, for the life of the process, the signals that a Go program such as Fabric's orderer ignores. A write beyond
/// the file size limit then fails as on a full disk. Must be called inside a tokio runtime.
///
/// Without a terminal it ignores SIGHUP too. Hooks send that signal to ask for a reload, and systemd would take the
/// exit for a clean one.
///
/// # Errors
/// The system refuses to install a handler.
pub fn ignore_other_signals() -> anyhow::Result<()> {
    replica_host::log::stray_signals::ignore().context("cannot listen for signals")
}
