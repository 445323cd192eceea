//! Catch-up: fetches missing decisions with their proofs from other replicas.
//!
//! Peers take timed turns as the source of decisions, and no reply prolongs the running turn. So a faulty source costs
//! one turn.
//!
//! A turn lasts one `fetch_interval`, unless large replies take longer. The next source would then send the same
//! decisions again over a link that is already full. So the length of a turn follows the duration of the last reply,
//! and a turn ends early if a further reply would come too late.

use std::time::Duration;

use super::dropped::{DropReason, Handled, drop_if};
use super::state::Replica;
use super::state::catch_up::CatchUp;
use crate::action::{Action, send};
use crate::id::{Digest, InstanceId, ReplicaId, Time};
use crate::limits::{BODIES_PER_MESSAGE_BYTES_MAX, BODIES_SERVED_BYTES_MAX};
use crate::message::{DecidedBatch, Message};
use crate::record::{Decided, Record};
use crate::seal::Sealed;

impl Replica {
    /// Records the last delivery that a peer reports. A brief lag is normal, so catch-up starts only after a fetch
    /// interval.
    pub(super) fn note_peer_progress(&mut self, now: Time, peer: ReplicaId, delivered: InstanceId) {
        self.peers.entry(peer).or_default().delivered = delivered;
        if delivered > self.delivered && self.catch_up.due.is_none() {
            self.catch_up.due = Some(now.after(self.limits.fetch_interval));
        }
    }

    /// Starts a catch-up from a peer that sent a message about an instance far ahead. Such a message shows that the
    /// peer has delivered all but the last `instances_open_max` instances up to `id`.
    pub(super) fn on_far_ahead(&mut self, now: Time, peer: ReplicaId, id: InstanceId, actions: &mut Vec<Action>) {
        let delivered = InstanceId(id.0.saturating_sub(self.limits.instances_open_max));
        self.note_peer_progress(now, peer, delivered);
        if self.catch_up.source.is_none() {
            self.give_turn(now, peer, actions);
        }
    }

    pub(super) fn catch_up_when_due(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.catch_up.due.is_none_or(|due| now < due) {
            return;
        }
        if self.transfer.is_progressing(now, &self.view) {
            self.catch_up.due = Some(now.after(self.limits.fetch_interval));
            return;
        }
        match self.next_source() {
            Some(peer) => self.give_turn(now, peer, actions),
            None => self.catch_up = CatchUp::default(),
        }
    }

    /// Restarts the catch-up after a state transfer, with the next peer that is still ahead.
    pub(super) fn catch_up_anew(&mut self, now: Time, actions: &mut Vec<Action>) {
        let next = self.next_source();
        self.catch_up = CatchUp::default();
        if let Some(peer) = next {
            self.give_turn(now, peer, actions);
        }
    }

    /// Answers a lagging replica with decisions, or with a stable checkpoint if the log no longer has them. A replica
    /// that has advanced since its last request is served at once, any other at most twice in a fetch interval. A
    /// faulty replica can pretend to advance, so the host also limits the bytes per interval.
    pub(super) fn on_fetch_decisions(
        &mut self,
        now: Time,
        sender: ReplicaId,
        from: InstanceId,
        actions: &mut Vec<Action>,
    ) -> Handled {
        drop_if(from > self.delivered, DropReason::Unavailable)?;
        drop_if(from.0 == 0, DropReason::Invalid)?;
        drop_if(sender == self.me, DropReason::OwnMessage)?;
        let interval = self.limits.fetch_interval;
        let peer = self.peers.entry(sender).or_default();
        let is_early = peer.served.is_some_and(|(earlier, at)| from <= earlier && now < at.after(interval / 2));
        drop_if(is_early, DropReason::RateLimited)?;
        peer.served = Some((from, now));
        if from > self.checkpoints.log_start() {
            actions.push(Action::SendDecisions { to: sender, from });
            Ok(())
        } else {
            self.give_stable(now, sender, from, actions)
        }
    }

    /// Sends the stable checkpoint, if it is of instance `from` or later. The manifest grows with the state, so the
    /// reply is rate-limited.
    pub(super) fn give_stable(
        &mut self,
        now: Time,
        to: ReplicaId,
        from: InstanceId,
        actions: &mut Vec<Action>,
    ) -> Handled {
        let state = self.checkpoints.base_with_manifest().filter(|(stable, _)| stable.instance() >= from);
        let (stable, manifest) = state.ok_or(DropReason::Unavailable)?;
        let given = &mut self.peers.entry(to).or_default().bodies;
        drop_if(given.left(now, self.limits.fetch_interval, BODIES_SERVED_BYTES_MAX) == 0, DropReason::RateLimited)?;
        given.add(manifest.chunks() * size_of::<Digest>());
        send(to, Message::Stable(stable.clone(), manifest.clone()), actions);
        Ok(())
    }

    /// Delivers the decisions that continue this replica's sequence. Their proofs are already verified.
    pub(super) fn on_decisions(
        &mut self,
        now: Time,
        sender: ReplicaId,
        decisions: Vec<DecidedBatch>,
        actions: &mut Vec<Action>,
    ) -> Handled {
        drop_if(self.is_installing(), DropReason::Installing)?;
        let before = self.delivered;
        if let Some(from) = decisions.first().map(|first| first.proof.instance()).filter(|from| *from <= before) {
            self.time_overtaken_reply(now, sender, from);
        }
        let has_later = decisions.iter().any(|decision| decision.proof.instance() > before);
        let mut bytes = 0;
        for decision in decisions {
            if decision.proof.instance() == self.delivered.next() {
                bytes += decision.requests.iter().map(|request| request.bytes().len()).sum::<usize>();
                self.deliver_learnt(now, decision, actions);
            }
        }
        drop_if(!has_later, DropReason::Delivered)?;
        drop_if(self.delivered == before, DropReason::OutsideWindow)?;
        self.open_next(now, actions);
        self.deliver_ready(now, actions);
        self.time_reply(now, sender, before.next(), bytes);
        let has_more = self.peers.get(&sender).is_some_and(|peer| peer.delivered > self.delivered);
        match self.next_source() {
            None => self.catch_up = CatchUp::default(),
            Some(next) if self.catch_up.is_ending(now) => self.give_turn(now, next, actions),
            Some(_) if has_more => self.ask_for_decisions(now, sender, actions),
            Some(_) => {}
        }
        Ok(())
    }

    /// Measures how long a reply with `bytes` of new decisions took, which sets how long the next peers are waited for.
    /// A faulty peer lengthens that wait only in proportion to what it really delivers, and only until the next reply
    /// of a correct peer.
    fn time_reply(&mut self, now: Time, sender: ReplicaId, from: InstanceId, bytes: usize) {
        let Some(waited) = self.waited_for(now, sender, from) else { return };
        let intervals = bytes.min(BODIES_PER_MESSAGE_BYTES_MAX) / BYTES_PER_INTERVAL_MIN;
        self.catch_up.reply_time = waited.min(self.limits.fetch_interval * intervals as u32);
        self.limit_turn(now);
    }

    /// Measures a catch-up reply whose first decision another peer has already supplied. Otherwise a faulty member
    /// could keep the wait for each peer long, by overtaking every correct reply. The measurement can only shorten the
    /// wait. The sender is not asked again, or two peers would go on sending the same decisions.
    fn time_overtaken_reply(&mut self, now: Time, sender: ReplicaId, from: InstanceId) {
        if let Some(waited) = self.waited_for(now, sender, from).filter(|waited| *waited < self.catch_up.reply_time) {
            self.catch_up.reply_time = waited;
            self.limit_turn(now);
        }
    }

    /// How long ago `peer` was first asked for the decisions from `from` on. `None` if its last request was for others.
    fn waited_for(&self, now: Time, peer: ReplicaId, from: InstanceId) -> Option<Duration> {
        let (first, since) = self.peers.get(&peer)?.asked?;
        (first == from).then_some(Duration::from_nanos(now.0.saturating_sub(since.0)))
    }

    /// Delivers a decision that was fetched from a peer. The bodies are made durable before the decision that names
    /// them, as in the normal case.
    fn deliver_learnt(&mut self, now: Time, decision: DecidedBatch, actions: &mut Vec<Action>) {
        for request in decision.requests.iter().filter(|request| self.pending.body(request.digest()).is_none()) {
            actions.push(Action::Persist(Record::Body(request.clone())));
        }
        // A leader can withhold its vote and send the decision instead. So check here too whether the leader is too
        // slow, or orders requests of too many made-up clients.
        let (id, epoch) = (decision.proof.instance(), self.epoch());
        if self.instances.get(&id).is_some_and(|instance| instance.has_accepted(epoch)) {
            self.measure_leader(now, &decision.proof, &decision.requests);
        }
        let requests = decision.requests.iter().map(Sealed::digest).collect();
        let decided = Decided { proof: decision.proof, requests };
        self.deliver(now, decided, decision.requests, actions);
        self.checkpoint_if_due(actions);
    }

    fn give_turn(&mut self, now: Time, peer: ReplicaId, actions: &mut Vec<Action>) {
        (self.catch_up.source, self.catch_up.due) = (Some(peer), None);
        self.ask_for_decisions(now, peer, actions);
    }

    fn ask_for_decisions(&mut self, now: Time, peer: ReplicaId, actions: &mut Vec<Action>) {
        self.catch_up.asked.insert(peer);
        self.limit_turn(now);
        let (from, asked) = (self.delivered.next(), &mut self.peers.entry(peer).or_default().asked);
        if asked.is_none_or(|(earlier, _)| earlier != from) {
            *asked = Some((from, now));
        }
        send(peer, Message::FetchDecisions(from), actions);
    }

    /// Shortens the time left to the peer that is supplying decisions, to no more than a peer would get if it were
    /// asked now.
    fn limit_turn(&mut self, now: Time) {
        // Forget the slow reply unless a correct peer is ahead. A peer's false claim of progress keeps a catch-up going
        // for ever, and long waits would then delay fetching the next decision that is really missed.
        if self.highest_believed() == self.delivered {
            self.catch_up.reply_time = Duration::ZERO;
        }
        // A decision with a large batch takes longer to arrive, and each further peer that is asked would send it
        // again.
        let shortest = self.limits.fetch_interval * self.batch_growth() as u32;
        // Give each peer time for two replies, plus a margin.
        let end = now.after(shortest.max(self.catch_up.reply_time * 5 / 2));
        self.catch_up.due = Some(self.catch_up.due.map_or(end, |due| due.min(end)));
    }

    /// The next peer that reports being ahead, round-robin after the one asked last.
    fn next_source(&self) -> Option<ReplicaId> {
        let ahead = || self.peers.iter().filter(|(_, peer)| peer.delivered > self.delivered).map(|(id, _)| *id);
        let after = ahead().find(|id| self.catch_up.source.is_some_and(|source| *id > source));
        after.or_else(|| ahead().next())
    }
}

/// A catch-up reply counts as taking at most one fetch interval per this many bytes: 2.6 MB/s by default. So a small
/// reply never lengthens the time that a peer gets to supply decisions, and a reply of any size lengthens it to at most
/// 8 s.
const BYTES_PER_INTERVAL_MIN: usize = 512 << 10;
