//! Before its readmission, a replica fetches again the requests that it may have acknowledged.
//!
//! `f + 1` replicas acknowledge a request, so after one disk loss a single correct holder may be left. A readmitted
//! replica counts as correct again, and the next disk may be lost at that moment. So it must hold the request by then,
//! or the last copy is gone. Once it has caught up, a non-voting replica probes all others again. Each *offers* (sends
//! the digests of) its pending requests, round-robin over the clients and oldest first, and replies. The replica
//! fetches what it lacks. The leader orders its requests in the same way, so a request with few holders soon reaches
//! the front.
//!
//! A peer that does not reply, or offers requests that it does not have, is waited for up to the longest timeout.

use std::collections::BTreeMap;

use super::state::Replica;
use super::state::promises::{Lacking, Progress, Refetching};
use crate::action::{Action, Recipients, send};
use crate::id::{Digest, ReplicaId, RequestId, Time};
use crate::limits::{BATCH_REQUESTS_MAX, BODIES_SERVED_BYTES_MAX};
use crate::message::{Message, Status};
use crate::quorum::Voters;
use crate::sessions::RequestState;

impl Replica {
    /// Whether this non-voting replica has refetched the requests that it may have acknowledged. The first call starts
    /// the refetching.
    pub(super) fn has_refetched_requests(&mut self, now: Time, is_founding: bool, actions: &mut Vec<Action>) -> bool {
        let timeout = if is_founding { self.limits.founding_timeout } else { self.limits.request_timeout_max };
        let is_done = match &self.promises.progress {
            Progress::NotBegun => {
                let (offers, lacking) = (BTreeMap::new(), BTreeMap::new());
                let refetching = Refetching { since: now, answered: Voters::NONE, offers, lacking };
                self.promises.progress = Progress::Refetching(refetching);
                self.probe_again(actions);
                false
            }
            Progress::Refetching(refetching) => {
                refetching.is_whole(self.view.n() - 1) || now >= refetching.since.after(timeout)
            }
            Progress::Done => true,
        };
        if is_done {
            self.promises.progress = Progress::Done;
        }
        is_done
    }

    /// Sends the digests of the pending requests to a replica that lost its disk. An empty list is sent too, because
    /// that replica waits for it.
    pub(super) fn offer_promised(&mut self, now: Time, to: ReplicaId, actions: &mut Vec<Action>) {
        // A request whose client session ended can be listed only after this replica has resubmitted it. So send no
        // list yet; the peer will probe again.
        let deferred_offers = self.promises.deferred_offers.entry(to).or_default();
        if *deferred_offers < DEFERRED_OFFERS_MAX && (self.ended_at.is_some() || self.pending.has_orphans()) {
            *deferred_offers += 1;
            return;
        }
        *deferred_offers = 0;
        let peer = self.peers.entry(to).or_default();
        if peer.bodies.left(now, self.limits.fetch_interval, BODIES_SERVED_BYTES_MAX) > 0 {
            let foremost = self.pending.foremost(BATCH_REQUESTS_MAX);
            peer.bodies.add(size_of_val(foremost.as_slice()));
            send(to, Message::Offer(foremost), actions);
        }
    }

    /// Handles a member's list of its overdue or pending requests. Fetches those that are neither pending nor ordered
    /// here.
    pub(super) fn on_offer(&mut self, sender: ReplicaId, offer: &[(RequestId, Digest)], actions: &mut Vec<Action>) {
        self.pending.note_offer(sender, offer, &self.limits);
        let lacking: Vec<_> = offer.iter().filter(|(id, digest)| self.is_lacking(*id, *digest)).copied().collect();
        if self.promises.refetching().is_some() {
            // This replica may have acknowledged the listed requests before its disk loss, so treat those in the pool
            // as acknowledged.
            for (_, digest) in offer {
                self.pending.promise(*digest, &self.limits);
            }
        }
        let is_awaited = self.promises.awaits(sender);
        let unasked = match self.promises.refetching() {
            Some(refetching) if is_awaited => refetching.note(sender, lacking),
            _ => lacking.into_iter().map(|(_, digest)| digest).collect(),
        };
        fetch(sender, unasked, actions);
    }

    fn is_lacking(&self, id: RequestId, digest: Digest) -> bool {
        let is_open = self.sessions.state_of(id) == RequestState::Fresh && self.sessions.reaches(id);
        is_open && self.pending.body(digest).is_none()
    }

    /// Asks `from`, which has just sent some of the requests lost with this replica's disk, for the rest. They may not
    /// have fitted into one message.
    pub(super) fn fetch_rest(&mut self, from: ReplicaId, actions: &mut Vec<Action>) {
        if let Some(refetching) = self.promises.refetching() {
            fetch(from, refetching.asked_of(from), actions);
        }
    }

    /// Asks again for the requests lost with this replica's disk that have not arrived, each from another holder if
    /// there is one.
    pub(super) fn fetch_promised(&mut self, actions: &mut Vec<Action>) {
        let Some(refetching) = self.promises.refetching() else { return };
        let mut lacking = std::mem::take(&mut refetching.lacking);
        lacking.retain(|digest, lacking| lacking.ids.iter().any(|id| self.is_lacking(*id, *digest)));
        for Lacking { holders, asked, .. } in lacking.values_mut() {
            let next = holders.iter().find(|holder| *holder > *asked);
            *asked = next.or_else(|| holders.iter().next()).unwrap_or(*asked);
        }
        let Some(refetching) = self.promises.refetching() else { return };
        refetching.lacking = lacking;
        for replica in refetching.offers.keys() {
            fetch(*replica, refetching.asked_of(*replica), actions);
        }
    }

    /// Sends the digests of the pending requests to a replica that has just begun to vote again after a disk loss. A
    /// replica of an earlier release does not ask for them itself.
    pub(super) fn offer_to_readmitted(
        &mut self,
        now: Time,
        sender: ReplicaId,
        status: Status,
        actions: &mut Vec<Action>,
    ) {
        if status.is_silent {
            self.promises.non_voting.insert(sender);
            return;
        }
        let interval = self.limits.readmission_interval;
        let is_offered = self.promises.offered.get(&sender).is_some_and(|at| now < at.after(interval));
        if is_offered || !self.promises.non_voting.remove(&sender) {
            return;
        }
        self.promises.offered.insert(sender, now);
        if !self.pending.is_empty() {
            send(sender, Message::Offer(self.pending.foremost(BATCH_REQUESTS_MAX)), actions);
        }
        // A leader gives priority to the last list of requests that a member sent, so send the list of overdue requests
        // again.
        self.repeat_offer(Recipients::One(sender), actions);
    }
}

fn fetch(from: ReplicaId, digests: Vec<Digest>, actions: &mut Vec<Action>) {
    if !digests.is_empty() {
        send(from, Message::FetchBodies(digests), actions);
    }
}

/// How many probes in a row of a replica with a lost disk may go without the list of pending requests, while requests
/// of ended sessions await resubmission. A client can end sessions continuously, and must not keep all other requests
/// from being listed.
const DEFERRED_OFFERS_MAX: u8 = 2;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{Client, FrontendId, GroupId, InstanceId, Sequence, SessionId};
    use crate::{Limits, View};

    fn replica() -> Replica {
        Replica::new(ReplicaId(0), View::flat(GroupId([0; 32]), 4).expect("four replicas"), Limits::default())
    }

    #[test]
    fn a_false_id_for_an_offered_request_does_not_strike_it_off() {
        let id = |name| RequestId {
            client: Client::Frontend(FrontendId([name; 32])),
            session: SessionId(9),
            sequence: Sequence(1),
        };
        let (mut replica, mut actions, digest) = (replica(), Vec::new(), Digest::of_batch(&[]));
        assert!(!replica.has_refetched_requests(Time(0), false, &mut actions));
        for (sender, name) in [(1, 7), (2, 8), (3, 8)] {
            replica.on_offer(ReplicaId(sender), &[(id(name), digest)], &mut actions);
            replica.promises.note_answer(ReplicaId(sender));
        }
        for (name, is_whole) in [(7, false), (8, true)] {
            assert!(replica.sessions.order(id(name), InstanceId(1)));
            replica.fetch_promised(&mut actions);
            assert_eq!(replica.has_refetched_requests(Time(1), false, &mut actions), is_whole);
        }
    }

    #[test]
    fn an_offer_waits_for_the_requests_of_ended_sessions_but_not_for_ever() {
        let (mut replica, mut actions) = (replica(), Vec::new());
        let ended = Some(Time(0));
        for (ended_at, offers) in [(ended, 0), (None, 1), (ended, 1), (ended, 1), (ended, 2)] {
            replica.ended_at = ended_at;
            replica.offer_promised(Time(1), ReplicaId(1), &mut actions);
            assert_eq!(actions.len(), offers);
        }
    }
}
