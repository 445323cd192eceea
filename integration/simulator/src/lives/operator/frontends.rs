//! The operator stops, wipes, starves and adds standalone frontends across his other procedures.

use std::time::Duration;

use channel_life::serving::{Reason, Verdict};
use fabric_proto::ChannelId;
use fabric_proto::block::Tip;

use super::Done;
use crate::checkers::Violation;
use crate::lives::state::node::Disk;
use crate::lives::{FRONTENDS, World};
use crate::queue::Place;

impl World {
    /// What happens to a frontend here lasts until he mends it, perhaps several procedures later.
    pub(super) fn disturb_frontends(&mut self, id: &ChannelId) {
        for place in FRONTENDS {
            let (trouble, nodes) = (self.random.u8(..12), self.in_some_order());
            match trouble {
                0 | 1 => self.stop(place),
                2 => {
                    self.count("frontends wiped");
                    self.stop(place);
                    self.nodes[place].disk = Disk::default();
                }
                3 | 4 => self.nodes[place].cut_off_from = nodes[..self.random.usize(1..=3)].to_vec(),
                5 => self.nodes[place].is_full = true,
                6 => self.nodes[place].fuse = Some(self.random.u32(..6)),
                7 => _ = self.prune(place, id),
                _ => {}
            }
            let node = &self.nodes[place];
            let state = (node.cut_off_from.clone(), node.is_full);
            self.note(|| format!("frontend {place} is cut off from {:?}; full: {}", state.0, state.1));
        }
    }

    /// Checks that each frontend has the newest blocks in the promised time, or says that it does not serve. Then he mends some.
    pub(super) fn look_after_frontends(&mut self) -> Done {
        let tips: Vec<_> = self.peers.iter().map(|(id, peer)| (id.clone(), peer.newest.tip)).collect();
        for place in FRONTENDS {
            let is_truthful = |world: &mut Self| {
                tips.iter().all(|(id, tip)| {
                    let ledger = world.ledger(place, id);
                    let is_level = ledger.next > tip.number && ledger.has(*tip);
                    is_level || !world.verdict(place, id).is_some_and(Verdict::takes_envelopes)
                })
            };
            if !self.run_until(PROMISED, is_truthful) {
                return Err(Violation {
                    property: "serving",
                    what: format!("frontend {place} serves without the newest blocks"),
                });
            }
            if self.random.bool() {
                self.mend_frontend(place)?;
            }
        }
        Ok(())
    }

    /// He copies no ledger. Afterwards it must serve every channel, and show the block of an envelope that it has taken.
    pub(super) fn mend_frontend(&mut self, place: Place) -> Done {
        self.note(|| format!("== frontend {place} is mended"));
        (self.nodes[place].cut_off_from, self.nodes[place].is_full) = Default::default();
        self.start(place);
        self.remove_former_chains(place)?;
        let ids: Vec<_> = self.peers.keys().cloned().collect();
        ids.iter().try_for_each(|id| self.join_existing(place, id))?;
        let serves = |world: &mut Self| {
            world.peers.iter().all(|(id, peer)| {
                let has_all = world.ledger(place, id).certified().is_some_and(|block| block.tip == peer.newest.tip);
                has_all && world.verdict(place, id) == Some(&Verdict::Serving)
            })
        };
        let has_failed = |world: &mut Self| {
            ids.iter().any(|id| world.verdict(place, id).and_then(Verdict::reason) == Some(Reason::Failed))
        };
        self.wait_for("liveness", "a frontend serves its channels", |world| serves(world) || has_failed(world))?;
        // A forgotten frontend may have given it a removed chain with the same genesis block
        // (docs/channels.md#use-a-name-again).
        if !serves(self) {
            let is_forgotten = |other: &Place| *other != place && !self.former_chains(*other).is_empty();
            if let Some(other) = FRONTENDS.clone().find(is_forgotten) {
                self.count("frontends misled by a forgotten one");
                self.start(other);
                self.remove_former_chains(other)?;
                return self.mend_frontend(place);
            }
            self.wait_for("liveness", "a frontend serves its channels", serves)?;
        }
        if let Some(route) = self.random.choice(&ids).and_then(|id| self.relayed_route(place, id)) {
            let sent = self.send_envelope(&route, true);
            self.wait_for("serving", "a frontend acknowledges", |world| world.is_acknowledged(sent) == Some(true))?;
        }
        self.wait_until_nothing_is_owed()?;
        self.wait_for("liveness", "a frontend has the block of its envelope", serves)?;
        self.wait_until_ready()
    }

    /// The channels of which the frontend has another chain than the one that exists.
    fn former_chains(&self, place: Place) -> Vec<ChannelId> {
        let is_present = |id: &ChannelId, join: Tip| {
            let newest = self.peers.get(id).map(|peer| &peer.newest);
            newest.is_some_and(|newest| newest.follows(join) && self.ledger(place, id).leads_to(newest))
        };
        let joined = self.nodes[place].disk.joined.iter();
        joined.filter(|(id, join)| !is_present(id, join.tip)).map(|(id, _)| id.clone()).collect()
    }

    fn remove_former_chains(&mut self, place: Place) -> Done {
        self.former_chains(place).iter().try_for_each(|id| self.remove(place, id))
    }
}

const PROMISED: Duration = Duration::from_secs(16);
