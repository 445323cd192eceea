//! Rate-limits the log lines about messages that the consensus drops.

use std::collections::BTreeMap;
use std::time::Duration;

use mod_smart::allowance::Allowance;
use mod_smart::{Dropped, Time};

/// Allows one log line per interval for each sender, kind and reason of a dropped message, so that frequent drops
/// cannot hide a rare one. Senders are members of the group, which bounds the size of this map.
#[derive(Debug, Default)]
pub(super) struct DropPace(BTreeMap<Dropped, (Allowance, u64)>);

impl DropPace {
    /// Counts a dropped message. If it is to be logged, returns how many with the same sender, kind and reason there
    /// have been, including this one.
    pub(super) fn note(&mut self, now: Time, dropped: Dropped) -> Option<u64> {
        let (lines, total) = self.0.entry(dropped).or_default();
        *total += 1;
        lines.take_one(now, LINE_INTERVAL, 1).then_some(*total)
    }
}

const LINE_INTERVAL: Duration = Duration::from_secs(10);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::{Event, GroupId, InstanceId, Limits, Message, Replica, ReplicaId, View};

    use super::*;

    #[test]
    fn a_flood_of_equal_drops_is_one_line_per_interval_and_hides_no_other() {
        let mut replica = Replica::new(ReplicaId(0), View::flat(GroupId([0; 32]), 4).unwrap(), Limits::default());
        let [frequent, rare] = [1, 2].map(|sender| {
            let message = Message::FetchDecisions(InstanceId(9)).loop_back(ReplicaId(sender));
            replica.handle(Time(0), Event::Message(message), &mut Vec::new());
            replica.dropped().unwrap()
        });
        let (mut pace, at) = (DropPace::default(), |ms| Time(0).after(Duration::from_millis(ms)));
        let lines: Vec<u64> = (0..25_000).filter_map(|ms| pace.note(at(ms), frequent)).collect();
        assert_eq!(lines, [1, 10_001, 20_001]);
        assert_eq!(pace.note(at(25_000), rare), Some(1));
    }
}
