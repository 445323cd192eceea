//! Readmission after a disk loss: the replica is non-voting (*silent*) until it has passed all it may have signed.
//!
//! The replica probes all others for their progress. Two quorums, each including the replica itself, give two bounds.
//!
//! *The last instance it can have voted in:* with `alpha` instances open at once, a vote for instance `i` implies that
//! the voter had delivered `i - alpha`. A quorum accepted that instance, and each of its members had delivered `alpha`
//! less. So the highest delivery in a quorum of replies, plus twice `alpha`, is at or beyond every vote.
//!
//! *The last regency it can have entered:* entering a regency needs a quorum that asked for it, and a correct member of
//! that quorum never reports less afterwards. So the highest regency in a quorum of replies is no lower.
//!
//! Any quorum will do, so the one with the lowest claims counts, and a faulty replica gains nothing by a high claim.
//!
//! A new member needs no bounds. If every other member has run since its own first start and never received a statement
//! of this one, there is nothing to contradict. A replica whose host knows that the group has begun
//! ([`Founding::Past`]) gives and uses such replies only beside a decision, so that a group whose journals are lost is
//! not founded again.
//!
//! In crash-only mode an ACCEPT follows from a proposal alone, without a WRITE quorum, so a reply that reports no votes
//! proves nothing. Only one replica at a time may have lost its disk. It waits until the replicas that have not replied
//! are no quorum together with it, or until all report an empty history.
//!
//! The replica votes again when it has delivered the first bound, knows a stable checkpoint at or after it, has fetched
//! the requests that it had promised (`promises.rs`), and is in a regency above the second bound. If only the regency
//! is missing, it asks for one. Correct replicas grant that rarely and one regency at a time,
//! because a faulty replica may ask as well.
//! `docs/internals/recovery.md#a-lost-disk` has the safety argument.

use super::dropped::{DropReason, Handled, drop_if};
use super::state::Replica;
use super::state::instance::Instance;
use super::state::readmission::{Answered, Founding, Grant, Readmission};
use super::stop_reason::StopReason;
use crate::action::{Action, Recipients, send};
use crate::id::{Regency, ReplicaId, Time};
use crate::message::{Message, ProbeReply, Status};
use crate::record::Record;

impl Replica {
    /// Whether this replica is non-voting after a disk loss: it signs no vote, STOPDATA or checkpoint, and proposes
    /// nothing. It sends STOP only for its own readmission.
    #[must_use]
    pub const fn is_silent(&self) -> bool {
        self.readmission.silent.is_some()
    }

    /// Whether this replica is one of the founders of its group. After a restart the answer is `true` only while the
    /// journal still reaches back to the founding.
    #[must_use]
    pub const fn is_founder(&self) -> bool {
        self.readmission.is_founder
    }

    /// Answers a probe: reports this replica's progress to a replica that started with an empty disk.
    pub(super) fn on_probe(&mut self, now: Time, sender: ReplicaId, nonce: u64, actions: &mut Vec<Action>) -> Handled {
        let probes = &mut self.peers.entry(sender).or_default().probes;
        drop_if(sender == self.me, DropReason::OwnMessage)?;
        drop_if(!probes.take_one(now, self.limits.fetch_interval, PROBES_ANSWERED_MAX), DropReason::RateLimited)?;
        // The sender has lost its disk and forgotten any request for a leader change (STOP), so stop counting that
        // request.
        self.regencies.forget_stop(sender);
        let is_new = self.readmission.answer(sender, nonce);
        // In crash-only mode, journal the probe, to tell after a restart whether the sender is new. Once a checkpoint
        // is stable, no reply depends on this record. A delivery is not enough to skip the record, because a power loss
        // may erase the delivery's own record.
        if is_new && !self.view.has_writes() && self.checkpoints.stable_instance().0 == 0 {
            actions.push(Action::Persist(Record::Answered(sender, nonce)));
        }
        let has_lost_disk = self.readmission.has_lost_disk(sender);
        // This replica may call the sender new only if it remembers who has voted. A restart forgets that, but every
        // replica that has voted has probed before, so the journalled probes make up for it. Replicas that began as
        // voters never probed, but such replicas also call nobody new: see `voted_before_restart`.
        let knows_its_past = !self.readmission.has_past || self.readmission.remembers_probes && self.delivered.0 == 0;
        let has_forgotten = self.readmission.founding == Founding::Past && self.delivered.0 == 0;
        let reply = ProbeReply {
            nonce,
            // In crash-only mode, messages that the sender sent before its disk loss may still be in flight.
            is_pristine: !has_forgotten && self.is_pristine() && (self.view.has_writes() || !has_lost_disk),
            is_stranger: !has_forgotten
                && knows_its_past
                && !has_lost_disk
                && !self.readmission.seen_voting.contains(sender),
            delivered: self.history.last(self.delivered),
            wants: self.regencies.highest_asked(),
        };
        // Send the list of pending requests first, so that the probing replica has the list when the reply arrives.
        self.offer_promised(now, sender, actions);
        send(sender, Message::ProbeReply(reply), actions);
        Ok(())
    }

    /// Whether a leader must hold back the first proposal of a new group. A replica that votes for that proposal and
    /// restarts can no longer confirm that a late member is new. So enough members must be able to go on without those
    /// that are still non-voting.
    pub(super) fn awaits_founders(&self) -> bool {
        if self.delivered.0 > 0 || !self.readmission.was_silent || self.view.is_decided_by_all_correct() {
            return false;
        }
        let voting = self.readmission.seen_voting.iter().chain([self.me]).collect();
        !self.view.is_all_correct(voting)
    }

    /// Whether this replica has neither delivered nor voted. Other replicas' votes do not matter: an ACCEPT that a
    /// replica with a lost disk may have forgotten needs a WRITE quorum, whose correct members have journalled their
    /// votes. Crash-only mode has no such quorum, so there the replica must not have seen any instance at all.
    fn is_pristine(&self) -> bool {
        let is_untouched = match self.view.has_writes() {
            true => !self.instances.values().any(Instance::has_voted),
            false => self.instances.is_empty(),
        };
        self.delivered.0 == 0 && is_untouched
    }

    pub(super) fn on_probe_reply(&mut self, sender: ReplicaId, reply: &ProbeReply) -> Handled {
        let silent = self.readmission.silent.as_mut().filter(|silent| silent.silence.nonce == reply.nonce);
        let silent = silent.ok_or(DropReason::Unsolicited)?;
        let answered = Answered {
            is_pristine: reply.is_pristine && reply.delivered.instance().0 == 0,
            is_stranger: reply.is_stranger,
            delivered: reply.delivered.instance(),
            wants: reply.wants,
        };
        self.promises.note_answer(sender);
        // Keep each peer's first reply. A later one can only report more progress, which would delay the readmission.
        silent.answers.entry(sender).or_insert(answered);
        Ok(())
    }

    fn update_bounds(&mut self, actions: &mut Vec<Action>) {
        let Readmission { silent: Some(silent), founding, seen_founding, .. } = &mut self.readmission else { return };
        let until = silent.until(self.me, *founding, &self.view, self.limits.instances_open_max, *seen_founding);
        if until != silent.silence.until {
            silent.silence.until = until;
            actions.push(Action::Persist(Record::Silent(silent.silence)));
        }
    }

    /// While this replica is non-voting, asks a peer for its progress as soon as its link is up, because the members of
    /// a new group start at different times.
    pub(super) fn probe(&self, peer: ReplicaId, actions: &mut Vec<Action>) {
        let asking = self.readmission.silent.as_ref().filter(|silent| !silent.answers.contains_key(&peer));
        if let Some(silent) = asking {
            send(peer, Message::Probe(silent.silence.nonce), actions);
        }
    }

    /// Probes all peers again, because each reply comes with the list of the peer's pending requests, which this
    /// replica must fetch before it votes again.
    pub(super) fn probe_again(&self, actions: &mut Vec<Action>) {
        if let Some(silent) = &self.readmission.silent {
            actions.push(Action::Send(Recipients::Others, Message::Probe(silent.silence.nonce)));
        }
    }

    pub(super) fn probe_when_due(&mut self, now: Time, actions: &mut Vec<Action>) {
        let others = self.view.replicas().filter(|replica| *replica != self.me);
        let Some(silent) = self.readmission.silent.as_mut().filter(|silent| now >= silent.due) else { return };
        silent.due = now.after(self.limits.status_interval);
        let is_awaited = |replica: &ReplicaId| !silent.answers.contains_key(replica) || self.promises.awaits(*replica);
        for replica in others.filter(is_awaited) {
            send(replica, Message::Probe(silent.silence.nonce), actions);
        }
        self.fetch_promised(actions);
    }

    /// Lets this replica vote again after a start with an empty disk, once it cannot contradict anything that it may
    /// have signed. Called after each event.
    pub(super) fn end_silence_if_due(&mut self, now: Time, actions: &mut Vec<Action>) {
        self.update_bounds(actions);
        let Some(silent) = &self.readmission.silent else { return };
        if silent.is_newcomer(self.me, self.readmission.founding, &self.view) {
            return self.end_silence(now, actions);
        }
        let Some(until) = silent.silence.until else { return };
        if self.delivered < until.delivered || self.checkpoints.stable_instance() < until.delivered {
            return;
        }
        if !self.has_refetched_requests(now, until.delivered.0 == 0, actions) {
            return;
        }
        if self.regencies.current > until.regency {
            // This replica does not know which messages it received before the disk loss.
            self.readmission.has_past |= until.delivered.0 > 0;
            return self.end_silence(now, actions);
        }
        // Ask for the regency that the readmission needs, because members of earlier releases grant only one leader
        // change, to exactly that regency. The cap keeps the regency numbers from being exhausted.
        let wish = until.regency.next().min(Regency(self.regencies.current.0.saturating_add(2 * self.view.n() as u64)));
        if self.regencies.wants(self.me) < wish {
            self.regencies.reason = Some(StopReason::Readmission);
            self.want(now, wish, actions);
            self.follow_stops(now, actions);
            // If this replica is a quorum alone, the regency has just been entered.
            self.end_silence_if_due(now, actions);
        }
    }

    /// Starts voting again. If a leader change is under way, sends STOPDATA to the new leader first.
    fn end_silence(&mut self, now: Time, actions: &mut Vec<Action>) {
        let has_seen_decision = self.readmission.silent.take().is_some_and(|silent| silent.has_seen_decision());
        self.readmission.is_founder = !has_seen_decision && self.delivered.0 == 0;
        self.promises.end();
        actions.push(Action::Persist(Record::Readmitted));
        self.leader_timeout.restart(now);
        self.deadlines.restart(now);
        if !self.regencies.is_synced() {
            self.send_stop_data(actions);
        }
        actions.push(Action::Send(Recipients::Others, Message::Status(self.status())));
        self.open_next(now, actions);
        self.deliver_ready(now, actions);
    }

    /// Asks for the next regency on behalf of a non-voting peer that needs a later regency to be readmitted. The peer
    /// cannot prove the need. So each peer is granted this once per readmission interval, and gets the next regency
    /// whichever it names. A grant at the founding of the group does not count against later ones.
    pub(super) fn grant_regency(&mut self, now: Time, sender: ReplicaId, status: Status, actions: &mut Vec<Action>) {
        let current = self.regencies.current;
        if status.leadership().readmission.is_none_or(|wish| wish <= current)
            || self.is_silent()
            || !self.regencies.is_synced()
        {
            return;
        }
        let interval = self.limits.readmission_interval;
        let is_founding = self.checkpoints.stable_instance().0 == 0;
        let earlier = self.readmission.granted.get(&sender).filter(|grant| grant.is_founding == is_founding);
        let running = earlier.filter(|grant| now < grant.at.after(interval));
        if running.is_some_and(|grant| current > grant.through) || self.regencies.wants(self.me) > current {
            return;
        }
        let through = running.map_or(self.regencies.highest_asked(), |grant| grant.through);
        self.readmission.granted.insert(sender, Grant { at: now, is_founding, through });
        self.stop(now, StopReason::Readmission, actions);
    }
}

/// Most probes of one peer that are answered in a fetch interval. A non-voting replica probes at its start, when the
/// link comes up, and when it needs the offers, and these can coincide.
const PROBES_ANSWERED_MAX: usize = 4;
