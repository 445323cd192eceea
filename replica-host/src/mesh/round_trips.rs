//! Measures the round trip to a peer by the pings that keep its link alive.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The newest measurements of one outbound link.
#[derive(Debug, Default)]
pub(super) struct RoundTrips {
    /// When the unanswered pings were sent. Pongs come in the order of their pings. A peer that is receiving a slow
    /// frame also sends pongs unasked, which makes some measurements too short.
    unanswered: VecDeque<Instant>,
    measured: VecDeque<Duration>,
}

impl RoundTrips {
    pub(super) fn on_ping(&mut self, now: Instant) {
        if self.unanswered.len() < KEPT_MAX {
            self.unanswered.push_back(now);
        }
    }

    pub(super) fn on_pong(&mut self, now: Instant) {
        let Some(sent) = self.unanswered.pop_front() else { return };
        if self.measured.len() == KEPT_MAX {
            self.measured.pop_front();
        }
        self.measured.push_back(now.saturating_duration_since(sent));
    }

    /// The shortest recent round trip. Pings queue behind consensus frames, so the shortest says most about the
    /// distance.
    pub(super) fn shortest(&self) -> Option<Duration> {
        self.measured.iter().min().copied()
    }
}

/// How many round-trip measurements are kept for a link: the pings of one minute.
const KEPT_MAX: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_of_the_newest_counts_and_a_pong_without_a_ping_does_not() {
        let (mut trips, now) = (RoundTrips::default(), Instant::now());
        trips.on_pong(now);
        assert_eq!(trips.shortest(), None);
        let mut measure = |ms| {
            trips.on_ping(now);
            trips.on_pong(now + Duration::from_millis(ms));
            trips.shortest().map(|time| time.as_millis())
        };
        assert_eq!(measure(10), Some(10));
        (1..KEPT_MAX).for_each(|_| assert_eq!(measure(80), Some(10)));
        assert_eq!(measure(90), Some(80));
    }
}
