//! Mistakes and faults after which some nodes cannot serve, and must say so.

use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;

use channel_life::notes::Notes;
use channel_life::serving::{Reason, Verdict};
use fabric_proto::ChannelId;

use super::{Done, OperatorRecords};
use crate::checkers::Violation;
use crate::lives::{NODES, World};
use crate::queue::Place;

impl World {
    /// The operator removes a channel at two nodes, sees what he has done, and joins them again.
    pub(super) fn remove_at_two(&mut self, id: &ChannelId) -> Done {
        self.announce("channels removed at too many nodes");
        let [one, other, ..] = self.in_some_order();
        [one, other].into_iter().try_for_each(|place| self.remove(place, id))?;
        self.check_serving(AT_ONCE)?;
        self.check_others_are_served(id)?;
        let holders: Vec<_> = (0..NODES).filter_map(|place| self.served(place, id)).collect();
        [one, other].into_iter().try_for_each(|place| self.join_existing(place, id))?;
        // One pruned ledger is too few to be believed, so he copies it, as docs/pruning.md says.
        if let [only] = &holders[..]
            && only.first > 0
        {
            for place in [one, other] {
                self.stop(place);
                self.nodes[place].disk.ledgers.insert(id.clone(), only.clone());
                self.start(place);
            }
        }
        Ok(())
    }

    /// He removes a new channel at the one node that still runs, which cannot know whether the others will return.
    /// When they have, he joins it again, perhaps with the blocks that it has kept.
    pub(super) fn remove_without_a_quorum(&mut self, id: &ChannelId) -> Done {
        (0..NODES).for_each(|place| self.start(place));
        self.create(id, &OperatorRecords::default())?;
        self.settle()?;
        self.announce("channels removed without a quorum");
        let ([place, others @ ..], tip) = (self.in_some_order(), self.peers[id].newest.tip);
        others.into_iter().for_each(|other| self.stop(other));
        self.wait_for("serving", "a node misses its quorum", |world| {
            world.verdict(place, id).and_then(Verdict::reason) == Some(Reason::NoQuorum)
        })?;
        self.nodes[place].fuse = Some(self.random.u32(..12));
        self.remove(place, id)?;
        let kept = self.ledger_aside(place, id, tip)?;
        if self.random.bool() {
            self.count("ledgers that were set aside and put back");
            self.stop(place);
            self.nodes[place].disk.ledgers.insert(id.clone(), kept);
        }
        (0..NODES).for_each(|place| self.start(place));
        self.join_existing(place, id)?;
        self.settle()
    }

    /// He restores one ledger from a rehearsal of the same channel, sees that it is not served, and joins it again.
    pub(super) fn restore_another_history(&mut self, place: Place, id: &ChannelId) -> Done {
        self.announce("ledgers restored from another history");
        self.stop(place);
        if let Some(ledger) = self.nodes[place].disk.ledgers.get_mut(id) {
            ledger.newest = ledger.newest.as_ref().map(|newest| newest.foreign_twin());
        }
        self.start(place);
        self.check_serving(PROMISED)?;
        self.check_others_are_served(id)?;
        self.remove(place, id)?;
        self.join_existing(place, id)
    }

    /// A node stays linked, and its replicas get nothing.
    pub(super) fn hang(&mut self, place: Place) -> Done {
        self.announce("nodes that hung");
        self.hanging = Some(place);
        for id in self.peers.keys().cloned().collect::<Vec<_>>() {
            self.any_route(&id).into_iter().for_each(|route| _ = self.send_envelope(&route, true));
        }
        self.run_until(AT_ONCE, |_| false);
        self.wait_until_nothing_is_owed()?;
        self.check_serving(PROMISED)?;
        self.hanging = None;
        Ok(())
    }

    /// A node's own frontend loses its sessions with some members, while the links stand.
    pub(super) fn cut_sessions(&mut self) -> Done {
        self.announce("nodes that lost sessions");
        let (place, lost) = (self.random.usize(..NODES), self.random.usize(1..=NODES));
        self.nodes[place].cut_off_from = self.in_some_order()[..lost].to_vec();
        self.run_until(AT_ONCE, |_| false);
        let ordered = self.peers.iter().filter(|(_, peer)| peer.newest.era.replica_at(place).is_some());
        for id in ordered.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            let mut sent = None;
            self.wait_for("serving", "a node gets an envelope acknowledged, or says that it is cut off", |world| {
                if world.verdict(place, &id).and_then(Verdict::reason) == Some(Reason::CutOff) {
                    world.count("consenters that were cut off");
                    return true;
                }
                match sent.map(|number| world.is_acknowledged(number)) {
                    Some(Some(true)) => return true,
                    Some(None) => {}
                    None | Some(Some(false)) => sent = world.send_from(place, &id),
                }
                false
            })?;
        }
        self.nodes[place].cut_off_from.clear();
        self.settle()
    }

    /// A new envelope, in a request of this node's own frontend.
    fn send_from(&mut self, place: Place, id: &ChannelId) -> Option<u64> {
        let route = self.route(place, id)?;
        let number = self.send_envelope(&route, true);
        self.submissions.get_mut(&number)?.frontend_at = Some(place);
        Some(number)
    }

    /// Perhaps ends a world with a mistake that no procedure here undoes.
    pub(super) fn end_badly(&mut self) -> Result<ControlFlow<()>, Violation> {
        let unmoved = self.peers.values().filter(|peer| peer.newest.era.group.moves() == 0);
        let genesis = unmoved.filter_map(|peer| peer.newest.at(0)).next().map(Rc::clone);
        match genesis.filter(|_| self.is_below_guard() && self.random.bool()) {
            Some(genesis) => {
                self.announce("channels removed everywhere and joined again below level 5");
                (0..NODES).try_for_each(|place| self.remove(place, genesis.era.channel()))?;
                (0..NODES).try_for_each(|place| self.join(place, &genesis).map(drop))?;
                self.check_serving(AT_ONCE)?;
                self.check_others_are_served(genesis.era.channel()).map(ControlFlow::Break)
            }
            None if self.random.u8(..3) == 0 => {
                self.announce("sites restored without their journals");
                (0..NODES).for_each(|place| self.stop(place));
                let keeps_no_notes = self.is_below_guard();
                for node in &mut self.nodes {
                    node.disk.groups.clear();
                    if keeps_no_notes {
                        node.disk.notes = Notes::default();
                    }
                }
                (0..NODES).for_each(|place| self.start(place));
                self.check_serving(PROMISED).map(ControlFlow::Break)
            }
            None => Ok(ControlFlow::Continue(())),
        }
    }

    pub(super) fn check_others_are_served(&mut self, stopped: &ChannelId) -> Done {
        self.wait_for("isolation", "the other channels are served", |world| {
            let mut others = world.peers.keys().filter(|id| *id != stopped);
            others.all(|id| {
                (0..NODES).all(|place| world.is_faulty(place) || world.verdict(place, id).is_some_and(Verdict::is_well))
            })
        })
    }
}

/// A cause that can be computed shows within two looks: one for a member's report, and one for the verdict.
const AT_ONCE: Duration = Duration::from_secs(1);

/// Any other shows within the time that the manual names.
pub(super) const PROMISED: Duration = Duration::from_secs(15);
