//! Runs the [`Dispatcher`] of a frontend inside a consenter. A gateway sends each envelope to every orderer, and the
//! dispatcher decides whether this frontend submits it or leaves that to the leader's frontend
//! (docs/internals/dispatch.md).
//!
//! Callers take a lock and do the work themselves, so an envelope passes no further task. One task runs the timer.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use blockcutter::Ordering as GroupState;
use blockcutter::command::{self, Command};
use bytes::Bytes;
use fabric_proto::{ChannelId, Envelope};
use frontend_client::dispatch::{Amount, Dispatcher, EnvelopeDigest, Leader, Outlet, Source};
use frontend_client::executed::Executed;
use frontend_client::limits::{ENVELOPE_OVERHEAD_BYTES, FORWARDED_BYTES_MAX};
use mod_smart::{InstanceId, ReplicaId, Request, Sealed, Voters};
use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::admission::order::Order;
use crate::links::digests::RequestDigests;
use crate::links::hint::{Abridged, Arrived, Hint, Incomplete};
use crate::links::node_handle::NodeHandle;
use crate::links::relay::{Queue, Waiting};

/// A function that gives the consensus leader as the node in this process sees it. `None` while the leader is being
/// replaced.
pub type LeaderOf = Box<dyn Fn() -> Option<ReplicaId> + Send + Sync>;

/// A function that gives the last consensus instance that the node in this process has delivered, and the highest that
/// enough other nodes have delivered.
type ProgressOf = Box<dyn Fn() -> (InstanceId, InstanceId) + Send + Sync>;

/// The shared handle to the [`Dispatcher`], which decides whether this frontend or the leader's submits an envelope.
/// The node in this process reports its requests and consensus decisions here.
pub struct Dispatch {
    me: ReplicaId,
    nodes: Vec<Arc<NodeHandle>>,
    /// For each member of the group, the byte quota for the envelopes that it forwards to this frontend.
    forwarded: Vec<Arc<Semaphore>>,
    queue: Queue,
    progress: OnceLock<ProgressOf>,
    /// The dispatcher and its timer. `None` unless the frontend runs.
    state: Mutex<Option<State>>,
    /// Wakes the dispatcher's timer task when a deadline comes up that is earlier than the one it sleeps until.
    earlier: Notify,
    started: Instant,
    /// Until when, in seconds after `started`, the node must report requests and decisions to this frontend. Each
    /// envelope that arrives extends the time.
    active_until: AtomicU64,
}

struct State {
    dispatcher: Dispatcher<Waiting>,
    leader: LeaderOf,
    /// The deadline until which the dispatcher's timer task sleeps.
    armed: Option<Instant>,
}

impl std::fmt::Debug for Dispatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Dispatch({})", self.me)
    }
}

impl Dispatch {
    pub(crate) fn new(me: ReplicaId, nodes: Vec<Arc<NodeHandle>>, queue: Queue) -> Self {
        let forwarded = nodes.iter().map(|_| Arc::new(Semaphore::new(FORWARDED_BYTES_MAX))).collect();
        let (earlier, started, active_until) = (Notify::new(), Instant::now(), AtomicU64::new(0));
        Self {
            me,
            nodes,
            forwarded,
            queue,
            progress: OnceLock::new(),
            state: Mutex::default(),
            earlier,
            started,
            active_until,
        }
    }

    /// Starts the dispatcher. Requests and decisions that the node reports before this call are ignored.
    pub(crate) fn begin(&self, leader: LeaderOf) {
        let state = State { dispatcher: Dispatcher::new(self.me, self.nodes.len()), leader, armed: None };
        *self.state.lock().unwrap_or_else(PoisonError::into_inner) = Some(state);
    }

    /// Sets the function that reports up to which consensus instance the node in this process and the other nodes have
    /// delivered. Without it, this node is never taken to lag.
    pub fn follow_progress(&self, progress: impl Fn() -> (InstanceId, InstanceId) + Send + Sync + 'static) {
        drop(self.progress.set(Box::new(progress)));
    }

    /// Whether envelopes have come to this frontend lately. If not, the node need not report requests and decisions.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.started.elapsed().as_secs() < self.active_until.load(Ordering::Relaxed)
    }

    /// Tells the dispatcher of a valid consensus request that has reached the node in this process. Hashes its
    /// envelopes, unless the request is this frontend's own.
    pub fn on_request(&self, request: &Sealed<Request>, is_own: bool) {
        let commands = command::decode(request.value().body.clone()).unwrap_or_default();
        let digests = if is_own { Arc::default() } else { self.digests().of(request.digest(), &commands, &[]) };
        self.on_commands(request, &commands, &digests);
    }

    /// The cache of the digests of the envelopes in recent requests, which this frontend shares with its node.
    #[must_use]
    pub const fn digests(&self) -> &RequestDigests {
        self.queue.digests()
    }

    /// Tells the dispatcher of a valid consensus request whose body the node in this process has decoded into
    /// `commands`. `all` has the digests of the request's ordinary envelopes, or is empty if the request is this
    /// frontend's own.
    pub fn on_commands(&self, request: &Sealed<Request>, commands: &[Command], mut all: &[EnvelopeDigest]) {
        let mut channels: BTreeMap<ChannelId, (Amount, Vec<EnvelopeDigest>)> = BTreeMap::new();
        for command in commands {
            let Command::Envelopes { channel, envelopes, .. } = command else { continue };
            let (amount, digests) = channels.entry(channel.clone()).or_default();
            amount.envelopes += envelopes.len();
            amount.bytes += envelopes.iter().map(Bytes::len).sum::<usize>();
            digests.extend(all.split_off(..envelopes.len()).unwrap_or_default());
        }
        self.with(|dispatcher, now, outlet| {
            for (channel, (amount, digests)) in &channels {
                dispatcher.on_request(request.digest(), channel, *amount, digests, now, outlet);
            }
        });
    }

    /// Reports a consensus decision that the node has executed, so that the clients of the ordered envelopes are
    /// answered. See [`Executed::tell`].
    pub fn on_executed(&self, executed: Executed<'_>) {
        self.with(|dispatcher, now, outlet| executed.tell(dispatcher, now, outlet));
    }

    /// Reports that the node in this process has restored its state from a checkpoint. Clients whose envelopes that
    /// state shows as ordered are answered.
    pub fn on_restored(&self, state: &GroupState) {
        self.with(|dispatcher, _, outlet| frontend_client::executed::report_restored(state, dispatcher, outlet));
    }

    /// Takes an envelope that another member's frontend has forwarded, for this frontend to submit. The node in this
    /// process must have validated it under this config sequence. The envelope is dropped if that member has used up
    /// its byte quota.
    pub fn on_forwarded(&self, member: ReplicaId, channel: ChannelId, sequence: u64, envelope: Bytes) {
        let bytes = u32::try_from(envelope.len() + ENVELOPE_OVERHEAD_BYTES).unwrap_or(u32::MAX);
        let permit = self.forwarded.get(member.index()).map(|quota| Arc::clone(quota).try_acquire_many_owned(bytes));
        let Some(Ok(permit)) = permit else { return };
        let digest = Envelope::digest_of(&envelope);
        let waiting = Waiting::forwarded(channel, Order::Envelope { sequence, envelope }, permit);
        self.stay_active();
        self.with(|dispatcher, now, outlet| {
            dispatcher.on_forwarded(waiting.digested(digest), digest, member, now, outlet)
        });
    }

    /// Tells the dispatcher that the leader already had an envelope which this frontend forwarded, so its client sends
    /// to the leader too.
    pub fn on_copy_reported(&self, member: ReplicaId, digest: EnvelopeDigest) {
        self.with(|dispatcher, now, _| dispatcher.on_copy_reported(digest, member, now));
    }

    /// Tells the dispatcher of a member's announcement that the envelopes with these digests wait at its frontend.
    pub fn on_announced(&self, member: ReplicaId, digests: &[EnvelopeDigest]) {
        self.with(|dispatcher, now, outlet| dispatcher.on_announced(digests, member, now, outlet));
    }

    /// The bytes of the envelope with this digest that waits in this frontend, if `member` may name it by digest alone
    /// in a request.
    #[must_use]
    pub fn refer_to(&self, member: ReplicaId, digest: &EnvelopeDigest) -> Option<Bytes> {
        self.with_referenced_envelope(member, digest, |waiting| waiting.order().envelope().clone())
    }

    /// Completes a request in which `member` has replaced some envelopes by their digests. The envelopes come from this
    /// frontend's clients.
    pub fn restore(&self, member: ReplicaId, abridged: &Abridged) -> Result<Arrived, Incomplete> {
        abridged.restore(|digest, named_channel, named_sequence| {
            self.with_referenced_envelope(member, digest, |waiting| {
                let (channel, order) = (frontend_client::dispatch::Envelope::channel(waiting), waiting.order());
                (order.envelope().clone(), channel == named_channel && order.sequence() == named_sequence)
            })
        })
    }

    /// Returns the request of this frontend that `reference` stands for. The frontend sends the node in its own process
    /// such references instead of requests, which saves copying and hashing.
    #[must_use]
    pub fn take_own(&self, reference: &Abridged) -> Option<Arrived> {
        self.queue.hand_off().take(reference.digest()).map(Arrived::from)
    }

    /// From now on, sends the node in this process only a reference to each request. The node gets the request itself
    /// from [`Self::take_own`].
    pub(crate) fn hand_off_requests(&self) {
        self.queue.hand_off().open_to(self.me);
    }

    fn with_referenced_envelope<T>(
        &self,
        member: ReplicaId,
        digest: &EnvelopeDigest,
        read: impl Fn(&Waiting) -> T,
    ) -> Option<T> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let waiting = state.as_mut()?.dispatcher.refer_to(digest, member)?;
        self.queue.counters().restored.fetch_add(1, Ordering::Relaxed);
        Some(read(waiting))
    }

    pub(crate) fn on_client(&self, waiting: Waiting, digest: Option<EnvelopeDigest>, source: Source) {
        let digest = digest.unwrap_or_else(|| Envelope::digest_of(waiting.order().envelope()));
        self.stay_active();
        self.with(|dispatcher, now, outlet| {
            dispatcher.on_client(waiting.digested(digest), digest, source, now, outlet)
        });
    }

    /// Records the offset that requests for this channel must add to their config sequence, as the group's replicated
    /// state has it. The offset tells the channel from earlier ones of the same name.
    pub fn on_base(&self, channel: &ChannelId, base: u64) {
        self.with(|dispatcher, _, _| dispatcher.on_base(channel, base));
        self.queue.sequence_bases().raise_base(channel, base);
    }

    /// Submits this channel's envelopes now, instead of waiting for the leader's frontend to order them.
    pub fn flush_channel(&self, channel: &ChannelId) {
        self.with(|dispatcher, now, outlet| dispatcher.flush_channel(channel, now, outlet));
    }

    /// Submits every envelope that waits in the dispatcher, so that no later submission overtakes one.
    pub fn flush(&self) {
        self.with(|dispatcher, now, outlet| dispatcher.flush(now, outlet));
    }

    /// Runs the dispatcher's timer until `stop`. Waiting clients then learn that the frontend has closed.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) {
        stop.run_until_cancelled(async {
            loop {
                self.with(|dispatcher, now, outlet| {
                    let overdue = dispatcher.on_wake(now, outlet);
                    self.queue.counters().overdue.fetch_add(overdue, Ordering::Relaxed);
                });
                match self.arm() {
                    Some(deadline) => drop(tokio::time::timeout_at(deadline.into(), self.earlier.notified()).await),
                    None => self.earlier.notified().await,
                }
            }
        })
        .await;
        drop(self.state.lock().unwrap_or_else(PoisonError::into_inner).take());
    }

    fn arm(&self) -> Option<Instant> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let state = state.as_mut()?;
        state.armed = state.dispatcher.deadline();
        state.armed
    }

    fn with(&self, work: impl FnOnce(&mut Dispatcher<Waiting>, Instant, &mut RelayOutlet<'_>)) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(State { dispatcher, leader, armed }) = state.as_mut() else { return };
        let (now, mut outlet) = (Instant::now(), RelayOutlet(self));
        dispatcher.follow(self.leader(leader()), now, &mut outlet);
        if let Some(progress) = self.progress.get() {
            let (ours, theirs) = progress();
            dispatcher.on_progress(ours, theirs, now);
        }
        work(dispatcher, now, &mut outlet);
        if let Some(deadline) = dispatcher.deadline().filter(|due| armed.is_none_or(|armed| *due < armed)) {
            *armed = Some(deadline);
            self.earlier.notify_one();
        }
    }

    fn leader(&self, leader: Option<ReplicaId>) -> Leader {
        match leader.and_then(|leader| self.nodes.get(leader.index())) {
            Some(node) if node.replica == self.me => Leader::Own,
            Some(node) if node.is_connected() => Leader::Other { replica: node.replica, cooperates: node.cooperates() },
            _ => Leader::Unknown,
        }
    }

    fn stay_active(&self) {
        self.active_until.store((self.started.elapsed() + ACTIVE_FOR).as_secs(), Ordering::Relaxed);
    }

    /// Sends a dispatch message to another member, if that member takes such messages. If the queue to it is full the
    /// message is lost, which only delays envelopes.
    fn send(&self, to: ReplicaId, message: &Hint) {
        if let Some(node) = self.nodes.get(to.index()).filter(|node| node.cooperates()) {
            let _ = node.send(message.encode());
        }
    }
}

/// Carries out the dispatcher's decisions: passes envelopes to the relay that submits them, answers clients, and sends
/// dispatch messages to other members.
struct RelayOutlet<'a>(&'a Dispatch);

impl Outlet<Waiting> for RelayOutlet<'_> {
    fn submit(&mut self, envelope: Waiting) {
        self.0.queue.push(vec![envelope]);
    }

    fn submit_batch(&mut self, batch: Vec<(Waiting, EnvelopeDigest, Voters)>) {
        self.0.queue.push(batch.into_iter().map(|(waiting, _, holders)| waiting.gathered(holders)).collect());
    }

    fn acknowledge(&mut self, envelope: Waiting) {
        let counters = self.0.queue.counters();
        counters.shared.fetch_add(u64::from(envelope.acknowledge(counters)), Ordering::Relaxed);
    }

    fn give_up(&mut self, envelope: Waiting) {
        envelope.give_up(self.0.queue.counters());
    }

    fn forward(&mut self, leader: ReplicaId, waiting: &Waiting) {
        let (channel, order) = (frontend_client::dispatch::Envelope::channel(waiting).clone(), waiting.order());
        let (sequence, envelopes) = (order.sequence(), vec![order.envelope().clone()]);
        self.0.queue.counters().forwarded.fetch_add(1, Ordering::Relaxed);
        self.0.send(leader, &Hint::Forward(command::encode(&[Command::Envelopes { channel, sequence, envelopes }])));
    }

    fn report_copy(&mut self, member: ReplicaId, digest: EnvelopeDigest) {
        self.0.send(member, &Hint::Copy(digest));
    }

    fn announce(&mut self, leader: ReplicaId, digests: Vec<EnvelopeDigest>) {
        self.0.send(leader, &Hint::Announce(digests));
    }
}

/// How long after its last envelope the frontend still has its node report requests and decisions. This is longer than
/// any envelope waits, and than the pauses of a client that sends now and then.
const ACTIVE_FOR: Duration = Duration::from_secs(60);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use frontend_client::limits::FORWARDED_ENVELOPE_BYTES_MAX;

    use super::*;

    #[test]
    fn the_forwarded_envelopes_of_each_member_are_bounded_until_they_are_acknowledged() {
        let nodes = (0..3).map(|replica| Arc::new(NodeHandle::new(ReplicaId(replica), String::new()))).collect();
        let (queue, mut submitted) = Queue::without_relay();
        let leader = Dispatch::new(ReplicaId(0), nodes, queue.clone());
        leader.begin(Box::new(|| Some(ReplicaId(0))));
        let mut fillings = 0..u8::MAX;
        let mut forward = |member, count| {
            for filling in fillings.by_ref().take(count) {
                // Pause between envelopes, because a member that forwards faster is refused for its rate.
                std::thread::sleep(Duration::from_millis(10));
                let envelope = vec![filling; FORWARDED_ENVELOPE_BYTES_MAX - ENVELOPE_OVERHEAD_BYTES];
                leader.on_forwarded(ReplicaId(member), "ch1".parse().unwrap(), 0, envelope.into());
            }
            leader.flush();
            std::iter::from_fn(|| submitted.try_recv().ok()).flatten().collect::<Vec<_>>()
        };
        let fitting = FORWARDED_BYTES_MAX / FORWARDED_ENVELOPE_BYTES_MAX;
        let mut taken = forward(1, fitting + 2);
        assert_eq!(taken.len(), fitting);
        assert_eq!(forward(2, 1).len(), 1, "another member has a quota of its own");
        taken.pop().unwrap().acknowledge(queue.counters());
        assert_eq!(forward(1, 2).len(), 1);
    }
}
