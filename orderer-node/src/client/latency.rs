//! Matches submitted envelopes with delivered ones.
//! Latency and loss follow from that.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use sha2::{Digest as _, Sha256};

use super::histogram::{Latencies, LatencyHistogram};
use super::limits::DELIVERED_REMEMBERED_MAX;

/// Identifies an envelope in a block: the SHA-256 of its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EnvelopeKey([u8; 32]);

impl EnvelopeKey {
    /// The key of an encoded envelope.
    #[must_use]
    pub fn of(envelope: &[u8]) -> Self {
        Self(Sha256::digest(envelope).into())
    }
}

/// Matches submissions with deliveries. Senders and receivers share one recorder.
#[derive(Debug)]
pub struct LatencyRecorder(Mutex<Record>);

/// Envelopes that were not delivered exactly once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unaccounted {
    /// Answered with SUCCESS but not delivered. They are lost if nothing is in flight any more.
    pub acknowledged: usize,
    /// Neither answered with SUCCESS nor delivered.
    pub unanswered: usize,
    /// Delivered more than once.
    pub repeated: u64,
}

#[derive(Debug)]
struct Record {
    in_flight: HashMap<EnvelopeKey, InFlight>,
    delivered: HashSet<EnvelopeKey>,
    /// The keys of `delivered`, oldest first.
    delivered_order: VecDeque<EnvelopeKey>,
    repeated: u64,
    histogram: LatencyHistogram,
}

#[derive(Debug)]
struct InFlight {
    due: Instant,
    is_acknowledged: bool,
}

impl Default for LatencyRecorder {
    fn default() -> Self {
        Self::new()
    }
}

impl LatencyRecorder {
    #[must_use]
    pub fn new() -> Self {
        Self(Mutex::new(Record {
            in_flight: HashMap::new(),
            delivered: HashSet::new(),
            delivered_order: VecDeque::new(),
            repeated: 0,
            histogram: LatencyHistogram::default(),
        }))
    }

    /// Records that an envelope is about to be sent. Its latency counts from `due`, the time for which it was
    /// scheduled.
    pub fn on_submitted(&self, key: EnvelopeKey, due: Instant) {
        self.record().in_flight.insert(key, InFlight { due, is_acknowledged: false });
    }

    /// Records that an envelope was answered with SUCCESS.
    pub fn on_acknowledged(&self, key: EnvelopeKey) {
        if let Some(in_flight) = self.record().in_flight.get_mut(&key) {
            in_flight.is_acknowledged = true;
        }
    }

    /// Records that an envelope was permanently refused, so that its delivery is not expected.
    pub fn on_refused(&self, key: EnvelopeKey) {
        self.record().in_flight.remove(&key);
    }

    /// Records that an envelope arrived in a block at `at`. Returns its latency if it was submitted here and arrives
    /// for the first time.
    pub fn on_delivered(&self, key: EnvelopeKey, at: Instant) -> Option<Duration> {
        let mut record = self.record();
        let Entry::Occupied(in_flight) = record.in_flight.entry(key) else {
            if record.delivered.contains(&key) {
                record.repeated += 1;
            }
            return None;
        };
        let latency = at.saturating_duration_since(in_flight.remove().due);
        record.histogram.record(latency);
        record.remember(key);
        Some(latency)
    }

    /// Envelopes submitted and not delivered.
    #[must_use]
    pub fn outstanding(&self) -> usize {
        self.record().in_flight.len()
    }

    /// Counts the missing and the repeated envelopes.
    #[must_use]
    pub fn unaccounted(&self) -> Unaccounted {
        let record = self.record();
        let acknowledged = record.in_flight.values().filter(|in_flight| in_flight.is_acknowledged).count();
        Unaccounted { acknowledged, unanswered: record.in_flight.len() - acknowledged, repeated: record.repeated }
    }

    /// The latencies so far.
    #[must_use]
    pub fn latencies(&self) -> Latencies {
        self.record().histogram.latencies()
    }

    /// Discards the latencies so far, as after a warm-up. Envelopes in flight stay tracked.
    pub fn reset_latencies(&self) {
        self.record().histogram.reset();
    }

    fn record(&self) -> std::sync::MutexGuard<'_, Record> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Record {
    fn remember(&mut self, key: EnvelopeKey) {
        if self.delivered_order.len() == DELIVERED_REMEMBERED_MAX
            && let Some(oldest) = self.delivered_order.pop_front()
        {
            self.delivered.remove(&oldest);
        }
        self.delivered.insert(key);
        self.delivered_order.push_back(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u32) -> EnvelopeKey {
        EnvelopeKey::of(&number.to_be_bytes())
    }

    #[test]
    fn quantiles_come_from_due_times() {
        let (recorder, start) = (LatencyRecorder::new(), Instant::now());
        for number in 1..=1000 {
            recorder.on_submitted(key(number), start);
        }
        for number in 1..=1000_u32 {
            let took = Duration::from_millis(number.into());
            assert_eq!(recorder.on_delivered(key(number), start + took), Some(took));
        }
        let latencies = recorder.latencies();
        assert_eq!(latencies.count, 1000);
        for (found, expected_ms) in
            [(latencies.p50, 500), (latencies.p90, 900), (latencies.p99, 990), (latencies.max, 1000)]
        {
            let expected = Duration::from_millis(expected_ms);
            assert!(found.abs_diff(expected) < Duration::from_millis(2), "{found:?}, not {expected:?}");
        }
        assert_eq!(recorder.unaccounted(), Unaccounted::default());
    }

    #[test]
    fn what_is_missing_and_what_comes_twice_is_counted() {
        let (recorder, now) = (LatencyRecorder::new(), Instant::now());
        for number in 0..5 {
            recorder.on_submitted(key(number), now);
        }
        recorder.on_acknowledged(key(0));
        recorder.on_acknowledged(key(1));
        recorder.on_refused(key(2));
        recorder.on_delivered(key(1), now);
        recorder.on_delivered(key(1), now);
        assert_eq!(recorder.on_delivered(key(77), now), None, "somebody else's");
        assert_eq!(recorder.unaccounted(), Unaccounted { acknowledged: 1, unanswered: 2, repeated: 1 });
        assert_eq!(recorder.outstanding(), 3);
    }

    #[test]
    fn the_memory_of_delivered_envelopes_is_bounded() {
        let (recorder, now) = (LatencyRecorder::new(), Instant::now());
        for number in 0..=DELIVERED_REMEMBERED_MAX as u32 {
            recorder.on_submitted(key(number), now);
            recorder.on_delivered(key(number), now);
        }
        assert_eq!(recorder.record().delivered.len(), DELIVERED_REMEMBERED_MAX);
        recorder.on_delivered(key(0), now);
        recorder.on_delivered(key(1), now);
        assert_eq!(recorder.unaccounted().repeated, 1, "the first one is forgotten, the second one is not");
    }
}
