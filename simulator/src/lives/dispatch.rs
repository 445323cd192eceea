//! The frontends inside the nodes, with the real dispatcher: an envelope is submitted, forwarded to the leader, or awaited.

use std::time::{Duration, Instant};

use bytes::Bytes;
use channel_life::serving::Verdict;
use fabric_proto::{ChannelId, Envelope};
use frontend_client::dispatch::{self, Dispatcher, EnvelopeDigest, Leader, Outlet, Source};
use mod_smart::{ReplicaId, Voters};

use super::chain::Route;
use super::faults::Deed;
use super::{Happening, NODES, Seat, World};

/// An envelope with what its frontend knew of the channel when it came.
#[derive(Clone, Debug)]
pub(super) struct Admitted {
    route: Route,
    envelope: Bytes,
}

#[derive(Default)]
pub(super) struct Exits {
    submitted: Vec<Admitted>,
    acknowledged: Vec<Admitted>,
    forwarded: Vec<(ReplicaId, Admitted)>,
}

impl World {
    pub(super) fn broadcast_new(&mut self, id: &ChannelId) {
        let (envelope, pause) = (self.new_envelope(id), Duration::from_millis(self.random.u64(..20)));
        self.after_pause(pause, Happening::Broadcast(id.clone(), envelope));
    }

    /// A client sends to one node, or to all as a gateway does.
    pub(super) fn broadcast(&mut self, id: &ChannelId, envelope: &Bytes) {
        self.on_sent(id, envelope);
        let (first, count) = (self.random.usize(..NODES), if self.random.bool() { 1 } else { NODES });
        for place in (first..first + count).map(|place| place % NODES) {
            let takes = !self.is_faulty(place) && self.verdict(place, id).is_some_and(Verdict::takes_envelopes);
            let Some(route) = self.route(place, id).filter(|_| takes) else { continue };
            let (seat, from) = ((place, route.era.group.id()), (Envelope::digest_of(envelope), Source(count as u64)));
            self.dispatch(seat, |it, now, exits| {
                it.on_client(Admitted { route, envelope: envelope.clone() }, from, now, exits)
            });
        }
    }

    pub(super) fn take_forwarded(&mut self, seat: Seat, member: ReplicaId, admitted: Admitted) {
        let Route { era, base } = &admitted.route;
        let is_current =
            self.route(seat.0, era.channel()).is_some_and(|ours| (ours.era.number, ours.base) == (era.number, *base));
        if is_current && !self.does(seat, Deed::Withhold) {
            self.count("envelopes forwarded");
            let digest = Envelope::digest_of(&admitted.envelope);
            self.dispatch(seat, |it, now, exits| it.on_forwarded(admitted, (digest, member), now, exits));
        }
    }

    pub(super) fn dispatch(
        &mut self,
        seat: Seat,
        work: impl FnOnce(&mut Dispatcher<Admitted>, Instant, &mut Exits),
    ) -> Option<()> {
        let time = self.now;
        let (now, mut exits, run) = (self.instant(), Exits::default(), self.run_mut(seat)?);
        let (me, leader) = (run.me, run.replica.leader());
        let leader = match run.replica.is_synced() {
            false => Leader::Unknown,
            true if leader == me => Leader::Own,
            true => Leader::Other { replica: leader, cooperates: true },
        };
        run.dispatcher.follow(leader, now, &mut exits);
        run.dispatcher.on_progress((run.replica.delivered(), run.replica.highest_claimed_by_most(time)), now);
        work(&mut run.dispatcher, now, &mut exits);
        for Admitted { route, envelope } in exits.submitted {
            let number = self.submit(&route, route.envelopes(route.era.config.sequence(), envelope));
            self.submissions.get_mut(&number)?.frontend_at = Some(seat.0);
        }
        for Admitted { envelope, .. } in exits.acknowledged {
            self.count("envelopes acknowledged without a request of their frontend");
            self.on_acknowledged(&envelope);
        }
        for (leader, admitted) in exits.forwarded {
            let to = (self.hosted(seat)?.members[leader.index()], seat.1);
            self.after_delay(Happening::Forward(to, me, admitted));
        }
        Some(())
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

    fn give_up(&mut self, _: Admitted) {}

    fn forward(&mut self, leader: ReplicaId, envelope: &Admitted) {
        self.forwarded.push((leader, envelope.clone()));
    }

    fn report_copy(&mut self, _: ReplicaId, _: EnvelopeDigest) {}

    fn announce(&mut self, _: ReplicaId, _: Vec<EnvelopeDigest>) {}
}
