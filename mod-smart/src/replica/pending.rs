//! The request pool: requests that are known but not yet delivered (the paper's *ToOrder*).
//!
//! It is bounded in bytes and fair among clients. A request is *promised* once its client was answered
//! [`Answer::Held`].

mod fairness;
mod journal;
mod ordered_bodies;
mod orphans;
#[cfg(test)]
mod tests;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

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

    /// Whether no request waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.bodies.is_empty()
    }

    /// How many requests wait, and their bytes.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.bodies.len(), self.bytes - self.bodies.len() * REQUEST_COST)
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
        let queue = self.clients.get_mut(&id.client);
        let digests = queue.and_then(|queue| queue.requests.get_mut(&(id.session, id.sequence)));
        // Taken, because a copy would allocate for every request. `drop_body` removes the empty entry.
        for digest in digests.map(std::mem::take).unwrap_or_default() {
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
