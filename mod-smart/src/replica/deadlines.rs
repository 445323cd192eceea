//! Deadlines of requests: the failure detector for a leader that orders nothing, or not what waits.
//!
//! When a request has waited for the timeout, the replica *offers* one batch of its requests to all. A correct leader
//! orders every offer within `n` instances, whatever its load (`shares.rs`). If the offer is not ordered in time, the
//! replica sends STOP. Other deliveries never postpone that beyond a fixed limit. The others fetch what is offered, and
//! so come to offer it themselves (docs/internals/liveness.md#deadlines).

use super::Replica;
use super::leader_timeout::StopReason;
use crate::action::{Action, Recipients};
use crate::id::{Digest, InstanceId, RequestId, Time};
use crate::message::Message;
use crate::sessions::RequestState;

/// The open offer of this replica. It has one at a time.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// What it has offered and may still wait for. It outlasts a regency.
    offer: Vec<(RequestId, Digest)>,
    /// Whether the leader may need longer to fetch it.
    is_large: bool,
    /// Since when the present leader owes it, and the last delivery then.
    owed: Option<(Time, InstanceId)>,
    /// When an offer was last due.
    offered: Option<Time>,
    /// Waiting before this is not the present leader's fault.
    counts_from: Time,
}

impl Deadlines {
    /// The replica starts, enters a regency or begins to vote: the leader gets its whole time.
    pub(super) const fn restart(&mut self, now: Time) {
        (self.owed, self.counts_from) = (None, now);
    }

    /// Since when the leader owes an offer.
    pub(super) fn owed_since(&self) -> Option<Time> {
        self.owed.map(|(since, _)| since)
    }
}

impl Replica {
    pub(super) fn request_deadline(&self) -> Option<Time> {
        self.offer_deadline().into_iter().chain(self.stop_deadline().map(|(due, _)| due)).min()
    }

    /// When to make the next offer, or to repeat the open one, which may have been lost.
    fn offer_deadline(&self) -> Option<Time> {
        let (since, timeout) = (self.pending.oldest()?.max(self.deadlines.counts_from), self.timeout());
        let pause = if self.deadlines.owed.is_some() { timeout * 2 } else { timeout / 4 };
        Some(since.after(timeout).max(self.deadlines.offered.map_or(Time(0), |at| at.after(pause))))
    }

    /// When to give up on the leader, and why.
    fn stop_deadline(&self) -> Option<(Time, StopReason)> {
        let is_waiting = !self.regencies.is_synced() || self.deadlines.owed.is_some();
        let has_stopped = self.regencies.wants(self.me) > self.regencies.current;
        if !is_waiting || has_stopped || self.is_silent() || self.is_known_to_lag() {
            return None;
        }
        let timeout = self.timeout();
        let stalled = self.leader_timeout.progress().after(timeout * 2);
        let Some((since, delivered)) = self.deadlines.owed.filter(|_| self.regencies.is_synced()) else {
            return Some((stalled, StopReason::Stalled));
        };
        // Two instances for the leader to fetch the offer, those that are open then, and a turn for each member.
        let turns = self.view.n() as u32 + 2;
        let has_had_turn = self.delivered.0 >= delivered.0 + self.limits.instances_open_max + u64::from(turns);
        let timeouts = if has_had_turn { 1 + u32::from(self.deadlines.is_large) } else { turns };
        let overtaken = (since.after(timeout * timeouts), StopReason::Overtaken);
        Some(overtaken.min((stalled.max(since.after(timeout)), StopReason::Stalled)))
    }

    /// Closes the offer when nothing of it waits. Called after each event.
    pub(super) fn watch_offer(&mut self, now: Time, actions: &mut Vec<Action>) {
        while self.deadlines.offer.last().is_some_and(|request| !self.still_waits(request)) {
            self.deadlines.offer.pop();
        }
        if self.deadlines.offer.is_empty() {
            self.deadlines.owed = None;
            self.leader_timeout.owes_nothing();
        } else if self.deadlines.owed.is_some() && self.is_known_to_lag() {
            // The offer may be in the decisions that this replica lacks.
            self.deadlines.owed = Some((now, self.delivered));
        }
        if std::mem::take(&mut self.shares.has_leader_exceeded) {
            self.stop(now, StopReason::Overtaken, actions);
        }
    }

    pub(super) fn check_deadlines(&mut self, now: Time, actions: &mut Vec<Action>) {
        self.watch_offer(now, actions);
        if let Some((_, reason)) = self.stop_deadline().filter(|(due, _)| now >= *due) {
            self.stop(now, reason, actions);
        }
        if self.offer_deadline().is_none_or(|due| now < due) {
            return;
        }
        if self.deadlines.offer.is_empty() {
            let (offer, bytes) = self.select_offer(now);
            self.shares.note_offer(self.me, &offer);
            (self.deadlines.offer, self.deadlines.is_large) = (offer, bytes > self.limits.batch_bytes_max / 2);
        }
        self.deadlines.offered = Some(now);
        if !self.deadlines.offer.is_empty() {
            self.deadlines.owed.get_or_insert((now, self.delivered));
        }
        self.repeat_offer(Recipients::Others, actions);
    }

    /// Sends the open offer. It names digests; the receivers fetch the bodies that they lack.
    pub(super) fn repeat_offer(&self, to: Recipients, actions: &mut Vec<Action>) {
        let offer: Vec<_> = self.deadlines.offer.iter().filter(|request| self.still_waits(request)).copied().collect();
        if !offer.is_empty() {
            actions.push(Action::Send(to, Message::Offer(offer)));
        }
    }

    fn still_waits(&self, (id, digest): &(RequestId, Digest)) -> bool {
        self.pending.is_waiting(*digest) && self.sessions.state_of(*id) == RequestState::Fresh
    }

    /// Whether a correct replica has delivered beyond this replica's window. The group then makes progress, and only
    /// this replica is stalled.
    fn is_known_to_lag(&self) -> bool {
        let end = self.delivered.0 + self.limits.instances_open_max;
        let ahead = self.peers.iter().filter(|(_, peer)| peer.delivered.0 > end).map(|(id, _)| *id).collect();
        self.view.is_any_correct(ahead)
    }
}
