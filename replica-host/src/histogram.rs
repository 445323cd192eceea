//! Counts durations in buckets, for metrics.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How many durations fell into each bucket. It only grows, and an observation is two atomic additions.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BUCKETS],
    sum_micros: AtomicU64,
}

/// A [`Histogram`] at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Distribution {
    buckets: [u64; BUCKETS],
    sum_micros: u64,
}

impl Histogram {
    /// Counts one duration.
    pub fn observe(&self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.buckets[BOUNDS_MICROS.partition_point(|bound| *bound < micros)].fetch_add(1, Ordering::Relaxed);
        self.sum_micros.fetch_add(micros, Ordering::Relaxed);
    }

    #[must_use]
    pub fn read(&self) -> Distribution {
        Distribution {
            buckets: self.buckets.each_ref().map(|bucket| bucket.load(Ordering::Relaxed)),
            sum_micros: self.sum_micros.load(Ordering::Relaxed),
        }
    }
}

impl Distribution {
    /// How many durations were observed.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// How many observed durations were at most `bound_micros` long. Exact for the bounds in [`BOUNDS_MICROS`].
    #[must_use]
    pub fn count_up_to(&self, bound_micros: u64) -> u64 {
        self.buckets[..BOUNDS_MICROS.partition_point(|bound| *bound <= bound_micros)].iter().sum()
    }

    /// The sum of the observed durations, in seconds.
    #[must_use]
    pub fn sum_s(&self) -> f64 {
        self.sum_micros as f64 / 1e6
    }
}

/// Upper bounds of the buckets in microseconds: the defaults of Prometheus, and 15 ms. An exporter may use any subset.
pub const BOUNDS_MICROS: [u64; 12] =
    [5_000, 10_000, 15_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000, 10_000_000];

/// One bucket for each bound, and one for longer durations.
const BUCKETS: usize = BOUNDS_MICROS.len() + 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_counts_up_to_every_bound_that_it_does_not_exceed() {
        let histogram = Histogram::default();
        for micros in [0, 5_000, 5_001, 15_000, 2_000_000, 11_000_000] {
            histogram.observe(Duration::from_micros(micros));
        }
        let seen = histogram.read();
        assert_eq!(BOUNDS_MICROS.map(|bound| seen.count_up_to(bound)), [2, 3, 4, 4, 4, 4, 4, 4, 4, 5, 5, 5]);
        assert_eq!(seen.count(), 6);
        assert!((seen.sum_s() - 13.025_001).abs() < 1e-9);
    }
}
