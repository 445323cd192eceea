//! Decides how long a batch waits for more envelopes.
//!
//! A batch of envelopes is sent as one request. Every request costs each node one signature verification, whatever its
//! size. While acknowledgements come as fast as they can, a batch is sent at once. When they come later, the nodes are
//! overloaded and larger batches help: a batch waits half of the extra latency. Network distance does not count,
//! because the fastest acknowledgements include it. No single node can delay a frontend, because an acknowledgement
//! waits only for the fastest nodes.
//!
//! With fast disks, nodes answer in time however small the batches are, and spend most of their processor time on
//! request signatures and votes. So an envelope is also delayed briefly if it follows a batch sooner than a client
//! could have had its last answer: that shows that several clients are sending.
//!
//! A fixed pause would slow an idle frontend, and a limit on requests in flight a distant one. Without the brief delay,
//! a node spends 41 to 46 µs on each envelope instead of 23 to 27.

use std::time::{Duration, Instant};

use crate::limits::{BATCH_FOLLOWED_WITHIN, BATCH_WAIT_MAX, BATCHES_APART};

/// Computes how long a batch waits for more envelopes, from the latencies of acknowledgements and the last batch's
/// time.
#[derive(Debug, Default)]
pub(crate) struct BatchingDelay {
    acknowledgements: Latencies,
    /// The fastest acknowledgement ever seen. A recent minimum may include a queue that this frontend has built itself.
    round_trip: Option<Duration>,
    sent_at: Option<Instant>,
}

/// The moving average and the minimum of recent latencies.
#[derive(Debug, Default)]
pub(crate) struct Latencies {
    /// The moving average.
    usual: Duration,
    /// The lowest latency in the previous `PERIOD`, and in the current one.
    fastest: [Option<Duration>; 2],
    period_began: Option<Instant>,
}

impl BatchingDelay {
    pub(crate) fn on_sent(&mut self, now: Instant) {
        self.sent_at = Some(now);
    }

    /// Records how long the nodes took to acknowledge a request.
    pub(crate) fn on_held(&mut self, took: Duration, now: Instant) {
        self.acknowledgements.add(took, now);
        self.round_trip = Some(self.round_trip.map_or(took, |shortest| shortest.min(took)));
    }

    /// The latency of the fastest acknowledgement; zero before the first.
    pub(crate) fn round_trip(&self) -> Duration {
        self.round_trip.unwrap_or_default()
    }

    /// Until when a partial batch waits for more envelopes, if its first envelope came at `first`. `None` if the batch
    /// should be sent now.
    pub(crate) fn waits_until(&self, first: Instant, now: Instant) -> Option<Instant> {
        let is_alone = first >= self.sent_at? + BATCH_FOLLOWED_WITHIN;
        self.waits_at_least(if is_alone { Duration::ZERO } else { BATCHES_APART }, now)
    }

    /// Until when a batch waits: for `least` after the previous batch, or longer if the nodes are overloaded. `None` if
    /// the batch should be sent now.
    pub(crate) fn waits_at_least(&self, least: Duration, now: Instant) -> Option<Instant> {
        let (fastest, sent_at) = (self.acknowledgements.fastest()?, self.sent_at?);
        let wait = (self.acknowledgements.usual.saturating_sub(fastest) / 2).clamp(least, BATCH_WAIT_MAX);
        Some(sent_at + wait).filter(|until| wait >= WAIT_MIN && *until > now)
    }
}

impl Latencies {
    pub(crate) fn add(&mut self, took: Duration, now: Instant) {
        if self.period_began.is_none_or(|began| now >= began + PERIOD) {
            self.period_began = Some(now);
            self.fastest = [self.fastest[1], None];
        }
        self.fastest[1] = Some(self.fastest[1].map_or(took, |fastest| fastest.min(took)));
        self.usual = (self.usual * (SMOOTHING - 1) + took) / SMOOTHING;
    }

    pub(crate) const fn usual(&self) -> Duration {
        self.usual
    }

    pub(crate) fn fastest(&self) -> Option<Duration> {
        self.fastest.iter().flatten().min().copied()
    }
}

/// The shortest time for which the lowest recent latency is remembered. It is forgotten after at most two such periods.
const PERIOD: Duration = Duration::from_secs(5);

/// The newest latency has a weight of `1 / SMOOTHING` in the moving average.
const SMOOTHING: u32 = 8;

/// The resolution of timers. A shorter wait is skipped.
const WAIT_MIN: Duration = Duration::from_millis(1);

#[cfg(test)]
#[allow(clippy::disallowed_methods)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// The delay of a lone client's batch after these counts and latencies of acknowledgements.
    fn wait_after(acknowledgements: &[(u32, Duration)]) -> Duration {
        let (mut delay, mut now) = (BatchingDelay::default(), Instant::now());
        for &(count, took) in acknowledgements {
            for _ in 0..count {
                now += MS;
                delay.on_held(took, now);
            }
        }
        delay.on_sent(now);
        delay.waits_until(now + BATCH_FOLLOWED_WITHIN, now).map_or(Duration::ZERO, |until| until - now)
    }

    #[test]
    fn nobody_waits_while_nodes_answer_as_fast_as_they_can() {
        assert_eq!(wait_after(&[]), Duration::ZERO);
        assert_eq!(wait_after(&[(100, 3 * MS)]), Duration::ZERO);
        assert_eq!(wait_after(&[(100, 300 * MS)]), Duration::ZERO, "nodes that are far away");
        assert_eq!(wait_after(&[(100, 300 * MS), (100, 301 * MS)]), Duration::ZERO);
    }

    #[test]
    fn half_of_the_delay_is_waited_for_up_to_a_bound() {
        let wait = wait_after(&[(1, 2 * MS), (200, 12 * MS)]);
        assert!((4 * MS..=5 * MS).contains(&wait), "{wait:?}");
        assert_eq!(wait_after(&[(1, 2 * MS), (200, 1000 * MS)]), BATCH_WAIT_MAX);
    }

    #[test]
    fn what_was_fastest_is_forgotten_in_time() {
        let period = (PERIOD.as_millis() as u32) + 1;
        assert_eq!(wait_after(&[(1, 2 * MS), (2 * period, 50 * MS)]), Duration::ZERO, "that is the distance now");
        assert!(wait_after(&[(1, 2 * MS), (period, 50 * MS)]) > 15 * MS);
    }

    #[test]
    fn the_wait_is_over_when_it_is_over() {
        let mut delay = BatchingDelay::default();
        let now = Instant::now();
        delay.on_held(MS, now);
        (0..100).for_each(|_| delay.on_held(21 * MS, now));
        delay.on_sent(now);
        assert!(delay.waits_until(now, now).is_some() && delay.waits_until(now, now + BATCH_WAIT_MAX).is_none());
    }

    #[test]
    fn an_envelope_right_after_a_batch_is_delayed_and_a_lone_one_is_not() {
        let (mut delay, now) = (BatchingDelay::default(), Instant::now());
        delay.on_held(MS, now);
        assert_eq!(delay.waits_until(now, now), None, "nothing has left yet");
        delay.on_sent(now);
        assert_eq!(delay.waits_until(now + MS, now + MS), Some(now + BATCHES_APART));
        assert_eq!(delay.waits_until(now + MS, now + BATCHES_APART), None, "it has waited");
        let later = now + BATCH_FOLLOWED_WITHIN;
        assert_eq!(delay.waits_until(later, later), None);
    }
}
