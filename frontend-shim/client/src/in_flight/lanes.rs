//! Decides which waiting envelopes go into the next request, so that one channel's trouble stops no other.
//!
//! Channels share requests, because each request costs every node a signature verification. But nodes refuse a request
//! as a whole, and do not say so. So every channel of a request that the nodes have ignored is set *apart* for a while.
//! Such a channel has a bounded queue and requests of its own, which take no room from the other channels.
//!
//! A channel whose requests keep failing is *blocked*. One request at a time goes out as a probe, and other envelopes
//! are turned away. Probes are new envelopes, because the nodes may refuse an old one for ever.
//!
//! Nodes that are paused, or behind a slow link, are as silent as nodes that refuse. When the nodes turn out to have
//! been only slow, all channels return to the shared queue at once.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use fabric_proto::ChannelId;
use mod_smart::{RequestId, Signer};

use super::InFlight;
use crate::dispatch::Envelope;
use crate::limits::{BATCH_BYTES_MAX, BATCH_ENVELOPES_MAX, ENVELOPE_OVERHEAD_BYTES, REQUESTS_UNHELD_MAX};
use crate::link::Link;

/// The envelopes of a frontend that are not sent yet.
#[derive(Debug)]
pub struct Lanes<E> {
    shared: Queue<E>,
    /// Until when the queue that channels normally share waits for more envelopes, to form a larger batch.
    delayed_until: Option<Instant>,
    apart: BTreeMap<ChannelId, Lane<E>>,
    /// The channels of each request that is neither acknowledged nor dropped.
    sent: BTreeMap<Ticket, BTreeSet<ChannelId>>,
    /// The unacknowledged requests that involve an isolated channel. They do not count against the other channels'
    /// limit on requests in flight.
    aside: BTreeSet<Ticket>,
    next: Ticket,
}

/// An envelope that waits for a request.
pub trait Queued: Envelope {
    /// When the envelope arrived at the frontend.
    fn since(&self) -> Instant;
    /// When the envelope's client times out.
    fn deadline(&self) -> Instant;
    /// Whether the leader's frontend has already held the envelope back to batch it with others.
    fn is_gathered(&self) -> bool;
}

/// Identifies a request. Unlike its id, a ticket stays the same when the session changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(u64);

/// The envelopes that the caller signs and [sends](InFlight::send_sealed) as one request.
#[derive(Debug)]
pub struct Batch<E> {
    /// The request id that [`InFlight`] has assigned.
    pub id: RequestId,
    /// The caller must later pass this ticket to [`Lanes::on_held`] or [`Lanes::on_dropped`].
    pub ticket: Ticket,
    /// The envelopes, in the order of their arrival.
    pub envelopes: Vec<E>,
}

/// The separate queue of a channel that is isolated from the others, because the nodes have left its request
/// unanswered.
#[derive(Debug)]
struct Lane<E> {
    queue: Queue<E>,
    /// This channel's own requests that are neither acknowledged nor dropped.
    sent: BTreeSet<Ticket>,
    /// How many tries in a row to send this channel's envelopes the nodes have left unanswered.
    failures: u8,
    failed_at: Instant,
    /// The first request whose failure counts as a new one. Earlier requests belong to a try whose failure is counted
    /// already.
    counts_from: Ticket,
}

#[derive(Debug)]
struct Queue<E> {
    envelopes: VecDeque<E>,
    bytes: usize,
}

impl<E: Queued> Lanes<E> {
    /// Queues an envelope. The envelopes of one channel leave in the order in which they came.
    pub fn push(&mut self, envelope: E) {
        match self.apart.get_mut(envelope.channel()) {
            Some(lane) => lane.queue.push(envelope),
            None => self.shared.push(envelope),
        }
    }

    /// Drops the envelopes whose clients have timed out, and returns isolated channels to the shared queue once
    /// `APART_FOR` has passed since their last failure.
    pub fn expire(&mut self, now: Instant) {
        let shared = &mut self.shared;
        shared.forget_timed_out(now);
        self.apart.retain(|_, lane| {
            lane.queue.forget_timed_out(now);
            let stays = lane.ends_at().is_none_or(|end| end > now);
            if !stays {
                lane.queue.envelopes.drain(..).for_each(|envelope| shared.push(envelope));
            }
            stays
        });
    }

    /// The next request, if one may go out now. `add` is offered envelopes until it declines one, and must take the
    /// first.
    pub fn take<W, K: Signer, L: Link>(
        &mut self,
        table: &mut InFlight<W, K, L>,
        add: impl FnMut(&E) -> bool,
        now: Instant,
    ) -> Option<Batch<E>> {
        self.delayed_until = None;
        if !self.apart.is_empty() && table.have_nodes_returned() {
            for envelope in std::mem::take(&mut self.apart).into_values().flat_map(|lane| lane.queue.envelopes) {
                self.shared.push(envelope);
            }
        }
        if !table.is_window_open() {
            return None;
        }
        let ticket = self.next;
        let (id, envelopes) = if let Some(lane) = self.apart.values_mut().find(|lane| lane.is_ready()) {
            lane.sent.insert(ticket);
            self.aside.insert(ticket);
            // Take the id without telling the batching delay. Otherwise a busy isolated channel would postpone the
            // shared queue's batch for ever.
            (table.next_id(), lane.queue.take(add))
        } else {
            let (first, last) = self.shared.envelopes.front().zip(self.shared.envelopes.back())?;
            let (is_full, aside) = (self.shared.is_full(), self.aside.len());
            if !(table.has_room_among(REQUESTS_UNHELD_MAX + aside) || is_full && table.has_room_for_full(aside)) {
                return None;
            }
            let waits_until = if last.is_gathered() {
                table.gathered_waits_until(now)
            } else {
                table.waits_until(first.since(), now)
            };
            if !is_full && waits_until.is_some() {
                self.delayed_until = waits_until;
                return None;
            }
            (table.number(now), self.shared.take(add))
        };
        let mut channels = BTreeSet::new();
        for envelope in &envelopes {
            if !channels.contains(envelope.channel()) {
                channels.insert(envelope.channel().clone());
            }
        }
        self.sent.insert(ticket, channels);
        self.next = Ticket(ticket.0 + 1);
        Some(Batch { id, ticket, envelopes })
    }

    /// Removes the excess envelopes of channels that are isolated after unanswered requests, because they would use up
    /// the byte quota that all channels share. Call this method when [`Self::take`] gives no more.
    pub fn turn_away(&mut self) -> Vec<E> {
        let mut excess = Vec::new();
        for lane in self.apart.values_mut() {
            while (lane.is_blocked() || lane.queue.is_too_long())
                && let Some(newest) = lane.queue.envelopes.pop_back()
            {
                lane.queue.bytes -= newest.bytes();
                excess.push(newest);
            }
        }
        excess
    }

    /// Records that enough nodes have stored a request. A channel that was moved to a queue of its own stays there,
    /// because the nodes may still refuse its other envelopes.
    pub fn on_held(&mut self, ticket: Ticket) {
        for channel in self.finish(ticket) {
            if let Some(lane) = self.apart.get_mut(&channel) {
                lane.failures = 0;
            }
        }
    }

    /// Records that the frontend has [given up](InFlight::give_up) a request. If a correct node ignored the request,
    /// each of its channels is isolated in a queue of its own.
    pub fn on_dropped(&mut self, ticket: Ticket, is_ignored: bool, now: Instant) {
        let (channels, lanes_before) = (self.finish(ticket), self.apart.len());
        if !is_ignored {
            return;
        }
        for channel in channels {
            let lane = self.apart.entry(channel).or_insert_with(|| Lane::new(now));
            if ticket >= lane.counts_from {
                (lane.failures, lane.failed_at, lane.counts_from) = (lane.failures.saturating_add(1), now, self.next);
            }
        }
        if self.apart.len() == lanes_before {
            return;
        }
        for envelope in std::mem::replace(&mut self.shared, Queue::new()).envelopes {
            self.push(envelope);
        }
        let suspect = self.sent.iter().filter(|(_, channels)| channels.iter().any(|id| self.apart.contains_key(id)));
        self.aside.extend(suspect.map(|(ticket, _)| *ticket));
    }

    /// The channels whose requests keep failing, so that the frontend does not serve them, in the order of their names.
    pub fn blocked(&self) -> impl Iterator<Item = &ChannelId> {
        self.apart.iter().filter(|(_, lane)| lane.is_blocked()).map(|(channel, _)| channel)
    }

    /// When [`Self::expire`] or [`Self::take`] has something to do, unless anything happens before.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.apart.values().filter_map(Lane::ends_at).chain(self.delayed_until).min()
    }

    /// Stops tracking a request, and returns its channels.
    fn finish(&mut self, ticket: Ticket) -> BTreeSet<ChannelId> {
        self.aside.remove(&ticket);
        let channels = self.sent.remove(&ticket).unwrap_or_default();
        for channel in &channels {
            if let Some(lane) = self.apart.get_mut(channel) {
                lane.sent.remove(&ticket);
            }
        }
        channels
    }
}

impl<E: Queued> Default for Lanes<E> {
    fn default() -> Self {
        Self {
            shared: Queue::new(),
            delayed_until: None,
            apart: BTreeMap::new(),
            sent: BTreeMap::new(),
            aside: BTreeSet::new(),
            next: Ticket(0),
        }
    }
}

impl<E: Queued> Lane<E> {
    const fn new(now: Instant) -> Self {
        Self { queue: Queue::new(), sent: BTreeSet::new(), failures: 0, failed_at: now, counts_from: Ticket(0) }
    }

    /// Whether this isolated channel may send a request. Waiting for the previous request makes batches grow with the
    /// load, but a full batch cannot grow, and so need not wait.
    fn is_ready(&self) -> bool {
        let sent_max = if self.failures == 0 && self.queue.is_full() { REQUESTS_UNHELD_MAX } else { 1 };
        !self.queue.envelopes.is_empty() && self.sent.len() < sent_max
    }

    const fn is_blocked(&self) -> bool {
        self.failures >= FAILURES_UNTIL_BLOCKED
    }

    /// When the isolated channel returns to the shared queue. `None` while it has failed and the outcome of its next
    /// request is awaited.
    fn ends_at(&self) -> Option<Instant> {
        (self.failures == 0 || self.sent.is_empty()).then_some(self.failed_at + APART_FOR)
    }
}

impl<E: Queued> Queue<E> {
    const fn new() -> Self {
        Self { envelopes: VecDeque::new(), bytes: 0 }
    }

    fn push(&mut self, envelope: E) {
        self.bytes += envelope.bytes();
        self.envelopes.push_back(envelope);
    }

    fn take(&mut self, mut add: impl FnMut(&E) -> bool) -> Vec<E> {
        let count = self.envelopes.iter().take_while(|&envelope| add(envelope)).count();
        let taken: Vec<E> = self.envelopes.drain(..count).collect();
        self.bytes -= taken.iter().map(E::bytes).sum::<usize>();
        taken
    }

    fn forget_timed_out(&mut self, now: Instant) {
        while self.envelopes.front().is_some_and(|oldest| oldest.deadline() <= now) {
            self.bytes -= self.envelopes.pop_front().map_or(0, |oldest| oldest.bytes());
        }
    }

    fn is_full(&self) -> bool {
        self.envelopes.len() >= BATCH_ENVELOPES_MAX || self.bytes >= BATCH_BYTES_MAX
    }

    /// Whether the queue exceeds `LANE_BYTES_MAX`, the bound for an isolated channel. A single envelope may wait
    /// whatever its size.
    fn is_too_long(&self) -> bool {
        self.envelopes.len() > 1 && self.bytes + self.envelopes.len() * ENVELOPE_OVERHEAD_BYTES > LANE_BYTES_MAX
    }
}

/// How long a channel stays isolated in its own queue after the nodes last left its request unanswered. A channel whose
/// envelopes are being refused is served again then too: a load balancer sends it no envelopes, and without envelopes
/// nothing can show that the cause has gone.
pub(super) const APART_FOR: Duration = Duration::from_secs(60);

/// Most bytes that may wait in the queue of one channel that is isolated after unanswered requests.
pub(super) const LANE_BYTES_MAX: usize = 8 << 20;

/// After this many unanswered tries in a row, the frontend refuses a channel's envelopes. The first failure may be
/// another channel's fault, and the second may be of envelopes that came before the nodes' reports closed the channel.
const FAILURES_UNTIL_BLOCKED: u8 = 3;
