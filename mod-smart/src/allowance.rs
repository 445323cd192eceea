//! A rate limit on what one other replica is sent.
//!
//! A request has a few bytes and its reply may have megabytes. A faulty replica can also make each request look as if
//! the previous reply had arrived.

use std::time::Duration;

use crate::id::Time;

/// A rate limiter. Holds the start of the current interval and the amount (bytes or messages) used in that interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Allowance(Option<(Time, usize)>);

impl Allowance {
    /// How much remains of a limit of `most` per interval.
    pub fn left(&mut self, now: Time, interval: Duration, most: usize) -> usize {
        let (since, amount) = self.0.filter(|(since, _)| now < since.after(interval)).unwrap_or((now, 0));
        self.0 = Some((since, amount));
        most.saturating_sub(amount)
    }

    /// Counts this many bytes or messages against the current interval's limit.
    pub const fn add(&mut self, amount: usize) {
        self.settle(0, amount);
    }

    /// Takes one unit of a limit of `most` per interval. Returns whether one was left.
    pub fn take_one(&mut self, now: Time, interval: Duration, most: usize) -> bool {
        self.reserve(now, interval, most, 1).is_some()
    }

    /// Reserves up to `answer` bytes for the next reply and returns how many were reserved. The reservation counts as
    /// used until [`Self::settle`] gives the reply's real size.
    pub fn reserve(&mut self, now: Time, interval: Duration, most: usize, answer: usize) -> Option<usize> {
        let reserved = self.left(now, interval, most).min(answer);
        self.add(reserved);
        (reserved > 0).then_some(reserved)
    }

    /// Replaces a reservation by the real size of the reply.
    pub const fn settle(&mut self, reserved: usize, bytes: usize) {
        if let Some((_, given)) = &mut self.0 {
            *given = given.saturating_sub(reserved).saturating_add(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_answers_leave_capacity_for_many_and_large_ones_for_few() {
        let mut allowance = Allowance::default();
        let mut reserve = |ms: u64, bytes: usize| {
            let now = Time(0).after(Duration::from_millis(ms));
            let reserved = allowance.reserve(now, Duration::from_millis(200), 100, 40);
            allowance.settle(reserved.unwrap_or(0), if reserved.is_some() { bytes } else { 0 });
            reserved
        };
        for _ in 0..6 {
            assert_eq!(reserve(1000, 10), Some(40));
        }
        assert_eq!((reserve(1000, 40), reserve(1199, 40)), (Some(40), None));
        assert_eq!(reserve(1200, 5_000), Some(40));
        assert_eq!((reserve(1399, 10), reserve(1400, 10)), (None, Some(40)));
    }
}
