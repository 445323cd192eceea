//! Schedules the votes to open a channel or to raise the level: at once when new, then with exponential back-off.
//!
//! The replicas keep a vote until it is ordered. Without a quorum, each repeat would wait beside the first, at its full
//! size.

use std::time::Duration;

use blockcutter::Command;
use tokio::time::Instant;

/// The votes cast last, and when to check again.
#[derive(Debug)]
pub(super) struct OpeningVotes {
    asked: Vec<Command>,
    due: Instant,
    repeat_at: Instant,
    pause: Duration,
}

impl OpeningVotes {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self { asked: Vec::new(), due: now, repeat_at: now, pause: CHECK_INTERVAL }
    }

    pub(super) const fn due(&self) -> Instant {
        self.due
    }

    pub(super) fn check_now(&mut self) {
        self.due = Instant::now();
    }

    /// The `wanted` votes that are due now.
    pub(super) fn take_due(&mut self, wanted: impl FnOnce() -> Vec<Command>) -> Vec<Command> {
        let now = Instant::now();
        if now < self.due {
            return Vec::new();
        }
        self.due = now + CHECK_INTERVAL;
        let wanted = wanted();
        if wanted != self.asked {
            self.pause = CHECK_INTERVAL;
        } else if now < self.repeat_at {
            return Vec::new();
        }
        self.pause = (self.pause * 2).min(REPEATED_AFTER_MAX);
        self.repeat_at = now + self.pause;
        self.asked.clone_from(&wanted);
        wanted
    }
}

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

    #[test]
    fn what_is_new_is_asked_for_at_once_and_repeats_become_rare() {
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
        assert_eq!(look(&[], false), (0, 6));
        asks.due = Instant::now() + CHECK_INTERVAL;
        assert!(asks.take_due(|| unreachable!("not due")).is_empty());
    }
}
