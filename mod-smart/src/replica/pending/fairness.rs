//! Fairness among clients: the order in which pending requests are proposed, offered or found overdue.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Pending, TURN_SLACK};
use crate::id::{Client, Digest, RequestId, Time};
use crate::limits::Limits;
use crate::sessions::{RequestState, Sessions};

impl Pending {
    /// The digests of the next batch, round-robin over the clients and in each client's order. Starts after the client
    /// that started the last batch. Skips requests that an open instance already proposes.
    pub(crate) fn next_batch(
        &mut self,
        proposed: &BTreeSet<Digest>,
        sessions: &Sessions,
        limits: &Limits,
    ) -> Vec<Digest> {
        let (before, after): (Vec<Client>, Vec<Client>) =
            self.clients.keys().partition(|client| self.served.is_some_and(|served| **client <= served));
        let order: Vec<Client> = after.into_iter().chain(before).collect();
        self.served = order.first().copied();
        let mut turns: Vec<_> =
            order.iter().filter_map(|c| self.clients.get(c).map(|q| (*c, q.requests.iter()))).collect();
        let mut batch = Vec::new();
        let mut bytes = 0;
        while !turns.is_empty() {
            let mut at = 0;
            while at < turns.len() {
                let (client, requests) = &mut turns[at];
                let Some((&(session, sequence), digests)) = requests.next() else {
                    drop(turns.remove(at));
                    continue;
                };
                at += 1;
                let id = RequestId { client: *client, session, sequence };
                let taken = digests.iter().any(|digest| proposed.contains(digest));
                let Some(&digest) = digests.first() else { continue };
                if taken || sessions.state_of(id) != RequestState::Fresh {
                    continue;
                }
                let size = self.bodies.get(&digest).map_or(0, |waiting| waiting.request.bytes().len());
                if batch.len() == limits.batch_requests_max
                    || (!batch.is_empty() && bytes + size > limits.batch_bytes_max)
                {
                    return batch;
                }
                bytes += size;
                batch.push(digest);
            }
        }
        batch
    }

    /// The oldest requests, at most `count_max`.
    pub(crate) fn eldest(&self, count_max: usize) -> Vec<(RequestId, Digest)> {
        let eldest = self.ages.iter().take(count_max);
        eldest.filter_map(|(_, digest)| Some((self.bodies.get(digest)?.request.value().id, *digest))).collect()
    }

    /// The clients' oldest requests in round-robin order, at most `count_max`. A request that the leader lacks stays at
    /// the front of its client's queue while the rest is ordered.
    pub(crate) fn foremost(&self, count_max: usize) -> Vec<(RequestId, Digest)> {
        let queues = self.clients.iter().map(|(client, queue)| {
            queue.requests.iter().flat_map(|(&(session, sequence), digests)| {
                let id = RequestId { client: *client, session, sequence };
                digests.iter().map(move |digest| (id, *digest))
            })
        });
        let mut queues: Vec<_> = queues.collect();
        let mut foremost = Vec::new();
        while !queues.is_empty() && foremost.len() < count_max {
            queues.retain_mut(|queue| queue.next().map(|next| foremost.push(next)).is_some());
        }
        foremost.truncate(count_max);
        foremost
    }

    /// Returns up to `count_max` overdue requests that have waited longer than `timeout`, and whether one of them is
    /// overdue for the second time. A request is returned once each time it becomes overdue.
    pub(crate) fn take_overtaken(
        &mut self,
        now: Time,
        timeout: Duration,
        count_max: usize,
    ) -> (Vec<(RequestId, Digest)>, bool) {
        let passed = self.turns.range(..=(self.delivered, Digest([0xff; 32]))).map(|(_, digest)| *digest);
        let is_old = |digest: &Digest| {
            let waiting = self.bodies.get(digest);
            waiting.is_some_and(|waiting| now >= waiting.turn.offered.unwrap_or(waiting.since).after(timeout))
        };
        let passed: Vec<Digest> = passed.take(count_max).filter(is_old).collect();
        let mut offers = Vec::with_capacity(passed.len());
        let mut is_second = false;
        let waiting_now = TURN_SLACK + 2 * self.bodies.len() as u64;
        for digest in passed {
            let Some(waiting) = self.bodies.get_mut(&digest) else { continue };
            is_second |= waiting.turn.offered.is_some();
            offers.push((waiting.request.value().id, digest));
            self.turns.remove(&(waiting.turn.at, digest));
            waiting.turn.at = self.delivered + waiting.turn.distance.max(waiting_now);
            waiting.turn.offered = Some(now);
            self.turns.insert((waiting.turn.at, digest));
        }
        (offers, is_second)
    }
}
