//! Retransmission of what the network lost.
//!
//! Replicas exchange STATUS messages, resend votes and proposals, and fetch missing bodies and batches.

use std::collections::BTreeSet;

use super::dropped::{DropReason, Handled, drop_if};
use super::state::Replica;
use super::state::pending::Admission;
use super::stop_reason::StopReason;
use crate::action::{Action, Recipients, send};
use crate::id::{Digest, Epoch, InstanceId, ReplicaId, Time};
use crate::limits::{BATCH_REQUESTS_MAX, BODIES_PER_MESSAGE_BYTES_MAX, BODIES_SERVED_BYTES_MAX, REPAIRS_MAX};
use crate::message::{Message, Propose, Status};
use crate::quorum::Voters;
use crate::record::Record;
use crate::request::Request;
use crate::seal::Sealed;
use crate::selection::Binding;

impl Replica {
    /// Called when the link to a peer is up. Sends a STATUS, so that the peer can resend what this replica lacks and
    /// fetch what the peer lacks.
    pub(super) fn on_connected(&mut self, peer: ReplicaId, actions: &mut Vec<Action>) {
        send(peer, Message::Status(self.status()), actions);
        self.probe(peer, actions);
        self.repeat_offer(Recipients::One(peer), actions);
    }

    pub(super) fn on_wake(&mut self, now: Time, actions: &mut Vec<Action>) {
        if now >= self.status_due {
            self.status_due = now.after(self.limits.status_interval);
            actions.push(Action::Send(Recipients::Others, Message::Status(self.status())));
        }
        if self.fetching.due.take_if(|due| now >= *due).is_some() {
            match std::mem::take(&mut self.fetching.is_delayed) {
                true => self.fetch_missing(now, Some(self.leader()).filter(|leader| *leader != self.me), actions),
                false => self.fetch_again(now, actions),
            }
        }
        self.catch_up_when_due(now, actions);
        self.transfer_when_due(now, actions);
        self.probe_when_due(now, actions);
        self.lapse_when_due(now, actions);
        self.withdraw_resignation_when_idle(now, actions);
        self.leave_ungrounded(now, actions);
        self.begin_when_enough(now, actions);
        self.check_deadlines(now, actions);
        if self.is_leader_slow(now) {
            self.stop(now, StopReason::Slow, actions);
        }
    }

    /// Handles a peer's STATUS. If the regencies differ, the replica in the earlier one learns of the later. If the
    /// peer works on the same instance, this replica resends its proposal and votes. If the peer is ahead, this replica
    /// catches up. A lagging peer starts its own catch-up when it receives this replica's STATUS.
    pub(super) fn on_status(
        &mut self,
        now: Time,
        sender: ReplicaId,
        status: Status,
        actions: &mut Vec<Action>,
    ) -> Handled {
        drop_if(sender == self.me, DropReason::OwnMessage)?;
        self.note_peer_progress(now, sender, status.delivered);
        self.leader_timeout.reported(sender, status.accept_time);
        self.follow_regency(now, sender, status, actions);
        drop_if(!self.may_repair(now, sender), DropReason::RateLimited)?;
        self.repair_regency(sender, status, actions);
        self.repair_checkpoint(sender, status, actions);
        if status.delivered != self.delivered || status.regency != self.regencies.current || !self.is_voting() {
            return Ok(());
        }
        let epoch = self.epoch();
        for (_, instance) in self.instances.range(self.delivered.next()..).take(self.limits.instances_open_max as usize)
        {
            if let Some(proposal) = instance.proposal(epoch)
                && self.leader() == self.me
                && !status.is_proposed
            {
                send(sender, Message::Propose(proposal.propose.clone()), actions);
            }
            for vote in instance.votes_of(self.me).into_iter().filter(|vote| vote.vote.epoch == epoch) {
                send(sender, Message::Vote(vote), actions);
            }
        }
        Ok(())
    }

    /// Rate-limits retransmissions to a peer, because a reply costs more than a request.
    pub(super) fn may_repair(&mut self, now: Time, peer: ReplicaId) -> bool {
        self.peers.entry(peer).or_default().repairs.take_one(now, self.limits.fetch_interval, REPAIRS_MAX as usize)
    }

    /// Fetches from the leader the request bodies that its proposal names and this replica lacks. May wait briefly
    /// first, because they may be about to arrive from their clients. A second copy would load the leader's link and
    /// cost a second validation.
    pub(super) fn fetch_proposed(&mut self, now: Time, actions: &mut Vec<Action>) {
        let delay = self.bodies_delay();
        if delay.is_zero() {
            self.fetch_missing(now, Some(self.leader()), actions);
        } else if self.fetching.due.is_none() {
            (self.fetching.due, self.fetching.is_delayed) = (Some(now.after(delay)), true);
        }
    }

    /// Fetches the bodies and batches that open instances lack, unless a fetch is in progress. Asks `from`, or else a
    /// replica that must hold them.
    pub(super) fn fetch_missing(&mut self, now: Time, from: Option<ReplicaId>, actions: &mut Vec<Action>) {
        if self.fetching.due.is_some() {
            return;
        }
        self.fetching.asked = Voters::NONE;
        match from {
            Some(from) => self.ask_for_missing(now, from, actions),
            None => self.fetch_again(now, actions),
        }
    }

    /// Fetches, from its voters, the bodies of a decided batch that was never validly proposed to this replica.
    pub(super) fn fetch_decided_bodies(&mut self, now: Time, id: InstanceId, actions: &mut Vec<Action>) {
        let pending = &self.pending;
        let Some(instance) = self.instances.get_mut(&id) else { return };
        let Some(proof) = instance.proof().cloned() else { return };
        let Some(requests) = instance.batch(proof.digest()).map(<[Digest]>::to_vec) else { return };
        if instance.proposal(proof.epoch()).is_none_or(|proposal| proposal.digest != proof.digest()) {
            instance.learn_batch(Propose { instance: id, epoch: proof.epoch(), requests });
        }
        if let Some(proposal) = instance.proposal_mut(proof.epoch()) {
            proposal.valid = true;
            let lacking = proposal.propose.requests.iter().filter(|d| pending.body(**d).is_none());
            proposal.missing = lacking.copied().collect();
        }
        self.fetch_missing(now, None, actions);
    }

    /// Sends the request digests of a batch to a replica that knows only its certificate or proof.
    pub(super) fn on_fetch_batch(
        &mut self,
        now: Time,
        sender: ReplicaId,
        id: InstanceId,
        digest: Digest,
        actions: &mut Vec<Action>,
    ) -> Handled {
        let requests = self.instances.get(&id).and_then(|instance| instance.batch(digest));
        let requests = requests.ok_or(DropReason::Unavailable)?;
        let peer = self.peers.entry(sender).or_default();
        let left = peer.bodies.left(now, self.limits.fetch_interval, BODIES_SERVED_BYTES_MAX);
        drop_if(left == 0, DropReason::RateLimited)?;
        peer.bodies.add(size_of_val(requests));
        send(sender, Message::Batch(id, requests.to_vec()), actions);
        Ok(())
    }

    /// Handles a fetched batch. It is used only if a certificate or a proof names it.
    pub(super) fn on_batch(
        &mut self,
        now: Time,
        id: InstanceId,
        requests: Vec<Digest>,
        actions: &mut Vec<Action>,
    ) -> Handled {
        let digest = Digest::of_batch(&requests);
        let wanted = self.wanted_batches().into_iter().find(|wanted| wanted.instance == id && wanted.digest == digest);
        let Wanted { epoch, .. } = wanted.ok_or(DropReason::Unsolicited)?;
        let instance = self.instance_mut(id).ok_or(DropReason::OutsideWindow)?;
        instance.learn_batch(Propose { instance: id, epoch, requests });
        self.fetching.due = None;
        self.deliver_ready(now, actions);
        Ok(())
    }

    /// The batches whose requests are unknown here, although an open instance has decided them, or this leader must
    /// propose them again after a leader change.
    fn wanted_batches(&self) -> Vec<Wanted> {
        let open = (self.delivered.0 + 1..=self.delivered.0 + self.limits.instances_open_max).map(InstanceId);
        let leads = self.leader() == self.me;
        let mut wanted = Vec::new();
        for id in open {
            let known = self.instances.get(&id);
            let bound = match (known.and_then(|instance| instance.proof()), self.binding(id)) {
                (Some(proof), _) => Some((proof.epoch(), proof.digest(), proof.voters())),
                (None, Binding::Written(written)) if leads => {
                    Some((written.epoch(), written.digest(), self.holders_of(written)))
                }
                _ => None,
            };
            if let Some((epoch, digest, holders)) = bound
                && known.and_then(|instance| instance.batch(digest)).is_none()
            {
                wanted.push(Wanted { instance: id, epoch, digest, holders });
            }
        }
        wanted
    }

    /// Sends requested bodies, each once, as many as fit into one message and the peer's rate limit.
    pub(super) fn on_fetch_bodies(
        &mut self,
        now: Time,
        sender: ReplicaId,
        digests: &[Digest],
        actions: &mut Vec<Action>,
    ) -> Handled {
        let peer = self.peers.entry(sender).or_default();
        let left = peer.bodies.left(now, self.limits.fetch_interval, BODIES_SERVED_BYTES_MAX);
        let (mut bytes, mut bodies, mut given) = (0, Vec::new(), BTreeSet::new());
        for digest in digests.iter().filter(|_| left > 0) {
            let Some(request) = self.pending.body(*digest).filter(|_| given.insert(digest)) else { continue };
            bytes += request.bytes().len();
            if bytes > BODIES_PER_MESSAGE_BYTES_MAX.min(left) && !bodies.is_empty() {
                break;
            }
            bodies.push(request.clone());
        }
        // Failed lookups count against the rate limit too.
        peer.bodies.add(digests.len().saturating_sub(bodies.len()) * size_of::<Digest>());
        drop_if(left == 0, DropReason::RateLimited)?;
        drop_if(bodies.is_empty(), DropReason::Unavailable)?;
        peer.bodies.add(bodies.iter().map(|request| request.bytes().len()).sum());
        send(sender, Message::Bodies(bodies), actions);
        Ok(())
    }

    /// Handles request bodies that were fetched for a proposal, or after a member announced them. The clients'
    /// signatures are already verified. A body that no proposal needs counts against the sender's part of the pool. If
    /// no body is new, the message counts as dropped, with the reason of its last body.
    pub(super) fn on_bodies(
        &mut self,
        now: Time,
        sender: ReplicaId,
        requests: &[Sealed<Request>],
        actions: &mut Vec<Action>,
    ) -> Handled {
        let (mut is_regained, mut handled, mut needed_bytes) = (false, Err(DropReason::Invalid), 0);
        for request in requests {
            let digest = request.digest();
            let admission = match (self.is_missing(digest), self.promises.lacks(digest)) {
                (true, _) => Ok(Admission::Needed),
                (false, true) => Ok(Admission::Asked(None)),
                (false, false) => self.charge(sender, request),
            };
            needed_bytes += if admission == Ok(Admission::Needed) { request.bytes().len() } else { 0 };
            let is_new = admission.and_then(|it| self.admit(now, request, it).map_err(DropReason::of_refused_body));
            handled = handled.or(is_new.and_then(|is_new| drop_if(!is_new, DropReason::Duplicate)));
            if is_new == Ok(true) {
                actions.push(Action::Persist(Record::Body(request.clone())));
                is_regained |= self.promises.regain(digest) && self.pending.promise(digest, &self.limits);
                self.supply(now, digest, actions);
            }
        }
        if is_regained {
            self.fetch_rest(sender, actions);
        }
        // A large batch takes several replies. The sender is asked again at once only if its reply was over half full.
        if handled.is_ok() && needed_bytes > BODIES_PER_MESSAGE_BYTES_MAX / 2 {
            self.ask_for_missing(now, sender, actions);
        }
        handled
    }

    fn fetch_again(&mut self, now: Time, actions: &mut Vec<Action>) {
        self.fetching.due = None;
        let mut holders = Voters::NONE;
        for instance in self.instances.values() {
            for proposal in instance.incomplete() {
                let voters = instance.voters(proposal.propose.epoch, proposal.digest);
                holders = holders.iter().chain(voters.iter()).collect();
            }
        }
        for wanted in self.wanted_batches() {
            holders = holders.iter().chain(wanted.holders.iter()).collect();
        }
        holders.insert(self.leader());
        let next = holders.iter().find(|r| *r != self.me && !self.fetching.asked.contains(*r));
        // All known holders were asked. Some replica holds every batch that has a WRITE quorum, so the next round asks
        // all.
        if next.is_none() {
            self.fetching.asked = Voters::NONE;
            holders = self.view.replicas().collect();
        }
        let again = || holders.iter().find(|r| *r != self.me);
        if let Some(from) = next.or_else(again) {
            self.ask_for_missing(now, from, actions);
        }
    }

    fn ask_for_missing(&mut self, now: Time, from: ReplicaId, actions: &mut Vec<Action>) {
        let missing = self.instances.values().flat_map(|instance| instance.missing());
        let missing: Vec<Digest> = missing.take(BATCH_REQUESTS_MAX).collect();
        let wanted = self.wanted_batches();
        if missing.is_empty() && wanted.is_empty() {
            return;
        }
        self.fetching.asked.insert(from);
        self.fetching.is_delayed = false;
        self.fetching.due = Some(now.after(self.limits.fetch_interval));
        if !missing.is_empty() {
            send(from, Message::FetchBodies(missing), actions);
        }
        for Wanted { instance, digest, .. } in wanted {
            send(from, Message::FetchBatch(instance, digest), actions);
        }
    }
}

/// A batch that must be fetched, because only its digest is known here.
struct Wanted {
    instance: InstanceId,
    epoch: Epoch,
    digest: Digest,
    /// The replicas that hold the batch, because they voted for it or reported its certificate.
    holders: Voters,
}
