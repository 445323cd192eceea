//! The request pool: requests that are known but not yet delivered (the paper's *ToOrder*).
//!
//! It is bounded in bytes and fair among clients. A request is *promised* once its client was answered
//! [`Answer::Held`].

mod ordered_bodies;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use self::ordered_bodies::OrderedBodies;
use crate::action::Answer;
use crate::id::{Client, Digest, InstanceId, ReplicaId, RequestId, Sequence, SessionId, Time};
use crate::limits::Limits;
use crate::request::Request;
use crate::seal::Sealed;
use crate::sessions::{RequestState, Sessions};

/// The requests that wait to be ordered.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    bodies: BTreeMap<Digest, Waiting>,
    /// The waiting requests by arrival time.
    ages: BTreeSet<(Time, Digest)>,
    /// The waiting requests by [`Turn::at`].
    turns: BTreeSet<(u64, Digest)>,
    /// How many requests were delivered since this replica started.
    delivered: u64,
    clients: BTreeMap<Client, Queue>,
    bytes: usize,
    /// Requests that were not promised to a client: they were fetched for a batch or after an offer.
    unpromised: BTreeSet<Digest>,
    unpromised_bytes: usize,
    /// The bytes that were pending at start. The journal does not record which of them were promised.
    recovered_bytes: usize,
    /// Where the last batch began its round of clients: the next one begins after it.
    served: Option<Client>,
    /// How many marks the journal holds, as far as it was read or written.
    marks: u64,
    /// Bodies that no longer wait but that an open instance may still name.
    pub(crate) ordered: OrderedBodies,
    /// The replica that owns this pool.
    me: ReplicaId,
    /// Orphans: promised requests whose session ended, by body. Each is kept until this replica has resubmitted it
    /// under its own id.
    promised: BTreeMap<Bytes, Sealed<Request>>,
    promised_bytes: usize,
    /// The orphans that the host has not taken yet.
    orphans: BTreeSet<Bytes>,
    /// Bodies with implausibly high session numbers. They are never proposed here. They are kept for batches proposed
    /// by replicas of a release that accepts any number.
    unreached: BTreeMap<Digest, Sealed<Request>>,
    unreached_bytes: usize,
}

#[derive(Debug)]
struct Waiting {
    request: Sealed<Request>,
    since: Time,
    turn: Turn,
    /// How many marks precede its newest record in the journal.
    marks: u64,
}

/// When a request is overdue, counted in delivered requests. A fair leader orders it after everything that was waiting
/// before it, plus one request of every client for each earlier request of its own client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Turn {
    /// The request is overdue once this many requests are delivered.
    at: u64,
    /// How many requests may precede it.
    distance: u64,
    /// When it was last offered for being overdue.
    offered: Option<Time>,
}

/// The requests of one client, in the order of their numbers. Two bodies can share an id until one is ordered.
#[derive(Debug, Default)]
struct Queue {
    requests: BTreeMap<(SessionId, Sequence), Vec<Digest>>,
    bytes: usize,
}

/// Why a request enters the pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entrance {
    /// A client submits it. The client's share and the total bound apply.
    Asked,
    /// A batch needs it. Only the total bound applies, including the reserve.
    Needed,
    /// The next batch to be delivered needs it. No bound applies, because only a delivery can free space.
    NeededNext,
}

impl Pending {
    /// An empty pool for this window of open instances.
    pub(crate) fn new(me: ReplicaId, instances_open_max: u64) -> Self {
        Self { me, ordered: OrderedBodies::new(instances_open_max, InstanceId(0)), ..Self::default() }
    }

    /// Admits a request. `Ok(true)` means that it is new and must be made durable.
    ///
    /// # Errors
    /// The answer that rejects the request.
    pub(crate) fn admit(
        &mut self,
        now: Time,
        request: &Sealed<Request>,
        entrance: Entrance,
        sessions: &Sessions,
        limits: &Limits,
    ) -> Result<bool, Answer> {
        let id = request.value().id;
        match sessions.state_of(id) {
            RequestState::Fresh if sessions.reaches(id) => {}
            RequestState::Fresh if entrance != Entrance::Asked => return self.keep_unreached(request, limits),
            RequestState::Fresh => return Err(Answer::Stale),
            RequestState::Ordered | RequestState::Ended if entrance != Entrance::Asked => {
                return Ok(self.ordered.keep(request.clone()));
            }
            RequestState::Ordered => return Ok(false),
            RequestState::Beyond => return Err(Answer::Window),
            RequestState::Ended => return Err(Answer::Stale),
        }
        let digest = request.digest();
        if self.bodies.contains_key(&digest) {
            return Ok(false);
        }
        // An orphan's space is already counted. Only this replica's resubmission releases it: another client may be
        // faulty, or be evicted too.
        let is_kept = id.client == Client::Replica(self.me) && self.promised.contains_key(&request.value().body);
        if !is_kept && !self.has_room(id.client, cost(request), entrance, limits) {
            return Err(Answer::Overloaded);
        }
        self.insert(now, digest, request.clone());
        if is_kept {
            self.keep_promise(request);
            self.note_promise(digest);
        }
        Ok(true)
    }

    /// Marks a request as promised if the bound allows it, and returns whether it is. A request that a batch needed may
    /// occupy the reserve, which promises must not use.
    pub(crate) fn promise(&mut self, digest: Digest, limits: &Limits) -> bool {
        let Some(size) = self.bodies.get(&digest).map(|waiting| cost(&waiting.request)) else { return true };
        let promised = self.bytes - self.unpromised_bytes + self.promised_bytes;
        if promised + size + limits.fetched_bytes_reserve <= limits.pending_bytes_max {
            self.note_promise(digest);
        }
        self.is_promised(digest)
    }

    fn note_promise(&mut self, digest: Digest) {
        if let Some(waiting) = self.bodies.get(&digest)
            && self.unpromised.remove(&digest)
        {
            self.unpromised_bytes -= cost(&waiting.request);
        }
    }

    /// Whether this request is waiting and promised.
    pub(crate) fn is_promised(&self, digest: Digest) -> bool {
        self.bodies.contains_key(&digest) && !self.unpromised.contains(&digest)
    }

    /// Drops requests that are not promised and that no open instance names. Otherwise bodies of undecided batches
    /// would use up the reserve, and no other batch could be completed.
    pub(crate) fn make_room(&mut self, named: &BTreeSet<Digest>) {
        let gone: Vec<Digest> = self.unpromised.difference(named).copied().collect();
        for digest in gone {
            self.drop_body(digest);
        }
    }

    /// Ends the replay of the journal.
    pub(crate) fn begin(&mut self) {
        self.recovered_bytes = self.bytes + self.promised_bytes;
    }

    /// A request by its digest.
    pub(crate) fn body(&self, digest: Digest) -> Option<&Sealed<Request>> {
        let waiting = self.bodies.get(&digest).map(|waiting| &waiting.request);
        waiting.or_else(|| self.ordered.get(digest)).or_else(|| self.unreached.get(&digest))
    }

    /// The arrival time of the oldest request.
    pub(crate) fn oldest(&self) -> Option<Time> {
        self.ages.first().map(|(since, _)| *since)
    }

    /// The arrival time of a request.
    pub(crate) fn since(&self, digest: Digest) -> Option<Time> {
        self.bodies.get(&digest).map(|waiting| waiting.since)
    }

    /// The oldest requests, at most `count_max`.
    pub(crate) fn eldest(&self, count_max: usize) -> Vec<(RequestId, Digest)> {
        let eldest = self.ages.iter().take(count_max);
        eldest.filter_map(|(_, digest)| Some((self.bodies.get(digest)?.request.value().id, *digest))).collect()
    }

    /// Whether an orphan has not been resubmitted yet.
    pub(crate) fn has_promises_to_renew(&self) -> bool {
        !self.promised.is_empty()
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

    /// Whether no request waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.bodies.is_empty()
    }

    /// How many requests wait, and their bytes.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.bodies.len(), self.bytes - self.bodies.len() * REQUEST_COST)
    }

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

    /// A request was ordered: nothing under its id waits any more.
    pub(crate) fn on_ordered(&mut self, request: &Sealed<Request>) {
        self.delivered += 1;
        self.remove(request.value().id);
        if let Some(body) = self.unreached.remove(&request.digest()) {
            self.unreached_bytes -= cost(&body);
        }
        self.ordered.keep(request.clone());
    }

    /// Forgets every body under an id that was ordered.
    pub(crate) fn remove(&mut self, id: RequestId) {
        let queue = self.clients.get(&id.client);
        let digests = queue.and_then(|queue| queue.requests.get(&(id.session, id.sequence))).cloned();
        for digest in digests.unwrap_or_default() {
            if let Some(request) = self.drop_body(digest) {
                self.ordered.keep(request);
            }
        }
    }

    fn drop_body(&mut self, digest: Digest) -> Option<Sealed<Request>> {
        let Waiting { request, since, turn, .. } = self.bodies.remove(&digest)?;
        let (id, size) = (request.value().id, cost(&request));
        self.ages.remove(&(since, digest));
        self.turns.remove(&(turn.at, digest));
        self.bytes -= size;
        if self.unpromised.remove(&digest) {
            self.unpromised_bytes -= size;
        }
        if let Entry::Occupied(mut client) = self.clients.entry(id.client) {
            let queue = client.get_mut();
            queue.bytes -= size;
            if let Some(same) = queue.requests.get_mut(&(id.session, id.sequence)) {
                same.retain(|other| *other != digest);
                if same.is_empty() {
                    queue.requests.remove(&(id.session, id.sequence));
                }
            }
            if queue.requests.is_empty() {
                client.remove();
            }
        }
        Some(request)
    }

    /// Drops requests that can never be ordered under their id. Promised ones of ended sessions become orphans.
    pub(crate) fn remove_ended(&mut self, sessions: &Sessions) {
        let (mut gone, mut orphans) = (Vec::new(), Vec::new());
        for (digest, Waiting { request, .. }) in &self.bodies {
            let id = request.value().id;
            match sessions.state_of(id) {
                RequestState::Ended => {
                    orphans.extend(self.is_promised(*digest).then(|| request.clone()));
                    gone.push(id);
                }
                RequestState::Ordered => gone.push(id),
                RequestState::Fresh | RequestState::Beyond => {}
            }
        }
        for id in gone {
            self.remove(id);
        }
        self.adopt_orphans(orphans);
    }

    /// Keeps requests whose clients can no longer resubmit them.
    pub(crate) fn adopt_orphans(&mut self, requests: impl IntoIterator<Item = Sealed<Request>>) {
        for request in requests {
            let body = &request.value().body;
            if self.is_for_us(request.value().id.client) && !self.promised.contains_key(body) {
                self.promised_bytes += cost(&request);
                self.orphans.insert(body.clone());
                self.promised.insert(body.clone(), request);
            }
        }
    }

    /// A replica's request counts as that replica's vote, so no other replica may resubmit it.
    fn is_for_us(&self, client: Client) -> bool {
        match client {
            Client::Frontend(_) => true,
            Client::Replica(replica) => replica == self.me,
        }
    }

    /// Releases the orphan with this body: the body is ordered, or waits under this replica's own id.
    pub(crate) fn keep_promise(&mut self, request: &Sealed<Request>) {
        if let Some(promised) = self.promised.remove(&request.value().body) {
            self.orphans.remove(&request.value().body);
            self.promised_bytes -= cost(&promised);
        }
    }

    /// Takes up to `count_max` orphans that the host has not taken yet.
    pub(crate) fn take_orphans(&mut self, count_max: usize) -> Vec<Sealed<Request>> {
        let orphans = std::iter::from_fn(|| self.orphans.pop_first()).take(count_max);
        orphans.filter_map(|body| self.promised.get(&body).cloned()).collect()
    }

    /// Counts a new mark. Returns the requests to write again: those whose newest record precedes the previous mark.
    pub(crate) fn mark(&mut self) -> Vec<Sealed<Request>> {
        let previous = self.marks;
        self.marks += 1;
        let old = self.bodies.values_mut().filter(|waiting| waiting.marks < previous);
        old.map(|waiting| {
            waiting.marks = previous + 1;
            waiting.request.clone()
        })
        .chain(self.ordered.all().chain(self.unreached.values()).chain(self.promised.values()).cloned())
        .collect()
    }

    /// Drops the bodies with implausible session numbers, except those that a batch names.
    pub(crate) fn forget_unreached(&mut self, named: impl FnOnce() -> BTreeSet<Digest>) {
        if self.unreached.is_empty() {
            return;
        }
        let named = named();
        self.unreached.retain(|digest, _| named.contains(digest));
        self.unreached_bytes = self.unreached.values().map(cost).sum();
    }

    fn keep_unreached(&mut self, request: &Sealed<Request>, limits: &Limits) -> Result<bool, Answer> {
        let (digest, size) = (request.digest(), cost(request));
        if self.unreached.contains_key(&digest) {
            return Ok(false);
        }
        if self.unreached_bytes.saturating_add(size) > limits.pending_bytes_max {
            return Err(Answer::Overloaded);
        }
        self.unreached_bytes += size;
        self.unreached.insert(digest, request.clone());
        Ok(true)
    }

    /// Counts a mark during replay.
    pub(crate) const fn marked(&mut self) {
        self.marks += 1;
    }

    /// Replays the record of a request. The record does not say whether it was promised, so it counts as promised.
    pub(crate) fn renew(&mut self, digest: Digest) {
        if let Some(waiting) = self.bodies.get_mut(&digest) {
            waiting.marks = self.marks;
        }
        self.note_promise(digest);
    }

    fn insert(&mut self, now: Time, digest: Digest, request: Sealed<Request>) {
        let id = request.value().id;
        let size = cost(&request);
        let (waiting, clients) = (self.bodies.len(), self.clients.len() + 1);
        let queue = self.clients.entry(id.client).or_default();
        let before = queue.requests.len().saturating_mul(clients);
        let distance = TURN_SLACK + 2 * (waiting + before) as u64;
        let turn = Turn { at: self.delivered + distance, distance, offered: None };
        queue.requests.entry((id.session, id.sequence)).or_default().push(digest);
        queue.bytes += size;
        self.bytes += size;
        self.unpromised.insert(digest);
        self.unpromised_bytes += size;
        self.ages.insert((now, digest));
        self.turns.insert((turn.at, digest));
        self.bodies.insert(digest, Waiting { request, since: now, turn, marks: self.marks });
    }

    /// Whether the promised requests are within the total bound.
    pub(crate) fn is_within(&self, limits: &Limits) -> bool {
        self.bytes - self.unpromised_bytes + self.promised_bytes <= self.bytes_max(limits)
    }

    fn bytes_max(&self, limits: &Limits) -> usize {
        limits.pending_bytes_max.max(self.recovered_bytes.saturating_add(limits.fetched_bytes_reserve))
    }

    fn has_room(&self, client: Client, size: usize, entrance: Entrance, limits: &Limits) -> bool {
        let of_client = self.clients.get(&client).map_or(0, |queue| queue.bytes);
        let kept = self.bytes + self.promised_bytes;
        match entrance {
            Entrance::NeededNext => true,
            Entrance::Needed => self.bytes + size <= self.bytes_max(limits),
            Entrance::Asked => {
                of_client + size <= limits.client_pending_bytes_max
                    && kept + size + limits.fetched_bytes_reserve <= limits.pending_bytes_max
            }
        }
    }
}

/// What a request counts against its client's share and the total bound.
fn cost(request: &Sealed<Request>) -> usize {
    request.bytes().len() + REQUEST_COST
}

/// The memory overhead of a request, about a sixth more than was measured. It bounds the number of small requests.
const REQUEST_COST: usize = 1 << 10;

/// Allows for requests that the leader holds and this replica does not, which may precede any request.
const TURN_SLACK: u64 = 64;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::id::{FrontendId, GroupId};
    use crate::seal::NoKey;

    fn request(client: u8, sequence: u64, body: &'static [u8]) -> Sealed<Request> {
        let id = RequestId {
            client: Client::Frontend(FrontendId([client; 32])),
            session: SessionId(1),
            sequence: Sequence(sequence),
        };
        Request { id, body: Bytes::from_static(body) }.seal(GroupId([0; 32]), &NoKey)
    }

    fn admit(pending: &mut Pending, request: &Sealed<Request>, limits: &Limits) -> Result<bool, Answer> {
        pending.admit(Time(0), request, Entrance::Asked, &Sessions::new(10), limits)
    }

    #[test]
    fn a_batch_takes_clients_in_turn_and_each_in_its_order() {
        let limits = Limits { batch_requests_max: 4, ..Limits::default() };
        let mut pending = Pending::default();
        for (client, sequence) in [(1, 2), (1, 1), (1, 3), (2, 1), (1, 4)] {
            assert_eq!(admit(&mut pending, &request(client, sequence, b"x"), &limits), Ok(true));
        }
        let batch = pending.next_batch(&BTreeSet::new(), &Sessions::new(10), &limits);
        let expected = [(1, 1), (2, 1), (1, 2), (1, 3)].map(|(c, s)| request(c, s, b"x").digest());
        assert_eq!(batch, expected);
        let again = pending.next_batch(&batch.iter().copied().collect(), &Sessions::new(10), &limits);
        assert_eq!(again, [request(1, 4, b"x").digest()], "what is proposed is left out");
    }

    #[test]
    fn one_client_cannot_fill_the_room_of_the_others() {
        let size = cost(&request(1, 1, b"x"));
        let limits = Limits {
            client_pending_bytes_max: 2 * size,
            pending_bytes_max: 4 * size,
            fetched_bytes_reserve: size,
            ..Limits::default()
        };
        let mut pending = Pending::default();
        assert_eq!(admit(&mut pending, &request(1, 1, b"x"), &limits), Ok(true));
        assert_eq!(admit(&mut pending, &request(1, 1, b"x"), &limits), Ok(false), "known already");
        assert_eq!(admit(&mut pending, &request(1, 2, b"x"), &limits), Ok(true));
        assert_eq!(admit(&mut pending, &request(1, 3, b"x"), &limits), Err(Answer::Overloaded));
        assert_eq!(admit(&mut pending, &request(2, 1, b"x"), &limits), Ok(true));
        assert_eq!(admit(&mut pending, &request(3, 1, b"x"), &limits), Err(Answer::Overloaded), "the reserve");
        let needed = pending.admit(Time(0), &request(3, 1, b"x"), Entrance::Needed, &Sessions::new(10), &limits);
        assert_eq!(needed, Ok(true));
        pending.remove(request(1, 1, b"x").value().id);
        assert_eq!(pending.size(), (3, 3 * (size - REQUEST_COST)));
    }

    /// Every correct replica can be full of requests that only it holds, and must still admit what another one
    /// proposes.
    #[test]
    fn what_only_some_replicas_hold_keeps_no_batch_from_being_completed() {
        let size = cost(&request(1, 1, b"x"));
        let limits = Limits { pending_bytes_max: 4 * size, fetched_bytes_reserve: size, ..Limits::default() };
        let (mut pending, sessions) = (Pending::default(), Sessions::new(10));
        for client in 1..=3 {
            assert_eq!(admit(&mut pending, &request(client, 1, b"x"), &limits), Ok(true));
            assert!(pending.promise(request(client, 1, b"x").digest(), &limits));
        }
        let mut need = |client, entrance, named: &[Digest]| {
            let needed = request(client, 1, b"x");
            pending.make_room(&named.iter().copied().collect());
            let admitted = pending.admit(Time(0), &needed, entrance, &sessions, &limits);
            (needed.digest(), admitted, pending.promise(needed.digest(), &limits))
        };
        let (first, admitted, has_promise) = need(4, Entrance::Needed, &[]);
        assert_eq!((admitted, has_promise), (Ok(true), false), "the reserve is not for promises");
        assert_eq!(need(5, Entrance::Needed, &[first]).1, Err(Answer::Overloaded), "the first may still be decided");
        assert_eq!(need(5, Entrance::NeededNext, &[first]).1, Ok(true));
        assert_eq!(need(6, Entrance::Needed, &[]).1, Ok(true), "nobody needs the others any more");
        assert!(pending.is_within(&limits));
        assert_eq!(pending.size().0, 4);
    }

    #[test]
    fn of_two_bodies_under_one_id_the_ordered_one_wins_and_both_are_forgotten() {
        let limits = Limits::default();
        let mut pending = Pending::default();
        let mut sessions = Sessions::new(10);
        admit(&mut pending, &request(1, 1, b"one"), &limits).unwrap();
        admit(&mut pending, &request(1, 1, b"two"), &limits).unwrap();
        let batch = pending.next_batch(&BTreeSet::new(), &sessions, &limits);
        assert_eq!(batch.len(), 1);
        sessions.order(request(1, 1, b"one").value().id, InstanceId(1));
        pending.remove(request(1, 1, b"one").value().id);
        assert!(pending.is_empty());
        assert_eq!(pending.admit(Time(0), &request(1, 1, b"two"), Entrance::Asked, &sessions, &limits), Ok(false));
    }
}
