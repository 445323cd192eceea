//! Durations in the default buckets of Prometheus.

use replica_host::histogram::Distribution;
use serde::Serialize;

/// A histogram at one moment.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct HistogramSnapshot {
    /// For each bound in [`BOUNDS_MICROS`], how many durations are at most that long.
    pub cumulative: [u64; BOUNDS_MICROS.len()],
    /// The number of observed durations.
    pub count: u64,
    /// The sum of the durations, in seconds.
    pub sum_s: f64,
}

impl From<Distribution> for HistogramSnapshot {
    fn from(seen: Distribution) -> Self {
        let cumulative = BOUNDS_MICROS.map(|bound| seen.count_up_to(bound));
        Self { cumulative, count: seen.count(), sum_s: seen.sum_s() }
    }
}

/// Upper bounds of the buckets in microseconds: 5 ms to 10 s, those of Fabric's orderer.
pub const BOUNDS_MICROS: [u64; 11] =
    [5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000, 10_000_000];

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use replica_host::histogram::Histogram;

    use super::*;

    #[test]
    fn a_duration_counts_in_every_bucket_that_it_fits() {
        let histogram = Histogram::default();
        for micros in [0, 5_000, 5_001, 2_000_000, 11_000_000] {
            histogram.observe(Duration::from_micros(micros));
        }
        let snapshot = HistogramSnapshot::from(histogram.read());
        assert_eq!(snapshot.cumulative, [2, 3, 3, 3, 3, 3, 3, 3, 4, 4, 4]);
        assert_eq!(snapshot.count, 5);
        assert!((snapshot.sum_s - 13.010_001).abs() < 1e-9);
    }
}
