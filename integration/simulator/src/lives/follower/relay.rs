//! A standalone frontend: it collects the blocks that a quorum pushes, and pulls when its verdict asks for that.

use std::rc::Rc;
use std::time::Duration;

use channel_life::forks::Chain as _;
use channel_life::life::Event;
use channel_life::report::is_unserved;
use channel_life::serving::{Claim, Relay, ServingMonitor};
use fabric_proto::ChannelId;

use crate::lives::chain::{Block, Era, Route};
use crate::lives::state::faulty::Misconduct;
use crate::lives::state::memory::Role;
use crate::lives::{FRONTENDS, World};
use crate::queue::Place;

impl World {
    pub(in crate::lives) fn relay(&mut self, place: Place, id: &ChannelId, span: usize) -> Option<()> {
        let (era, now) = (self.relayed_era(place, id, span)?, self.now);
        for member in era.members() {
            if self.reaches(place, member) {
                self.knock((member, era.group.id()));
            }
        }
        while let Some(block) = self.pushed(place, &era).filter(|_| !self.nodes[place].is_full) {
            self.on_certified(&block);
            self.store(place, &block)?;
        }
        let (next, process) = (self.ledger(place, id).next, self.process_mut(place)?);
        let follower = process.followers.get_mut(id)?;
        follower.next = next;
        if process.monitors.get(id).is_some_and(|monitor| monitor.wants_blocks(Duration::from_nanos(now.0))) {
            self.follow(place, id);
        } else {
            (follower.turn_at, follower.block_at) = (now, now);
        }
        let ledger = self.ledger(place, id);
        if ledger.next > next {
            self.count(if ledger.first > next { "fast-forwards of frontends" } else { "pulls of frontends" });
        }
        if ledger.certified()?.era.group.id() != era.group.id() {
            self.count("moves that frontends followed");
            self.report(place, id, Event::Moved);
        }
        Some(())
    }

    pub(in crate::lives) fn relay_evidence(&self, place: Place, id: &ChannelId, span: usize) -> Option<Relay> {
        let era = self.relayed_era(place, id, span)?;
        let (view, claims): (_, Vec<_>) =
            (era.group.view(), era.members().map(|it| (it, self.claim(place, it, &era))).collect());
        let warns = |member| {
            self.process(member).and_then(|it| it.monitors.get(id)).is_some_and(ServingMonitor::warns_frontends)
        };
        let linked = view.replicas().zip(&claims).filter(|(_, (_, claim))| *claim != Claim::Away);
        let serves =
            linked.map(|(replica, (member, claim))| (replica, matches!(claim, Claim::Has(_)) && !warns(*member)));
        Some(Relay {
            view: view.clone(),
            is_unserved: is_unserved(view, serves),
            is_blocked: false,
            claims: claims.into_iter().map(|(member, claim)| (member as u32 + 1, claim)).collect(),
            has_moved: self.ledger(place, id).certified()?.era.group.id() != era.group.id(),
            has_storage_failed: false,
            // The disk is full by a quota, of which the frontend sees nothing.
            space_fault: None,
            write_fault: None,
            pull_fault: None,
            // It is in no group.
            votes: false,
        })
    }

    /// The path of a frontend's envelopes.
    pub(in crate::lives) fn relayed_route(&self, place: Place, id: &ChannelId) -> Option<Route> {
        let Role::Relaying { span, .. } = *self.role(place, id)? else { return None };
        let era = self.relayed_era(place, id, span)?;
        let bases = era.members().filter_map(|it| Some(self.state((it, era.group.id()))?.rules.closings().base(id)));
        Some(Route { base: bases.max()?, era })
    }

    /// The consenters and the other frontends that claim to have the next block. A plain follower serves no reader.
    pub(super) fn offers(&self, place: Place, id: &ChannelId) -> Vec<Place> {
        let serves = |other| matches!(self.role(other, id), Some(Role::Ordering { .. } | Role::Relaying { .. }));
        let has_more =
            |other| self.ledger(other, id).next > self.ledger(place, id).next || self.would(other, Misconduct::Boast);
        (0..FRONTENDS.end).filter(|it| self.reaches(place, *it) && serves(*it) && has_more(*it)).collect()
    }

    fn relayed_era(&self, place: Place, id: &ChannelId, span: usize) -> Option<Rc<Era>> {
        self.ledger(place, id).spans().get(span).cloned()
    }

    fn claim(&self, place: Place, member: Place, era: &Era) -> Claim {
        let hosted_id = (member, era.group.id());
        let Some(hosted) = self.hosted(hosted_id).filter(|it| it.run.is_some() && self.reaches(place, member)) else {
            return Claim::Away;
        };
        match hosted.channels.get(era.channel()).filter(|channel| channel.is_open) {
            _ if self.does(hosted_id, Misconduct::Boast) => Claim::Has(u64::MAX),
            _ if self.does(hosted_id, Misconduct::Deny) => Claim::OtherChain,
            None => Claim::Lacks,
            Some(channel) if channel.era.genesis != era.genesis => Claim::OtherChain,
            Some(_) => {
                let [theirs, ours] = [member, place].map(|it| self.ledger(it, era.channel()).tip());
                theirs.map_or(Claim::Lacks, |theirs| Claim::of(theirs, ours))
            }
        }
    }

    /// The next block, if a quorum of this group signs it for the frontend.
    fn pushed(&self, place: Place, era: &Era) -> Option<Rc<Block>> {
        let (id, group) = (era.channel(), era.group.id());
        let last = self.ledger(place, id).certified().filter(|last| last.era.group.id() == group)?.tip;
        let of = |member| {
            let theirs = self.ledger(member, id);
            let block = theirs.at(last.number + 1).filter(|it| theirs.first <= it.tip.number && it.follows(last))?;
            let is_honest =
                !self.does((member, group), Misconduct::Withhold) && !self.does((member, group), Misconduct::Mislead);
            let is_linked = matches!(self.claim(place, member, era), Claim::Has(_));
            (is_honest && is_linked && theirs.has_signed(block.tip)).then(|| Rc::clone(block))
        };
        era.members().filter_map(of).find(|block| era.has_quorum(|it| of(it).is_some_and(|it| it.tip == block.tip)))
    }
}
