//! The request pool: requests that are known but not yet delivered (the paper's *ToOrder*).
//!
//! The pool is bounded in bytes, and divided into [lanes](Lane). A request is *promised* (acknowledged) once its client
//! was answered [`Answer::Held`].

pub(crate) mod fairness;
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
use crate::id::{Client, Digest, InstanceId, ReplicaId, RequestId, Sponsor, Time};
use crate::limits::{BATCH_REQUESTS_MAX, Limits};
use crate::request::Request;
use crate::seal::Sealed;
use crate::sessions::{RequestState, Sessions};

/// The requests that wait to be ordered.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    bodies: BTreeMap<Digest, Waiting>,
    /// The pending requests by arrival time.
    ages: BTreeSet<(Time, Digest)>,
    /// The pending requests by id. Two bodies can share an id until one is ordered.
    ids: BTreeSet<(RequestId, Digest)>,
    lanes: BTreeMap<Lane, Queue>,
    /// The pending bytes that each [`Sponsor`] (a member, an organisation or a key) has submitted for its clients.
    sponsored: BTreeMap<Sponsor, usize>,
    /// Counts insertions into the pool and removals from it. Serves as a logical clock.
    changes: u64,
    bytes: usize,
    unpromised_bytes: usize,
    /// The bytes that were pending after the journal was replayed. The journal does not record which of them were
    /// acknowledged, so the pool's bound is raised to hold them all.
    recovered_bytes: usize,
    /// Where the round-robin over the pool's queues begins for the next batch, and for the next announcement of overdue
    /// requests.
    batch_cursor: Cursor,
    offer_cursor: Cursor,
    /// How many `Record::Mark` records, one for each checkpoint interval, have been read from the journal or written to
    /// it.
    marks: u64,
    /// The bodies of ordered requests that an open instance may still name.
    pub(crate) ordered: OrderedBodies,
    /// The replica that owns this pool.
    me: ReplicaId,
    /// Orphans: acknowledged requests whose session ended, keyed by body. Each is kept until this replica has
    /// resubmitted it under its own id.
    promised: BTreeMap<Bytes, Sealed<Request>>,
    orphan_bytes: usize,
    /// The bodies of the acknowledged requests whose client session ended, and that the host has not yet taken to
    /// resubmit.
    orphans: BTreeSet<Bytes>,
    /// Requests whose client session numbers are implausibly high. This replica never proposes them. It keeps them
    /// because a leader of an older release, which accepts any number, may put them into a batch.
    implausible: BTreeMap<Digest, Sealed<Request>>,
    implausible_bytes: usize,
}

#[derive(Debug)]
struct Waiting {
    request: Sealed<Request>,
    since: Time,
    lane: Lane,
    /// The member, organisation or key whose share of the pool the request's bytes count against.
    sponsor: Option<Sponsor>,
    /// The request's position in its queue of the pool.
    place: Place,
    /// How many `Record::Mark` records precede the request's newest record in the journal. Tells when the request must
    /// be journalled again to survive truncation.
    marks: u64,
}

/// The queue that a pending request is charged to. Each lane has a share of the pool, and a turn in every batch. Client
/// ids cost nothing, so a request that a member forwards is in that member's lane, whichever client it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// The queue of this client, for the requests that this replica has acknowledged to it.
    Client(Client),
    /// The queue of this member, for the requests that it has forwarded.
    Member(ReplicaId),
    /// The queue for requests that were fetched because a proposed batch names them.
    Proposed,
}

/// The sort key within a queue of the pool: session and sequence number in a client's queue, order of arrival in any
/// other.
type Place = (u64, u64);

/// The pending requests of one [`Lane`]: those of one client, those that one member forwarded, or those fetched for
/// batches.
#[derive(Debug, Default)]
struct Queue {
    requests: BTreeSet<(Place, Digest)>,
    bytes: usize,
    /// In the queue of requests that a member forwarded: how many wait under each client id.
    names: BTreeMap<Client, usize>,
    /// In a client's queue: every [`Sponsor`] through which requests came, except keys that many clients share. The
    /// queue gets a turn in a batch through any of them, so a sponsor that replays another's requests cannot take that
    /// sponsor's turns away.
    sponsors: BTreeSet<Sponsor>,
    /// The pool's logical clock (`Pending::changes`) when this queue was opened, or when a request last left it. The
    /// queues that were served longest ago go first.
    served: u64,
    /// In a member's queue: the overdue requests that the member last announced, in order. They may wait in any queue
    /// of the pool, or may not have arrived yet.
    offer: Vec<(RequestId, Digest)>,
}

/// Why a request enters the pool, which determines the byte limits that apply to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// A client submits the request. The byte limits for that client, for its [`Sponsor`] and for the whole pool apply.
    Asked(Option<Sponsor>),
    /// A member sends the request unasked. The byte limits for that member and for the whole pool apply.
    Brought(ReplicaId),
    /// A member has announced the request as overdue. The leader must order it, so the member's byte limit is doubled,
    /// and the request may use the part of the pool that is reserved for fetched bodies.
    Offered(ReplicaId),
    /// A proposed batch needs the request. Only the limit of the whole pool applies, including the part reserved for
    /// fetched bodies.
    Needed,
    /// The next batch to be delivered needs the request. No bound applies, because only a delivery can free space.
    NeededNext,
}

/// Where the next round-robin over the pool's queues begins: at this queue or, if the flag is set, at the one after it.
#[derive(Clone, Copy, Debug, Default)]
struct Cursor(Option<(Lane, bool)>);

impl Pending {
    /// An empty pool for a replica that runs up to `instances_open_max` instances at once.
    pub(crate) fn new(me: ReplicaId, instances_open_max: u64) -> Self {
        Self { me, ordered: OrderedBodies::new(instances_open_max, InstanceId(0)), ..Self::default() }
    }

    /// Adds a request to the pool. `Ok(true)` means that it is new and must be made durable.
    ///
    /// # Errors
    /// The answer that rejects the request.
    pub(crate) fn admit(
        &mut self,
        now: Time,
        request: &Sealed<Request>,
        admission: Admission,
        sessions: &Sessions,
        limits: &Limits,
    ) -> Result<bool, Answer> {
        let id = request.value().id;
        let is_needed = matches!(admission, Admission::Needed | Admission::NeededNext);
        match sessions.state_of(id) {
            RequestState::Fresh if sessions.reaches(id) => {}
            RequestState::Fresh if is_needed => return self.keep_implausible(request, limits),
            RequestState::Fresh => return Err(Answer::Stale),
            RequestState::Ordered | RequestState::Ended if is_needed => {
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
        // This replica may be resubmitting an acknowledged request whose session ended. The space of that request is
        // already counted. Only this replica's resubmission releases the kept copy: another client may be faulty, or be
        // evicted too.
        let is_kept = id.client == Client::Replica(self.me) && self.promised.contains_key(&request.value().body);
        let lane = match admission {
            Admission::Brought(member) | Admission::Offered(member) if !is_kept => Lane::Member(member),
            Admission::Needed | Admission::NeededNext if !is_kept => Lane::Proposed,
            _ => Lane::Client(id.client),
        };
        if is_kept {
            self.release_orphan(request);
        } else if !self.has_capacity(lane, cost(request), admission, limits) {
            return Err(Answer::Overloaded);
        }
        let sponsor = if let Admission::Asked(sponsor) = admission { sponsor } else { None };
        self.insert(Waiting { request: request.clone(), since: now, lane, sponsor, place: (0, 0), marks: self.marks });
        Ok(true)
    }

    /// How many distinct client ids the pending requests that `member` forwarded would have, with one more request of
    /// client `name`.
    pub(crate) fn names_with(&self, member: ReplicaId, name: Client) -> usize {
        let names = self.lanes.get(&Lane::Member(member)).map(|queue| &queue.names);
        names.map_or(1, |names| names.len() + usize::from(!names.contains_key(&name)))
    }

    /// Marks a request that its client has submitted as acknowledged, if the byte limits of the client and of its
    /// sponsor allow it. Returns whether the request is acknowledged.
    pub(crate) fn promise_submitted(&mut self, digest: Digest, sponsor: Option<Sponsor>, limits: &Limits) -> bool {
        let Some(Waiting { request, lane, .. }) = self.bodies.get(&digest) else { return true };
        let own_lane = Lane::Client(request.value().id.client);
        if *lane != own_lane {
            if !self.is_within_shares(own_lane, sponsor, cost(request), self.promisable(limits), limits) {
                return false;
            }
            self.note_promise(digest, sponsor);
        }
        // Record the sponsor, whose clients get only a few turns in a batch. A shared key is exempt: its many correct
        // callers would starve, with no leader to blame.
        self.lanes.entry(own_lane).and_modify(|queue| queue.sponsors.extend(sponsor.filter(|it| !it.is_key)));
        true
    }

    /// Marks a request that was fetched again after a disk loss as acknowledged, if the pool has room. Returns whether
    /// the request is acknowledged.
    pub(crate) fn promise(&mut self, digest: Digest, limits: &Limits) -> bool {
        let Some(size) = self.bodies.get(&digest).map(|waiting| cost(&waiting.request)) else { return true };
        if size <= self.promisable(limits) {
            self.note_promise(digest, None);
        }
        self.is_promised(digest)
    }

    /// How many more bytes of requests may be acknowledged. `fetched_bytes_reserve` is excluded, because only requests
    /// that a batch needs may use that part of the pool.
    const fn promisable(&self, limits: &Limits) -> usize {
        let promised = self.bytes - self.unpromised_bytes + self.orphan_bytes;
        limits.pending_bytes_max.saturating_sub(promised + limits.fetched_bytes_reserve)
    }

    fn note_promise(&mut self, digest: Digest, sponsor: Option<Sponsor>) {
        if !self.is_promised(digest)
            && let Some(waiting) = self.take(digest)
        {
            self.insert(Waiting { lane: Lane::Client(waiting.request.value().id.client), sponsor, ..waiting });
        }
    }

    /// Whether this request is pending and was acknowledged to its client.
    pub(crate) fn is_promised(&self, digest: Digest) -> bool {
        self.promised_since(digest).is_some()
    }

    /// The arrival time of a request, if it is pending and was acknowledged to its client.
    pub(crate) fn promised_since(&self, digest: Digest) -> Option<Time> {
        self.bodies.get(&digest).filter(|waiting| waiting.lane.is_promised()).map(|waiting| waiting.since)
    }

    /// Drops unacknowledged requests that no open instance names. Otherwise bodies of undecided batches would use up
    /// the space reserved for fetched bodies, and no other batch could be completed.
    pub(crate) fn make_space(&mut self, named: &BTreeSet<Digest>) {
        let unpromised = self.lanes.iter().filter(|(lane, _)| !lane.is_promised());
        let unpromised = unpromised.flat_map(|(_, queue)| &queue.requests).map(|(_, digest)| *digest);
        for digest in unpromised.filter(|digest| !named.contains(digest)).collect::<Vec<_>>() {
            self.take(digest);
        }
    }

    /// The request with this digest, whether it is pending or only kept because a batch may name it.
    pub(crate) fn body(&self, digest: Digest) -> Option<&Sealed<Request>> {
        let waiting = self.bodies.get(&digest).map(|waiting| &waiting.request);
        waiting.or_else(|| self.ordered.get(digest)).or_else(|| self.implausible.get(&digest))
    }

    /// The arrival time of the oldest request.
    pub(crate) fn oldest(&self) -> Option<Time> {
        self.ages.first().map(|(since, _)| *since)
    }

    /// The acknowledged requests with their arrival times, oldest first.
    pub(crate) fn promised_by_age(&self) -> impl Iterator<Item = (Time, &Sealed<Request>)> {
        let all = self.ages.iter().filter_map(|(_, digest)| self.bodies.get(digest));
        all.filter(|waiting| waiting.lane.is_promised()).map(|waiting| (waiting.since, &waiting.request))
    }

    pub(crate) fn is_waiting(&self, digest: Digest) -> bool {
        self.bodies.contains_key(&digest)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bodies.is_empty()
    }

    /// How many requests wait, and their bytes.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.bodies.len(), self.bytes - self.bodies.len() * REQUEST_COST)
    }

    /// Removes everything that waits under the id of a request that was just ordered.
    pub(crate) fn on_ordered(&mut self, request: &Sealed<Request>) {
        self.remove(request.value().id);
        if let Some(body) = self.implausible.remove(&request.digest()) {
            self.implausible_bytes -= cost(&body);
        }
        self.ordered.keep(request.clone());
    }

    /// Forgets every body under an id that was ordered.
    pub(crate) fn remove(&mut self, id: RequestId) {
        while let Some(&(_, digest)) = self.ids.range((id, Digest([0; 32]))..).next().filter(|(next, _)| *next == id)
            && let Some(waiting) = self.take(digest)
        {
            self.ordered.keep(waiting.request);
        }
    }

    fn take(&mut self, digest: Digest) -> Option<Waiting> {
        let waiting = self.bodies.remove(&digest)?;
        let size = cost(&waiting.request);
        self.ages.remove(&(waiting.since, digest));
        self.ids.remove(&(waiting.request.value().id, digest));
        self.bytes -= size;
        self.changes += 1;
        if let Some(sponsor) = waiting.sponsor {
            subtract(&mut self.sponsored, sponsor, size);
        }
        self.unpromised_bytes -= if waiting.lane.is_promised() { 0 } else { size };
        if let Entry::Occupied(mut lane) = self.lanes.entry(waiting.lane) {
            let queue = lane.get_mut();
            queue.requests.remove(&(waiting.place, digest));
            queue.bytes -= size;
            queue.served = self.changes;
            subtract(&mut queue.names, waiting.request.value().id.client, 1);
            if queue.requests.is_empty() && queue.offer.is_empty() {
                lane.remove();
            }
        }
        Some(waiting)
    }

    /// Drops the requests with implausibly high client session numbers, except those that a batch names.
    pub(crate) fn forget_implausible(&mut self, named: impl FnOnce() -> BTreeSet<Digest>) {
        if self.implausible.is_empty() {
            return;
        }
        let named = named();
        self.implausible.retain(|digest, _| named.contains(digest));
        self.implausible_bytes = self.implausible.values().map(cost).sum();
    }

    fn keep_implausible(&mut self, request: &Sealed<Request>, limits: &Limits) -> Result<bool, Answer> {
        let (digest, size) = (request.digest(), cost(request));
        if self.implausible.contains_key(&digest) {
            return Ok(false);
        }
        if self.implausible_bytes.saturating_add(size) > limits.pending_bytes_max {
            return Err(Answer::Overloaded);
        }
        self.implausible_bytes += size;
        self.implausible.insert(digest, request.clone());
        Ok(true)
    }

    /// Adds a request to the pool and assigns its position in its queue.
    fn insert(&mut self, mut waiting: Waiting) {
        let (id, digest, size) = (waiting.request.value().id, waiting.request.digest(), cost(&waiting.request));
        self.changes += 1;
        waiting.place = if waiting.lane.is_promised() { (id.session.0, id.sequence.0) } else { (0, self.changes) };
        let queue =
            self.lanes.entry(waiting.lane).or_insert_with(|| Queue { served: self.changes, ..Queue::default() });
        queue.requests.insert((waiting.place, digest));
        queue.bytes += size;
        if matches!(waiting.lane, Lane::Member(_)) {
            *queue.names.entry(id.client).or_default() += 1;
        }
        if let Some(sponsor) = waiting.sponsor {
            *self.sponsored.entry(sponsor).or_default() += size;
        }
        self.bytes += size;
        self.unpromised_bytes += if waiting.lane.is_promised() { 0 } else { size };
        self.ages.insert((waiting.since, digest));
        self.ids.insert((id, digest));
        self.bodies.insert(digest, waiting);
    }

    /// Whether the acknowledged requests are within the pool's total bound.
    pub(crate) fn is_within(&self, limits: &Limits) -> bool {
        self.bytes - self.unpromised_bytes + self.orphan_bytes <= self.bytes_max(limits)
    }

    fn bytes_max(&self, limits: &Limits) -> usize {
        limits.pending_bytes_max.max(self.recovered_bytes.saturating_add(limits.fetched_bytes_reserve))
    }

    fn has_capacity(&self, lane: Lane, size: usize, admission: Admission, limits: &Limits) -> bool {
        let of_lane = self.lanes.get(&lane).map_or(0, |queue| queue.bytes);
        let free =
            limits.pending_bytes_max.saturating_sub(self.bytes + self.orphan_bytes + limits.fetched_bytes_reserve);
        let fits_with_reserve = self.bytes + size <= self.bytes_max(limits);
        // A member may fill as much of the pool as the largest batch does. A single request may be larger, so that
        // limit is checked without the new request.
        let of_member = limits.batch_bytes_max.saturating_add(BATCH_REQUESTS_MAX * REQUEST_COST);
        match admission {
            Admission::NeededNext => true,
            Admission::Needed => fits_with_reserve,
            Admission::Offered(_) => of_lane / 2 < of_member && fits_with_reserve,
            // No queue may grow larger than the pool's free space, so a few greedy senders leave capacity for all
            // others.
            Admission::Brought(_) => of_lane < of_member && of_lane + size <= free,
            Admission::Asked(sponsor) => self.is_within_shares(lane, sponsor, size, free, limits),
        }
    }

    fn is_within_shares(
        &self,
        lane: Lane,
        sponsor: Option<Sponsor>,
        size: usize,
        free: usize,
        limits: &Limits,
    ) -> bool {
        let of_lane = self.lanes.get(&lane).map_or(0, |queue| queue.bytes);
        let of_sponsor = sponsor.and_then(|sponsor| self.sponsored.get(&sponsor)).map_or(0, |bytes| *bytes);
        of_lane + size <= limits.client_pending_bytes_max && of_lane.max(of_sponsor) + size <= free
    }
}

impl Lane {
    pub(crate) const fn is_promised(self) -> bool {
        matches!(self, Self::Client(_))
    }
}

/// Lowers the count of `key`, if there is one, and removes the entry at zero.
fn subtract<K: Ord>(counts: &mut BTreeMap<K, usize>, key: K, amount: usize) {
    if let Entry::Occupied(mut count) = counts.entry(key) {
        *count.get_mut() -= amount;
        if *count.get() == 0 {
            count.remove();
        }
    }
}

/// The bytes that a request counts against the pool's limits: its size plus a fixed overhead.
fn cost(request: &Sealed<Request>) -> usize {
    request.bytes().len() + REQUEST_COST
}

/// The memory overhead of a pending request, about a sixth more than was measured. Bounds the number of small requests.
const REQUEST_COST: usize = 1 << 10;
