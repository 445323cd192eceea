//! Closes a tick of the time line periodically while the load runs.

use std::sync::Arc;
use std::time::Duration;

use orderer_node::client::LatencyHistogram;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::loadgen::metrics::percentiles::Percentiles;
use crate::loadgen::metrics::process::NamedProcess;
use crate::loadgen::metrics::sampler::Sampler;
use crate::loadgen::streams::shared::Shared;

/// Ticks that go on.
pub(crate) struct Ticker {
    stop: CancellationToken,
    task: AbortOnDropHandle<()>,
}

impl Ticker {
    /// The first tick begins now.
    pub(crate) fn start(shared: Arc<Shared>, nodes: &[NamedProcess], every: Duration) -> Self {
        let (stop, sampler) = (CancellationToken::new(), Sampler::start(nodes));
        let task = AbortOnDropHandle::new(tokio::spawn(run(shared, sampler, every, stop.clone())));
        Self { stop, task }
    }

    /// Ends the last tick.
    pub(crate) async fn stop(self) {
        self.stop.cancel();
        // It fails only if it panicked, and then there are fewer ticks.
        drop(self.task.await);
    }
}

async fn run(shared: Arc<Shared>, mut sampler: Sampler, every: Duration, stop: CancellationToken) {
    let mut ticks = tokio::time::interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The first one is at once.
    ticks.tick().await;
    loop {
        let is_last = tokio::select! {
            _ = ticks.tick() => false,
            () = stop.cancelled() => true,
        };
        // Made before the lock is taken.
        let next = LatencyHistogram::default();
        let (tally, latencies) = shared.matching().end_tick(next);
        let (at_s, latencies, processes) = (shared.elapsed_s(), Percentiles::of(&latencies), sampler.sample());
        shared.timeline().on_tick(at_s, &tally, &latencies, processes);
        if is_last {
            return;
        }
    }
}
