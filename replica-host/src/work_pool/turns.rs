//! Fair queueing of clients' jobs: the client that was served least goes next.
//!
//! Each client has its own queue. The cost of its finished jobs moves it back, so a client with much or large work
//! delays only itself, and a client with one job waits for about one job of each other client.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The queues of clients `K`, with jobs `J`.
#[derive(Debug)]
pub(super) struct Turns<K, J> {
    lines: BTreeMap<K, VecDeque<(u64, J)>>,
    /// The waiting clients, by the cost served so far.
    order: BTreeSet<(u64, K)>,
    /// The cost served to the last client. New clients begin there.
    now: u64,
}

impl<K, J> Default for Turns<K, J> {
    fn default() -> Self {
        Self { lines: BTreeMap::new(), order: BTreeSet::new(), now: 0 }
    }
}

impl<K: Ord + Clone, J> Turns<K, J> {
    /// Puts work of this cost at the end of the client's line.
    pub(super) fn push(&mut self, client: K, cost: u64, job: J) {
        let line = self.lines.entry(client.clone()).or_default();
        if line.is_empty() {
            self.order.insert((self.now, client));
        }
        line.push_back((cost, job));
    }

    pub(super) fn pop(&mut self) -> Option<J> {
        let (served, client) = self.order.pop_first()?;
        self.now = served;
        let line = self.lines.get_mut(&client)?;
        let (cost, job) = line.pop_front()?;
        if line.is_empty() {
            self.lines.remove(&client);
        } else {
            self.order.insert((served.saturating_add(cost), client));
        }
        Some(job)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_is_served_in_its_order_and_none_waits_for_all_work_of_another() {
        let mut turns = Turns::default();
        for number in 0..4 {
            turns.push("busy", 10, number);
        }
        turns.push("late", 10, 100);
        turns.push("late", 10, 101);
        let done: Vec<_> = std::iter::from_fn(|| turns.pop()).collect();
        assert_eq!(done, [0, 100, 1, 101, 2, 3]);
    }

    #[test]
    fn whoever_has_large_work_waits_for_many_small_ones() {
        let mut turns = Turns::default();
        for number in 0..2 {
            turns.push("large", 1000, number);
        }
        for number in 100..105 {
            turns.push("small", 100, number);
        }
        let done: Vec<_> = std::iter::from_fn(|| turns.pop()).collect();
        assert_eq!(done, [0, 100, 101, 102, 103, 104, 1]);
        turns.push("large", 1000, 2);
        turns.push("newcomer", 1, 200);
        assert_eq!((turns.pop(), turns.pop(), turns.pop()), (Some(2), Some(200), None), "the past is forgotten");
    }
}
