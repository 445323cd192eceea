//! Turns the counts of a measuring window into rates per second.

use std::time::Duration;

use crate::loadgen::metrics::matching::Tally;
use crate::loadgen::report::Rates;

pub(super) fn rates(tally: &Tally, window: Duration) -> Rates {
    Rates {
        acknowledged_per_s: per_s(tally.acknowledged_in_window, window),
        delivered_per_s: per_s(tally.delivered_in_window, window),
        blocks_per_s: per_s(tally.blocks_in_window, window),
        envelopes_per_block: tally.delivered_in_window as f64 / tally.blocks_in_window.max(1) as f64,
    }
}

pub(super) fn per_s(count: u64, window: Duration) -> f64 {
    if window.is_zero() { 0.0 } else { count as f64 / window.as_secs_f64() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_without_length_has_no_rates() {
        let tally = Tally { delivered_in_window: 100, blocks_in_window: 10, ..Tally::default() };
        let found = rates(&tally, Duration::from_secs(2));
        assert!((found.delivered_per_s - 50.0).abs() < 1e-9 && (found.envelopes_per_block - 10.0).abs() < 1e-9);
        assert!(rates(&tally, Duration::ZERO).delivered_per_s.abs() < 1e-9);
        assert!(rates(&Tally::default(), Duration::from_secs(2)).envelopes_per_block.abs() < 1e-9);
    }
}
