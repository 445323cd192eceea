//! Paused time for tests that also wait for threads or sockets.

use std::time::Duration;

use tokio::task::spawn_blocking;

use crate::support::server::TIMEOUT;

/// Moves the running clock of a runtime with one thread forward.
pub async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

/// Runs `work` while the paused clock moves only by `advance`. An idle runtime would otherwise jump to its next timer,
/// which it does not while a blocking task runs.
pub async fn with_clock_held<T>(work: impl Future<Output = T>) -> T {
    let (_working, ended) = std::sync::mpsc::channel::<()>();
    let holding = spawn_blocking(move || ended.recv_timeout(TIMEOUT));
    tokio::select! {
        result = work => result,
        _ = holding => panic!("it does not end while the clock stands still"),
    }
}

/// Like `timeout`, by the system's clock.
pub async fn within_real_time<T>(time: Duration, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        result = work => Some(result),
        _ = spawn_blocking(move || std::thread::sleep(time)) => None,
    }
}
