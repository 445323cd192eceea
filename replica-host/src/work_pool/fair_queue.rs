//! Fair queueing of clients' jobs: the job that would end first, if all clients were served alike, goes next.
//!
//! Each client has its own queue. Every job is charged before it runs, so a client with much or large work delays only
//! itself, and a job waits for about its own cost in work of each other client.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A fair queue of jobs `J`, with one line for each client `K`.
#[derive(Debug)]
pub(super) struct FairQueue<K, J> {
    lines: BTreeMap<K, VecDeque<(u64, J)>>,
    /// The waiting clients, ordered by the virtual time (cost served) at which their next job ends.
    order: BTreeSet<(u64, K)>,
    /// The virtual time at which the last job taken ends. New clients begin there.
    now: u64,
}

impl<K, J> Default for FairQueue<K, J> {
    fn default() -> Self {
        Self { lines: BTreeMap::new(), order: BTreeSet::new(), now: 0 }
    }
}

impl<K: Ord + Clone, J> FairQueue<K, J> {
    /// Appends a job of this cost to the client's queue.
    pub(super) fn push(&mut self, client: K, cost: u64, job: J) {
        let line = self.lines.entry(client.clone()).or_default();
        if line.is_empty() {
            self.order.insert((self.now.saturating_add(cost), client));
        }
        line.push_back((cost, job));
    }

    pub(super) fn pop(&mut self) -> Option<J> {
        let (served, client) = self.order.pop_first()?;
        self.now = served;
        let line = self.lines.get_mut(&client)?;
        let (_, job) = line.pop_front()?;
        if let Some((cost, _)) = line.front() {
            self.order.insert((served.saturating_add(*cost), client));
        } else {
            self.lines.remove(&client);
        }
        Some(job)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_is_served_in_its_order_and_none_waits_for_all_work_of_another() {
        let mut fair_queue = FairQueue::default();
        for number in 0..4 {
            fair_queue.push("busy", 10, number);
        }
        fair_queue.push("late", 10, 100);
        fair_queue.push("late", 10, 101);
        let done: Vec<_> = std::iter::from_fn(|| fair_queue.pop()).collect();
        assert_eq!(done, [0, 100, 1, 101, 2, 3]);
    }

    #[test]
    fn whoever_has_large_work_waits_for_many_small_ones() {
        let mut fair_queue = FairQueue::default();
        for number in 0..2 {
            fair_queue.push("large", 1000, number);
        }
        for number in 100..105 {
            fair_queue.push("small", 300, number);
        }
        let done: Vec<_> = std::iter::from_fn(|| fair_queue.pop()).collect();
        assert_eq!(done, [100, 101, 102, 0, 103, 104, 1]);
        fair_queue.push("large", 1, 2);
        fair_queue.push("newcomer", 1, 200);
        assert_eq!(
            (fair_queue.pop(), fair_queue.pop(), fair_queue.pop()),
            (Some(2), Some(200), None),
            "the past is forgotten"
        );
    }

    #[test]
    fn clients_with_one_job_at_a_time_starve_neither_a_backlog_nor_large_jobs() {
        for cost in [10, 1000] {
            let mut fair_queue = FairQueue::default();
            for (client, cost) in [("backlog", cost), ("backlog", cost), ("backlog", cost), ("one", 10), ("two", 10)] {
                fair_queue.push(client, cost, client);
            }
            // Its three jobs, and as much work of each other client.
            for _ in 0..3 + 2 * (3 * cost / 10) {
                if let Some(client) = fair_queue.pop().filter(|client| *client != "backlog") {
                    fair_queue.push(client, 10, client);
                }
            }
            assert!(!fair_queue.lines.contains_key("backlog"), "jobs of cost {cost} still wait");
        }
    }
}
