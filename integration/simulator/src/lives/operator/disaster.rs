//! More disks are lost than the groups tolerate, and the operators recover their channels by the manual.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use channel_life::incarnation;
use channel_life::recovery::{Fence, Progress, Step, next_step};
use channel_life::serving::{Reason, Verdict};
use fabric_channel::recovery::{ChainEnd, Memory, Proposal};
use fabric_proto::ChannelId;
use fabric_proto::metadata::ordered_by;

use super::outages::PROMISED;
use super::updates::Change;
use super::{Done, OperatorRecords, mishap};
use crate::checkers::Violation;
use crate::lives::chain::{Block, Route};
use crate::lives::{NODES, World};
use crate::queue::Place;

impl World {
    /// It strikes while clients send. One operator may take no part, and only start his node afterwards.
    pub(super) fn recover_from_disaster(&mut self, drawer: &mut OperatorRecords) -> Done {
        self.announce("disasters recovered from");
        let ids: Vec<_> = self.peers.keys().cloned().collect();
        ids.iter().for_each(|id| self.broadcast_new(id));
        let moment = Duration::from_millis(self.random.u64(..600));
        self.run_until(moment, |_| false);
        (0..NODES).for_each(|place| self.stop(place));
        self.in_some_order()
            .into_iter()
            .take(self.random.usize(2..NODES))
            .for_each(|place| self.lose_disk(place, drawer));
        let may_lack_one = self.peers.values().all(|peer| peer.newest.era.members().count() == NODES);
        let (order, absent) = (self.in_some_order(), usize::from(may_lack_one && self.random.bool()));
        let (absent, signers) = order.split_at(absent);
        let recoveries = self.take_steps(&ids, signers).map_err(mishap)?;
        if self.random.bool() {
            self.start_before_apply(signers)?;
        }
        for (certified, block) in &recoveries {
            self.apply(certified, block, signers);
            absent.iter().for_each(|place| {
                if self.has_abandoned_blocks(*place, block) {
                    self.count("nodes restored because a recovery had left their blocks out");
                    self.lose_disk(*place, drawer);
                }
            });
        }
        self.forgive();
        drawer.has_recovered = true;
        signers.iter().for_each(|place| drawer.backups[*place] = self.nodes[*place].disk.backup());
        for place in self.in_some_order() {
            self.start(place);
            self.pause();
        }
        for &place in absent {
            // The journal may have a decision whose block had not reached the ledger, and the start has executed it.
            if let Some((_, block)) = recoveries.iter().find(|(_, block)| self.has_abandoned_blocks(place, block)) {
                self.count("nodes that made an abandoned block again");
                self.wait_for("serving", "the node says that it is stuck", |world| {
                    matches!(world.verdict(place, block.era.channel()), Some(Verdict::Stuck(_)))
                })?;
                self.lose_disk(place, drawer);
                self.start(place);
            }
            ids.iter().try_for_each(|id| self.join_with_config(place, id))?;
        }
        Ok(())
    }

    fn has_abandoned_blocks(&self, place: Place, recovery_block: &Rc<Block>) -> bool {
        let ledger = self.ledger(place, recovery_block.era.channel());
        !ledger.leads_to(recovery_block) && !ledger.has(recovery_block.tip)
    }

    /// A channel's only consenter loses its journal, and is started on its notes and a copy of its ledger, which may
    /// be as old as its group. The operator sees that it is not served, and recovers it.
    pub(super) fn lose_the_only_journal(&mut self, id: &ChannelId) -> Done {
        let Some(newest) = self.peers.get(id).map(|peer| Rc::clone(&peer.newest)) else { return Ok(()) };
        let &[place] = newest.era.members().collect::<Vec<_>>().as_slice() else { return Ok(()) };
        self.announce("lone consenters that lost their journal");
        self.stop(place);
        let last = self.random.u64(newest.era.founded_at.number..=newest.tip.number);
        let disk = &mut self.nodes[place].disk;
        disk.groups.remove(&newest.era.group.id());
        if let Some(ledger) = disk.ledgers.get_mut(id) {
            (ledger.newest, ledger.next) = (newest.at(last).cloned(), ledger.next.min(last + 1));
        }
        self.start(place);
        self.check_stays_down(place, &Route { era: Rc::clone(&newest.era), base: 0 })?;
        self.stop(place);
        for (certified, block) in self.take_steps(std::slice::from_ref(id), &[place]).map_err(mishap)? {
            self.apply(&certified, &block, &[place]);
        }
        self.start(place);
        self.settle()
    }

    /// The node neither votes nor serves, acknowledges nothing to a frontend that still has this route, and says why.
    fn check_stays_down(&mut self, place: Place, route: &Route) -> Done {
        let (id, sent) = (route.era.channel(), self.send_envelope(route, true));
        let has_begun_again = self.run_until(PROMISED, |world| {
            world.member_state((place, route.era.group.id())).votes
                || world.verdict(place, id).is_some_and(Verdict::takes_envelopes)
                || world.is_acknowledged(sent) == Some(true)
        });
        if has_begun_again {
            let what = format!("node {place} has lost the only journal of {id}, and begins again");
            return Err(Violation { property: "one chain", what });
        }
        self.wait_for("serving", "the node says that its journal is lost", |world| {
            world.verdict(place, id).and_then(Verdict::reason) == Some(Reason::JournalsLost)
        })
    }

    /// The operators have gathered, and each takes the step that `orderer recover` would, until only `apply` is left.
    /// Returns the newest certified block of each channel, with its recovery block.
    fn take_steps(&mut self, ids: &[ChannelId], signers: &[Place]) -> anyhow::Result<Vec<(Rc<Block>, Rc<Block>)>> {
        let chains: Vec<_> = ids.iter().filter_map(|id| self.peers.get(id)).map(|it| Rc::clone(&it.newest)).collect();
        let gathered = signers.iter().map(|place| *place as u32).collect();
        let (mut folder, mut blocks) = (Progress { gathered, is_authorised: true, ..Progress::default() }, Vec::new());
        while !folder.is_certified {
            let due =
                |place: &Place| Some((*place, next_step(&[Progress { me: Some(*place as u32), ..folder.clone() }])?));
            let steps: Vec<_> = signers.iter().filter_map(due).collect();
            ensure!(!steps.is_empty(), "all operators wait for each other");
            // They work on copies of the folder at the same time.
            for (place, step) in steps {
                if step == Step::Propose {
                    ensure!(!std::mem::replace(&mut folder.is_proposed, true), "two operators propose");
                    blocks =
                        chains.iter().map(|certified| self.propose(certified, signers)).collect::<Result<_, _>>()?;
                } else {
                    ensure!(step == Step::Sign, "an operator applies what nobody has certified");
                    chains.iter().zip(&blocks).try_for_each(|(certified, block)| self.sign(certified, block, place))?;
                    folder.signed.insert(place as u32);
                }
            }
            folder.is_certified = folder.signed == folder.gathered;
        }
        Ok(chains.into_iter().zip(blocks).collect())
    }

    /// The recovery block, after the longest tail.
    fn propose(&mut self, certified: &Rc<Block>, signers: &[Place]) -> anyhow::Result<Rc<Block>> {
        let tails = signers.iter().filter_map(|place| self.ledger(*place, certified.era.channel()).newest);
        let end = tails.chain([Rc::clone(certified)]).max_by_key(|block| block.tip.number).context("a chain")?;
        let to = incarnation::unused(&end.era.config, self.date());
        let (change, number) = (Change::Incarnation(to.context("an incarnation")?), self.next_number());
        let (envelope, config) = self.config_envelope(&end.era, change, number)?;
        end.made_by_others(envelope, ordered_by(0), Some(config))
    }

    fn sign(&mut self, certified: &Rc<Block>, block: &Rc<Block>, place: Place) -> anyhow::Result<()> {
        let delivered = proposed(certified, block).map(|block| block.delivered());
        let proposal = Proposal::check(end_of(certified), delivered.collect::<anyhow::Result<_>>()?)?;
        let groups = [certified].into_iter().chain(proposed(certified, block)).map(|block| &block.era.group);
        let fence = Fence::new(block.era.genesis, groups.map(|group| (group.id(), group.plain_id())));
        let (id, disk) = (block.era.channel(), &mut self.nodes[place].disk);
        let (ledger, left) = (disk.ledgers.entry(id.clone()).or_default(), disk.left.entry(id.clone()).or_default());
        ledger.take_certified(certified);
        disk.joined.entry(id.clone()).or_insert(Rc::clone(block.at(0).context("a genesis block")?));
        let held = ledger.newest.iter().map(|it| (it.tip.number, it.tip.header_hash)).collect();
        let has_seen_move = fence.has_seen_move(left, &disk.fenced);
        proposal.consent(&Memory { held, signed: disk.signed.clone(), has_seen_move })?;
        disk.fenced.extend(fence.members());
        fence.add_to(left);
        disk.signed.extend(proposal.links());
        Ok(())
    }

    /// The operators take their signatures for the end of it.
    fn start_before_apply(&mut self, signers: &[Place]) -> Done {
        self.count("nodes started behind their fence");
        signers.iter().for_each(|place| self.start(*place));
        for era in self.peers.values().map(|peer| Rc::clone(&peer.newest.era)).collect::<Vec<_>>() {
            let mut fenced = era.members().filter(|place| signers.contains(place));
            fenced.try_for_each(|place| self.check_complaint(place, era.channel()))?;
        }
        signers.iter().for_each(|place| self.stop(*place));
        Ok(())
    }

    fn apply(&mut self, certified: &Block, block: &Rc<Block>, signers: &[Place]) {
        for place in signers {
            self.nodes[*place].disk.ledgers.entry(block.era.channel().clone()).or_default().take_certified(block);
        }
        self.blocks.insert(block.tip.header_hash, Rc::clone(block));
        proposed(certified, block).for_each(|block| self.on_certified(block));
    }
}

/// The tail, and then the recovery block.
fn proposed<'a>(certified: &Block, block: &'a Rc<Block>) -> impl Iterator<Item = &'a Rc<Block>> + use<'a> {
    (certified.tip.number + 1..).map_while(|number| block.at(number))
}

fn end_of(Block { tip, era, .. }: &Block) -> ChainEnd {
    ChainEnd {
        next: tip.number + 1,
        previous_hash: tip.header_hash,
        last_config: era.number,
        config: Arc::clone(&era.config),
    }
}
