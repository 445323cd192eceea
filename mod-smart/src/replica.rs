//! One member of an ordering group: Mod-SMaRt (thesis, algorithms 1 to 4) over VP-Consensus.
//!
//! No event fails, blocks or panics. This file dispatches events, admits requests and delivers decisions.
//! `replica/state.rs` and `replica/state/` hold the replica's data. The rest of `replica/` has one file for each
//! sub-protocol: ordering, early proposals, limits on client ids, deadlines, leader timeout, synchronization,
//! retransmission, hand-over, catch-up, checkpoints, state transfer, crash recovery, readmission after a disk loss.

mod catch_up;
mod checkpoints;
mod deadlines;
mod dropped;
mod early_proposals;
mod hand_over;
mod leader_timeout;
mod ordering;
mod pipeline;
mod promises;
mod readmission;
mod recovery;
mod repair;
mod shares;
mod state;
mod stop_reason;
mod synchronization;
mod tentative;
mod transfer;

pub use self::dropped::{DropReason, Dropped};
pub use self::recovery::{Recovered, RecoveryError, Restored};
pub use self::state::Replica;
pub use self::state::distance::LargeBatches;
use self::state::instance::{self, Instance};
use self::state::pending::Admission;
pub use self::state::readmission::Founding;
pub use self::stop_reason::StopReason;
use crate::action::{Action, Answer, Decision};
use crate::event::Event;
use crate::id::{Client, Digest, Epoch, InstanceId, Regency, ReplicaId, SessionId, Time};
use crate::message::{Message, Status};
use crate::record::{Decided, Record};
use crate::request::Request;
use crate::seal::Sealed;
use crate::sessions::RequestState;

impl Replica {
    /// Handles one event and appends the resulting actions, in order.
    pub fn handle(&mut self, now: Time, event: Event, actions: &mut Vec<Action>) {
        self.dropped = None;
        self.start_clocks(now);
        self.remove_ended_when_due(now);
        match event {
            Event::Request(request) => self.on_request(now, request, actions),
            Event::Message(message) => self.on_message(now, message, actions),
            Event::Connected(peer) => self.on_connected(peer, actions),
            Event::CheckpointTaken { instance, manifest } => self.on_checkpoint_taken(instance, manifest, actions),
            Event::ChunksFound { instance, chunks } => self.on_chunks_found(now, instance, &chunks, actions),
            Event::StateInstalled(instance) => self.on_state_installed(now, instance, actions),
            Event::HandOver { regency, to } => self.on_hand_over(now, regency, to, actions),
            Event::Wake => self.on_wake(now, actions),
        }
        self.end_silence_if_due(now, actions);
        self.watch_offer(now, actions);
        self.pass_over_absent(now, actions);
        self.deliver_tentatively(actions);
        self.propose(now, actions);
        debug_assert!(self.invariants().is_ok(), "{:?}", self.invariants());
    }

    /// The message of the last event with the reason why it was dropped. `None` if it was used, or if the event was no
    /// message. A host that traces drops reads this after each [`Replica::handle`].
    #[must_use]
    pub const fn dropped(&self) -> Option<Dropped> {
        self.dropped
    }

    /// Takes up to `count_max` new orphans: requests that were answered `Held` and whose sessions ended before they
    /// were ordered. The host resubmits their bodies under the replica's own client id. Until then they stay in the
    /// journal and count against the pool's bound. Every replica that held such a request resubmits it, so the
    /// application must detect the duplicates.
    pub fn take_orphans(&mut self, count_max: usize) -> Vec<Sealed<Request>> {
        self.pending.take_orphans(count_max)
    }

    /// Drops the pending requests of client sessions that have ended. The removal scans the whole pool, and a client
    /// with many identities can end a session in every instance, so the removal is rate-limited.
    fn remove_ended_when_due(&mut self, now: Time) {
        if self.ended_deadline().is_some_and(|due| now >= due) {
            self.ended_at = None;
            self.pending.remove_ended(&self.sessions);
        }
    }

    fn ended_deadline(&self) -> Option<Time> {
        Some(self.ended_at?.after(self.limits.fetch_interval))
    }

    /// When the replica needs [`Event::Wake`]. A pure function of its state, so no timer is ever cancelled.
    #[must_use]
    pub fn deadline(&self) -> Time {
        let fetch = self.fetching.deadline();
        let catch_up = self.catch_up.deadline();
        let others = [
            self.pipeline_deadline(),
            self.request_deadline(),
            self.absence_deadline(),
            self.transfer.deadline(),
            self.readmission.deadline(),
        ];
        [fetch, catch_up, self.lapse_deadline(), self.ended_deadline()]
            .into_iter()
            .chain(others)
            .flatten()
            .fold(self.status_due, Time::min)
    }

    #[must_use]
    pub const fn delivered(&self) -> InstanceId {
        self.delivered
    }

    #[must_use]
    pub const fn regency(&self) -> Regency {
        self.regencies.current
    }

    /// Whether the change to the current leader is complete on this replica, that is, its SYNC message has arrived.
    #[must_use]
    pub fn is_synced(&self) -> bool {
        self.regencies.is_synced()
    }

    /// Why this replica last asked for a leader change, or followed other replicas into one.
    #[must_use]
    pub const fn last_stop_reason(&self) -> Option<StopReason> {
        self.regencies.reason
    }

    #[must_use]
    pub fn leader(&self) -> ReplicaId {
        self.view.leader(self.regencies.current)
    }

    /// The number of pending requests, and their total size in bytes.
    #[must_use]
    pub fn pending(&self) -> (usize, usize) {
        self.pending.size()
    }

    /// The arrival time of the oldest pending request.
    #[must_use]
    pub fn oldest_pending(&self) -> Option<Time> {
        self.pending.oldest()
    }

    /// The lowest session number that this client can start.
    #[must_use]
    pub fn lowest_session(&self, client: Client) -> SessionId {
        self.sessions.lowest_session(client)
    }

    /// The session number that the host recommends to a client whose session has ended. The number is high enough to
    /// survive the next evictions from the full table of clients, each of which ends all lower sessions of unknown
    /// clients.
    #[must_use]
    pub fn next_session(&self, client: Client) -> SessionId {
        self.sessions.next_session(client)
    }

    /// Whether a state transfer is in progress.
    #[must_use]
    pub fn is_transferring(&self) -> bool {
        self.transfer.deadline().is_some() || self.is_installing()
    }

    /// The highest instance another replica claims to have delivered; a hint for status displays only.
    #[must_use]
    pub fn highest_claimed(&self) -> InstanceId {
        self.peers.values().map(|peer| peer.delivered).max().unwrap_or_default().max(self.delivered)
    }

    /// The highest instance that a correct replica has delivered, according to the peers' reports.
    #[must_use]
    pub fn highest_believed(&self) -> InstanceId {
        let ahead = self.peers.iter().filter(|(_, peer)| peer.delivered > self.delivered);
        self.view.highest_believable(ahead.map(|(id, peer)| (*id, peer.delivered))).unwrap_or(self.delivered)
    }

    /// Checks the invariants between the replica's parts. Runs after each event in tests and simulation.
    ///
    /// # Errors
    /// Names the relation that does not hold.
    pub fn invariants(&self) -> Result<(), &'static str> {
        let first = self.instances.first_key_value().map(|(id, _)| *id);
        if first.is_some_and(|id| id <= self.delivered) {
            return Err("a delivered instance is still open");
        }
        let last = self.instances.last_key_value().map(|(id, _)| *id);
        if last.is_some_and(|id| {
            id.0 > self.delivered.0 + self.limits.instances_open_max + self.limits.instances_early_max
        }) {
            return Err("an instance is kept beyond the early ones");
        }
        if !self.pending.is_within(&self.limits) {
            return Err("more bytes wait than may");
        }
        Ok(())
    }

    fn on_message(&mut self, now: Time, message: Sealed<Message>, actions: &mut Vec<Action>) {
        let (sender, kind) = (message.sender(), message.value().kind());
        self.readmission.note_sender(sender, message.value());
        self.note_presence(now, sender, message.value());
        let handled = match message.into_value() {
            Message::Propose(propose) => self.on_propose(now, sender, propose, actions),
            Message::Vote(vote) => self.on_vote(now, vote, actions),
            Message::Status(status) => self.on_status(now, sender, status, actions),
            Message::FetchBodies(digests) => self.on_fetch_bodies(now, sender, &digests, actions),
            Message::Bodies(requests) => self.on_bodies(now, sender, &requests, actions),
            Message::FetchBatch(instance, digest) => self.on_fetch_batch(now, sender, instance, digest, actions),
            Message::Batch(instance, requests) => self.on_batch(now, instance, requests, actions),
            Message::Stop(regency) => self.on_stop(now, sender, regency, actions),
            Message::StopData(collect) => self.on_stop_data(now, collect, actions),
            Message::Sync(sync) => self.on_sync(now, sender, sync, actions),
            Message::Checkpoint(signed) => self.on_checkpoint(signed, actions),
            Message::Stable(checkpoint, manifest) => self.on_stable(now, sender, checkpoint, manifest, actions),
            Message::FetchChunk(instance, index) => self.on_fetch_chunk(now, sender, instance, index, actions),
            Message::Chunk(instance, index, chunk) => self.on_chunk(now, sender, instance, index, chunk, actions),
            Message::Probe(nonce) => self.on_probe(now, sender, nonce, actions),
            Message::ProbeReply(reply) => self.on_probe_reply(sender, &reply),
            Message::Offer(requests) => {
                self.on_offer(sender, &requests, actions);
                Ok(())
            }
            Message::FetchDecisions(from) => self.on_fetch_decisions(now, sender, from, actions),
            Message::Decisions(decisions) => self.on_decisions(now, sender, decisions, actions),
        };
        self.dropped = handled.err().map(|reason| Dropped { sender, kind, reason });
    }

    /// Alg. 1 lines 3 to 5: adds a request to the pool and answers its client. The body is made durable first, so an
    /// answer of `Held` is a promise that survives a crash.
    fn on_request(&mut self, now: Time, mut request: Sealed<Request>, actions: &mut Vec<Action>) {
        let (id, digest, sponsor) = (request.value().id, request.digest(), request.sponsor.take());
        let admission = if self.is_missing(digest) { Admission::Needed } else { Admission::Asked(sponsor) };
        let answer = match self.admit(now, &request, admission) {
            Ok(is_new) => {
                self.promises.regain(digest);
                // The pool may keep a body because a batch names it, although the client's session has ended. The
                // client then gets no acknowledgement.
                let is_open = self.sessions.state_of(id) != RequestState::Ended && self.sessions.reaches(id);
                let has_capacity = !is_open || self.pending.promise_submitted(digest, sponsor, &self.limits);
                if is_new {
                    actions.push(Action::Persist(Record::Body(request)));
                    self.supply(now, digest, actions);
                }
                match (is_open, has_capacity) {
                    (true, true) => Answer::Held,
                    (true, false) => Answer::Overloaded,
                    (false, _) => Answer::Stale,
                }
            }
            Err(answer) => answer,
        };
        actions.push(Action::Answer(id, digest, answer));
        if answer == Answer::Stale && self.shares.blames_leader(now) {
            self.stop(now, StopReason::Overtaken, actions);
        }
    }

    /// Adds a request to the pool of pending requests. If a batch needs it and the pool is full, bodies that no batch
    /// needs are dropped first.
    pub(crate) fn admit(&mut self, now: Time, request: &Sealed<Request>, admission: Admission) -> Result<bool, Answer> {
        let admitted = self.pending.admit(now, request, admission, &self.sessions, &self.limits);
        if admission != Admission::Needed || admitted != Err(Answer::Overloaded) {
            return admitted;
        }
        let now_open = (self.delivered, self.regencies.current);
        if self.made_space_at.replace(now_open) != Some(now_open) {
            self.pending.make_space(&instance::named(&self.instances));
        }
        // Let the bodies of the next batch exceed the pool's bound. Otherwise the group could be stuck, with each
        // replica's pool full of different bodies from batches that were never decided.
        let next = self.instances.get(&self.delivered.next());
        let is_next = next.is_some_and(|next| next.incomplete().any(|it| it.missing.contains(&request.digest())));
        let admission = if is_next { Admission::NeededNext } else { Admission::Needed };
        self.pending.admit(now, request, admission, &self.sessions, &self.limits)
    }

    /// Delivers the decided batches whose request bodies are all here, in instance order (Alg. 1 lines 15 to 20).
    pub(crate) fn deliver_ready(&mut self, now: Time, actions: &mut Vec<Action>) {
        while !self.is_installing() {
            let next = self.delivered.next();
            let Some(instance) = self.instances.get(&next) else { return };
            let Some(proof) = instance.proof().cloned() else { return };
            let Some(requests) = instance.batch(proof.digest()).map(<[Digest]>::to_vec) else {
                return self.fetch_missing(now, None, actions);
            };
            let bodies: Option<Vec<Sealed<Request>>> =
                requests.iter().map(|digest| self.pending.body(*digest).cloned()).collect();
            let Some(bodies) = bodies else {
                return self.fetch_decided_bodies(now, next, actions);
            };
            self.leader_timeout.voted(now, next);
            self.measure_leader(now, &proof, &bodies);
            self.deliver(now, Decided { proof, requests }, bodies, actions);
            self.checkpoint_if_due(actions);
            self.catch_up.advanced();
            self.adopt_proofs();
            self.open_next(now, actions);
        }
    }

    /// Delivers one decision to the application and journals it. Delivery need not wait for the record: the ACCEPTs of
    /// a quorum are durable, so the same batch is decided again after any crash. The records that a checkpoint covers
    /// are durable before it. Requests that were ordered before are skipped, by a rule that depends only on the
    /// delivered sequence.
    pub(crate) fn deliver(
        &mut self,
        now: Time,
        decided: Decided,
        bodies: Vec<Sealed<Request>>,
        actions: &mut Vec<Action>,
    ) {
        let instance = decided.proof.instance();
        assert_eq!(instance, self.delivered.next(), "decisions are delivered in order and without gaps");
        let (count, mut has_ended) = (bodies.len(), false);
        let mut requests = Vec::with_capacity(count);
        for request in bodies {
            let id = request.value().id;
            let is_promised = self.pending.is_promised(request.digest());
            self.pending.on_ordered(&request);
            has_ended |= self.sessions.ends_another(id);
            if self.sessions.order(id, instance) {
                self.pending.release_orphan(&request);
                requests.push(request);
            } else if is_promised && self.sessions.state_of(id) == RequestState::Ended {
                // An earlier request of the batch ended this acknowledged request's session. Keep the request, so that
                // the host can resubmit it.
                self.pending.adopt_orphans([request]);
            }
        }
        if has_ended && self.ended_at.is_none() {
            self.ended_at = Some(now);
        }
        self.pending.ordered.delivered(instance);
        if !requests.is_empty() {
            self.leader_timeout.progressed(now, instance);
        }
        self.settle(instance, decided.proof.digest(), actions);
        self.delivered = instance;
        self.history.deliver(decided.proof.clone(), self.limits.instances_open_max);
        self.instances.remove(&instance);
        self.pipeline.on_delivered(now, instance);
        let skipped = count - requests.len();
        let (epoch, proof) = (decided.proof.epoch(), decided.proof.clone());
        actions.push(Action::Deliver(Decision { instance, epoch, proof, requests, skipped }));
        actions.push(Action::Persist(Record::Decided(decided)));
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.regencies.current.into()
    }

    pub(crate) fn status(&self) -> Status {
        let open = self.instances.get(&self.delivered.next());
        Status {
            regency: self.regencies.current,
            delivered: self.delivered,
            is_proposed: open.is_some_and(|instance| instance.proposal(self.epoch()).is_some()),
            is_synced: self.regencies.is_synced() && !self.has_resigned(),
            wants: self.announced_wish(),
            is_silent: self.is_silent(),
            accept_time: self.leader_timeout.accept_time(),
            stable: self.checkpoints.stable_instance(),
        }
    }

    /// Whether this replica may vote and propose: its regency has begun, and it is neither awaiting readmission nor
    /// installing a state.
    pub(crate) fn is_voting(&self) -> bool {
        self.regencies.is_synced() && !self.is_silent() && !self.is_installing()
    }

    /// Whether this instance is among those that may be in progress: the `instances_open_max` after the last delivery.
    pub(crate) fn is_open(&self, instance: InstanceId) -> bool {
        instance > self.delivered && instance.0 - self.delivered.0 <= self.limits.instances_open_max
    }

    /// The state of instance `id`, created if needed. `None` if the instance is delivered, or too far ahead to buffer
    /// messages for.
    pub(crate) fn instance_mut(&mut self, id: InstanceId) -> Option<&mut Instance> {
        let kept = self.limits.instances_open_max + self.limits.instances_early_max;
        if id <= self.delivered || id.0 - self.delivered.0 > kept {
            return None;
        }
        Some(self.instances.entry(id).or_default())
    }

    /// Whether a message about instance `id` shows that its sender is far ahead. The threshold is large enough to rule
    /// out a brief lag. It is small enough that the peers' logs, which hold at least a checkpoint interval, still have
    /// the missing decisions.
    pub(crate) fn is_far_ahead(&self, id: InstanceId) -> bool {
        let early = (self.limits.instances_early_max / 2).min(self.limits.checkpoint_interval / 2);
        id.0 > self.delivered.0 + self.limits.instances_open_max + early
    }

    fn is_missing(&self, digest: Digest) -> bool {
        self.instances.values().any(|instance| instance.missing().contains(&digest))
    }

    pub(crate) fn is_fresh(&self, request: &Sealed<Request>) -> bool {
        let id = request.value().id;
        self.sessions.state_of(id) == RequestState::Fresh && self.sessions.reaches(id)
    }
}
