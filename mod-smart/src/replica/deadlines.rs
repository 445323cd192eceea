//! Deadlines of requests: detects a leader that orders nothing, or that leaves out waiting requests.
//!
//! When a request has waited for the timeout, the replica *offers* up to one batch of its pending requests, by sending
//! their digests to all replicas. A correct leader orders every offer within `n` instances, whatever its load
//! (`shares.rs`). If the offer is not ordered in time, the replica asks for a leader change (STOP). Other deliveries
//! never postpone that beyond a fixed limit. The others fetch what is offered, and so come to offer it themselves
//! (docs/internals/liveness.md#deadlines).

use super::shares::Offer;
use super::state::Replica;
use super::state::deadlines::Owed;
use super::state::pace::Work;
use super::stop_reason::StopReason;
use crate::action::{Action, Recipients};
use crate::id::{Client, Digest, RequestId, Time};
use crate::message::Message;
use crate::sessions::RequestState;

impl Replica {
    pub(super) fn request_deadline(&self) -> Option<Time> {
        self.offer_deadline().into_iter().chain(self.stop_deadline().map(|(due, _)| due)).min()
    }

    /// Whether more acknowledged requests are overdue than a leader has to order in one instance.
    pub(super) fn has_backlog(&self, now: Time) -> bool {
        self.deadlines.had_backlog && self.pending.oldest().is_some_and(|since| now >= since.after(self.timeout()))
    }

    /// When to announce overdue requests to the other replicas, or to repeat the last announcement, which may have been
    /// lost.
    fn offer_deadline(&self) -> Option<Time> {
        let (since, timeout) = (self.pending.oldest()?.max(self.deadlines.counts_from), self.timeout());
        let pause = if self.deadlines.owed.is_some() { timeout * 2 } else { timeout / 4 };
        Some(since.after(timeout).max(self.deadlines.offered.map_or(Time(0), |at| at.after(pause))))
    }

    /// How many instances, besides those in progress, a leader may take to order the overdue requests that a member
    /// announces: two to fetch them, and one for each member, because the members' announcements take turns.
    pub(super) fn turns(&self) -> usize {
        self.view.n() + 2
    }

    /// When to ask for a leader change, and for what reason.
    fn stop_deadline(&self) -> Option<(Time, StopReason)> {
        let owed = self.deadlines.owed.filter(|_| self.regencies.is_synced());
        let is_waiting = match owed {
            Some(owed) => owed.deferred_until.is_none_or(|instance| self.delivered >= instance),
            None => !self.regencies.is_synced() && !self.is_known_to_lag(),
        };
        if !is_waiting || self.regencies.wants(self.me) > self.regencies.current || self.is_silent() {
            return None;
        }
        let timeout = self.timeout();
        let stalled = self.leader_timeout.progress().after(timeout * 2);
        let Some(Owed { since, delivered, .. }) = owed else { return Some((stalled, StopReason::Stalled)) };
        let turns = self.turns();
        let has_had_turn = self.delivered.0 >= delivered.0 + self.limits.instances_open_max + turns as u64;
        let fetching = 1 + TIMEOUTS_PER_BATCH * self.deadlines.bytes / self.limits.batch_bytes_max.max(1);
        let timeouts = if has_had_turn { fetching.min(turns) } else { turns };
        let overtaken = (since.after(timeout * timeouts as u32), StopReason::Overtaken);
        Some(overtaken.min((stalled.max(since.after(timeout)), StopReason::Stalled)))
    }

    /// Ends the leader's obligation once none of the overdue requests that this replica announced is pending. Called
    /// after each event.
    pub(super) fn watch_offer(&mut self, now: Time, actions: &mut Vec<Action>) {
        let mut is_overtaken = false;
        while let Some(&(id, _)) = self.deadlines.offer.last().filter(|&&(id, digest)| !self.still_waits(id, digest)) {
            self.deadlines.offer.pop();
            // This replica resubmits the acknowledged requests of ended client sessions under its own id. If the leader
            // then ends this replica's session too, it is dropping them a second time, and is replaced.
            let is_owed = id.client == Client::Replica(self.me) && self.deadlines.owed.is_some();
            is_overtaken |= is_owed && self.sessions.state_of(id) == RequestState::Ended;
        }
        if self.deadlines.offer.is_empty() {
            self.deadlines.owed = None;
            self.leader_timeout.owes_nothing();
        }
        if is_overtaken {
            self.stop(now, StopReason::Overtaken, actions);
        }
    }

    pub(super) fn check_deadlines(&mut self, now: Time, actions: &mut Vec<Action>) {
        self.watch_offer(now, actions);
        if let Some((_, reason)) = self.stop_deadline().filter(|(due, _)| now >= *due) {
            let ahead = self.is_known_to_lag().then(|| self.highest_believed());
            match &mut self.deadlines.owed {
                Some(Owed { deferred_until: unset @ None, .. }) if ahead.is_some() => *unset = ahead,
                _ => self.stop(now, reason, actions),
            }
        }
        if self.offer_deadline().is_none_or(|due| now < due) {
            return;
        }
        if self.deadlines.offer.is_empty() {
            self.make_offer(now, actions);
        }
        self.deadlines.offered = Some(now);
        if !self.deadlines.offer.is_empty() {
            let delivered = self.highest_believed();
            self.deadlines.owed.get_or_insert(Owed { since: now, delivered, deferred_until: None });
        }
        self.repeat_offer(Recipients::Others, actions);
    }

    fn make_offer(&mut self, now: Time, actions: &mut Vec<Action>) {
        let (Offer { requests, bytes, left_out }, timeout) = (self.select_offer(now), self.timeout());
        let overdue = self.pending.promised_by_age().take_while(|(since, _)| now >= since.after(timeout));
        let overdue = overdue.map(|(_, request)| request).take(self.limits.batch_requests_max);
        self.deadlines.had_backlog = Work::of(overdue, &self.limits) == Work::INSTANCE;
        self.pending.note_offer(self.me, &requests, &self.limits);
        (self.deadlines.offer, self.deadlines.bytes) = (requests, bytes);
        let (earlier, since) = &self.deadlines.left_out;
        if !earlier.iter().any(|digest| self.pending.is_waiting(*digest)) {
            self.deadlines.left_out = (left_out, now);
        } else if now >= since.after(timeout * 2 * self.turns() as u32) {
            self.stop(now, StopReason::Overtaken, actions);
        }
    }

    /// Sends the digests of the overdue requests that this replica has announced and that are still pending. The
    /// receivers fetch the bodies that they lack.
    pub(super) fn repeat_offer(&self, to: Recipients, actions: &mut Vec<Action>) {
        let offer: Vec<_> =
            self.deadlines.offer.iter().filter(|&&(id, digest)| self.still_waits(id, digest)).copied().collect();
        if !offer.is_empty() {
            actions.push(Action::Send(to, Message::Offer(offer)));
        }
    }

    fn still_waits(&self, id: RequestId, digest: Digest) -> bool {
        self.pending.is_waiting(digest) && self.sessions.state_of(id) == RequestState::Fresh
    }

    /// Whether a correct replica has delivered beyond the instances that are in progress here. The group then makes
    /// progress, and only this replica is stalled.
    fn is_known_to_lag(&self) -> bool {
        let end = self.delivered.0 + self.limits.instances_open_max;
        let ahead = self.peers.iter().filter(|(_, peer)| peer.delivered.0 > end).map(|(id, _)| *id).collect();
        self.view.is_any_correct(ahead)
    }
}

/// How many extra timeouts a leader gets to fetch the overdue requests that a member announces, if they are as large as
/// a full batch.
const TIMEOUTS_PER_BATCH: usize = 4;
