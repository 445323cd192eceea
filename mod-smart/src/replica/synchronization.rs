//! The synchronization phase, which changes the leader: STOP, STOPDATA, SYNC.
//!
//! Source: thesis, algorithms 3 and 4.
//!
//! A replica *wants* a regency when it asks the others to leave every earlier one. It *enters* a regency when a quorum
//! wants it. From then on it votes in no earlier regency, and it reports its state in its STOPDATA. The regency
//! *begins* with its SYNC. Until a quorum agrees, a replica that wants a later regency keeps working in the current
//! one.

use super::dropped::{DropReason, Handled, drop_if};
use super::state::Replica;
use super::stop_reason::StopReason;
use crate::action::{Action, MisbehaviourKind, Recipients, Statement, report, send};
use crate::certificate::{SignedVote, WriteCertificate};
use crate::id::{Digest, InstanceId, Regency, ReplicaId, Time};
use crate::message::{Message, Status};
use crate::quorum::Voters;
use crate::record::Record;
use crate::selection::{self, Binding};
use crate::synchronization::{Claim, SignedStopData, StopData, Sync};

impl Replica {
    /// Asks the others to leave the current regency. A second call does nothing, because STATUS repeats the STOP.
    pub(super) fn stop(&mut self, now: Time, reason: StopReason, actions: &mut Vec<Action>) {
        let next = self.regencies.current.next();
        if self.is_silent() || self.regencies.wants(self.me) >= next {
            return;
        }
        self.regencies.reason = Some(reason);
        self.want(now, next, actions);
        self.follow_stops(now, actions);
    }

    /// Records the regency that a peer's STATUS asks for. That regency can be lower than before, because a STOP
    /// expires: see [`Self::lapse_when_due`].
    fn on_wish(&mut self, now: Time, sender: ReplicaId, wanted: Regency, actions: &mut Vec<Action>) {
        let known = self.regencies.stops.insert(sender, wanted).unwrap_or_default();
        if wanted > known {
            self.follow_stops(now, actions);
        }
    }

    /// STOP of another replica (Alg. 3 lines 5 to 10).
    pub(super) fn on_stop(
        &mut self,
        now: Time,
        sender: ReplicaId,
        wanted: Regency,
        actions: &mut Vec<Action>,
    ) -> Handled {
        let known = self.regencies.stops.entry(sender).or_default();
        drop_if(wanted == *known, DropReason::Duplicate)?;
        drop_if(wanted < *known, DropReason::Superseded)?;
        *known = wanted;
        self.follow_stops(now, actions);
        Ok(())
    }

    /// Acts on the STOP messages received. Joins the request for a leader change once `f + 1` replicas make it, because
    /// one of them is correct and has a reason. Enters the new regency once a quorum asks for it.
    pub(super) fn follow_stops(&mut self, now: Time, actions: &mut Vec<Action>) {
        let view = self.view.clone();
        let joined = self.regencies.highest_wanted(|voters| view.is_any_correct(voters));
        if joined > self.regencies.wants(self.me) && !self.is_silent() {
            self.regencies.reason = Some(StopReason::Joined);
            self.want(now, joined, actions);
        }
        let entered = self.regencies.highest_wanted(|voters| view.is_quorum(voters));
        if entered > self.regencies.current {
            self.enter(now, entered, actions);
        }
    }

    pub(super) fn want(&mut self, now: Time, regency: Regency, actions: &mut Vec<Action>) {
        self.regencies.stops.insert(self.me, regency);
        self.regencies.asked = regency.max(self.regencies.asked);
        self.regencies.asking_since = Some(now);
        actions.push(Action::Persist(Record::Stopped(regency)));
        actions.push(Action::Send(Recipients::Others, Message::Stop(regency)));
    }

    /// When this replica's STOP expires if no quorum joins it. The STOP of a leader that has resigned never expires.
    pub(super) fn lapse_deadline(&self) -> Option<Time> {
        let is_asking = self.regencies.is_synced() && self.regencies.wants(self.me) > self.regencies.current;
        let since = self.regencies.asking_since.filter(|_| is_asking && !self.is_silent() && !self.has_resigned())?;
        Some(since.after(self.limits.request_timeout_max * STOP_LIFETIME_TIMEOUTS))
    }

    /// Withdraws a STOP that no quorum joined. Otherwise `f` faulty replicas could depose a correct leader at any later
    /// time, using the old STOP of one correct replica. If the reason persists, the replica sends STOP again.
    pub(super) fn lapse_when_due(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.lapse_deadline().is_some_and(|due| now >= due) {
            self.regencies.stops.insert(self.me, self.regencies.current);
            self.readmission.take_back_grants(self.regencies.asking_since);
            actions.push(Action::Persist(Record::Stopped(self.journalled_stop())));
            actions.push(Action::Send(Recipients::Others, Message::Status(self.status())));
        }
    }

    /// Enters a regency that a quorum asks for (Alg. 3 line 11), and reports this replica's state to the new leader.
    fn enter(&mut self, now: Time, regency: Regency, actions: &mut Vec<Action>) {
        assert!(regency > self.regencies.current, "regencies only grow");
        self.move_to(now, regency);
        self.retract(actions);
        actions.push(Action::Persist(Record::Entered(regency)));
        self.send_stop_data(actions);
        self.begin_when_enough(now, actions);
    }

    fn move_to(&mut self, now: Time, regency: Regency) {
        self.regencies.current = regency;
        let wanted = self.regencies.stops.entry(self.me).or_default();
        *wanted = regency.max(*wanted);
        self.leader_timeout.entered(now);
        self.deadlines.restart(now);
        self.shares.entered();
        self.pipeline.entered();
        self.early_proposals.entered();
        let epoch = self.epoch();
        for instance in self.instances.values_mut() {
            instance.leave(epoch);
        }
        self.regencies.collects.retain(|_, collect| collect.data.regency >= regency);
        self.count_early();
    }

    /// Sends STOPDATA to the leader of the current regency. The message is recomputed each time, which is safe because
    /// its content is durable and only grows.
    pub(crate) fn send_stop_data(&mut self, actions: &mut Vec<Action>) {
        if self.is_silent() {
            return;
        }
        let (delivered, mut claims) = self.history.shown(self.delivered, self.limits.instances_open_max);
        let open = self.delivered.next()..=InstanceId(self.delivered.0 + self.limits.instances_open_max);
        let epoch = self.epoch();
        for (_, instance) in self.instances.range(open) {
            if let Some(proof) = instance.proof() {
                claims.push(Claim::Decided(proof.clone()));
            } else if let Some(certificate) = instance.highest_certificate_before(epoch) {
                if !instance.has_accepted(certificate.epoch()) {
                    actions.push(Action::Persist(Record::Certified(certificate.clone())));
                }
                claims.push(Claim::Written(certificate.clone()));
            }
        }
        let data = StopData { regency: self.regencies.current, delivered, claims };
        actions.push(Action::Sign(Recipients::One(self.leader()), Statement::StopData(data)));
    }

    /// Handles a STOPDATA for a regency that this replica leads (Alg. 3 lines 12 to 16). It is already verified.
    pub(super) fn on_stop_data(&mut self, now: Time, collect: SignedStopData, actions: &mut Vec<Action>) -> Handled {
        let (sender, regency) = (collect.sender, collect.data.regency);
        drop_if(self.view.leader(regency) != self.me, DropReason::WrongRecipient)?;
        drop_if(regency < self.regencies.current, DropReason::StaleRegency)?;
        drop_if(self.is_silent(), DropReason::NonVoting)?;
        drop_if(!collect.data.is_grounded(self.limits.instances_open_max), DropReason::Ungrounded)?;
        if regency == self.regencies.current && self.regencies.is_synced() {
            // The regency has begun, so the STOPDATA only shows that its sender lacks the SYNC.
            let sync = self.regencies.sync.clone().ok_or(DropReason::Unavailable)?;
            drop_if(sender == self.me, DropReason::Superseded)?;
            drop_if(!self.may_repair(now, sender), DropReason::RateLimited)?;
            send(sender, Message::Sync(sync), actions);
            return Ok(());
        }
        let known = self.regencies.collects.get(&sender);
        drop_if(known.is_some_and(|known| known.data.regency > regency), DropReason::Superseded)?;
        self.regencies.collects.insert(sender, collect);
        self.begin_when_enough(now, actions);
        Ok(())
    }

    /// Builds the SYNC from the STOPDATA of a quorum, whether or not the preceding STOPs were received. Earlier
    /// releases accept no SYNC with fewer than `n - f` STOPDATA, so the leader waits for `n - f` while that many
    /// replicas are present.
    pub(super) fn begin_when_enough(&mut self, now: Time, actions: &mut Vec<Action>) {
        let has_all = self.view.is_all_correct(self.present(now));
        let is_enough = |heard| self.view.is_all_correct(heard) || !has_all && self.view.is_quorum(heard);
        let heard = |regency: Regency| -> Voters {
            let collects = self.regencies.collects.iter();
            collects.filter(|(_, collect)| collect.data.regency == regency).map(|(sender, _)| *sender).collect()
        };
        let regencies = self.regencies.collects.values().map(|collect| collect.data.regency);
        let begins = regencies.filter(|regency| is_enough(heard(*regency))).max();
        let Some(regency) = begins.filter(|regency| *regency > self.regencies.begun()) else { return };
        let collects = std::mem::take(&mut self.regencies.collects).into_values();
        let collects = collects.filter(|collect| collect.data.regency == regency).collect();
        let sync = Sync { regency, collects };
        self.regencies.is_leaders = true;
        self.begin(now, sync, Recipients::Others, actions);
    }

    /// Handles a SYNC (Alg. 4). The signed STOPDATA in it prove that the regency began, whoever sent it. The leader's
    /// own SYNC replaces a forwarded one, because the leader proposes the batches that its own SYNC carries over.
    pub(super) fn on_sync(&mut self, now: Time, sender: ReplicaId, sync: Sync, actions: &mut Vec<Action>) -> Handled {
        drop_if(!sync.is_grounded(self.limits.instances_open_max), DropReason::Ungrounded)?;
        drop_if(sync.regency < self.regencies.current, DropReason::StaleRegency)?;
        let is_leaders = sender == self.view.leader(sync.regency);
        if sync.regency > self.regencies.begun() {
            self.regencies.is_leaders = is_leaders;
            self.begin(now, sync, Recipients::One(self.me), actions);
            Ok(())
        } else if is_leaders && !std::mem::replace(&mut self.regencies.is_leaders, true) {
            self.exchange(now, sync, actions)
        } else {
            Err(DropReason::Duplicate)
        }
    }

    /// Replaces a forwarded SYNC by the leader's. Votes already cast remain, and none is cast twice.
    fn exchange(&mut self, now: Time, sync: Sync, actions: &mut Vec<Action>) -> Handled {
        drop_if(self.regencies.sync.as_ref() == Some(&sync), DropReason::Duplicate)?;
        actions.push(Action::Persist(Record::Synced(sync.clone())));
        self.regencies.sync = Some(sync);
        self.adopt_proofs();
        self.open_next(now, actions);
        self.deliver_ready(now, actions);
        Ok(())
    }

    /// Whether this replica knows for certain which batches the leader must carry over, because it has the leader's own
    /// SYNC or needs none. Only then can a proposal prove the leader faulty.
    pub(super) fn knows_leaders_bindings(&self) -> bool {
        self.regencies.begun() == Regency(0) || self.regencies.is_leaders
    }

    /// Begins the regency of `sync`. Every replica computes from the SYNC's STOPDATA which batches the new leader must
    /// propose again.
    fn begin(&mut self, now: Time, sync: Sync, announce_to: Recipients, actions: &mut Vec<Action>) {
        actions.push(Action::Persist(Record::Synced(sync.clone())));
        if sync.regency > self.regencies.current {
            if self.regencies.wants(self.me) < sync.regency || self.has_resigned() {
                self.regencies.reason = Some(StopReason::Shown);
            }
            self.move_to(now, sync.regency);
            self.retract(actions);
        }
        if announce_to == Recipients::Others {
            actions.push(Action::Send(announce_to, Message::Sync(sync.clone())));
        }
        for collect in &sync.collects {
            self.note_peer_progress(now, collect.sender, collect.data.delivered_through());
        }
        self.leader_timeout.begun();
        self.regencies.sync = Some(sync);
        self.adopt_proofs();
        actions.push(Action::Send(Recipients::Others, Message::Status(self.status())));
        self.open_next(now, actions);
        self.deliver_ready(now, actions);
    }

    /// Asks for the next regency if the stored SYNC proves a last delivery without the earlier instances that were open
    /// together with it. An earlier release may have accepted such a SYNC, but current replicas reject it.
    pub(super) fn leave_ungrounded(&mut self, now: Time, actions: &mut Vec<Action>) {
        let (window, next) = (self.limits.instances_open_max, self.regencies.current.next());
        let is_grounded = self.regencies.sync.as_ref().is_none_or(|sync| sync.is_grounded(window));
        if !is_grounded && !self.is_silent() && self.regencies.wants(self.me) < next {
            self.want(now, next, actions);
            self.follow_stops(now, actions);
        }
    }

    /// Adopts the decisions that the SYNC proves. Unknown batches are fetched later.
    pub(crate) fn adopt_proofs(&mut self) {
        let first = self.delivered.next();
        for id in (first.0..first.0 + self.limits.instances_open_max).map(InstanceId) {
            if let Binding::Decided(proof) = self.binding(id) {
                let proof = proof.clone();
                if let Some(instance) = self.instance_mut(id) {
                    instance.adopt(proof);
                }
            }
        }
    }

    /// The batch, if any, that the current regency's SYNC obliges the leader to propose for this instance.
    pub(super) fn binding(&self, instance: InstanceId) -> Binding<'_> {
        if !self.regencies.is_synced() {
            return Binding::Unbound;
        }
        selection::binding(instance, self.regencies.collects())
    }

    /// The replicas that hold the batch of a certificate in the current regency's SYNC.
    pub(super) fn holders_of(&self, written: &WriteCertificate) -> Voters {
        selection::holders(written, self.regencies.collects())
    }

    /// The last instance that was delivered when the current regency began: nothing up to it may be proposed again.
    pub(super) fn base(&self) -> InstanceId {
        selection::base(self.regencies.collects())
    }

    /// The highest instance for which the leader change carried a batch over. Free instances below it may be filled
    /// with empty batches.
    pub(super) fn highest_bound(&self) -> InstanceId {
        selection::highest_bound(self.regencies.collects())
    }

    /// Whether the leader change rules this batch out for this instance: it carried another batch over, or proves that
    /// the instance was delivered.
    pub(super) fn is_bound_otherwise(&self, instance: InstanceId, digest: Digest) -> bool {
        match self.binding(instance).digest() {
            Some(bound) => bound != digest,
            None => instance <= self.base(),
        }
    }

    /// Buffers a vote of a regency that has not begun here. For each sender only one regency is kept, with at most two
    /// votes for each open or early instance.
    pub(super) fn keep_early(&mut self, vote: SignedVote) -> Handled {
        let kept_max = 2 * (self.limits.instances_open_max + self.limits.instances_early_max) as usize;
        let kept = self.regencies.early.entry(vote.voter).or_default();
        let known = kept.first().map(|earlier| earlier.vote.epoch);
        if known.is_some_and(|epoch| epoch < vote.vote.epoch) {
            kept.clear();
        }
        drop_if(known.is_some_and(|epoch| epoch > vote.vote.epoch), DropReason::Superseded)?;
        drop_if(kept.len() >= kept_max, DropReason::FutureRegency)?;
        drop_if(kept.iter().any(|earlier| earlier.vote == vote.vote), DropReason::Duplicate)?;
        kept.push(vote);
        Ok(())
    }

    /// Counts the buffered votes of the regency just entered, and drops those of earlier regencies.
    fn count_early(&mut self) {
        let epoch = self.epoch();
        let view = self.view.clone();
        let (due, rest): (Vec<_>, Vec<_>) = std::mem::take(&mut self.regencies.early)
            .into_iter()
            .filter(|(_, votes)| votes.first().is_some_and(|vote| vote.vote.epoch >= epoch))
            .partition(|(_, votes)| votes.first().is_some_and(|vote| vote.vote.epoch == epoch));
        self.regencies.early = rest.into_iter().collect();
        for vote in due.into_iter().flat_map(|(_, votes)| votes) {
            if let Some(instance) = self.instance_mut(vote.vote.instance) {
                let _ = instance.count(vote, &view);
            }
        }
    }

    /// Handles the regency fields of a peer's STATUS.
    pub(super) fn follow_regency(&mut self, now: Time, sender: ReplicaId, status: Status, actions: &mut Vec<Action>) {
        self.offer_to_readmitted(now, sender, status, actions);
        self.follow_resignation(now, sender, status, actions);
        let wanted = status.leadership().wish.unwrap_or_else(|| self.regencies.wants(sender));
        self.on_wish(now, sender, wanted.max(status.regency), actions);
        self.grant_regency(now, sender, status, actions);
    }

    /// Retransmits the STOP, STOPDATA or SYNC that a peer lacks.
    pub(super) fn repair_regency(&mut self, sender: ReplicaId, status: Status, actions: &mut Vec<Action>) {
        let (current, synced) = (self.regencies.current, self.regencies.is_synced());
        let is_behind = status.regency < current || (status.regency == current && !status.is_synced);
        // A leader that lost its disk may hold a forwarded SYNC, and must not send it, because the receiver would take
        // it for the leader's own.
        let may_be_anothers = |regency| self.view.leader(regency) == self.me && (self.is_silent() || !synced);
        if is_behind
            && let Some(sync) = self.regencies.sync.clone()
            && !may_be_anothers(sync.regency)
            && (sync.regency > status.regency || (sync.regency == status.regency && !status.is_synced))
        {
            send(sender, Message::Sync(sync), actions);
        }
        let wants = self.regencies.wants(self.me);
        if status.wants < wants && status.regency < wants && !self.is_silent() {
            send(sender, Message::Stop(wants), actions);
        }
        // The leader answers a STOPDATA with its own SYNC, which is needed even if a forwarded one has arrived.
        let lacks_its_sync = !synced || !self.knows_leaders_bindings();
        if lacks_its_sync && self.leader() == sender && status.regency <= current {
            self.send_stop_data(actions);
        }
    }

    /// Reports the leader for a proposal that contradicts the SYNC, from which the leader computes the same
    /// carried-over batches. For an instance that was delivered before the regency began, a leader of an earlier
    /// release may compute another result, and is not reported.
    pub(super) fn reject_unbound(&self, id: InstanceId, actions: &mut Vec<Action>) {
        if self.knows_leaders_bindings() && (self.binding(id).digest().is_some() || id > self.base()) {
            report(self.leader(), MisbehaviourKind::UnboundProposal, actions);
        }
    }
}

/// A request for a leader change (STOP) that no quorum joins expires after this multiple of `request_timeout_max`.
const STOP_LIFETIME_TIMEOUTS: u32 = 2;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{GroupId, Limits, View};

    #[test]
    fn a_leader_shows_the_sync_of_its_regency_only_while_it_is_in_it() {
        for (me, current, is_shown) in [(1, 1, true), (1, 2, false), (3, 2, true)] {
            let view = View::flat(GroupId([0; 32]), 4).expect("four replicas");
            let (mut replica, mut actions) = (Replica::new(ReplicaId(me), view, Limits::default()), Vec::new());
            let behind = replica.status();
            replica.regencies.sync = Some(Sync { regency: Regency(1), collects: Vec::new() });
            replica.regencies.current = Regency(current);
            replica.repair_regency(ReplicaId(0), behind, &mut actions);
            let is_sync = |action: &Action| matches!(action, Action::Send(_, Message::Sync(_)));
            assert_eq!(actions.iter().any(is_sync), is_shown, "replica {me} in regency {current}");
        }
    }
}
