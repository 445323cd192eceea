//! Deadlines of requests: the failure detector for a leader that orders nothing, or not what waits.
//!
//! When a request has waited for the timeout, the replica *offers* one batch of its requests to all. A correct leader
//! orders every offer within `n` instances, whatever its load (`shares.rs`). If the offer is not ordered in time, the
//! replica sends STOP. Other deliveries never postpone that beyond a fixed limit. The others fetch what is offered, and
//! so come to offer it themselves (docs/internals/liveness.md#deadlines).

use super::Replica;
use super::leader_timeout::{StopReason, Work};
use super::shares::Offer;
use crate::action::{Action, Recipients};
use crate::id::{Client, Digest, InstanceId, RequestId, Time};
use crate::message::Message;
use crate::sessions::RequestState;

/// The open offer of this replica. It has one at a time.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// What it has offered and may still wait for. It outlasts a regency.
    offer: Vec<(RequestId, Digest)>,
    /// Its size. The leader may have to fetch it.
    bytes: usize,
    /// Whether an instance's work of promised requests was overdue when it was made.
    had_backlog: bool,
    /// Requests that the share of names has kept out of an offer, and when. Each was the next of its client, so a leader
    /// that these clients reach orders them in one round of its lanes.
    left_out: (Vec<Digest>, Time),
    owed: Option<Owed>,
    /// When an offer was last due.
    offered: Option<Time>,
    /// Waiting before this is not the present leader's fault.
    counts_from: Time,
}

/// The present leader's duty to order the offer.
#[derive(Clone, Copy, Debug)]
struct Owed {
    since: Time,
    /// The group's last delivery then.
    delivered: InstanceId,
    /// What the others had delivered at the deadline, if this replica lagged then. The offer may be in those decisions.
    /// It is fixed once, because a leader can cause ever new lags.
    judged_at: Option<InstanceId>,
}

impl Deadlines {
    /// The replica starts, enters a regency or begins to vote: the leader gets its whole time.
    pub(super) fn restart(&mut self, now: Time) {
        (self.owed, self.counts_from) = (None, now);
        self.left_out.0.clear();
    }

    /// Since when the leader owes an offer.
    pub(super) fn owed_since(&self) -> Option<Time> {
        self.owed.map(|owed| owed.since)
    }
}

impl Replica {
    pub(super) fn request_deadline(&self) -> Option<Time> {
        self.offer_deadline().into_iter().chain(self.stop_deadline().map(|(due, _)| due)).min()
    }

    /// Whether more promised requests are overdue than a leader has to order in one instance.
    pub(super) fn has_backlog(&self, now: Time) -> bool {
        self.deadlines.had_backlog && self.pending.oldest().is_some_and(|since| now >= since.after(self.timeout()))
    }

    /// When to make the next offer, or to repeat the open one, which may have been lost.
    fn offer_deadline(&self) -> Option<Time> {
        let (since, timeout) = (self.pending.oldest()?.max(self.deadlines.counts_from), self.timeout());
        let pause = if self.deadlines.owed.is_some() { timeout * 2 } else { timeout / 4 };
        Some(since.after(timeout).max(self.deadlines.offered.map_or(Time(0), |at| at.after(pause))))
    }

    /// The instances that an offer may take besides the open ones: two for the leader to fetch it, and a turn for each member.
    pub(super) fn turns(&self) -> usize {
        self.view.n() + 2
    }

    /// When to give up on the leader, and why.
    fn stop_deadline(&self) -> Option<(Time, StopReason)> {
        let owed = self.deadlines.owed.filter(|_| self.regencies.is_synced());
        let is_waiting = match owed {
            Some(owed) => owed.judged_at.is_none_or(|instance| self.delivered >= instance),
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

    /// Closes the offer when nothing of it waits. Called after each event.
    pub(super) fn watch_offer(&mut self, now: Time, actions: &mut Vec<Action>) {
        let mut is_overtaken = false;
        while let Some(&(id, _)) = self.deadlines.offer.last().filter(|request| !self.still_waits(request)) {
            self.deadlines.offer.pop();
            // A request whose session ends comes back as this replica's own. A leader must not be rid of it again that way.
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
                Some(Owed { judged_at: unset @ None, .. }) if ahead.is_some() => *unset = ahead,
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
            self.deadlines.owed.get_or_insert(Owed { since: now, delivered, judged_at: None });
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

/// A leader gets so many timeouts more to fetch an offer of a whole batch's bytes.
const TIMEOUTS_PER_BATCH: usize = 4;
