//! Derives metrics of the protocol from the actions of a replica.
//!
//! The protocol has no clock, so its latencies are measured here. No decision depends on them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use mod_smart::action::{Answer, Statement};
use mod_smart::{Action, Digest, InstanceId, Message, Regency, Replica, Sealed, Time};

use crate::histogram::{Distribution, Histogram};

/// The metrics of one replica since its start.
#[derive(Debug, Default)]
pub struct ProtocolMetrics {
    requests_held: AtomicU64,
    request_latency: Histogram,
    decision_latency: Histogram,
    regency_asked: AtomicU64,
    highest_believed: AtomicU64,
    highest_claimed_by_most: AtomicU64,
    transfers_in_a_row: AtomicU64,
}

/// A reading of [`ProtocolMetrics`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProtocolFigures {
    /// Requests that this replica has acknowledged.
    pub requests_held: u64,
    /// The time from the acknowledgement of a request to its delivery.
    pub request_latency: Distribution,
    /// The time from this replica's first vote in an instance to the instance's delivery.
    pub decision_latency: Distribution,
    /// The highest regency for which this replica has sent a STOP, or 0.
    pub regency_asked: Regency,
}

impl ProtocolMetrics {
    #[must_use]
    pub fn read(&self) -> ProtocolFigures {
        ProtocolFigures {
            requests_held: self.requests_held.load(Ordering::Relaxed),
            request_latency: self.request_latency.read(),
            decision_latency: self.decision_latency.read(),
            regency_asked: Regency(self.regency_asked.load(Ordering::Relaxed)),
        }
    }

    /// The highest instance that a correct replica is known to have delivered.
    #[must_use]
    pub fn highest_believed(&self) -> InstanceId {
        InstanceId(self.highest_believed.load(Ordering::Relaxed))
    }

    /// The latest value of [`Replica::highest_claimed_by_most`].
    #[must_use]
    pub fn highest_claimed_by_most(&self) -> InstanceId {
        InstanceId(self.highest_claimed_by_most.load(Ordering::Relaxed))
    }

    /// Whether the replica has needed several state transfers in a row, and so does not keep up with the group. A
    /// single one is usual after an absence.
    #[must_use]
    pub fn repeats_transfers(&self) -> bool {
        self.transfers_in_a_row.load(Ordering::Relaxed) > 1
    }

    pub(super) fn follow(&self, replica: &Replica, transfers_in_a_row: u64, now: Time) {
        self.transfers_in_a_row.store(transfers_in_a_row, Ordering::Relaxed);
        self.highest_believed.store(replica.highest_believed().0, Ordering::Relaxed);
        self.highest_claimed_by_most.store(replica.highest_claimed_by_most(now).0, Ordering::Relaxed);
    }
}

/// Derives the [`ProtocolMetrics`] from the actions that the replica performs.
#[derive(Debug)]
pub(super) struct Observer {
    metrics: Arc<ProtocolMetrics>,
    requests: Stopwatches<Digest>,
    instances: Stopwatches<InstanceId>,
}

impl Observer {
    pub(super) fn new(metrics: Arc<ProtocolMetrics>) -> Self {
        Self { metrics, requests: Stopwatches::new(REQUESTS_MAX), instances: Stopwatches::new(INSTANCES_MAX) }
    }

    /// Notes an action that is about to be performed.
    pub(super) fn observe(&mut self, action: &Action) {
        match action {
            Action::Answer(_, digest, Answer::Held) => self.on_held(*digest, Instant::now()),
            Action::Sign(_, Statement::Vote(vote)) => _ = self.instances.start(vote.instance, Instant::now()),
            Action::Send(_, Message::Stop(regency)) => {
                self.metrics.regency_asked.fetch_max(regency.0, Ordering::Relaxed);
            }
            Action::Deliver(decision) => {
                self.on_delivered(decision.instance, decision.requests.iter().map(Sealed::digest), Instant::now());
            }
            _ => {}
        }
    }

    fn on_held(&mut self, request: Digest, now: Instant) {
        if self.requests.start(request, now) {
            self.metrics.requests_held.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn on_delivered(&mut self, instance: InstanceId, requests: impl Iterator<Item = Digest>, now: Instant) {
        if let Some(since) = self.instances.stop(instance) {
            self.metrics.decision_latency.observe(now.saturating_duration_since(since));
        }
        for since in requests.filter_map(|request| self.requests.stop(request)) {
            self.metrics.request_latency.observe(now.saturating_duration_since(since));
        }
    }
}

/// The start times of running measurements, by key. Some are never stopped, after a state transfer for example, so only
/// the newest are kept.
#[derive(Debug)]
struct Stopwatches<K> {
    running: BTreeMap<K, Instant>,
    started: VecDeque<K>,
    started_max: usize,
}

impl<K: Copy + Ord> Stopwatches<K> {
    const fn new(started_max: usize) -> Self {
        Self { running: BTreeMap::new(), started: VecDeque::new(), started_max }
    }

    /// Starts the stopwatch of `key`. Returns false, and keeps the start time, if it runs already.
    fn start(&mut self, key: K, now: Instant) -> bool {
        if self.running.contains_key(&key) {
            return false;
        }
        if self.started.len() >= self.started_max
            && let Some(oldest) = self.started.pop_front()
        {
            self.running.remove(&oldest);
        }
        self.started.push_back(key);
        self.running.insert(key, now);
        true
    }

    fn stop(&mut self, key: K) -> Option<Instant> {
        self.running.remove(&key)
    }
}

/// The most requests that are timed at once, which take about 1 MiB. A request is not timed if this many later ones are
/// acknowledged before it is delivered.
const REQUESTS_MAX: usize = 8_192;
/// The most instances that are timed at once: more than any window of open instances.
const INSTANCES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mod_smart::{GroupId, Limits, Recipients, ReplicaId, View};

    use super::*;

    #[test]
    fn latencies_run_from_the_first_acknowledgement_or_vote_to_the_delivery() {
        let metrics = Arc::<ProtocolMetrics>::default();
        let (mut observer, start) = (Observer::new(Arc::clone(&metrics)), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        let (resent, fetched) = (Digest([1; 32]), Digest([2; 32]));
        observer.on_held(resent, at(0));
        observer.on_held(resent, at(60));
        observer.instances.start(InstanceId(1), at(70));
        observer.instances.start(InstanceId(1), at(90));
        observer.on_delivered(InstanceId(1), [resent, fetched].into_iter(), at(100));
        // This replica did not vote in instance 2.
        observer.on_delivered(InstanceId(2), [].into_iter(), at(200));
        let ProtocolFigures { requests_held, request_latency, decision_latency, .. } = metrics.read();
        assert_eq!((requests_held, request_latency.count(), request_latency.sum_s()), (1, 1, 0.1));
        assert_eq!((decision_latency.count(), decision_latency.sum_s()), (1, 0.03));
    }

    #[test]
    fn the_highest_regency_asked_for_is_kept() {
        let metrics = Arc::<ProtocolMetrics>::default();
        let mut observer = Observer::new(Arc::clone(&metrics));
        for regency in [3, 2] {
            observer.observe(&Action::Send(Recipients::Others, Message::Stop(Regency(regency))));
        }
        assert_eq!(metrics.read().regency_asked, Regency(3));
    }

    #[test]
    fn one_state_transfer_is_no_repetition() {
        let view = View::flat(GroupId([0; 32]), 4).expect("a valid size");
        let (metrics, replica) = (ProtocolMetrics::default(), Replica::new(ReplicaId(0), view, Limits::default()));
        for (in_a_row, repeats) in [(1, false), (2, true), (0, false)] {
            metrics.follow(&replica, in_a_row, Time(0));
            assert_eq!(metrics.repeats_transfers(), repeats, "{in_a_row}");
        }
    }

    #[test]
    fn stopwatches_that_are_never_stopped_give_way_to_new_ones() {
        let (mut watches, now) = (Stopwatches::new(4), Instant::now());
        for key in (0..100).rev() {
            watches.start(key, now);
        }
        assert_eq!(watches.running.keys().copied().collect::<Vec<_>>(), [0, 1, 2, 3]);
    }
}
