//! An open-loop load: envelopes at a fixed rate, regardless of earlier ones.
//!
//! A slow service does not slow the load down, which avoids coordinated omission: latency counts from the moment an
//! envelope was due, not from when there was capacity for it. Envelopes beyond the limits are skipped and counted.

mod counts;
mod lane;

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio_util::task::AbortOnDropHandle;

pub use self::counts::LoadCounts;
use self::counts::Shared;
use self::lane::{Job, Lane};
use super::connection::Endpoint;
use super::latency::{EnvelopeKey, LatencyRecorder};
use super::limits::{OUTSTANDING_MAX, STREAM_OUTSTANDING_MAX};

/// The parameters of an open-loop load.
#[derive(Clone, Debug)]
pub struct LoadPlan {
    /// The servers to send to. Each gets an equal share of the load. Must not be empty.
    pub endpoints: Vec<Endpoint>,
    /// Broadcast streams per endpoint, each on its own connection.
    pub streams_per_endpoint: usize,
    /// Envelopes per second.
    pub rate_per_s: u32,
}

/// A running load. Dropping it aborts it.
#[derive(Debug)]
pub struct OpenLoop {
    pacer: AbortOnDropHandle<()>,
    lanes: Vec<AbortOnDropHandle<()>>,
    shared: Arc<Shared>,
}

impl OpenLoop {
    /// Starts sending `envelopes` at the rate of the plan. The load ends when they run out.
    #[must_use]
    pub fn start(plan: LoadPlan, envelopes: mpsc::Receiver<Bytes>, recorder: Arc<LatencyRecorder>) -> Self {
        let shared = Arc::new(Shared {
            recorder,
            due: AtomicU64::new(0),
            acknowledged: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            left_out: AtomicU64::new(0),
            resent: AtomicU64::new(0),
            trouble: Mutex::new(None),
        });
        let endpoints: Arc<[Endpoint]> = plan.endpoints.into();
        let (mut lanes, mut queues) = (Vec::new(), Vec::new());
        for home in (0..endpoints.len()).cycle().take(endpoints.len() * plan.streams_per_endpoint) {
            let (queue, jobs) = mpsc::channel(STREAM_OUTSTANDING_MAX);
            let lane = Lane::new(Arc::clone(&endpoints), home, jobs, Arc::clone(&shared));
            lanes.push(AbortOnDropHandle::new(tokio::spawn(lane.run())));
            queues.push(queue);
        }
        let pacer = Pacer { queues, turn: 0, envelopes, shared: Arc::clone(&shared) };
        let pacer = AbortOnDropHandle::new(tokio::spawn(pacer.run(plan.rate_per_s)));
        Self { pacer, lanes, shared }
    }

    #[must_use]
    pub fn counts(&self) -> LoadCounts {
        self.shared.counts()
    }

    /// Whether the envelopes have run out and all are answered.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.pacer.is_finished() && self.lanes.iter().all(AbortOnDropHandle::is_finished)
    }

    /// Stops sending new envelopes and waits up to `timeout` for the remaining answers.
    pub async fn stop(self, timeout: Duration) -> LoadCounts {
        // The pacing task owns the senders of the streams' queues, so dropping it tells the streams to finish.
        drop(self.pacer);
        let answered = async {
            for lane in self.lanes {
                let _ = lane.await;
            }
        };
        let _ = tokio::time::timeout(timeout, answered).await;
        self.shared.counts()
    }
}

/// The task that distributes envelopes over the Broadcast streams at the planned rate.
struct Pacer {
    queues: Vec<mpsc::Sender<Job>>,
    turn: usize,
    envelopes: mpsc::Receiver<Bytes>,
    shared: Arc<Shared>,
}

impl Pacer {
    async fn run(mut self, rate_per_s: u32) {
        let start = Instant::now();
        let due_at = |number: u64| start + Duration::from_secs_f64(number as f64 / f64::from(rate_per_s));
        let mut number = 0;
        loop {
            let Some(envelope) = self.envelopes.recv().await else { return };
            let due = due_at(number);
            if due > Instant::now() {
                tokio::time::sleep_until(due.into()).await;
            }
            self.on_due(envelope, due);
            number += 1;
        }
    }

    /// Gives an envelope to the next Broadcast stream that has capacity, or counts it as skipped.
    fn on_due(&mut self, envelope: Bytes, due: Instant) {
        self.shared.due.fetch_add(1, Relaxed);
        let key = EnvelopeKey::of(&envelope);
        let mut job = Job { key, envelope };
        if self.shared.recorder.outstanding() < OUTSTANDING_MAX {
            self.shared.recorder.on_submitted(key, due);
            for _ in 0..self.queues.len() {
                self.turn = (self.turn + 1) % self.queues.len();
                match self.queues[self.turn].try_send(job) {
                    Ok(()) => return,
                    Err(TrySendError::Full(back) | TrySendError::Closed(back)) => job = back,
                }
            }
            self.shared.recorder.on_refused(key);
        }
        self.shared.left_out.fetch_add(1, Relaxed);
    }
}
