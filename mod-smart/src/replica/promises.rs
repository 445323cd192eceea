//! What a replica had promised to see to before its disk was lost, it holds again before it speaks.
//!
//! `f + 1` replicas acknowledge a request, so when one of them forgets it, a single correct one may be left that holds it. Whoever
//! speaks again counts as well, and the next disk may be lost at that very moment: so it must hold the request by then, or the last copy
//! is gone. When it has come far enough, a silent replica asks all others once more. Each offers what waits there, of each client in turn what it
//! asked for first, and answers. What is lacking is fetched. The leader orders what it holds in the same turns, so what few hold is soon
//! at the front.
//!
//! A replica that does not answer, or offers what it does not have, is waited for as long as the longest timeout.

use std::collections::{BTreeMap, BTreeSet};

use super::{Replica, send};
use crate::id::{Digest, ReplicaId, RequestId, Time};
use crate::limits::{BATCH_REQUESTS_MAX, BODIES_SERVED_BYTES_MAX};
use crate::message::{Message, Status};
use crate::quorum::Voters;
use crate::sessions::Standing;
use crate::surface::{Action, Recipients};

/// What this replica fetches of its own promises, and whom it reminded of theirs.
#[derive(Debug, Default)]
pub(super) struct Promises {
    progress: Progress,
    /// Who was silent when it was last heard.
    forgetful: BTreeSet<ReplicaId>,
    /// When it last told another replica that speaks again what waits here.
    offered: BTreeMap<ReplicaId, Time>,
    /// How many questions of each in a row got no offer.
    put_off: BTreeMap<ReplicaId, u8>,
}

/// How far a silent replica is with its promises.
#[derive(Debug, Default)]
enum Progress {
    /// It lacks other things.
    #[default]
    NotBegun,
    Regaining(Regaining),
    /// It holds them, or has waited long enough.
    Done,
}

#[derive(Debug)]
struct Regaining {
    since: Time,
    /// Who answered since then.
    answered: Voters,
    /// How much each offered since then that was lacking.
    offers: BTreeMap<ReplicaId, usize>,
    lacking: BTreeMap<Digest, Lacking>,
}

#[derive(Debug)]
struct Lacking {
    /// What its holders call it. Nothing proves a name before the body is here, so no single one may strike it off.
    ids: BTreeSet<RequestId>,
    holders: Voters,
    /// The holder that was asked last.
    asked: ReplicaId,
}

impl Regaining {
    fn has_told(&self, replica: ReplicaId) -> bool {
        self.answered.contains(replica) && self.offers.contains_key(&replica)
    }

    fn is_whole(&self, others: usize) -> bool {
        self.lacking.is_empty()
            && self.offers.len() == others
            && self.offers.keys().all(|replica| self.answered.contains(*replica))
    }

    /// Notes what is lacking of an offer. Gives back what nobody is asked for yet.
    fn note(&mut self, sender: ReplicaId, offer: Vec<(RequestId, Digest)>) -> Vec<Digest> {
        let noted = self.offers.entry(sender).or_default();
        let mut unasked = Vec::new();
        for (id, digest) in offer {
            // An answer that is lost makes it offer once more; nobody correct does so often.
            if *noted == OFFERS_MAX * BATCH_REQUESTS_MAX {
                break;
            }
            *noted += 1;
            let lacking = self.lacking.entry(digest).or_insert_with(|| {
                unasked.push(digest);
                Lacking { ids: BTreeSet::new(), holders: Voters::NONE, asked: sender }
            });
            lacking.ids.insert(id);
            lacking.holders.insert(sender);
        }
        unasked
    }

    fn asked_of(&self, replica: ReplicaId) -> Vec<Digest> {
        let asked = self.lacking.iter().filter(|(_, lacking)| lacking.asked == replica);
        asked.map(|(digest, _)| *digest).take(BATCH_REQUESTS_MAX).collect()
    }
}

impl Promises {
    fn regaining(&mut self) -> Option<&mut Regaining> {
        match &mut self.progress {
            Progress::Regaining(regaining) => Some(regaining),
            _ => None,
        }
    }

    pub(super) fn note_answer(&mut self, sender: ReplicaId) {
        if let Some(regaining) = self.regaining() {
            regaining.answered.insert(sender);
        }
    }

    /// Is this one asked what waits there, and did not tell yet?
    pub(super) fn awaits(&self, replica: ReplicaId) -> bool {
        matches!(&self.progress, Progress::Regaining(regaining) if !regaining.has_told(replica))
    }

    /// This replica speaks.
    pub(super) fn end(&mut self) {
        self.progress = Progress::Done;
    }

    /// A request is here now. Was it lacking?
    pub(super) fn regain(&mut self, digest: Digest) -> bool {
        self.regaining().is_some_and(|regaining| regaining.lacking.remove(&digest).is_some())
    }
}

impl Replica {
    /// Does this replica, which is silent, hold again what it may have promised? Asks for it if it did not yet.
    pub(super) fn holds_what_it_promised(&mut self, now: Time, is_founding: bool, actions: &mut Vec<Action>) -> bool {
        let patience = if is_founding { self.limits.founding_patience } else { self.limits.request_timeout_max };
        let is_done = match &self.promises.progress {
            Progress::NotBegun => {
                let (offers, lacking) = (BTreeMap::new(), BTreeMap::new());
                let regaining = Regaining { since: now, answered: Voters::NONE, offers, lacking };
                self.promises.progress = Progress::Regaining(regaining);
                self.probe_again(actions);
                false
            }
            Progress::Regaining(regaining) => {
                regaining.is_whole(self.view.n() - 1) || now >= regaining.since.after(patience)
            }
            Progress::Done => true,
        };
        if is_done {
            self.promises.progress = Progress::Done;
        }
        is_done
    }

    /// Tells a silent replica what waits here, even if that is nothing: it waits for the answer.
    pub(super) fn offer_promised(&mut self, now: Time, to: ReplicaId, actions: &mut Vec<Action>) {
        // What was promised in a session that has ended can be offered only once it waits under our own name. The other asks again.
        let put_off = self.promises.put_off.entry(to).or_default();
        if *put_off < PUT_OFF_MAX && (self.ended_at.is_some() || self.pending.has_promises_to_renew()) {
            *put_off += 1;
            return;
        }
        *put_off = 0;
        let peer = self.peers.entry(to).or_default();
        if peer.bodies.left(now, self.limits.fetch_interval, BODIES_SERVED_BYTES_MAX) > 0 {
            let foremost = self.pending.foremost(BATCH_REQUESTS_MAX);
            peer.bodies.add(size_of_val(foremost.as_slice()));
            send(to, Message::Offer(foremost), actions);
        }
    }

    /// Fetches what is offered and neither waits here nor was ordered.
    pub(super) fn on_offer(&mut self, sender: ReplicaId, offer: &[(RequestId, Digest)], actions: &mut Vec<Action>) {
        let lacking: Vec<_> = offer.iter().filter(|(id, digest)| self.is_lacking(*id, *digest)).copied().collect();
        if self.promises.regaining().is_some() {
            // What came before, for whatever reason, is promised from here on.
            for (_, digest) in offer {
                self.pending.promise(*digest, &self.limits);
            }
        }
        let is_awaited = self.promises.awaits(sender);
        let unasked = match self.promises.regaining() {
            Some(regaining) if is_awaited => regaining.note(sender, lacking),
            _ => lacking.into_iter().map(|(_, digest)| digest).collect(),
        };
        fetch(sender, unasked, actions);
    }

    fn is_lacking(&self, id: RequestId, digest: Digest) -> bool {
        let is_open = self.sessions.standing(id) == Standing::Fresh && self.sessions.reaches(id);
        is_open && self.pending.body(digest).is_none()
    }

    /// Bodies came from this one that were lacking. More of what it was asked for may have been too much for a message.
    pub(super) fn fetch_rest(&mut self, from: ReplicaId, actions: &mut Vec<Action>) {
        if let Some(regaining) = self.promises.regaining() {
            fetch(from, regaining.asked_of(from), actions);
        }
    }

    /// Asks for what was offered and did not come, each of another replica that holds it if there is one.
    pub(super) fn fetch_promised(&mut self, actions: &mut Vec<Action>) {
        let Some(regaining) = self.promises.regaining() else { return };
        let mut lacking = std::mem::take(&mut regaining.lacking);
        lacking.retain(|digest, lacking| lacking.ids.iter().any(|id| self.is_lacking(*id, *digest)));
        for Lacking { holders, asked, .. } in lacking.values_mut() {
            let next = holders.iter().find(|holder| *holder > *asked);
            *asked = next.or_else(|| holders.iter().next()).unwrap_or(*asked);
        }
        let Some(regaining) = self.promises.regaining() else { return };
        regaining.lacking = lacking;
        for replica in regaining.offers.keys() {
            fetch(*replica, regaining.asked_of(*replica), actions);
        }
    }

    /// A replica that was silent and speaks again is offered what waits here once more: one of an earlier release has not asked for it.
    pub(super) fn offer_to_forgetful(
        &mut self,
        now: Time,
        sender: ReplicaId,
        status: Status,
        actions: &mut Vec<Action>,
    ) {
        if status.is_silent {
            self.promises.forgetful.insert(sender);
            return;
        }
        let interval = self.limits.readmission_interval;
        let is_offered = self.promises.offered.get(&sender).is_some_and(|at| now < at.after(interval));
        if is_offered || !self.promises.forgetful.remove(&sender) {
            return;
        }
        self.promises.offered.insert(sender, now);
        self.offer_to(Recipients::One(sender), self.pending.foremost(BATCH_REQUESTS_MAX), actions);
    }
}

fn fetch(from: ReplicaId, digests: Vec<Digest>, actions: &mut Vec<Action>) {
    if !digests.is_empty() {
        send(from, Message::FetchBodies(digests), actions);
    }
}

/// A client can end sessions all the time, and must not keep all other requests from being offered.
const PUT_OFF_MAX: u8 = 2;

/// So many offers of one replica are kept while its answer does not come.
const OFFERS_MAX: usize = 4;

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
        assert!(!replica.holds_what_it_promised(Time(0), false, &mut actions));
        for (sender, name) in [(1, 7), (2, 8), (3, 8)] {
            replica.on_offer(ReplicaId(sender), &[(id(name), digest)], &mut actions);
            replica.promises.note_answer(ReplicaId(sender));
        }
        for (name, is_whole) in [(7, false), (8, true)] {
            assert!(replica.sessions.order(id(name), InstanceId(1)));
            replica.fetch_promised(&mut actions);
            assert_eq!(replica.holds_what_it_promised(Time(1), false, &mut actions), is_whole);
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
