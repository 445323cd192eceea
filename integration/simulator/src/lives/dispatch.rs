//! The frontends inside the nodes, with the real dispatcher: an envelope is submitted, forwarded to the leader, or awaited.
//!
//! A dispatcher must acknowledge only what is ordered, let each client's envelope out before Broadcast's deadline, and
//! give one up only while a gateway's quorum of other members is ahead.

use std::time::{Duration, Instant};

use bytes::Bytes;
use channel_life::serving::Verdict;
use fabric_proto::{ChannelId, Envelope};
use frontend_client::dispatch::{self, Dispatcher, EnvelopeDigest, Leader, Outlet, Source};
use frontend_client::limits::SUBMIT_TIMEOUT;
use mod_smart::{ReplicaId, Voters};

use super::chain::Route;
use super::state::faulty::Misconduct;
use super::state::memory::Admitted;
use super::{Happening, HostedId, NODES, World};
use crate::queue::Place;

#[derive(Default)]
pub(super) struct Exits {
    submitted: Vec<Admitted>,
    acknowledged: Vec<Admitted>,
    given_up: Vec<Admitted>,
    forwarded: Vec<(ReplicaId, Admitted)>,
}

impl World {
    pub(super) fn broadcast_new(&mut self, id: &ChannelId) {
        let (envelope, pause) = (self.new_envelope(id), Duration::from_millis(self.random.u64(..20)));
        self.after_pause(pause, Happening::Broadcast(id.clone(), envelope));
    }

    /// A client sends to one node, or to all as a gateway does.
    pub(super) fn broadcast(&mut self, id: &ChannelId, envelope: &Bytes) {
        let (first, count) = (self.random.usize(..NODES), if self.random.bool() { 1 } else { NODES });
        self.broadcast_to(id, envelope, first, count);
    }

    pub(super) fn broadcast_to(&mut self, id: &ChannelId, envelope: &Bytes, first: Place, count: usize) {
        self.on_sent(id, envelope);
        for place in (first..first + count).map(|place| place % NODES) {
            let takes = !self.is_faulty(place) && self.verdict(place, id).is_some_and(Verdict::takes_envelopes);
            let Some(route) = self.route(place, id).filter(|_| takes) else { continue };
            let hosted_id = (place, route.era.group.id());
            let (digest, source) = (Envelope::digest_of(envelope), Source(count as u64));
            let admitted = Admitted { route, envelope: envelope.clone(), call: self.begin_call(hosted_id) };
            self.dispatch(hosted_id, |it, now, exits| it.on_client(admitted, digest, source, now, exits));
        }
    }

    fn begin_call(&mut self, hosted_id: HostedId) -> Option<u64> {
        let now = self.now;
        let calls = &mut self.run_mut(hosted_id)?.calls;
        let call = calls.last_key_value().map_or(0, |(last, _)| last + 1);
        calls.insert(call, now);
        Some(call)
    }

    /// The node's timer, as exact as a tick.
    pub(super) fn wake_dispatcher(&mut self, hosted_id: HostedId) {
        self.dispatch(hosted_id, |dispatcher, now, exits| {
            if dispatcher.deadline().is_some_and(|deadline| deadline <= now) {
                dispatcher.on_wake(now, exits);
            }
        });
    }

    pub(super) fn take_forwarded(&mut self, hosted_id: HostedId, member: ReplicaId, admitted: Admitted) {
        let Route { era, base } = &admitted.route;
        let is_current = self
            .route(hosted_id.0, era.channel())
            .is_some_and(|ours| (ours.era.number, ours.base) == (era.number, *base));
        if is_current && !self.does(hosted_id, Misconduct::Withhold) {
            self.count("envelopes forwarded");
            let digest = Envelope::digest_of(&admitted.envelope);
            self.dispatch(hosted_id, |it, now, exits| it.on_forwarded(admitted, digest, member, now, exits));
        }
    }

    pub(super) fn dispatch(
        &mut self,
        hosted_id: HostedId,
        work: impl FnOnce(&mut Dispatcher<Admitted>, Instant, &mut Exits),
    ) -> Option<()> {
        let time = self.now;
        let (now, mut exits, run) = (self.instant(), Exits::default(), self.run_mut(hosted_id)?);
        let (me, leader) = (run.me, run.replica.leader());
        let leader = match run.replica.is_synced() {
            false => Leader::Unknown,
            true if leader == me => Leader::Own,
            true => Leader::Other { replica: leader, cooperates: true },
        };
        run.dispatcher.follow(leader, now, &mut exits);
        run.dispatcher.on_progress(run.replica.delivered(), run.replica.highest_claimed_by_most(time), now);
        work(&mut run.dispatcher, now, &mut exits);
        self.check_deadline(hosted_id, &exits);
        for Admitted { route, envelope, .. } in exits.submitted {
            let number = self.submit(&route, route.envelopes(route.era.config.sequence(), envelope));
            self.submissions.get_mut(&number)?.frontend_at = Some(hosted_id.0);
        }
        for Admitted { envelope, .. } in exits.acknowledged {
            self.count("envelopes acknowledged without a request of their frontend");
            self.check_ordered(hosted_id, &envelope);
            self.on_acknowledged(&envelope);
        }
        for _ in exits.given_up {
            self.count("envelopes given up");
            self.check_left_behind(hosted_id);
        }
        for (leader, admitted) in exits.forwarded {
            let to = (self.hosted(hosted_id)?.members[leader.index()], hosted_id.1);
            self.after_delay(Happening::Forward(to, me, admitted));
        }
        Some(())
    }

    /// Ends the calls whose envelopes have left. Each tick comes here, so one that stays is noticed.
    fn check_deadline(&mut self, hosted_id @ (place, group): HostedId, exits: &Exits) {
        let now = self.now;
        let Some(run) = self.run_mut(hosted_id) else { return };
        let left = exits.submitted.iter().chain(&exits.acknowledged).chain(&exits.given_up);
        for call in left.filter_map(|admitted| admitted.call) {
            run.calls.remove(&call);
        }
        if run.calls.values().any(|since| now > since.after(SUBMIT_TIMEOUT)) {
            self.violate("dispatch", format!("node {place} holds an envelope for group {group} past the deadline"));
        }
    }

    /// One envelope fills a block here, so an ordered one is in a block at once.
    fn check_ordered(&mut self, (place, _): HostedId, envelope: &Bytes) {
        if !self.blocks.values().any(|block| block.data.contains(envelope)) {
            self.violate("dispatch", format!("node {place} acknowledges an envelope that no group has ordered"));
        }
    }

    /// No member of these worlds lies in its STATUS, so the claims are true.
    fn check_left_behind(&mut self, hosted_id @ (place, _): HostedId) {
        let (Some(hosted), Some(run)) = (self.hosted(hosted_id), self.run_of(hosted_id)) else { return };
        let (now, ours, members) = (self.now, run.replica.delivered(), hosted.members.len());
        let ahead =
            run.claims.values().filter(|(theirs, heard)| *theirs > ours && now < heard.after(SILENCE_MAX)).count();
        if 2 * ahead <= members + (members - 1) / 3 {
            let what = format!("node {place} gives an envelope up while only {ahead} of {members} members are ahead");
            self.violate("dispatch", what);
        }
    }
}

impl dispatch::Envelope for Admitted {
    fn channel(&self) -> &ChannelId {
        self.route.era.channel()
    }

    fn bytes(&self) -> usize {
        self.envelope.len()
    }
}

/// Reports and announcements may be lost, and here all are.
impl Outlet<Admitted> for Exits {
    fn submit(&mut self, envelope: Admitted) {
        self.submitted.push(envelope);
    }

    fn submit_batch(&mut self, batch: Vec<(Admitted, EnvelopeDigest, Voters)>) {
        self.submitted.extend(batch.into_iter().map(|(envelope, ..)| envelope));
    }

    fn acknowledge(&mut self, envelope: Admitted) {
        self.acknowledged.push(envelope);
    }

    fn give_up(&mut self, envelope: Admitted) {
        self.given_up.push(envelope);
    }

    fn forward(&mut self, leader: ReplicaId, envelope: &Admitted) {
        self.forwarded.push((leader, Admitted { call: None, ..envelope.clone() }));
    }

    fn report_copy(&mut self, _: ReplicaId, _: EnvelopeDigest) {}

    fn announce(&mut self, _: ReplicaId, _: Vec<EnvelopeDigest>) {}
}

/// A member whose last STATUS is so old has been silent for 2 s. It may have stopped, and then answers no gateway.
const SILENCE_MAX: Duration = Duration::from_millis(2500);
