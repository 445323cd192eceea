//! Schedules the votes to open a channel or to raise the level: at once when new, then with exponential back-off.
//!
//! The replicas keep a vote until it is ordered. Without a quorum, each repeat would wait beside the first vote, at its
//! full size. Every member hashes the block in each vote, and below level 5 parses it, so the votes for many channels
//! are sent a few at a time.

use std::time::Duration;

use blockcutter::Command;
use tokio::time::Instant;

/// The votes to open channels or to raise the level that this node has submitted, and when to repeat them.
#[derive(Debug)]
pub(crate) struct OpeningVotes {
    asked: Vec<Command>,
    due: Instant,
    repeat_at: Instant,
    pause: Duration,
    /// Whether all votes are being submitted again, a few at a time.
    is_repeating: bool,
}

impl OpeningVotes {
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self { asked: Vec::new(), due: now, repeat_at: now, pause: CHECK_INTERVAL, is_repeating: false }
    }

    pub(crate) const fn due(&self) -> Instant {
        self.due
    }

    pub(crate) fn check_now(&mut self) {
        self.due = Instant::now();
    }

    pub(crate) fn is_new(&self, vote: &Command) -> bool {
        !self.asked.contains(vote)
    }

    /// Returns those of the `wanted` votes that must be submitted now, because they are new or their back-off has
    /// ended.
    pub(crate) fn take_due(&mut self, wanted: impl FnOnce() -> Vec<Command>) -> Vec<Command> {
        let now = Instant::now();
        if now < self.due {
            return Vec::new();
        }
        let wanted = wanted();
        self.asked.retain(|vote| wanted.contains(vote));
        if self.asked.len() < wanted.len() {
            self.pause = if self.is_repeating { self.pause } else { CHECK_INTERVAL };
        } else if now >= self.repeat_at {
            self.asked.clear();
            self.is_repeating = true;
        }
        let new = wanted.iter().filter(|vote| !self.asked.contains(vote));
        let votes: Vec<Command> = new.take(VOTES_AT_ONCE_MAX).cloned().collect();
        self.asked.extend_from_slice(&votes);
        let is_done = self.asked.len() == wanted.len();
        self.due = now + if is_done { CHECK_INTERVAL } else { VOTES_APART };
        if is_done && !votes.is_empty() {
            self.pause = (self.pause * 2).min(REPEATED_AFTER_MAX);
            self.repeat_at = now + self.pause;
        }
        self.is_repeating &= !is_done;
        votes
    }
}

/// The most votes that are submitted at once. It is half the number of its own requests that `replica-host` accepts
/// from a node before the replica has acknowledged any.
const VOTES_AT_ONCE_MAX: usize = 8;
const VOTES_APART: Duration = Duration::from_millis(200);
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
const REPEATED_AFTER_MAX: Duration = Duration::from_secs(300);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::ChannelId;

    use super::*;

    fn open(channel: &str) -> Command {
        Command::OpenChannel { channel: ChannelId::new(channel).unwrap(), genesis: bytes::Bytes::new() }
    }

    #[tokio::test(start_paused = true)]
    async fn many_channels_are_voted_for_once_each_and_a_few_at_a_time() {
        let all: Vec<Command> = (0..100).map(|number| open(&format!("c{number}"))).collect();
        let (mut votes, mut cast) = (OpeningVotes::new(), Vec::new());
        // Channels are joined while the first ones open.
        for round in 0..40 {
            votes.check_now();
            let due = votes.take_due(|| all[round..(20 * (round + 1)).min(100)].to_vec());
            assert!(due.len() <= VOTES_AT_ONCE_MAX);
            cast.extend(due);
        }
        assert_eq!(cast, all);
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_new_is_asked_for_at_once_and_repeats_become_rare() {
        let mut asks = OpeningVotes::new();
        let mut look = |wanted: &[Command], repeats: bool| {
            asks.check_now();
            if repeats {
                asks.repeat_at = Instant::now();
            }
            (asks.take_due(|| wanted.to_vec()).len(), asks.pause.as_secs())
        };
        assert_eq!(look(&[open("a")], false), (1, 6));
        assert_eq!(look(&[open("a")], false), (0, 6));
        assert_eq!(look(&[open("a")], true), (1, 12));
        assert_eq!(look(&[open("b")], false), (1, 6), "another wish in the place of the first");
        for _ in 0..10 {
            look(&[open("b")], true);
        }
        assert_eq!(look(&[open("b")], true), (1, 300));
        assert_eq!(look(&[], false).0, 0);
        assert_eq!(look(&[open("c")], false), (1, 6), "the long pause of one vote is not passed on to the next");
        asks.due = Instant::now() + CHECK_INTERVAL;
        assert!(asks.take_due(|| unreachable!("not due")).is_empty());
    }
}
