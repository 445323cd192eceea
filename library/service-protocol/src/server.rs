//! One member's side of the protocol: it executes decisions, and answers queries without ordering them.
//!
//! A query waits until this member has executed every instance in which it has sent an ACCEPT. A decision takes the
//! ACCEPTs of a quorum, and a client takes the equal answers of a quorum. The two share a correct member, so the answer
//! reflects all that was decided before the query began. That is why an ordered call needs only `f + 1` equal replies.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use mod_smart::{InstanceId, Request, Voters};

use crate::checkpoints::trail::Footprint;
use crate::command::Reading;
use crate::executor::{Executor, Image};
use crate::identity::{Peer, PublicKey};
use crate::limits::WAITING_QUERIES_BYTES_MAX;
use crate::membership::Membership;
use crate::message::ToClient;
use crate::pinned;
use crate::service::{BadState, Service, Storage};

/// A member's service. It outlives memberships, so each input names the one that it belongs to by its number.
#[derive(Debug)]
pub struct Server<S> {
    executor: Executor<S>,
    stage: Stage,
    /// Set once the replica has recovered: it has sent no ACCEPT beyond this instance in an earlier run.
    accepted_before: Option<InstanceId>,
    /// The members whose clocks were ordered since then.
    clocks: Voters,
    /// The state keeps the highest of each member, which hides a lag once a clock has been ahead.
    readings: BTreeMap<PublicKey, u64>,
    waiting: VecDeque<(InstanceId, Query)>,
    /// Each with the last instance for which it waits.
    pinned: Vec<(InstanceId, Query)>,
    /// Of both.
    waiting_bytes: usize,
}

/// What the service has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Nothing was restored since the process started.
    New,
    /// The state after the last decision.
    Current,
    /// No state of use. Decisions are skipped until one is restored.
    Stateless,
}

/// For how many decisions a pinned read waits for its call.
const PINNED_DECISIONS_MAX: u64 = 1024;

/// A read that is not ordered.
#[derive(Debug)]
pub struct Query {
    /// Who asks.
    pub peer: Peer,
    /// The number of the membership whose quorum the client counts.
    pub membership: u64,
    /// The client's name for it.
    pub id: u64,
    /// For [`Service::query`].
    pub operation: Bytes,
}

/// A message for a client. One decision can release thousands of large ones, so a host should send each as it comes.
pub type Message = (Peer, ToClient);

/// Messages for clients.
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

    /// The membership that its state has reached.
    #[must_use]
    pub const fn membership(&self) -> &Membership {
        self.executor.membership()
    }

    /// How many calls its state includes.
    #[must_use]
    pub const fn calls(&self) -> u64 {
        self.executor.calls()
    }

    /// The last reading of this member's clock that it has executed, in microseconds since 1970.
    #[must_use]
    pub fn reading_of(&self, member: PublicKey) -> Option<u64> {
        self.readings.get(&member).copied()
    }

    /// How many microseconds that reading is before or after the agreed time.
    #[must_use]
    pub fn clock_offset_of(&self, member: PublicKey) -> Option<u64> {
        Some(self.reading_of(member)?.abs_diff(self.executor.micros()))
    }

    /// See [`Service::storage`].
    pub fn storage(&mut self) -> Option<&mut dyn Storage> {
        self.executor.storage()
    }

    /// The whole state. That of a new server begins the first membership, and that after a change the next.
    #[must_use]
    pub fn image(&self) -> Image {
        self.executor.image()
    }

    /// That of its state, if it has one.
    #[must_use]
    pub fn footprint(&self) -> Option<Footprint> {
        (self.stage == Stage::Current).then(|| self.executor.footprint())
    }

    /// Whether its state is one of this membership. Otherwise that group's decisions are skipped, and it must take no
    /// checkpoint.
    #[must_use]
    pub fn is_in(&self, membership: u64) -> bool {
        self.stage == Stage::Current && self.membership().number() == membership
    }

    fn is_stateless_in(&self, membership: u64) -> bool {
        self.stage == Stage::Stateless && self.membership().number() == membership
    }

    /// Whether it takes requests: it has recovered, and has the time from clocks that were read since.
    ///
    /// Those of `f + 1` members are too few: the time is then the lowest of them, which a Byzantine member chooses.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.membership().view().is_quorum(self.clocks)
    }

    /// Goes on from an image, unless that is of an earlier membership.
    ///
    /// # Errors
    /// The service cannot read it.
    pub fn restore(&mut self, image: Image, messages: &mut impl Extend<Message>) -> Result<(), BadState> {
        if self.needs(&image) {
            let before = self.membership().number();
            self.executor.restore(image)?;
            self.enter(Stage::Current, before, messages);
        }
        Ok(())
    }

    /// Whether [`Self::restore`] would go on from this image.
    #[must_use]
    pub fn needs(&self, image: &Image) -> bool {
        let (here, there) = (self.membership().number(), image.membership().number());
        let is_same = self.is_in(there) && self.executor.delivered() == image.delivered();
        self.stage == Stage::New || (there >= here && !is_same)
    }

    /// In place of [`Self::restore`], if the storage cannot be filled for the image. It then skips the decisions that
    /// follow, so that its replica goes on to a later state, and serves nobody until that is restored.
    pub fn forgo(&mut self, image: Image, messages: &mut impl Extend<Message>) {
        if self.needs(&image) {
            let before = self.membership().number();
            self.executor.restore_head(image);
            self.enter(Stage::Stateless, before, messages);
        }
    }

    /// The last decision that it has skipped, if it could go on from the state after that.
    ///
    /// A replica saves no checkpoint while it recovers, and the storage must not be filled for an unsaved one.
    #[must_use]
    pub fn lacks_state_after(&self, membership: u64) -> Option<InstanceId> {
        (self.is_stateless_in(membership) && self.accepted_before.is_some()).then(|| self.executor.delivered())
    }

    /// The state of the membership with the number `before` has been replaced.
    fn enter(&mut self, stage: Stage, before: u64, messages: &mut impl Extend<Message>) {
        self.stage = stage;
        // The state may have passed their calls.
        self.waiting_bytes -= self.pinned.drain(..).map(|(_, query)| query.bytes()).sum::<usize>();
        self.advance(before, messages);
    }

    /// The replica of this membership has delivered what its journal holds, and begins to vote.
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

    /// The reply to a call, if it was executed and is its caller's last.
    #[must_use]
    pub fn reply(&self, peer: Peer, number: u64) -> Option<ToClient> {
        self.executor.reply(peer, number)
    }

    /// Answers a query, now or after a later decision.
    ///
    /// `accepted` is [`last_accepted`] of that membership's replica when the query arrived, or `None` if it does not
    /// run.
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

    /// One that comes after its call gets no answer, and its client pins it to another.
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

    /// Answers the queries whose wait is over, after the state has moved on from one of this membership.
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

/// The highest instance that a query must wait for at a replica, unless that has lost its votes with its disk.
///
/// `sent` is its highest ACCEPT in this run. A readmitted replica covers those that it has forgotten by what it has
/// `delivered`, and those decisions may still be on their way to the service.
#[must_use]
pub fn last_accepted(is_silent: bool, delivered: InstanceId, sent: InstanceId) -> Option<InstanceId> {
    (!is_silent).then_some(sent.max(delivered))
}

impl Query {
    /// What it takes in memory, roughly.
    fn bytes(&self) -> usize {
        self.operation.len() + 256
    }

    fn answer(&self, result: Option<Bytes>) -> Message {
        (self.peer, ToClient::Answer { id: self.id, result })
    }
}
