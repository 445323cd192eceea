//! A clock for tests that have both sockets and short timeouts.

use std::sync::mpsc;
use std::time::Duration;

/// While this lives, tokio's clock moves only by [`tokio::time::advance`], however long the machine stalls.
pub(crate) struct HeldClock {
    _holding: mpsc::Sender<()>,
}

impl HeldClock {
    pub(crate) fn hold() -> Self {
        tokio::time::pause();
        let (holding, released) = mpsc::channel();
        // A paused clock leaps to the next timer whenever all tasks wait for sockets, unless a blocking task runs. This
        // blocking task ends after a minute, so that the timeouts of a stuck test do fire.
        tokio::task::spawn_blocking(move || released.recv_timeout(Duration::from_secs(60)));
        Self { _holding: holding }
    }
}

impl Drop for HeldClock {
    fn drop(&mut self) {
        tokio::time::resume();
    }
}
