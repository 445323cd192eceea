//! Tells whether one counter keeps up with another.
//!
//! Each value of the leading counter is a goal with a deadline of its own. So progress that is too slow counts as a
//! lag, and a load that never lets the counters meet does not.

use std::collections::VecDeque;
use std::time::Duration;

/// How long a request, block or certificate may wait before the node stops serving the channel. Several leader changes
/// fit into this time. Together with the interval between two checks it stays below the 15 s that the manual promises.
pub const OVERDUE: Duration = Duration::from_secs(14);

/// Tracks whether a counter, such as the stored height, keeps up with a leading one. By default it counts as behind
/// until it has promptly reached a value of the leading counter.
#[derive(Debug, Default)]
pub(super) struct Lag {
    /// The values of the leading counter that the tracked one has not reached, each with when it was seen, oldest
    /// first.
    goals: VecDeque<(Duration, u64)>,
    keeps_up: bool,
}

impl Lag {
    /// A tracker that counts as keeping up until a value of the leading counter has gone unreached for too long.
    pub(super) const fn keeping_up() -> Self {
        Self { goals: VecDeque::new(), keeps_up: true }
    }

    /// Whether the counter kept up at the last update.
    pub(super) const fn keeps_up(&self) -> bool {
        self.keeps_up
    }

    /// Since when the oldest value of the leading counter has been waiting to be reached. `None` if all are reached.
    pub(super) fn since(&self) -> Option<Duration> {
        self.goals.front().map(|(since, _)| *since)
    }

    /// Like [`Self::is_behind`], but the leading counter is a `height` that may fall, as when a longer chain of the
    /// same name is dropped.
    pub(super) fn is_below(&mut self, now: Duration, height: u64, reached: u64) -> bool {
        self.goals.iter_mut().for_each(|(_, goal)| *goal = height.min(*goal));
        self.is_behind(now, height, reached)
    }

    /// Records the leading counter `goal` and the tracked counter `reached`, and returns whether `reached` lags too
    /// long behind.
    pub(super) fn is_behind(&mut self, now: Duration, goal: u64, reached: u64) -> bool {
        let age = |since: Duration| now.saturating_sub(since);
        let met = self.goals.iter().take_while(|(_, goal)| *goal <= reached).count();
        let is_prompt = self.goals.drain(..met).next_back().is_some_and(|(since, _)| age(since) <= CAUGHT_UP_WITHIN);
        if goal > reached && self.goals.back().is_none_or(|(since, last)| goal > *last && age(*since) >= GOALS_APART) {
            self.goals.push_back((now, goal));
        }
        // Of the overdue values of the leading counter, keep only the newest. One is enough to report the lag.
        while self.goals.get(1).is_some_and(|(since, _)| age(*since) > OVERDUE) {
            self.goals.pop_front();
        }
        self.keeps_up =
            self.goals.front().is_none_or(|(since, _)| age(*since) <= OVERDUE && (self.keeps_up || is_prompt));
        !self.keeps_up
    }
}

/// A lag ends once the tracked counter reaches a value of the leading one within this time. It is well below
/// [`OVERDUE`], so that the result does not flap.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(OVERDUE.as_secs() / 2);

/// The least time between two recorded values of the leading counter, which bounds how many are kept.
const GOALS_APART: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::*;

    /// The times, in quarters of a second, at which the second counter counts as behind the first.
    fn behind(counters: impl Fn(u64) -> (u64, u64)) -> Vec<u64> {
        let mut lag = Lag::default();
        let is_behind = |at: &u64| {
            let (goal, reached) = counters(*at);
            assert!(lag.goals.len() < 100);
            lag.is_behind(Duration::from_millis(250 * at), goal, reached)
        };
        (0..1000).filter(is_behind).collect()
    }

    #[test]
    fn a_counter_that_is_always_a_little_late_is_behind_only_until_its_first_goal() {
        assert_eq!(behind(|_| (7, 7)), [0_u64; 0]);
        assert_eq!(behind(|at| (at + 3, at)), [0, 1, 2]);
    }

    #[test]
    fn a_goal_falls_with_a_height_of_our_own_and_not_with_a_claim() {
        let (mut height, mut claim) = (Lag::default(), Lag::default());
        assert_eq!([20, 1].map(|goal| height.is_below(Duration::ZERO, goal, 1)), [true, false]);
        assert_eq!([20, 1].map(|goal| claim.is_behind(Duration::ZERO, goal, 1)), [true, true]);
    }

    #[test]
    fn progress_that_is_too_slow_does_not_postpone_the_deadline() {
        let late = behind(|at| (at, at / 2));
        assert_eq!((late[0], late.len()), (115, 1000 - 115));
    }

    #[test]
    fn a_counter_that_stops_is_behind_within_fifteen_seconds_and_until_it_is_prompt_again() {
        let late = behind(|at| (at, if at < 100 { 0 } else { (5 * (at - 100)).min(at) }));
        assert_eq!((late[0], late[late.len() - 1]), (58, 117));
    }
}
