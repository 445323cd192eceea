//! A latency histogram of constant size.

use std::time::Duration;

use hdrhistogram::Histogram;

use super::limits::LATENCY_MAX;

/// Counts latencies from one microsecond to [`LATENCY_MAX`], with three significant digits.
#[derive(Clone, Debug)]
pub struct LatencyHistogram(Histogram<u64>);

/// Percentiles of the latencies of delivered envelopes. A latency counts from the time at which the envelope was
/// scheduled to be sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latencies {
    pub count: u64,
    pub p50: Duration,
    pub p90: Duration,
    pub p99: Duration,
    pub p999: Duration,
    pub max: Duration,
    pub mean: Duration,
}

impl Default for LatencyHistogram {
    fn default() -> Self {
        let max_us = LATENCY_MAX.as_micros() as u64;
        Self(Histogram::new_with_bounds(1, max_us, 3).expect("the bounds are in order"))
    }
}

impl LatencyHistogram {
    /// Counts a latency; one beyond the range counts as the highest value.
    pub fn record(&mut self, latency: Duration) {
        self.0.saturating_record(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX));
    }

    /// The latency that the given share of all recorded latencies does not exceed. `share` is between 0 and 1.
    #[must_use]
    pub fn quantile(&self, share: f64) -> Duration {
        Duration::from_micros(self.0.value_at_quantile(share))
    }

    /// The mean in microseconds, with the fraction that [`Latencies::mean`] drops.
    #[must_use]
    pub fn mean_us(&self) -> f64 {
        self.0.mean()
    }

    /// The usual percentiles; all zero if nothing was recorded.
    #[must_use]
    pub fn latencies(&self) -> Latencies {
        Latencies {
            count: self.0.len(),
            p50: self.quantile(0.5),
            p90: self.quantile(0.9),
            p99: self.quantile(0.99),
            p999: self.quantile(0.999),
            max: Duration::from_micros(self.0.max()),
            mean: Duration::from_micros(self.mean_us() as u64),
        }
    }

    pub(super) fn reset(&mut self) {
        self.0.reset();
    }
}
