//! Tracks a frontend's requests until the nodes hold them.
//!
//! A request goes to every node at once. It is *held* when [enough](View::holders_needed) nodes report it durable
//! (docs/internals/protocol.md#normal-phase). It stops being tracked when every node has acknowledged it, or some time
//! after it is held. A request that a node could not take, being disconnected, behind or overloaded, is *owed* to that
//! node and sent later. Nothing is dropped silently. A single node's answer affects only what is sent to that node;
//! ending a session takes `f + 1` nodes, and so does raising the next session's number.
//!
//! Nodes do not answer a request that they refuse, and such a request would in the end block all others. So the table
//! gives up requests whose clients have timed out, and [`lanes`] keeps their channels out of the way of the others.
//!
//! The table has no clock or task. The relay passes the time, and so does the simulator.

pub mod lanes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use mod_smart::request::NO_REQUEST;
use mod_smart::{
    Answer, Client, Digest, FrontendId, ReplicaId, Request, RequestId, Sealed, Sequence, SessionId, Signer, View,
    Voters,
};

use crate::batching_delay::BatchingDelay;
use crate::limits::{
    BATCH_BYTES_MAX, REQUESTS_UNHELD_MAX, RESEND_AFTER, RETRY_AFTER_MAX, RETRY_AFTER_MIN, RETRY_BYTES_MAX,
    ROUND_TRIP_PER_REQUEST, SESSIONS_APART, SETTLED_BYTES_MAX, SETTLED_KEPT, SUBMITTED_BYTES_MAX,
};
use crate::link::{Link, Observation};
use crate::message::RequestAnswer;

/// The requests that a frontend has sent to the nodes. `W` is a waiter, which is returned when enough nodes hold its
/// request. `K` is the key that signs requests, and `L` the link to a node.
#[derive(Debug)]
pub struct InFlight<W, K, L> {
    view: View,
    client: Client,
    key: Arc<K>,
    nodes: Vec<L>,
    states: Vec<NodeState>,
    session: SessionId,
    session_window: u64,
    next: Sequence,
    /// How many of the sequence numbers before `next` belong to requests that are still being signed, and are not sent
    /// yet.
    sealing: u64,
    requests: BTreeMap<Sequence, Outstanding<W>>,
    /// The requests that too few nodes have acknowledged so far.
    unheld: BTreeSet<Sequence>,
    /// The requests that enough nodes have acknowledged, oldest first. They are kept for a while, to resend to the
    /// other nodes. Some may have been removed from `requests` since.
    settled: VecDeque<(Sequence, Instant)>,
    settled_bytes: usize,
    /// The nodes that report this frontend's session as ended. At `f + 1` a new session begins.
    stale: Voters,
    /// For each node: the lowest session number that it last reported this frontend may use.
    lowest_open: Vec<SessionId>,
    resend_due: Option<Instant>,
    /// When the current session began. `None` in the first session.
    renumbered_at: Option<Instant>,
    /// The digests of the latest requests that were given up after a correct, connected node left them unanswered,
    /// oldest first.
    ignored: VecDeque<Digest>,
    /// The nodes that have shown that they were only slow or away: since the last unanswered request was given up, they
    /// have answered such a request after all, or have connected anew.
    returned: Voters,
    delay: BatchingDelay,
    counters: Arc<RequestCounters>,
}

/// The identity, key and first session with which a frontend sends requests to a group.
#[derive(Debug)]
pub struct RequestSender<K> {
    /// The group that orders the requests.
    pub view: View,
    /// The client id in the frontend's requests.
    pub frontend: FrontendId,
    /// The key that signs the frontend's requests.
    pub key: Arc<K>,
    /// The number of the frontend's first session.
    pub session: SessionId,
    /// How far sequence numbers may run ahead of the lowest unacknowledged request.
    pub session_window: u64,
}

/// Counts of requests, for the status page.
#[derive(Debug, Default)]
pub struct RequestCounters {
    /// Requests without enough acknowledgements.
    pub in_flight: AtomicU64,
    /// How many requests were sent, not counting repeats to single nodes.
    pub sent: AtomicU64,
    /// How many times a request was sent again to one node.
    pub resent: AtomicU64,
}

#[derive(Debug)]
struct Outstanding<W> {
    digest: Digest,
    frame: Bytes,
    /// The offset in `frame` at which the signed request begins.
    request_at: usize,
    held: Voters,
    /// The nodes that answered that they had no room for the request. They are busy rather than refusing it.
    busy: Voters,
    is_settled: bool,
    /// When the request was first sent, in this session or an earlier one.
    first_sent_at: Instant,
    sent_at: Instant,
    waiters: Vec<W>,
}

/// The state of sending to one node.
#[derive(Debug)]
struct NodeState {
    is_connected: bool,
    /// The requests that this node was not sent, or could not take.
    owed: BTreeSet<Sequence>,
    retry_at: Option<Instant>,
    retry_after: Duration,
}

impl<W, K: Signer, L: Link> InFlight<W, K, L> {
    /// Starts with no request in flight. `nodes` are the links to the replicas, in the order of the view.
    #[must_use]
    pub fn new(origin: RequestSender<K>, nodes: Vec<L>, counters: Arc<RequestCounters>) -> Self {
        let states = nodes.iter().map(|_| NodeState::new()).collect();
        let lowest_open = vec![SessionId(0); nodes.len()];
        let RequestSender { view, frontend, key, session, session_window } = origin;
        Self {
            view,
            client: Client::Frontend(frontend),
            key,
            nodes,
            states,
            session,
            session_window,
            next: Sequence(1),
            sealing: 0,
            requests: BTreeMap::new(),
            unheld: BTreeSet::new(),
            settled: VecDeque::new(),
            settled_bytes: 0,
            stale: Voters::NONE,
            lowest_open,
            resend_due: None,
            renumbered_at: None,
            ignored: VecDeque::new(),
            returned: Voters::NONE,
            delay: BatchingDelay::default(),
            counters,
        }
    }

    /// Whether another request may be sent now, within the limit on unacknowledged requests and the session's window.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.has_room_among(REQUESTS_UNHELD_MAX)
    }

    /// Whether another request with a full batch may be sent now. Enough full requests may be in flight that a long
    /// round trip does not bound the rate, as long as the links to a quorum keep up. `aside` is the number of requests
    /// of isolated channels, which do not count against the limit.
    fn has_room_for_full(&self, aside: usize) -> bool {
        let by_distance = self.delay.round_trip().as_micros() / ROUND_TRIP_PER_REQUEST.as_micros();
        let nodes = self.view.replicas().zip(&self.states);
        let prompt = nodes.filter(|(_, state)| state.is_connected && state.owed.is_empty()).map(|(node, _)| node);
        self.view.is_quorum(prompt.collect())
            && self.has_room_among(
                (by_distance as usize).clamp(REQUESTS_UNHELD_MAX, SUBMITTED_BYTES_MAX / BATCH_BYTES_MAX) + aside,
            )
    }

    fn has_room_among(&self, requests_max: usize) -> bool {
        self.unheld.len() + (self.sealing as usize) < requests_max && self.is_window_open()
    }

    fn is_window_open(&self) -> bool {
        let lowest = self.unheld.first().map_or(self.next.0 - self.sealing, |lowest| lowest.0);
        self.next.0 - lowest < self.session_window
    }

    /// Until when a partial batch, whose first envelope came at `first`, should wait for more. `None` if it should not
    /// wait.
    pub fn waits_until(&self, first: Instant, now: Instant) -> Option<Instant> {
        self.delay.waits_until(first, now)
    }

    /// Until when a batch that the leader's frontend has already held back to fill a block should wait. Such a batch
    /// waits only for overloaded nodes.
    pub fn gathered_waits_until(&self, now: Instant) -> Option<Instant> {
        self.delay.waits_at_least(Duration::ZERO, now)
    }

    /// The requests that too few nodes have acknowledged, in the order of their numbers.
    pub fn unheld(&self) -> impl DoubleEndedIterator<Item = Sealed<Request>> + ExactSizeIterator {
        self.unheld.iter().map(|sequence| self.requests[sequence].sealed())
    }

    /// Makes a request of `body` with the next sequence number, signs it and sends it to every node.
    pub fn submit(&mut self, body: Bytes, waiters: Vec<W>, now: Instant) {
        self.submit_abridged(body, waiters, now, |_, _| None);
    }

    /// Makes a request of `body` with the next sequence number, signs it and sends it to every node. `abridge` may give
    /// a shorter frame for a node that already holds some of the envelopes. A request that is sent again is never
    /// shortened.
    pub fn submit_abridged(
        &mut self,
        body: Bytes,
        waiters: Vec<W>,
        now: Instant,
        abridge: impl Fn(ReplicaId, &Sealed<Request>) -> Option<Bytes>,
    ) {
        let sealed = Request { id: self.number(now), body }.seal(self.view.group(), &*self.key);
        self.send_sealed(L::frame(sealed.bytes()), &sealed, waiters, now, |replica| abridge(replica, &sealed));
    }

    /// Assigns the id of a request that the caller signs. The caller must [send](Self::send_sealed) such requests in
    /// the order of their numbers, and before another session begins.
    pub fn number(&mut self, now: Instant) -> RequestId {
        self.delay.on_sent(now);
        self.next_id()
    }

    fn next_id(&mut self) -> RequestId {
        let sequence = self.next;
        (self.next, self.sealing) = (sequence.next(), self.sealing + 1);
        RequestId { client: self.client, session: self.session, sequence }
    }

    /// Sends a signed request whose id came from [`Self::number`], given with its [frame](Link::frame). `abridge` may
    /// give a shorter frame for a node that already holds some of the envelopes.
    pub fn send_sealed(
        &mut self,
        frame: Bytes,
        sealed: &Sealed<Request>,
        waiters: Vec<W>,
        now: Instant,
        mut abridge: impl FnMut(ReplicaId) -> Option<Bytes>,
    ) {
        let sequence = sealed.value().id.sequence;
        debug_assert_eq!((sealed.value().id.session, sequence.0), (self.session, self.next.0 - self.sealing));
        self.sealing -= 1;
        let request_at = frame.len() - sealed.bytes().len();
        let digest = sealed.digest();
        let request = Outstanding {
            digest,
            frame,
            request_at,
            held: Voters::NONE,
            busy: Voters::NONE,
            is_settled: false,
            first_sent_at: now,
            sent_at: now,
            waiters,
        };
        for ((node, state), replica) in self.nodes.iter().zip(&mut self.states).zip(self.view.replicas()) {
            if state.is_connected && !node.send(abridge(replica).unwrap_or_else(|| request.frame.clone())) {
                state.owe(sequence, now);
                node.observe(Observation::Lagging(true));
            }
        }
        self.requests.insert(sequence, request);
        self.unheld.insert(sequence);
        self.resend_due.get_or_insert(now + RESEND_AFTER);
        self.counters.sent.fetch_add(1, Ordering::Relaxed);
        self.count();
    }

    /// Handles a new connection to a node. The node may lack every request, so all are sent again.
    pub fn on_connected(&mut self, replica: ReplicaId, now: Instant) {
        self.forget_acknowledgements_of(replica);
        let Some(state) = self.states.get_mut(replica.index()) else { return };
        *state = NodeState { is_connected: true, owed: self.requests.keys().copied().collect(), ..NodeState::new() };
        self.returned.insert(replica);
        self.send_owed(replica, now);
    }

    /// Handles the loss of the connection to a node.
    pub fn on_disconnected(&mut self, replica: ReplicaId) {
        self.forget_acknowledgements_of(replica);
        if let Some(state) = self.states.get_mut(replica.index()) {
            *state = NodeState::new();
        }
    }

    /// Discards a node's acknowledgements when its connection changes. The node may come back without its disk, and
    /// other replicas can then give it only what they hold themselves.
    fn forget_acknowledgements_of(&mut self, replica: ReplicaId) {
        for request in self.requests.values_mut() {
            request.held = request.held.iter().filter(|holder| *holder != replica).collect();
        }
    }

    /// Handles a node's answer. Returns the waiters of a request that enough nodes now hold, or the news that a new
    /// session must begin.
    pub fn on_answer(&mut self, replica: ReplicaId, answer: &RequestAnswer, now: Instant) -> Answered<W> {
        if !self.view.has(replica) {
            return Answered::Nothing;
        }
        if answer.sequence == NO_REQUEST && answer.answer == Answer::Stale {
            self.lowest_open[replica.index()] = answer.session;
            return Answered::Nothing;
        }
        if answer.session != self.session {
            if self.ignored.contains(&answer.digest) {
                self.returned.insert(replica);
            }
            return Answered::Nothing;
        }
        let Some(request) = self.requests.get_mut(&answer.sequence) else {
            if answer.sequence >= self.next {
                self.report(replica, "an answer to a request that was never made");
            }
            return Answered::Nothing;
        };
        if request.digest != answer.digest {
            self.report(replica, "an answer to another request than the one made");
            return Answered::Nothing;
        }
        match answer.answer {
            Answer::Held => self.on_held(replica, answer.sequence, now),
            Answer::Overloaded | Answer::Window => {
                self.nodes[replica.index()].observe(Observation::Overloaded);
                request.busy.insert(replica);
                if !request.held.contains(replica) {
                    self.states[replica.index()].owe(answer.sequence, now);
                }
                Answered::Nothing
            }
            Answer::Stale => {
                self.stale.insert(replica);
                if self.view.is_any_correct(self.stale) { Answered::SessionEnded } else { Answered::Nothing }
            }
        }
    }

    /// Begins a new session, numbered `wanted` or the next open number above it. Every unacknowledged request is
    /// numbered and sent anew. If one was ordered under its old number after all, the nodes skip the duplicate.
    pub fn begin_session(&mut self, wanted: SessionId, now: Instant) {
        self.session = wanted.max(self.session.next()).max(self.lowest_open());
        self.renumbered_at = Some(now);
        self.next = Sequence(1);
        self.stale = Voters::NONE;
        self.settled.clear();
        self.settled_bytes = 0;
        self.unheld.clear();
        for state in &mut self.states {
            state.owed.clear();
            state.retry_at = None;
        }
        for request in std::mem::take(&mut self.requests).into_values().filter(|request| !request.is_settled) {
            self.submit(request.sealed().value().body.clone(), request.waiters, now);
            if let Some(again) = self.requests.values_mut().next_back() {
                again.first_sent_at = request.first_sent_at;
            }
        }
        self.count();
    }

    /// When to call [`Self::give_up`] next. `deadline` tells when the client of a waiter times out.
    ///
    /// Giving up begins a new session, which sends all other requests again, and a slow link cannot afford that. So
    /// nothing is given up until no client waits for any request. If the nodes hold a later request than the oldest,
    /// the link is not the cause, and only the oldest request's clients are waited for. If the later requests have used
    /// up the session's window of sequence numbers, the oldest needs a new number even though its clients still wait.
    pub fn gives_up_at(&self, deadline: impl Fn(&W) -> Instant, now: Instant) -> Option<Instant> {
        let oldest = self.unheld.first().filter(|_| !self.is_in_last_session())?;
        let is_overtaken = self.next.0 - self.sealing - oldest.0 > self.unheld.len() as u64;
        let session_has_lasted = |time: Duration| self.renumbered_at.map_or(now, |began| now.max(began + time));
        if is_overtaken && !self.is_window_open() {
            return Some(session_has_lasted(SESSIONS_APART));
        }
        let awaited = if is_overtaken { 1 } else { self.unheld.len() };
        // Search from the newest request, whose clients time out last, so that the search usually ends at its first
        // step.
        let mut requests = self.unheld.iter().take(awaited).rev().map(|sequence| &self.requests[sequence]);
        let end = requests.find_map(|request| request.awaited_until(&deadline, now));
        Some(end.unwrap_or_else(|| session_has_lasted(UNANSWERED_MIN)))
    }

    /// If [`Self::gives_up_at`] has passed, drops the unacknowledged requests that no client waits for. Then [begins a
    /// session](Self::begin_session), because the nodes wait for the dropped numbers. `None` if it is too early.
    #[must_use]
    pub fn give_up(
        &mut self,
        deadline: impl Fn(&W) -> Instant,
        wanted: SessionId,
        now: Instant,
    ) -> Option<Vec<Dropped<W>>> {
        if self.gives_up_at(&deadline, now)? > now {
            return None;
        }
        let mut dropped = Vec::new();
        for (sequence, request) in std::mem::take(&mut self.requests) {
            if request.is_settled || request.awaited_until(&deadline, now).is_some() {
                self.requests.insert(sequence, request);
                continue;
            }
            let is_silent = |node: &ReplicaId| {
                self.states[node.index()].is_connected && !request.held.contains(*node) && !request.busy.contains(*node)
            };
            let is_ignored = self.view.is_any_correct(self.view.replicas().filter(is_silent).collect());
            if is_ignored {
                self.ignored.push_back(request.digest);
                self.returned = Voters::NONE;
            }
            dropped.push(Dropped { waiters: request.waiters, is_ignored });
        }
        self.ignored.drain(..self.ignored.len().saturating_sub(IGNORED_KEPT));
        self.begin_session(wanted, now);
        Some(dropped)
    }

    /// Whether a correct node has shown that it was only slow or away, and not refusing, when requests went unanswered.
    fn have_nodes_returned(&self) -> bool {
        self.view.is_any_correct(self.returned)
    }

    /// True if no session number is left above the present one.
    pub fn is_in_last_session(&self) -> bool {
        self.session.next() == self.session
    }

    /// Resends the requests that are due, and forgets acknowledged requests that have been kept long enough.
    pub fn on_wake(&mut self, now: Instant) {
        if self.resend_due.is_some_and(|due| due <= now) {
            self.owe_unanswered(now);
        }
        let due: Vec<ReplicaId> = (self.view.replicas())
            .filter(|replica| self.states[replica.index()].retry_at.is_some_and(|at| at <= now))
            .collect();
        for replica in due {
            self.send_owed(replica, now);
        }
        self.forget_settled(now);
    }

    /// When [`InFlight::on_wake`] has something to do.
    pub fn deadline(&self) -> Option<Instant> {
        let settled = self.settled.front().map(|(_, since)| *since + SETTLED_KEPT);
        let retries = self.states.iter().filter_map(|state| state.retry_at);
        retries.chain(self.resend_due).chain(settled).min()
    }

    /// The lowest session number that this frontend may use: the highest number such that `f + 1` nodes have named it
    /// or a higher one. One of them is correct, so malicious nodes cannot raise it above the true value.
    fn lowest_open(&self) -> SessionId {
        let named = |least: SessionId| {
            let nodes = self.view.replicas().zip(&self.lowest_open);
            nodes.filter(|(_, named)| **named >= least).map(|(replica, _)| replica).collect()
        };
        let vouched = self.lowest_open.iter().filter(|session| self.view.is_any_correct(named(**session)));
        vouched.max().copied().unwrap_or_default()
    }

    fn on_held(&mut self, replica: ReplicaId, sequence: Sequence, now: Instant) -> Answered<W> {
        let state = &mut self.states[replica.index()];
        state.owed.remove(&sequence);
        state.retry_after = RETRY_AFTER_MIN;
        let Some(request) = self.requests.get_mut(&sequence) else { return Answered::Nothing };
        if request.held.contains(replica) {
            return Answered::Nothing;
        }
        self.nodes[replica.index()].observe(Observation::Held);
        request.held.insert(replica);
        let mut waiters = Vec::new();
        if !request.is_settled && self.view.can_acknowledge(request.held) {
            request.is_settled = true;
            self.delay.on_held(now.saturating_duration_since(request.sent_at), now);
            waiters = std::mem::take(&mut request.waiters);
            self.unheld.remove(&sequence);
            self.settled_bytes += request.frame.len();
            self.settled.push_back((sequence, now));
        }
        if request.is_settled && self.view.replicas().all(|member| request.held.contains(member)) {
            self.forget(sequence);
        }
        self.forget_settled(now);
        self.count();
        if waiters.is_empty() { Answered::Nothing } else { Answered::Held(waiters) }
    }

    /// Schedules resending the requests that have been unanswered for too long. Correct nodes answer every request, so
    /// this is for answers that a node has forgotten.
    fn owe_unanswered(&mut self, now: Instant) {
        let mut earliest: Option<Instant> = None;
        for sequence in &self.unheld {
            let Some(request) = self.requests.get_mut(sequence) else { continue };
            if request.sent_at + RESEND_AFTER <= now {
                request.sent_at = now;
                for (state, replica) in self.states.iter_mut().zip(self.view.replicas()) {
                    if state.is_connected && !request.held.contains(replica) {
                        state.owed.insert(*sequence);
                        state.retry_at.get_or_insert(now);
                    }
                }
            }
            let due = request.sent_at + RESEND_AFTER;
            earliest = Some(earliest.map_or(due, |earliest| earliest.min(due)));
        }
        self.resend_due = earliest;
    }

    fn send_owed(&mut self, replica: ReplicaId, now: Instant) {
        let (node, state) = (&self.nodes[replica.index()], &mut self.states[replica.index()]);
        state.retry_at = None;
        let mut bytes = 0;
        while let Some(sequence) = state.owed.first().copied() {
            if let Some(request) = self.requests.get(&sequence) {
                let is_enough = bytes > 0 && bytes + request.frame.len() > RETRY_BYTES_MAX;
                if is_enough || !node.send(request.frame.clone()) {
                    state.retry_at = Some(now + RETRY_AFTER_MIN);
                    break;
                }
                bytes += request.frame.len();
                self.counters.resent.fetch_add(1, Ordering::Relaxed);
            }
            state.owed.remove(&sequence);
        }
        node.observe(Observation::Lagging(!state.owed.is_empty()));
    }

    fn forget_settled(&mut self, now: Instant) {
        while let Some(&(sequence, since)) = self.settled.front() {
            if self.settled_bytes <= SETTLED_BYTES_MAX && now < since + SETTLED_KEPT {
                return;
            }
            self.settled.pop_front();
            self.forget(sequence);
        }
    }

    fn forget(&mut self, sequence: Sequence) {
        let Some(request) = self.requests.remove(&sequence) else { return };
        self.settled_bytes -= request.frame.len();
        for state in &mut self.states {
            state.owed.remove(&sequence);
        }
        while self.settled.front().is_some_and(|(oldest, _)| !self.requests.contains_key(oldest)) {
            self.settled.pop_front();
        }
    }

    fn report(&self, replica: ReplicaId, what: &'static str) {
        self.nodes[replica.index()].observe(Observation::Garbage(what));
    }

    fn count(&self) {
        self.counters.in_flight.store(self.unheld.len() as u64, Ordering::Relaxed);
    }
}

/// What the caller must do after a node's answer to a request.
#[derive(Debug)]
pub enum Answered<W> {
    /// The caller has nothing to do.
    Nothing,
    /// Enough nodes hold a request. These waiters can be answered.
    Held(Vec<W>),
    /// A correct node reports that this session has ended.
    SessionEnded,
}

/// A request that the frontend has given up, because too few nodes acknowledged it before its clients timed out.
#[derive(Debug)]
pub struct Dropped<W> {
    /// The request's waiters, all of which have timed out.
    pub waiters: Vec<W>,
    /// Whether a correct, connected node has left the request without an answer.
    pub is_ignored: bool,
}

impl<W> Outstanding<W> {
    /// A time after `now` until which this request is certainly still awaited. `None` if nobody waits for it any more.
    fn awaited_until(&self, deadline: &impl Fn(&W) -> Instant, now: Instant) -> Option<Instant> {
        self.waiters.iter().rev().map(deadline).chain([self.first_sent_at + UNANSWERED_MIN]).find(|end| *end > now)
    }

    fn sealed(&self) -> Sealed<Request> {
        Sealed::trusted(self.frame.slice(self.request_at..)).expect("a frame of our own holds a request")
    }
}

impl NodeState {
    const fn new() -> Self {
        Self { is_connected: false, owed: BTreeSet::new(), retry_at: None, retry_after: RETRY_AFTER_MIN }
    }

    fn owe(&mut self, sequence: Sequence, now: Instant) {
        self.owed.insert(sequence);
        if self.retry_at.is_none() {
            self.retry_at = Some(now + self.retry_after);
            self.retry_after = (self.retry_after * 2).min(RETRY_AFTER_MAX);
        }
    }
}

/// The least time that nodes get to answer a request, even if its clients had less left. A request is renumbered sooner
/// only if it blocks the session's window of sequence numbers.
const UNANSWERED_MIN: Duration = Duration::from_secs(5);

/// How many requests that were given up without an answer are remembered, to notice a late answer. Keeping the latest
/// is enough, because nodes that catch up answer those too.
const IGNORED_KEPT: usize = 256;

#[cfg(test)]
mod tests;
