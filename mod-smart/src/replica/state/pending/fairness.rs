//! Fairness among clients and members: the order in which pending requests are proposed, or announced as overdue.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Cursor, Lane, Pending, Waiting};
use crate::id::{Client, Digest, ReplicaId, RequestId, Sponsor, Time};
use crate::limits::Limits;
use crate::request::Request;
use crate::seal::Sealed;
use crate::sessions::{RequestState, Sessions};

/// A pending request that is next in line for a batch, or for an announcement of overdue requests.
pub(crate) struct Candidate {
    /// The queue of the pool in whose turn the request is selected.
    pub(crate) lane: Lane,
    pub(crate) name: Client,
    pub(crate) digest: Digest,
    pub(crate) promised_since: Option<Time>,
}

/// The requests selected so far for a batch or for an announcement of overdue requests.
pub(crate) struct Selection<'a> {
    sessions: &'a Sessions,
    limits: &'a Limits,
    members: usize,
    /// The request ids that are already in this selection or in the batch of an open instance.
    taken: BTreeSet<RequestId>,
    requests: Vec<(RequestId, Digest)>,
    bytes: usize,
}

impl Candidate {
    fn new(lane: Lane, waiting: &Waiting) -> Self {
        let promised_since = waiting.lane.is_promised().then_some(waiting.since);
        Self { lane, name: waiting.request.value().id.client, digest: waiting.request.digest(), promised_since }
    }
}

impl<'a> Selection<'a> {
    pub(crate) const fn new(sessions: &'a Sessions, limits: &'a Limits, members: usize) -> Self {
        Self { sessions, limits, members, taken: BTreeSet::new(), requests: Vec::new(), bytes: 0 }
    }

    fn lacks(&self, waiting: &Waiting) -> bool {
        let id = waiting.request.value().id;
        !self.taken.contains(&id) && self.sessions.state_of(id) == RequestState::Fresh
    }

    fn is_full(&self) -> bool {
        self.requests.len() >= self.limits.batch_requests_max
    }

    /// Adds a request to the selection and returns `true` if it fits. The first request always fits.
    fn take(&mut self, Waiting { request, .. }: &Waiting) -> bool {
        let bytes = self.bytes + request.bytes().len();
        let fits = self.requests.is_empty() || !self.is_full() && bytes <= self.limits.batch_bytes_max;
        if fits {
            self.bytes = bytes;
            self.taken.insert(request.value().id);
            self.requests.push((request.value().id, request.digest()));
        }
        fits
    }

    /// Whether this many requests and bytes exceed one member's part of a batch. All members together get a quarter of
    /// a batch.
    fn exceeds_members_part(&self, requests: usize, bytes: usize) -> bool {
        let parts = 4 * self.members;
        requests > (self.limits.batch_requests_max / parts).max(1) || bytes > self.limits.batch_bytes_max / parts
    }
}

impl Pending {
    /// Stores the overdue requests that a member has announced, at most as many as fit into one batch.
    pub(crate) fn note_offer(&mut self, member: ReplicaId, offer: &[(RequestId, Digest)], limits: &Limits) {
        let offer = offer.iter().take(limits.batch_requests_max).copied().collect();
        self.lanes.entry(Lane::Member(member)).or_default().offer = offer;
    }

    /// Whether this request is among those that `member` last announced as overdue.
    pub(crate) fn has_offered(&self, member: ReplicaId, request: &Sealed<Request>) -> bool {
        let digest = request.digest();
        self.offer_of(member).any(|offered| *offered == digest)
    }

    fn offer_of(&self, member: ReplicaId) -> impl Iterator<Item = &Digest> {
        self.lanes.get(&Lane::Member(member)).into_iter().flat_map(|queue| &queue.offer).map(|(_, digest)| digest)
    }

    /// Removes the requests that can no longer be ordered from the members' announcements of overdue requests.
    pub(crate) fn trim_offers(&mut self, sessions: &Sessions) {
        self.lanes.retain(|_, queue| {
            queue.offer.retain(|(id, _)| matches!(sessions.state_of(*id), RequestState::Fresh | RequestState::Beyond));
            !queue.offer.is_empty() || !queue.requests.is_empty()
        });
    }

    /// Selects the digests of the next batch among the requests that `admits` accepts: first those that the member
    /// `first` has announced as overdue, and then one from each queue of the pool in turn. Skips requests that an open
    /// instance already proposes.
    pub(crate) fn next_batch(
        &mut self,
        mut batch: Selection<'_>,
        proposed: &[Digest],
        first: ReplicaId,
        mut admits: impl FnMut(Candidate) -> bool,
    ) -> Vec<Digest> {
        batch.taken.extend(proposed.iter().filter_map(|digest| Some(self.body(*digest)?.value().id)));
        for waiting in self.offer_of(first).filter_map(|digest| self.bodies.get(digest)) {
            if batch.lacks(waiting) && admits(Candidate::new(Lane::Member(first), waiting)) {
                batch.take(waiting);
            }
        }
        let is_mixed = self.lanes.last_key_value().is_some_and(|(lane, _)| !lane.is_promised());
        self.batch_cursor = self.take_turns(self.batch_cursor, &mut batch, admits);
        // Sort by id, because one client's requests may have come through different queues of the pool, and should keep
        // their order.
        if is_mixed {
            batch.requests.sort_unstable();
        }
        batch.requests.into_iter().map(|(_, digest)| digest).collect()
    }

    /// Selects the overdue requests to announce, as a leader would select a batch, among the requests that `admits`
    /// accepts. Returns the requests and their total size.
    pub(crate) fn next_offer(
        &mut self,
        mut offer: Selection<'_>,
        admits: impl FnMut(Candidate) -> bool,
    ) -> (Vec<(RequestId, Digest)>, usize) {
        self.offer_cursor = self.take_turns(self.offer_cursor, &mut offer, admits);
        (offer.requests, offer.bytes)
    }

    /// Takes one request from each lane (queue of the pool), round after round. A lane drops out at the first request
    /// that `admits` refuses. A member's lane begins with the requests that the member announced as overdue. It gets
    /// more than its part of the batch only if the clients leave capacity, or if it got nothing last time. A client
    /// whose sponsor [has more clients than turns](Self::crowded) is deferred likewise.
    ///
    /// Returns where to begin next time: at the first lane that got nothing, or else one lane further.
    fn take_turns(
        &self,
        Cursor(from): Cursor,
        selection: &mut Selection<'_>,
        mut admits: impl FnMut(Candidate) -> bool,
    ) -> Cursor {
        let turns = self.lanes.iter().map(|(lane, queue)| {
            let offer = queue.offer.iter().map(|(_, digest)| digest);
            (*lane, offer.chain(queue.requests.iter().map(|(_, digest)| digest)), (0, 0))
        });
        let (mut turns, mut deferred): (VecDeque<_>, _) = (turns.collect(), VecDeque::new());
        turns.rotate_left(turns.partition_point(|(lane, ..)| Some((*lane, false)) < from));
        let (first, mut passed_over) = (turns.front().map(|(lane, ..)| (*lane, true)), None);
        let crowded = self.crowded();
        for has_parts in [true, false] {
            while let Some((lane, mut requests, (count, bytes))) = turns.pop_front() {
                let is_due = count == 0 && from == Some((lane, false));
                if has_parts && !is_due && crowded.get(&lane) == Some(&false) {
                    deferred.push_back((lane, requests, (count, bytes)));
                    continue;
                }
                let untouched = requests.clone();
                let mut waiting = requests.by_ref().filter_map(|digest| self.bodies.get(digest));
                let next = waiting.find(|it| selection.lacks(it));
                let Some(next) = next.filter(|it| admits(Candidate::new(lane, it))) else { continue };
                let got = (count + 1, bytes + next.request.bytes().len());
                if has_parts && !lane.is_promised() && !is_due && selection.exceeds_members_part(got.0, got.1) {
                    deferred.push_back((lane, untouched, (count, bytes)));
                    continue;
                }
                if selection.take(next) {
                    turns.push_back((lane, requests, got));
                    continue;
                }
                passed_over = passed_over.or((count == 0).then_some((lane, false)));
                if selection.is_full() {
                    return Cursor(passed_over.or(first));
                }
            }
            turns.append(&mut deferred);
        }
        Cursor(passed_over.or(first).or(from))
    }

    /// The client queues whose [`Sponsor`] has more busy clients than `TURNS_PER_SPONSOR`, each with whether it has a
    /// turn in this batch. Client ids cost nothing, so a sponsor's turns go to the few queues that were served longest
    /// ago.
    pub(crate) fn crowded(&self) -> BTreeMap<Lane, bool> {
        if self.lanes.len() <= TURNS_PER_SPONSOR {
            return BTreeMap::new();
        }
        let mut by_sponsor: BTreeMap<Sponsor, Vec<(u64, Lane)>> = BTreeMap::new();
        for (lane, queue) in &self.lanes {
            queue
                .sponsors
                .iter()
                .for_each(|sponsor| by_sponsor.entry(*sponsor).or_default().push((queue.served, *lane)));
        }
        let (many, few): (Vec<_>, Vec<_>) = by_sponsor.into_values().partition(|lanes| lanes.len() > TURNS_PER_SPONSOR);
        let mut crowded: BTreeMap<_, _> = many.iter().flatten().map(|(_, lane)| (*lane, false)).collect();
        for mut lanes in many {
            crowded.extend(lanes.select_nth_unstable(TURNS_PER_SPONSOR).0.iter().map(|(_, lane)| (*lane, true)));
        }
        few.iter().flatten().for_each(|(_, lane)| _ = crowded.remove(lane));
        crowded
    }

    /// The first requests of the pool's queues in round-robin order, at most `count_max`. A request that the leader
    /// lacks stays at the front of its queue while the rest is ordered, and so is soon included.
    pub(crate) fn foremost(&self, count_max: usize) -> Vec<(RequestId, Digest)> {
        let named = |(_, digest): &(_, Digest)| Some((self.bodies.get(digest)?.request.value().id, *digest));
        let mut queues: Vec<_> = self.lanes.values().map(|queue| queue.requests.iter().filter_map(named)).collect();
        let mut foremost = Vec::new();
        while !queues.is_empty() && foremost.len() < count_max {
            queues.retain_mut(|queue| queue.next().map(|next| foremost.push(next)).is_some());
        }
        foremost.truncate(count_max);
        foremost
    }
}

/// How many clients of one [`Sponsor`], such as an organisation, take turns in a batch. Few organisations have more
/// frontends.
const TURNS_PER_SPONSOR: usize = 4;
