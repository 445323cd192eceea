//! Bounds the number of TLS handshakes in progress.
//!
//! At the bound the oldest handshake is aborted, once it has run for a second. So clients that connect and stay silent
//! lock no others out.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

/// The TLS handshakes in progress at one listener. They are aborted when this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Handshakes {
    tasks: JoinSet<()>,
    /// The handshakes with their start times, oldest first. Finished ones are removed now and then.
    running: VecDeque<(Instant, AbortHandle)>,
}

impl Handshakes {
    /// Waits until one more handshake may begin.
    pub(crate) async fn wait_for_capacity(&mut self) {
        while self.tasks.try_join_next().is_some() {}
        while self.tasks.len() >= HANDSHAKES_MAX {
            self.running.retain(|(_, task)| !task.is_finished());
            let fair_until = self.running.front().map_or_else(Instant::now, |(since, _)| *since + HANDSHAKE_GRACE);
            tokio::select! {
                _ = self.tasks.join_next() => {}
                () = sleep_until(fair_until) => {
                    if let Some((_, oldest)) = self.running.pop_front() {
                        oldest.abort();
                    }
                }
            }
        }
    }

    /// Runs a handshake in a task of its own, and records when it began.
    pub(crate) fn begin(&mut self, handshake: impl Future<Output = ()> + Send + 'static) {
        let task = self.tasks.spawn(handshake);
        self.running.push_back((Instant::now(), task));
        if self.running.len() > 2 * HANDSHAKES_MAX {
            self.running.retain(|(_, task)| !task.is_finished());
        }
    }
}

/// The most handshakes in progress. Even when all clients of a large network reconnect there are far fewer, because
/// each takes only milliseconds.
const HANDSHAKES_MAX: usize = 1_000;
/// How long a TLS handshake may run before it can be aborted to make room for a new one.
const HANDSHAKE_GRACE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silent_clients_give_way_after_a_fair_time() {
        let (mut handshakes, since) = (Handshakes::default(), Instant::now());
        (0..HANDSHAKES_MAX).for_each(|_| handshakes.begin(std::future::pending()));
        assert!(tokio::time::timeout(2 * HANDSHAKE_GRACE, handshakes.wait_for_capacity()).await.is_ok());
        assert!(since.elapsed() >= HANDSHAKE_GRACE);
    }
}
