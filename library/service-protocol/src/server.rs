//! One member's side of the protocol: it executes decisions, and answers queries without ordering them.
//!
//! A query waits until this member has executed every instance in which it has sent an ACCEPT. A decision takes the
//! ACCEPTs of a quorum, and a client takes the equal answers of a quorum. The two quorums share a correct member, so
//! the answer reflects all that was decided before the query began. That is why an ordered request needs only `f + 1`
//! equal replies.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use mod_smart::{InstanceId, Request, Voters};

use crate::checkpoints::footprints::Footprint;
use crate::command::Reading;
use crate::executor::{Executor, Image};
use crate::identity::{Peer, PublicKey};
use crate::limits::WAITING_QUERIES_BYTES_MAX;
use crate::membership::Membership;
use crate::message::ToClient;
use crate::pinned;
use crate::service::{BadState, Service, Storage};

/// Runs a service at one member. A server outlives memberships, so each input carries the number of its membership.
#[derive(Debug)]
pub struct Server<S> {
    executor: Executor<S>,
    stage: Stage,
    /// Set once the replica has recovered: an upper bound on the instances in which it sent an ACCEPT before the
    /// restart.
    accepted_before: Option<InstanceId>,
    /// The members whose clock readings were ordered since the replica recovered.
    clocks: Voters,
    /// Each member's last clock reading. The replicated state keeps only the highest, which hides a lag once a clock
    /// has been ahead.
    readings: BTreeMap<PublicKey, u64>,
    waiting: VecDeque<(InstanceId, Query)>,
    /// The reads that are answered once a certain ordered request of their client is executed, each with the last
    /// instance until which it waits for that request.
    pinned: Vec<(InstanceId, Query)>,
    /// The total size of the queries in `waiting` and `pinned`.
    waiting_bytes: usize,
}

/// Whether the service holds a usable state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Nothing was restored since the process started.
    New,
    /// The service holds the state after the last decision.
    Current,
    /// The service holds no usable state. Decisions are skipped until a state is restored.
    Stateless,
}

/// For how many decisions a pinned read waits for the ordered request after which it must be answered. Then it is
/// dropped.
const PINNED_DECISIONS_MAX: u64 = 1024;

/// A read that is not ordered.
#[derive(Debug)]
pub struct Query {
    /// The client that asks.
    pub peer: Peer,
    /// The number of the membership whose quorum the client counts.
    pub membership: u64,
    /// The id that the client chose, which the answer repeats.
    pub id: u64,
    /// The argument for [`Service::query`].
    pub operation: Bytes,
}

/// A message for a client. One decision can release thousands of large messages, so the code around the server should
/// send each as it comes.
pub type Message = (Peer, ToClient);

pub type Messages = Vec<Message>;

impl<S: Service> Server<S> {
    /// A server that has yet to be [restored](Self::restore).
    #[must_use]
    pub fn new(service: S, membership: Membership) -> Self {
        Self {
            executor: Executor::new(service, membership),
            stage: Stage::New,
            accepted_before: None,
            clocks: Voters::NONE,
            readings: BTreeMap::new(),
            waiting: VecDeque::new(),
            pinned: Vec::new(),
            waiting_bytes: 0,
        }
    }

    /// The membership that the server's state has reached.
    #[must_use]
    pub const fn membership(&self) -> &Membership {
        self.executor.membership()
    }

    /// How many calls (batches of operations, of all clients) the server's state includes.
    #[must_use]
    pub const fn calls(&self) -> u64 {
        self.executor.calls()
    }

    /// The last clock reading of `member` that this server has executed, in microseconds since 1970.
    #[must_use]
    pub fn reading_of(&self, member: PublicKey) -> Option<u64> {
        self.readings.get(&member).copied()
    }

    /// By how many microseconds the last clock reading of `member` differs from the agreed time, in either direction.
    #[must_use]
    pub fn clock_offset_of(&self, member: PublicKey) -> Option<u64> {
        Some(self.reading_of(member)?.abs_diff(self.executor.micros()))
    }

    /// See [`Service::storage`].
    pub fn storage(&mut self) -> Option<&mut dyn Storage> {
        self.executor.storage()
    }

    /// The whole replicated state. The first membership begins with the state of a new server, and each later one with
    /// the state right after the change.
    #[must_use]
    pub fn image(&self) -> Image {
        self.executor.image()
    }

    /// A cheap digest of the server's state, which members compare. `None` while the server has no usable state.
    #[must_use]
    pub fn footprint(&self) -> Option<Footprint> {
        (self.stage == Stage::Current).then(|| self.executor.footprint())
    }

    /// Whether the server's state belongs to this membership. If not, the decisions of that membership's group are
    /// skipped, and the group's replica must take no checkpoint.
    #[must_use]
    pub fn is_in(&self, membership: u64) -> bool {
        self.stage == Stage::Current && self.membership().number() == membership
    }

    fn is_stateless_in(&self, membership: u64) -> bool {
        self.stage == Stage::Stateless && self.membership().number() == membership
    }

    /// Whether the server takes requests: it has recovered, and a quorum of clock readings was ordered since.
    ///
    /// The readings of `f + 1` members are too few: the agreed time is then the lowest of them, which a Byzantine
    /// member chooses.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.membership().view().is_quorum(self.clocks)
    }

    /// Continues from a snapshot of the replicated state, unless the snapshot is of an earlier membership.
    ///
    /// # Errors
    /// The service cannot read its part of the snapshot.
    pub fn restore(&mut self, image: Image, messages: &mut impl Extend<Message>) -> Result<(), BadState> {
        if self.needs(&image) {
            let before = self.membership().number();
            self.executor.restore(image)?;
            self.enter(Stage::Current, before, messages);
        }
        Ok(())
    }

    /// Whether [`Self::restore`] would load this image.
    #[must_use]
    pub fn needs(&self, image: &Image) -> bool {
        let (here, there) = (self.membership().number(), image.membership().number());
        let is_same = self.is_in(there) && self.executor.delivered() == image.delivered();
        self.stage == Stage::New || (there >= here && !is_same)
    }

    /// Called instead of [`Self::restore`] when the service's on-disk storage cannot be brought up to the snapshot
    /// `image`. The server then skips the following decisions, so that its replica goes on to a later state, and serves
    /// nobody until a later state is restored.
    pub fn forgo(&mut self, image: Image, messages: &mut impl Extend<Message>) {
        if self.needs(&image) {
            let before = self.membership().number();
            self.executor.restore_head(image);
            self.enter(Stage::Stateless, before, messages);
        }
    }

    /// The last decision that the server has skipped for lack of a state, if it could continue from the state after
    /// that decision.
    ///
    /// `None` during recovery: a replica saves no checkpoint then, and the service's on-disk storage must not be
    /// advanced to an unsaved checkpoint.
    #[must_use]
    pub fn lacks_state_after(&self, membership: u64) -> Option<InstanceId> {
        (self.is_stateless_in(membership) && self.accepted_before.is_some()).then(|| self.executor.delivered())
    }

    /// Enters `stage` after the state was replaced. `before` is the number of the old state's membership.
    fn enter(&mut self, stage: Stage, before: u64, messages: &mut impl Extend<Message>) {
        self.stage = stage;
        // Drop the reads that wait for an ordered request, because the new state may already be past that request.
        self.waiting_bytes -= self.pinned.drain(..).map(|(_, query)| query.bytes()).sum::<usize>();
        self.advance(before, messages);
    }

    /// Called when the replica of this membership has delivered what its journal holds, and begins to vote.
    pub fn on_recovered(&mut self, membership: u64) {
        if self.is_in(membership) || self.is_stateless_in(membership) {
            let window = self.membership().limits().instances_open_max;
            self.accepted_before = Some(InstanceId(self.executor.delivered().0 + window));
        }
    }

    /// Executes the requests of the next decision. Returns whether they have changed the membership.
    pub fn deliver<'a>(
        &mut self,
        membership: u64,
        instance: InstanceId,
        requests: impl IntoIterator<Item = &'a Request>,
        messages: &mut impl Extend<Message>,
    ) -> bool {
        if self.is_stateless_in(membership) {
            self.executor.skip(instance);
        }
        if !self.is_in(membership) {
            return false;
        }
        let on_reading = |reading: &Reading, submitter: Option<PublicKey>| {
            if self.accepted_before.is_some() {
                self.clocks.insert(reading.member);
            }
            self.readings.extend(submitter.map(|key| (key, reading.micros)));
        };
        self.executor.deliver(instance, requests, on_reading, messages);
        self.answer_pinned(instance, messages);
        self.advance(membership, messages);
        !self.is_in(membership)
    }

    /// The stored reply to the call (batch of operations) with this number, if it was executed and is that client's
    /// last.
    #[must_use]
    pub fn reply(&self, peer: Peer, number: u64) -> Option<ToClient> {
        self.executor.reply(peer, number)
    }

    /// Answers a query, now or after a later decision.
    ///
    /// `accepted` is [`last_accepted`] of the replica of the query's membership when the query arrived, or `None` if
    /// that replica does not run.
    pub fn query(&mut self, query: Query, accepted: Option<InstanceId>, messages: &mut impl Extend<Message>) {
        let is_admitted = self.membership().admits(query.peer.client);
        let has_capacity = self.waiting_bytes + query.bytes() <= WAITING_QUERIES_BYTES_MAX;
        if pinned::unmarked(query.membership).is_some() && is_admitted && has_capacity {
            return self.pin(query);
        }
        let may_ask = self.is_in(query.membership) && is_admitted;
        match accepted.zip(self.accepted_before).map(|(accepted, before)| accepted.max(before)) {
            Some(awaited) if may_ask && awaited <= self.executor.delivered() => messages.extend([self.answer(query)]),
            Some(awaited) if may_ask && has_capacity => {
                self.waiting_bytes += query.bytes();
                self.waiting.push_back((awaited, query));
            }
            _ => messages.extend([query.answer(None)]),
        }
    }

    /// Keeps a pinned read until the ordered request that it names is executed. A read that comes after that gets no
    /// answer, and its client sends it again with another request.
    fn pin(&mut self, query: Query) {
        if !self.has_executed_call_of(&query) {
            self.waiting_bytes += query.bytes();
            self.pinned.push((InstanceId(self.executor.delivered().0 + PINNED_DECISIONS_MAX), query));
        }
    }

    fn answer_pinned(&mut self, instance: InstanceId, messages: &mut impl Extend<Message>) {
        for (until, query) in std::mem::take(&mut self.pinned) {
            let is_due = self.has_executed_call_of(&query);
            if !is_due && instance < until {
                self.pinned.push((until, query));
                continue;
            }
            self.waiting_bytes -= query.bytes();
            messages.extend(is_due.then(|| self.answer(query)));
        }
    }

    fn has_executed_call_of(&self, query: &Query) -> bool {
        self.executor.last_call(query.peer.caller) >= pinned::unmarked(query.membership)
    }

    /// Answers the queries whose wait is over, after the state has changed. `membership` is the membership of the state
    /// before.
    fn advance(&mut self, membership: u64, messages: &mut impl Extend<Message>) {
        if self.membership().number() != membership {
            self.accepted_before = None;
            self.readings.retain(|member, _| self.executor.membership().replica_of(*member).is_some());
        }
        let is_out = !self.is_in(membership);
        if is_out {
            self.clocks = Voters::NONE;
        }
        while self.waiting.front().is_some_and(|(awaited, _)| is_out || *awaited <= self.executor.delivered())
            && let Some((_, query)) = self.waiting.pop_front()
        {
            self.waiting_bytes -= query.bytes();
            messages.extend([if is_out { query.answer(None) } else { self.answer(query) }]);
        }
    }

    fn answer(&self, query: Query) -> Message {
        query.answer(self.executor.query(query.operation.clone()).ok())
    }
}

/// The highest instance that a replica must execute before it answers a query. `None` if the replica has lost its votes
/// with its disk.
///
/// `sent` is the replica's highest ACCEPT since it started. For a readmitted replica, `delivered` covers the ACCEPTs
/// that it has forgotten, and those decisions may still be on their way to the service.
#[must_use]
pub fn last_accepted(is_silent: bool, delivered: InstanceId, sent: InstanceId) -> Option<InstanceId> {
    (!is_silent).then_some(sent.max(delivered))
}

impl Query {
    /// Roughly how much memory the query takes.
    fn bytes(&self) -> usize {
        self.operation.len() + 256
    }

    fn answer(&self, result: Option<Bytes>) -> Message {
        (self.peer, ToClient::Answer { id: self.id, result })
    }
}
