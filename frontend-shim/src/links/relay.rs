//! Carries envelopes to the nodes: the frontend as a client of Mod-SMaRt.
//!
//! Waiting envelopes are batched into one request; configurations get commands of their own. [`Lanes`] says which
//! envelopes go together, and when. A client's future completes when enough nodes hold its request
//! durably ([`frontend_client::in_flight`]).
//!
//! Unacknowledged envelopes are bounded in bytes. Past the bound, or with too few nodes reachable, a client is refused
//! at once. A client that gives up does not withdraw its envelope: once sent, it stays in the table of unacknowledged
//! requests until that table [gives it up](InFlight::give_up).
//!
//! One task owns that table. Clients reach the task through a queue that the bound in bytes keeps short. The nodes'
//! answers come through a bounded queue, and their links wait when it is full.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use arc_swap::ArcSwap;
use blockcutter::RequestBatchBuilder;
use fabric_proto::ChannelId;
use frontend_client::dispatch::{Envelope, EnvelopeDigest};
use frontend_client::in_flight::lanes::{Batch, Lanes, Queued, Ticket};
use frontend_client::in_flight::{Answered, Dropped, InFlight, RequestCounters, RequestSender};
use frontend_client::limits::{
    ANSWERS_WAITING_MAX, BATCH_BYTES_MAX, BATCH_ENVELOPES_MAX, ENVELOPE_OVERHEAD_BYTES, SUBMITTED_BYTES_MAX,
};
use frontend_client::message::RequestAnswer;
use frontend_client::session_pace::SessionPace;
use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, StreamExt as _};
use mod_smart::{ReplicaId, View, Voters};
use replica_host::keys::frontend::FrontendKey;
use replica_host::session_number::{NO_SESSION_LEFT, session_of_now};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::admission::order::{Order, SubmitError};
use crate::links::digests::RequestDigests;
use crate::links::hand_off::HandOff;
use crate::links::node_handle::NodeHandle;
use crate::links::sealing::{Entry, Ready, Sealer};
use crate::links::sequence_bases::SequenceBases;

/// The entry to the relay, the task that sends envelopes to the nodes. It charges each envelope to the byte quota for
/// unacknowledged envelopes, and queues it.
#[derive(Debug)]
pub(crate) struct Relay {
    view: View,
    nodes: Vec<Arc<NodeHandle>>,
    queue: Queue,
    quota: Arc<Semaphore>,
    blocked: Arc<ArcSwap<BTreeSet<ChannelId>>>,
}

/// The queue into the task that sends envelopes to the nodes. Its envelopes are already charged to the byte quota,
/// which bounds the queue.
#[derive(Clone, Debug)]
pub(crate) struct Queue {
    waiting: mpsc::UnboundedSender<Vec<Waiting>>,
    counters: Arc<RelayCounters>,
    sequence_bases: Arc<SequenceBases>,
    digests: RequestDigests,
    hand_off: HandOff,
}

/// Counts of envelopes, for the status page.
#[derive(Debug, Default)]
pub(crate) struct RelayCounters {
    pub(crate) requests: Arc<RequestCounters>,
    pub(crate) held: AtomicU64,
    pub(crate) overloaded: AtomicU64,
    pub(crate) timed_out: AtomicU64,
    pub(crate) shared: AtomicU64,
    pub(crate) forwarded: AtomicU64,
    pub(crate) overdue: AtomicU64,
    pub(crate) restored: AtomicU64,
}

/// What the link to a node tells the task that sends requests.
#[derive(Debug)]
pub(crate) enum LinkEvent {
    /// A session with this node has begun.
    Connected(ReplicaId),
    /// The session with this node has ended.
    Disconnected(ReplicaId),
    /// A node has answered a request.
    Answer(ReplicaId, RequestAnswer),
}

/// The state of the task that batches envelopes into requests, sends those to the nodes, and counts their
/// acknowledgements.
pub(crate) struct RelayTask {
    waiting: mpsc::UnboundedReceiver<Vec<Waiting>>,
    links: mpsc::Receiver<LinkEvent>,
    lanes: Lanes<Waiting>,
    table: InFlight<Waiter, FrontendKey, Arc<NodeHandle>>,
    sessions: SessionPace,
    /// Whether the nodes have ended the frontend's request session with the highest possible number. No further session
    /// can begin then, and the error is logged only once.
    has_no_session_left: bool,
    /// The channels whose requests the nodes keep ignoring: a copy of [`Lanes::blocked`] that other tasks read to tell
    /// whether a channel is served.
    blocked: Arc<ArcSwap<BTreeSet<ChannelId>>>,
    sealer: Sealer,
    /// The requests that have a sequence number and are still being signed, in the order in which they must be sent.
    sealing: FuturesOrdered<JoinHandle<Ready<Vec<Waiter>>>>,
    hand_off: HandOff,
    counters: Arc<RelayCounters>,
}

/// An envelope that has not been sent yet.
#[derive(Debug)]
pub(crate) struct Waiting {
    entry: Entry,
    since: Instant,
    waiter: Waiter,
}

/// A client that waits for the nodes to store its envelope, and that envelope's share of the byte quota.
#[derive(Debug)]
pub(crate) struct Waiter {
    /// Tells the client the result. `None` for an envelope that another frontend has forwarded, because its client
    /// waits there.
    done: Option<oneshot::Sender<Result<(), SubmitError>>>,
    /// Identifies to [`Lanes`] the request that carries the envelope. `None` until the envelope is put into a request.
    ticket: Option<Ticket>,
    /// The time at which the envelope's client is answered with a timeout, whether it waits at this frontend or
    /// another.
    deadline: Instant,
    _permit: OwnedSemaphorePermit,
}

/// The receiver on which a client learns whether enough nodes have stored its envelope.
type Outcome = oneshot::Receiver<Result<(), SubmitError>>;

/// Makes the relay that sends a frontend's envelopes to these nodes. Returns the handle for clients, the sender for the
/// links' events, and the task that serves both.
pub(crate) fn relay(
    origin: RequestSender<FrontendKey>,
    nodes: Vec<Arc<NodeHandle>>,
) -> (Relay, mpsc::Sender<LinkEvent>, RelayTask) {
    let counters = Arc::<RelayCounters>::default();
    let (digests, hand_off) = (RequestDigests::default(), HandOff::default());
    let (waiting_sender, waiting) = mpsc::unbounded_channel();
    let (link_sender, links) = mpsc::channel(ANSWERS_WAITING_MAX);
    let relay = Relay {
        view: origin.view.clone(),
        nodes: nodes.clone(),
        queue: Queue {
            waiting: waiting_sender,
            counters: counters.clone(),
            sequence_bases: Arc::default(),
            digests: digests.clone(),
            hand_off: hand_off.clone(),
        },
        quota: Arc::new(Semaphore::new(SUBMITTED_BYTES_MAX)),
        blocked: Arc::default(),
    };
    let sealer = Sealer { group: origin.view.group(), key: Arc::clone(&origin.key), digests };
    let table = InFlight::new(origin, nodes, counters.requests.clone());
    let task = RelayTask {
        waiting,
        links,
        lanes: Lanes::default(),
        table,
        sessions: SessionPace::default(),
        has_no_session_left: false,
        blocked: Arc::clone(&relay.blocked),
        sealer,
        sealing: FuturesOrdered::new(),
        hand_off,
        counters,
    };
    (relay, link_sender, task)
}

impl Waiting {
    /// Wraps an envelope that another member's frontend has forwarded. `permit` is its share of the byte quota for that
    /// member.
    pub(crate) fn forwarded(channel: ChannelId, order: Order, permit: OwnedSemaphorePermit) -> Self {
        let waiter = Waiter { done: None, ticket: None, deadline: order.deadline().into(), _permit: permit };
        Self::new(channel, order, waiter)
    }

    fn new(channel: ChannelId, order: Order, waiter: Waiter) -> Self {
        Self { entry: Entry { channel, order, digest: None, gathered: None }, since: Instant::now(), waiter }
    }

    pub(crate) const fn digested(mut self, digest: EnvelopeDigest) -> Self {
        self.entry.digest = Some(digest);
        self
    }

    pub(crate) const fn gathered(mut self, holders: Voters) -> Self {
        self.entry.gathered = Some(holders);
        self
    }

    pub(crate) const fn order(&self) -> &Order {
        &self.entry.order
    }

    /// Answers the envelope's client with SUCCESS. Returns whether that client waits at this frontend.
    pub(crate) fn acknowledge(self, counters: &RelayCounters) -> bool {
        self.waiter.acknowledge(counters)
    }

    /// Answers the envelope's client with a timeout now, without waiting for the deadline.
    pub(crate) fn give_up(self, counters: &RelayCounters) {
        let is_told = self.waiter.done.is_some_and(|done| done.send(Err(SubmitError::TimedOut)).is_ok());
        counters.timed_out.fetch_add(u64::from(is_told), Ordering::Relaxed);
    }
}

impl Waiter {
    const fn deadline(&self) -> Instant {
        self.deadline
    }

    fn acknowledge(self, counters: &RelayCounters) -> bool {
        let Some(done) = self.done else { return false };
        counters.held.fetch_add(1, Ordering::Relaxed);
        // Sending the result fails only if the client has stopped waiting.
        drop(done.send(Ok(())));
        true
    }

    fn refuse(self, error: SubmitError) {
        if let Some(done) = self.done {
            drop(done.send(Err(error)));
        }
    }
}

impl Queue {
    /// Queues envelopes for sending to the nodes. If the sending task has ended, their clients get
    /// [`SubmitError::Closed`].
    pub(crate) fn push(&self, envelopes: Vec<Waiting>) {
        drop(self.waiting.send(envelopes));
    }

    pub(crate) fn counters(&self) -> &RelayCounters {
        &self.counters
    }

    pub(crate) const fn sequence_bases(&self) -> &Arc<SequenceBases> {
        &self.sequence_bases
    }

    pub(crate) const fn digests(&self) -> &RequestDigests {
        &self.digests
    }

    pub(crate) const fn hand_off(&self) -> &HandOff {
        &self.hand_off
    }

    /// A queue that no task drains, and its receiving end, for tests.
    #[cfg(test)]
    pub(crate) fn without_relay() -> (Self, mpsc::UnboundedReceiver<Vec<Waiting>>) {
        let (waiting, receiver) = mpsc::unbounded_channel();
        (
            Self {
                waiting,
                counters: Arc::default(),
                sequence_bases: Arc::default(),
                digests: RequestDigests::default(),
                hand_off: HandOff::default(),
            },
            receiver,
        )
    }
}

impl Envelope for Waiting {
    fn channel(&self) -> &ChannelId {
        &self.entry.channel
    }

    fn bytes(&self) -> usize {
        self.order().envelope().len()
    }
}

impl Queued for Waiting {
    fn since(&self) -> Instant {
        self.since
    }

    fn deadline(&self) -> Instant {
        self.waiter.deadline
    }

    fn is_gathered(&self) -> bool {
        self.entry.gathered.is_some()
    }
}

impl Relay {
    pub(crate) const fn queue(&self) -> &Queue {
        &self.queue
    }

    /// The bytes of the envelopes that the frontend has accepted and that too few nodes have stored so far.
    pub(crate) fn submitted_bytes(&self) -> usize {
        SUBMITTED_BYTES_MAX - self.quota.available_permits()
    }

    /// Whether the frontend has sessions with enough nodes to get an envelope acknowledged.
    pub(crate) fn is_in_reach(&self) -> bool {
        let connected = self.nodes.iter().filter(|node| node.is_connected());
        self.view.can_acknowledge(connected.map(|node| node.replica).collect())
    }

    /// Whether the nodes keep ignoring this frontend's requests for the channel.
    pub(crate) fn is_blocked(&self, channel: &ChannelId) -> bool {
        self.blocked.load().contains(channel)
    }

    /// Charges an envelope to the byte quota and passes it to `route`, which must either queue it for the nodes or
    /// answer its client. The future completes with the client's result.
    pub(crate) fn submit_by(
        &self,
        channel: &ChannelId,
        order: Order,
        deadline: tokio::time::Instant,
        route: impl FnOnce(Waiting),
    ) -> BoxFuture<'static, Result<(), SubmitError>> {
        let (waiting, held) = match self.take(channel, order, deadline.into()) {
            Ok(taken) => taken,
            Err(error) => return Box::pin(std::future::ready(Err(error))),
        };
        route(waiting);
        let counters = self.queue.counters.clone();
        Box::pin(async move {
            let Ok(held) = tokio::time::timeout_at(deadline, held).await else {
                counters.timed_out.fetch_add(1, Ordering::Relaxed);
                return Err(SubmitError::TimedOut);
            };
            held.unwrap_or(Err(SubmitError::Closed))
        })
    }

    fn take(&self, channel: &ChannelId, order: Order, deadline: Instant) -> Result<(Waiting, Outcome), SubmitError> {
        // Too few nodes are connected to store the envelope, so the client should try another orderer instead of
        // waiting.
        if !self.is_in_reach() {
            return Err(SubmitError::NotOpen);
        }
        // Charge the envelope at most the whole byte quota, so that an even larger envelope can still be sent when
        // nothing else is in flight.
        let bytes = (order.envelope().len() + ENVELOPE_OVERHEAD_BYTES).min(SUBMITTED_BYTES_MAX);
        let Ok(permit) = self.quota.clone().try_acquire_many_owned(bytes as u32) else {
            self.queue.counters.overloaded.fetch_add(1, Ordering::Relaxed);
            return Err(SubmitError::Overloaded);
        };
        let (done, held) = oneshot::channel();
        let waiter = Waiter { done: Some(done), ticket: None, deadline, _permit: permit };
        Ok((Waiting::new(channel.clone(), order, waiter), held))
    }
}

impl RelayTask {
    /// Runs until `stop`, or until all senders are dropped. Waiting clients then learn that the relay has closed.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut arrived = Vec::new();
        let mut events = Vec::new();
        loop {
            let timers = [self.table.deadline(), self.lanes.deadline(), self.next_session_at(Instant::now())];
            let deadline = timers.into_iter().flatten().min();
            tokio::select! {
                () = stop.cancelled() => return,
                count = self.waiting.recv_many(&mut arrived, TAKEN_AT_ONCE) => {
                    if count == 0 {
                        return;
                    }
                    arrived.drain(..).flatten().for_each(|waiting| self.lanes.push(waiting));
                }
                _ = self.links.recv_many(&mut events, TAKEN_AT_ONCE), if !self.links.is_closed() => {
                    for event in events.drain(..) {
                        self.on_link_event(event);
                    }
                }
                Some(sealed) = self.sealing.next() => match sealed {
                    Ok(ready) => self.send(ready),
                    // The task that signs a request fails only by a panic, or when the tokio runtime is shutting down.
                    Err(_) => return,
                },
                () = sleep_until(deadline), if deadline.is_some() => self.table.on_wake(Instant::now()),
            }
            let now = Instant::now();
            if self.next_session_at(now).is_some_and(|due| due <= now) {
                while let Some(sealed) = self.sealing.next().await {
                    let Ok(ready) = sealed else { return };
                    self.send(ready);
                }
                self.give_up_if_due(now);
                self.begin_session_if_due(now);
            }
            self.send_batches();
            self.publish_blocked();
            self.turn_away();
        }
    }

    /// The earliest time at which the frontend may begin a new request session. That gives new sequence numbers to the
    /// requests that are still unacknowledged.
    fn next_session_at(&self, now: Instant) -> Option<Instant> {
        self.sessions.due().into_iter().chain(self.table.gives_up_at(Waiter::deadline, now)).min()
    }

    fn on_link_event(&mut self, event: LinkEvent) {
        let now = Instant::now();
        match event {
            LinkEvent::Connected(replica) => self.table.on_connected(replica, now),
            LinkEvent::Disconnected(replica) => self.table.on_disconnected(replica),
            LinkEvent::Answer(replica, answer) => match self.table.on_answer(replica, &answer, now) {
                Answered::Nothing => {}
                Answered::Held(waiters) => self.on_held(waiters),
                Answered::SessionEnded => self.on_session_ended(now),
            },
        }
    }

    /// Schedules a new request session after the nodes have ended this frontend's. If the ended session had the highest
    /// possible number, the group would refuse any further session, so an error is logged instead.
    fn on_session_ended(&mut self, now: Instant) {
        if !self.table.is_in_last_session() {
            self.sessions.on_ended(now);
        } else if !std::mem::replace(&mut self.has_no_session_left, true) {
            tracing::error!(
                "{NO_SESSION_LEFT}: no envelope of this frontend is ordered any more. Frontends that have run for longer may still be served: through one of them, give the channel another set of consenters"
            );
        }
    }

    fn begin_session_if_due(&mut self, now: Instant) {
        if self.sessions.begins(now) {
            tracing::warn!("the nodes have ended our session; a new one begins");
            self.table.begin_session(session_of_now(), now);
        }
    }

    fn give_up_if_due(&mut self, now: Instant) {
        let Some(dropped) = self.table.give_up(Waiter::deadline, session_of_now(), now) else { return };
        // Do not warn of dropped requests while the nodes ignore one of the channels. A test request for such a channel
        // is dropped every few seconds, and the channel is already reported as not served.
        if !dropped.is_empty() && self.blocked.load().is_empty() {
            tracing::warn!("too few nodes have taken some requests, whose clients have timed out: they are dropped");
        }
        for Dropped { waiters, is_ignored } in dropped {
            if let Some(ticket) = ticket_of(&waiters) {
                self.lanes.on_dropped(ticket, is_ignored, now);
            }
        }
    }

    fn on_held(&mut self, waiters: Vec<Waiter>) {
        if let Some(ticket) = ticket_of(&waiters) {
            self.lanes.on_held(ticket);
        }
        for waiter in waiters {
            waiter.acknowledge(&self.counters);
        }
    }

    fn send_batches(&mut self) {
        let now = Instant::now();
        self.lanes.expire(now);
        loop {
            let mut batch = RequestBatchBuilder::new();
            let add = |next: &Waiting| {
                let is_added = fits(&batch, &next.entry);
                if is_added {
                    next.entry.add_to(&mut batch);
                }
                is_added
            };
            let Some(Batch { id, ticket, envelopes }) = self.lanes.take(&mut self.table, add, now) else { return };
            let (entries, waiters): (Vec<Entry>, Vec<Waiter>) =
                envelopes.into_iter().map(|it| (it.entry, Waiter { ticket: Some(ticket), ..it.waiter })).unzip();
            self.sealing.push_back(self.sealer.start(id, batch, entries, waiters));
        }
    }

    fn publish_blocked(&self) {
        let published = self.blocked.load();
        if self.lanes.blocked().eq(published.iter()) {
            return;
        }
        for channel in self.lanes.blocked().filter(|channel| !published.contains(*channel)) {
            tracing::warn!(
                "channel {channel}: its nodes do not take the requests of this frontend, so envelopes are refused \
                 (docs/frontends.md#a-frontend-is-stuck)"
            );
        }
        self.blocked.store(Arc::new(self.lanes.blocked().cloned().collect()));
    }

    fn turn_away(&mut self) {
        for Waiting { entry, waiter, .. } in self.lanes.turn_away() {
            if self.blocked.load().contains(&entry.channel) {
                waiter.refuse(SubmitError::NotOpen);
            } else {
                self.counters.overloaded.fetch_add(1, Ordering::Relaxed);
                waiter.refuse(SubmitError::Overloaded);
            }
        }
    }

    fn send(&mut self, Ready { frame, request, mut abridged, waiters }: Ready<Vec<Waiter>>) {
        let shorter = |node| self.hand_off.put(node, &request).or_else(|| abridged.remove(&node));
        self.table.send_sealed(frame, &request, waiters, Instant::now(), shorter);
    }
}

fn ticket_of(waiters: &[Waiter]) -> Option<Ticket> {
    waiters.first()?.ticket
}

/// Whether the envelope fits into the batch. The first envelope always fits, because admission keeps it within the
/// bounds of a request's body.
fn fits(batch: &RequestBatchBuilder, next: &Entry) -> bool {
    batch.is_empty()
        || (batch.len() < BATCH_ENVELOPES_MAX
            && batch.bytes() + next.order.envelope().len() <= BATCH_BYTES_MAX
            && has_space_for(batch, &next.channel, &next.order))
}

fn has_space_for(batch: &RequestBatchBuilder, channel: &ChannelId, order: &Order) -> bool {
    match order {
        Order::Envelope { sequence, envelope } => batch.has_room_for(channel, *sequence, envelope),
        Order::Config { envelope, .. } => batch.has_room_for_config(channel, envelope),
    }
}

async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline.into()).await,
        None => std::future::pending().await,
    }
}

/// The most queue entries, whether envelopes or link events, that the relay takes in one turn of its loop.
const TAKEN_AT_ONCE: usize = 4 * BATCH_ENVELOPES_MAX;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use bytes::Bytes;
    use frontend_client::limits::SESSIONS_APART;
    use mod_smart::{Answer, GroupId, RequestId, SessionId};

    use super::*;

    /// A relay to one node, in a session of this number, with a request in flight.
    fn task(session: u64) -> RelayTask {
        let key = Arc::new(FrontendKey::generate().unwrap());
        let view = View::flat(GroupId([5; 32]), 1).unwrap();
        let origin = RequestSender { view, frontend: key.id(), key, session: SessionId(session), session_window: 8 };
        let (_, _, mut task) = relay(origin, vec![Arc::new(NodeHandle::new(ReplicaId(0), "node".to_owned()))]);
        task.table.submit(Bytes::from_static(b"body"), Vec::new(), Instant::now());
        task
    }

    fn asked(task: &RelayTask) -> RequestId {
        task.table.unheld().next().unwrap().value().id
    }

    /// Lets the node end the session. Returns the session's number at the time `at`.
    fn refuse(task: &mut RelayTask, at: Instant) -> u64 {
        let RequestId { session, sequence, .. } = asked(task);
        let digest = task.table.unheld().next().unwrap().digest();
        let answer = RequestAnswer { session, sequence, digest, answer: Answer::Stale };
        task.on_link_event(LinkEvent::Answer(ReplicaId(0), answer));
        task.begin_session_if_due(at);
        asked(task).session.0
    }

    #[test]
    fn a_session_that_has_ended_is_followed_at_once_and_the_next_ones_a_second_apart() {
        let mut task = task(1);
        let now = Instant::now();
        task.on_session_ended(now);
        let second = refuse(&mut task, now);
        assert!(second > 1);
        assert_eq!(refuse(&mut task, now), second);
        assert_eq!(refuse(&mut task, now + SESSIONS_APART / 2), second, "however often nodes say so");
        assert!(task.sessions.due().is_some(), "the task wakes for it");
        assert!(refuse(&mut task, now + SESSIONS_APART) > second);
        assert!(!task.has_no_session_left);
    }

    #[test]
    fn no_session_follows_the_last_number() {
        let mut task = task(u64::MAX);
        for _ in 0..3 {
            refuse(&mut task, Instant::now() + SESSIONS_APART * 2);
            assert!(task.has_no_session_left && task.sessions.due().is_none());
        }
    }
}
