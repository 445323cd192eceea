//! Ordering one instance: PROPOSE, WRITE, ACCEPT.
//!
//! Source: thesis, algorithms 5 and 6.

use std::collections::BTreeSet;

use super::dropped::{DropReason, Handled, drop_if};
use super::state::Replica;
use super::state::instance::Progress;
use crate::action::{Action, MisbehaviourKind, Recipients, Statement, report};
use crate::certificate::{Proof, SignedVote, Vote, VoteKind};
use crate::id::{Digest, InstanceId, ReplicaId, Time};
use crate::limits::BATCH_REQUESTS_MAX;
use crate::message::{Message, Propose};
use crate::record::Record;
use crate::sessions::Sessions;

impl Replica {
    /// The leader proposes for every open instance that has no proposal yet (Alg. 1 lines 6 to 9): the batch that the
    /// leader change carried over for that instance, or pending requests, or an empty batch to fill a gap below a
    /// carried-over one.
    pub(super) fn propose(&mut self, now: Time, actions: &mut Vec<Action>) {
        self.pipeline.waits_until = None;
        if self.leader() != self.me || !self.is_voting() || self.has_resigned() || self.awaits_founders() {
            return;
        }
        let (epoch, open) = (self.epoch(), self.delivered.0 + 1..=self.delivered.0 + self.limits.instances_open_max);
        for id in open.map(InstanceId) {
            let instance = self.instances.get(&id);
            if let Some(proof) = instance.and_then(|instance| instance.proof()) {
                if instance.is_some_and(|instance| instance.batch(proof.digest()).is_some()) {
                    continue;
                }
                // Fetch the decided batch before proposing a later one, or a request could be proposed twice.
                return self.fetch_missing(now, None, actions);
            }
            if instance.is_some_and(|instance| instance.proposal(epoch).is_some()) {
                continue;
            }
            if self.is_bound(id) {
                match self.bound_batch(id) {
                    Some(requests) => self.propose_bound(now, Propose { instance: id, epoch, requests }, actions),
                    None => return self.fetch_missing(now, None, actions),
                }
                continue;
            }
            if self.holds_back(now, id) {
                return;
            }
            let Some(requests) = self.next_batch(now, id) else { return };
            if requests.is_empty() && id >= self.highest_bound() {
                return;
            }
            self.on_proposed(now, id);
            self.prepare_resignation(id, actions);
            let propose = Propose { instance: id, epoch, requests };
            actions.push(Action::Persist(Record::Proposed(propose.clone())));
            self.take_proposal(now, propose.clone(), actions);
            self.send_proposal(propose, actions);
        }
    }

    /// The pending requests to propose for this instance. `None` while bodies of earlier instances are missing.
    fn next_batch(&mut self, now: Time, id: InstanceId) -> Option<Vec<Digest>> {
        if self.pending.is_empty() {
            return Some(Vec::new());
        }
        let epoch = self.epoch();
        let open = self.instances.iter();
        let proposed: Vec<Digest> =
            open.flat_map(|(id, instance)| instance.proposed(epoch, self.binding(*id).digest())).collect();
        let later = if id == self.delivered.next() { None } else { Some(self.sessions_before(id)?) };
        Some(self.select_batch(now, id, &proposed, later.as_ref()))
    }

    /// The client sessions as they will be once all open instances before `id` are delivered. Followers validate the
    /// batch against that state. A request that is fresh now may be stale then, because a client can end a session.
    /// `None` while a body is missing.
    fn sessions_before(&self, id: InstanceId) -> Option<Sessions> {
        let (epoch, mut sessions) = (self.epoch(), self.sessions.clone());
        for (open, instance) in self.instances.range(self.delivered.next()..id) {
            let bound = instance.proof().map(Proof::digest).or_else(|| self.binding(*open).digest());
            let batch = match bound {
                Some(digest) => instance.batch(digest)?,
                None => instance.proposal(epoch).map_or(&[][..], |proposal| &proposal.propose.requests),
            };
            for digest in batch {
                sessions.order(self.pending.body(*digest)?.value().id, *open);
            }
        }
        Some(sessions)
    }

    /// Whether the leader has no free choice for this instance: the leader change carried a batch over for it, or it
    /// was delivered before the regency began.
    pub(super) fn is_bound(&self, id: InstanceId) -> bool {
        id <= self.base() || self.binding(id).digest().is_some()
    }

    /// The requests of the batch that the leader change carried over for this instance, if they are known here.
    fn bound_batch(&self, id: InstanceId) -> Option<Vec<Digest>> {
        let digest = self.binding(id).digest()?;
        Some(self.instances.get(&id)?.batch(digest)?.to_vec())
    }

    /// Proposes a batch that the leader change carried over, unchanged and without validation: the batch was valid when
    /// a quorum cast WRITE for it, and does not expire. Its bodies may still have to be fetched.
    fn propose_bound(&mut self, now: Time, propose: Propose, actions: &mut Vec<Action>) {
        let id = propose.instance;
        actions.push(Action::Persist(Record::Proposed(propose.clone())));
        actions.push(Action::Send(Recipients::Others, Message::Propose(propose.clone())));
        if let Some(instance) = self.instance_mut(id)
            && instance.propose(propose).is_ok()
        {
            self.examine(now, id, actions);
        }
    }

    /// PROPOSE from the leader (Alg. 6 lines 1 to 5). Only the leader of the epoch may propose, and only once.
    pub(super) fn on_propose(
        &mut self,
        now: Time,
        sender: ReplicaId,
        propose: Propose,
        actions: &mut Vec<Action>,
    ) -> Handled {
        let (id, epoch) = (propose.instance, propose.epoch);
        drop_if(id <= self.delivered, DropReason::Delivered)?;
        drop_if(epoch < self.epoch(), DropReason::StaleRegency)?;
        drop_if(epoch > self.epoch(), DropReason::FutureRegency)?;
        if sender != self.leader() {
            report(sender, MisbehaviourKind::NotLeader, actions);
            return Err(DropReason::NotLeader);
        }
        if self.is_far_ahead(id) {
            self.on_far_ahead(now, sender, id, actions);
        }
        let instance = self.instance_mut(id).ok_or(DropReason::OutsideWindow)?;
        let is_known = instance.proposal(epoch).is_some();
        if instance.propose(propose).is_err() {
            report(sender, MisbehaviourKind::Equivocation, actions);
            return Err(DropReason::Conflicting);
        }
        if self.is_open(id) {
            self.examine(now, id, actions);
            self.deliver_ready(now, actions);
        }
        drop_if(is_known, DropReason::Duplicate)
    }

    /// Processes the proposals and WRITE certificates that arrived early, for the instances that are open after a
    /// delivery or a leader change.
    pub(crate) fn open_next(&mut self, now: Time, actions: &mut Vec<Action>) {
        let epoch = self.epoch();
        for id in (self.delivered.0 + 1..=self.delivered.0 + self.limits.instances_open_max).map(InstanceId) {
            self.examine(now, id, actions);
            if self.instances.get(&id).is_some_and(|instance| instance.certificate(epoch).is_some()) {
                self.accept(now, id, actions);
            }
        }
    }

    /// Counts a vote (Alg. 6 lines 6 to 14). Its signature is already verified. Votes of earlier regencies are ignored.
    pub(super) fn on_vote(&mut self, now: Time, vote: SignedVote, actions: &mut Vec<Action>) -> Handled {
        let id = vote.vote.instance;
        self.confirm_resignation(vote);
        drop_if(vote.vote.kind == VoteKind::Write && !self.view.has_writes(), DropReason::Invalid)?;
        drop_if(id <= self.delivered, DropReason::Delivered)?;
        drop_if(vote.vote.epoch < self.epoch(), DropReason::StaleRegency)?;
        if vote.vote.epoch > self.epoch() {
            return self.keep_early(vote);
        }
        if self.is_far_ahead(id) {
            self.on_far_ahead(now, vote.voter, id, actions);
        }
        let view = self.view.clone();
        let instance = self.instance_mut(id).ok_or(DropReason::OutsideWindow)?;
        match instance.count(vote, &view) {
            Progress::None => {}
            Progress::Duplicate => return Err(DropReason::Duplicate),
            Progress::Double => {
                report(vote.voter, MisbehaviourKind::DoubleVote, actions);
                return Err(DropReason::Conflicting);
            }
            Progress::Certified if self.is_open(id) => self.accept(now, id, actions),
            Progress::Certified => {}
            Progress::Decided => self.deliver_ready(now, actions),
        }
        Ok(())
    }

    /// Validates the proposal of an open instance. Casts WRITE if the leader change carried no other batch over for the
    /// instance, the batch is valid and all request bodies are here.
    pub(super) fn examine(&mut self, now: Time, id: InstanceId, actions: &mut Vec<Action>) {
        let epoch = self.epoch();
        let Some(proposal) = self.instances.get(&id).and_then(|instance| instance.proposal(epoch)) else { return };
        if proposal.valid || !self.is_voting() {
            return;
        }
        if self.is_bound_otherwise(id, proposal.digest) {
            return self.reject_unbound(id, actions);
        }
        let requests = proposal.propose.requests.clone();
        if !self.is_valid(id, &requests) {
            return self.reject_invalid(id, actions);
        }
        let missing: BTreeSet<Digest> = requests.into_iter().filter(|d| self.pending.body(*d).is_none()).collect();
        let complete = missing.is_empty();
        if let Some(proposal) = self.instances.get_mut(&id).and_then(|instance| instance.proposal_mut(epoch)) {
            proposal.valid = true;
            proposal.missing = missing;
        }
        if complete {
            self.write(now, id, actions);
        } else {
            self.fetch_proposed(now, actions);
        }
    }

    /// Whether a proposed batch is valid (the thesis's predicate gamma): a batch is not empty, is within its bounds and
    /// names no request twice, and none of its requests was ordered before or lies outside its client's window of
    /// sequence numbers. It depends only on the batch and the delivered state, not on the local pool or the local limit
    /// on a batch's request count. Missing bodies are checked when they arrive.
    ///
    /// A batch that the leader change carried over was valid when a quorum cast WRITE for it, so it is not checked
    /// against the later state. An empty batch may fill an instance below such a batch.
    fn is_valid(&self, id: InstanceId, requests: &[Digest]) -> bool {
        if self.is_bound(id) {
            return true;
        }
        if requests.is_empty() {
            return id < self.highest_bound();
        }
        let distinct: BTreeSet<&Digest> = requests.iter().collect();
        if requests.len() > BATCH_REQUESTS_MAX || distinct.len() != requests.len() {
            return false;
        }
        let bodies = || requests.iter().filter_map(|digest| self.pending.body(*digest));
        let bytes: usize = bodies().map(|request| request.bytes().len()).sum();
        let mut ids = BTreeSet::new();
        bodies().all(|request| self.is_fresh(request) && ids.insert(request.value().id))
            && (requests.len() == 1 || bytes <= self.accepted_bytes_max())
    }

    /// Processes the leader's own proposal as a follower would. The proposal skips the network, because it is durable
    /// before the resulting vote is sent.
    fn take_proposal(&mut self, now: Time, propose: Propose, actions: &mut Vec<Action>) {
        let (id, epoch) = (propose.instance, propose.epoch);
        let Some(instance) = self.instance_mut(id) else { return };
        if instance.propose(propose).is_err() {
            return;
        }
        if let Some(proposal) = instance.proposal_mut(epoch) {
            proposal.valid = true;
        }
        self.write(now, id, actions);
    }

    /// Handles the arrival of a request body. Proposals that the body completes are validated again with all their
    /// bodies, also because a later SYNC may meanwhile require another batch for the instance.
    pub(super) fn supply(&mut self, now: Time, digest: Digest, actions: &mut Vec<Action>) {
        let epoch = self.epoch();
        let waiting: Vec<InstanceId> =
            self.instances.iter_mut().filter_map(|(id, instance)| instance.supply(digest).then_some(*id)).collect();
        for id in waiting {
            let proposal = self.instances.get_mut(&id).and_then(|instance| instance.proposal_mut(epoch));
            if let Some(proposal) = proposal.filter(|proposal| proposal.valid && proposal.missing.is_empty()) {
                proposal.valid = false;
                self.examine(now, id, actions);
            }
        }
        self.deliver_ready(now, actions);
    }

    /// Handles an invalid proposal. It proves that the leader is faulty only when all earlier instances are delivered
    /// here. Until then a client's window of sequence numbers may still move, so the batch is validated again after
    /// each delivery. The leader is not reported either if a later leader decided one of the instances that were open
    /// together with this one, or if a SYNC that this replica has not seen may oblige the leader to propose the batch.
    fn reject_invalid(&mut self, id: InstanceId, actions: &mut Vec<Action>) {
        let (epoch, window) = (self.epoch(), self.limits.instances_open_max);
        if id == self.delivered.next()
            && self.knows_leaders_bindings()
            && self.history.is_of(epoch, self.delivered, window)
        {
            return report(self.leader(), MisbehaviourKind::InvalidBatch, actions);
        }
        if let Some(proposal) = self.instances.get_mut(&id).and_then(|instance| instance.proposal_mut(epoch)) {
            proposal.valid = false;
        }
    }

    /// Casts WRITE. The bodies, the batch and the vote are all durable before the vote is sent, so every voter can send
    /// the batch to a later leader. In crash-only mode the replica casts ACCEPT instead.
    fn write(&mut self, now: Time, id: InstanceId, actions: &mut Vec<Action>) {
        let epoch = self.epoch();
        let (leads, is_open) = (self.leader() == self.me, self.is_open(id));
        let has_writes = self.view.has_writes();
        let Some(instance) = self.instances.get_mut(&id).filter(|_| is_open) else { return };
        let Some(proposal) = instance.proposal(epoch) else { return };
        let (digest, propose) = (proposal.digest, proposal.propose.clone());
        let is_new = match has_writes {
            true => instance.write_once(epoch, digest),
            false => instance.certify_unvoted(id, epoch, digest),
        };
        if is_new && !leads {
            actions.push(Action::Persist(Record::Proposed(propose)));
        }
        if !has_writes {
            self.accept(now, id, actions);
        } else if is_new {
            cast(Vote { kind: VoteKind::Write, instance: id, epoch, digest }, actions);
        }
    }

    /// Persists the WRITE certificate and casts ACCEPT. The certificate obliges later leaders to propose the same batch
    /// for the instance.
    fn accept(&mut self, now: Time, id: InstanceId, actions: &mut Vec<Action>) {
        let epoch = self.epoch();
        if !self.is_voting() {
            return;
        }
        let Some(instance) = self.instances.get_mut(&id) else { return };
        let Some(certificate) = instance.certificate(epoch).cloned() else { return };
        let digest = certificate.digest();
        if instance.accept_once(epoch, digest) {
            actions.push(Action::Persist(Record::Certified(certificate)));
            cast(Vote { kind: VoteKind::Accept, instance: id, epoch, digest }, actions);
            self.leader_timeout.certified(now, id);
        }
    }
}

/// Makes a vote durable, then has it signed and sent to all replicas, including this one.
pub(crate) fn cast(vote: Vote, actions: &mut Vec<Action>) {
    actions.push(Action::Persist(Record::Voted(vote)));
    actions.push(Action::Sign(Recipients::All, Statement::Vote(vote)));
}
