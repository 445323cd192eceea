//! The summaries of a latency histogram that a report holds.

use std::time::Duration;

use orderer_node::client::LatencyHistogram;
use serde::{Deserialize, Serialize};

/// Percentiles of latencies, in milliseconds. All zero if there are none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Percentiles {
    /// Envelopes measured.
    pub count: u64,
    /// The median.
    pub p50_ms: f64,
    /// The 90th percentile.
    pub p90_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
    /// The 99.9th percentile.
    pub p999_ms: f64,
    /// The longest.
    pub max_ms: f64,
    /// The arithmetic mean.
    pub mean_ms: f64,
}

/// A point of the cumulative distribution of latencies.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct LatencyPoint {
    /// Milliseconds.
    pub ms: f64,
    /// From 0 to 1.
    pub share: f64,
}

impl Percentiles {
    pub(crate) fn of(histogram: &LatencyHistogram) -> Self {
        let (latencies, ms) = (histogram.latencies(), |latency: Duration| millis(latency.as_micros() as f64));
        Self {
            count: latencies.count,
            p50_ms: ms(latencies.p50),
            p90_ms: ms(latencies.p90),
            p99_ms: ms(latencies.p99),
            p999_ms: ms(latencies.p999),
            max_ms: ms(latencies.max),
            mean_ms: millis(histogram.mean_us()),
        }
    }
}

/// The distribution in not more than 200 points, closer together towards the slowest. Empty if nothing was measured.
pub(crate) fn distribution(histogram: &LatencyHistogram) -> Vec<LatencyPoint> {
    if histogram.latencies().count == 0 {
        return Vec::new();
    }
    let even = (0..EVEN_POINTS).map(|number| number as f64 / EVEN_POINTS as f64);
    let tails = TAILS.into_iter().flat_map(|tail| (0..9).map(move |number| 1.0 - tail * (1.0 - number as f64 / 10.0)));
    let mut points: Vec<LatencyPoint> = Vec::new();
    for share in even.chain(tails).chain([1.0]) {
        let ms = millis(histogram.quantile(share).as_micros() as f64);
        match points.last_mut() {
            // A step: only its upper end is needed.
            Some(last) if last.ms >= ms => last.share = share,
            _ => points.push(LatencyPoint { ms, share }),
        }
    }
    points
}

/// So many points at even shares.
const EVEN_POINTS: u32 = 150;
/// Behind them, nine points for each of these shares of the slowest.
const TAILS: [f64; 4] = [1.0 / EVEN_POINTS as f64, 1e-3, 1e-4, 1e-5];

fn millis(micros: f64) -> f64 {
    micros / 1000.0
}

#[cfg(test)]
mod tests {
    use orderer_node::client::LATENCY_MAX;

    use super::*;

    #[test]
    fn percentiles_of_a_known_sequence() {
        let mut histogram = LatencyHistogram::default();
        for ms in (1..=2000).rev() {
            histogram.record(Duration::from_millis(ms));
        }
        let found = Percentiles::of(&histogram);
        assert_eq!(found.count, 2000);
        for (found, expected) in [
            (found.p50_ms, 1000.0),
            (found.p90_ms, 1800.0),
            (found.p99_ms, 1980.0),
            (found.p999_ms, 1998.0),
            (found.max_ms, 2000.0),
            (found.mean_ms, 1000.5),
        ] {
            assert!((found - expected).abs() <= expected / 1000.0, "{found} is not {expected}");
        }
    }

    #[test]
    fn the_rank_is_the_smallest_that_covers_the_share() {
        let mut histogram = LatencyHistogram::default();
        (0..99).for_each(|_| histogram.record(Duration::from_millis(1)));
        histogram.record(Duration::from_millis(500));
        let found = Percentiles::of(&histogram);
        assert!(found.p99_ms < 1.01, "99 of 100 took a millisecond: {found:?}");
        assert!(found.p999_ms > 499.0, "the last one did not: {found:?}");
    }

    #[test]
    fn nothing_and_too_much() {
        assert_eq!(Percentiles::of(&LatencyHistogram::default()), Percentiles::default());
        let mut histogram = LatencyHistogram::default();
        histogram.record(LATENCY_MAX * 3);
        let found = Percentiles::of(&histogram);
        assert!((found.max_ms - millis(LATENCY_MAX.as_micros() as f64)).abs() < found.max_ms / 500.0, "{found:?}");
    }

    #[test]
    fn the_distribution_rises_to_all_of_them() {
        let mut histogram = LatencyHistogram::default();
        assert_eq!(distribution(&histogram), []);
        (1..=100_000).for_each(|us| histogram.record(Duration::from_micros(us)));
        let points = distribution(&histogram);
        assert!((150..=200).contains(&points.len()), "{} points", points.len());
        assert!(points.is_sorted_by(|one, next| one.ms < next.ms && one.share < next.share));
        assert!(points.iter().all(|point| (point.ms - point.share * 100.0).abs() < 0.2), "{points:?}");
        assert!(points.last().is_some_and(|last| last.share >= 1.0));
    }

    #[test]
    fn a_step_is_one_point() {
        let mut histogram = LatencyHistogram::default();
        (0..99).for_each(|_| histogram.record(Duration::from_millis(1)));
        histogram.record(Duration::from_millis(500));
        let points = distribution(&histogram);
        assert_eq!(points.len(), 2, "{points:?}");
        assert!((points[0].share - 0.99).abs() < 0.01 && points[1].share >= 1.0, "{points:?}");
    }
}
