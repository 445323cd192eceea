//! The operator: he takes the manual's procedures in random order, makes mistakes, and does what refusals tell him.

mod disaster;
mod frontends;
mod levels;
mod migration;
mod outages;
mod renewal;
mod stalls;
mod stopping;
mod updates;

use std::num::NonZeroU32;
use std::rc::Rc;
use std::time::Duration;

use block_store::group::OrderingGroup;
use blockcutter::Tip;
use channel_life::incarnation;
use channel_life::life::{Input, Refusal};
use channel_life::notes::Notes;
use channel_life::serving::Verdict;
use fabric_proto::ChannelId;
use mod_smart::GroupId;

use super::chain::{Block, Ledger, MEMORY, Route};
use super::state::node::Disk;
use super::state::peer::Peer;
use super::{FRONTENDS, Happening, NODES, World};
use crate::channel::genesis;
use crate::checkers::Violation;
use crate::queue::Place;

pub(super) type Done = Result<(), Violation>;

/// What the operator keeps in his drawer.
#[derive(Default)]
struct OperatorRecords {
    backups: [Disk; NODES],
    /// The last blocks of chains that he has removed.
    removed: Vec<Rc<Block>>,
    /// How many of those he had removed when he last restored a node.
    removed_at_restore: usize,
    has_recovered: bool,
    /// What standalone frontends knew when they were cut off, and how many chains he had removed under the name by
    /// then.
    routes: Vec<(Route, usize)>,
}

impl World {
    pub(super) fn operate(&mut self, has_frontends: bool) -> Done {
        (0..NODES).for_each(|place| self.start(place));
        let mut drawer = OperatorRecords::default();
        if self.random.u8(..5) == 0 {
            self.migrate(&ChannelId::new("a").map_err(mishap)?)?;
        }
        // Not in every world: a channel whose only config block is its genesis block has cases of its own.
        let procedures_per_update = if self.random.u8(..5) == 0 { 1 } else { 8 };
        for _ in 0..self.random.u32(8..18) {
            self.take_a_procedure(&mut drawer, has_frontends, procedures_per_update)?;
        }
        FRONTENDS.filter(|_| has_frontends).try_for_each(|place| self.mend_frontend(place))?;
        self.check_quiescence()?;
        if self.end_badly()?.is_break() {
            return Ok(());
        }
        // Maintenance meets whatever state the other procedures have left, and they meet what it leaves.
        for _ in 0..self.random.u32(1..4) {
            let place = self.random.usize(..NODES);
            if self.is_below_guard() && self.random.bool() {
                self.raise_level()
            } else {
                self.renew_certificate(place)
            }?;
            self.settle()?;
            self.take_a_procedure(&mut drawer, has_frontends, procedures_per_update)?;
        }
        self.stop_the_next_node(&mut drawer)?;
        let id = ChannelId::new("a").map_err(mishap)?;
        if !self.is_below_guard() && self.random.u8(..4) == 0 {
            self.shrink_and_grow(&id)?;
        }
        if !self.is_below_guard() && self.random.u8(..4) == 0 {
            self.shrink_to_one(&id)?;
            self.lose_the_only_journal(&id)?;
        }
        if self.random.bool() {
            self.cut_sessions()?;
        }
        Ok(())
    }

    /// A procedure that needs new nodes.
    pub(super) fn operate_briefly(&mut self) -> Done {
        let id = ChannelId::new("a").map_err(mishap)?;
        if self.random.bool() { self.migrate_with_a_follower(&id) } else { self.remove_without_a_quorum(&id) }
    }

    fn take_a_procedure(
        &mut self,
        drawer: &mut OperatorRecords,
        has_frontends: bool,
        procedures_per_update: u8,
    ) -> Done {
        let (name, place) = (["a", "a", "b", "b", "c"][self.random.usize(..5)], self.random.usize(..NODES));
        let id = ChannelId::new(name).map_err(mishap)?;
        let (exists, procedure) = (self.peers.contains_key(&id), self.random.u8(..23));
        // A name is used again only with the vote of every member.
        let tolerates_a_fault =
            if exists { matches!(procedure, 0..4 | 12..14 | 17 | 20..) } else { drawer.removals(&id) == 0 };
        if tolerates_a_fault && self.random.u8(..3) == 0 {
            self.corrupt_a_node();
        }
        if has_frontends {
            self.disturb_frontends(&id);
        }
        match (exists, procedure) {
            (false, _) => self.create(&id, drawer)?,
            (true, 0..4) => self.raise_incarnation(&id)?,
            (true, 4..6) => self.change_consenters(&id, place)?,
            (true, 6..8) => {
                let places = self.in_some_order().into_iter().take(self.random.usize(1..=2));
                places.into_iter().try_for_each(|place| self.restore(place, drawer))?;
            }
            (true, 8..10) => self.delete_former_group(drawer)?,
            (true, 10..12) => self.remove_everywhere(&id, drawer)?,
            (true, 12..14) => self.join_again(place, &id)?,
            (true, 14) => (0..NODES).for_each(|place| self.crash(place)),
            (true, 15) => self.remove_at_two(&id)?,
            (true, 16) => self.hang(place)?,
            (true, 17) => self.update_carelessly(&id)?,
            (true, 18) => self.restore_another_history(place, &id)?,
            (true, 19) => self.recover_from_disaster(drawer)?,
            (true, 20..22) => self.prune_some(&id)?,
            (true, _) => _ = self.run_until(3 * self.quiescence_time, |_| false),
        }
        self.settle()?;
        if self.peers.contains_key(&id) && self.random.u8(..procedures_per_update) == 0 {
            self.check_update(&id)?;
        }
        if has_frontends {
            self.look_after_frontends()?;
        }
        if self.faulty.take().is_some() {
            self.settle()?;
        }
        drawer.routes.extend(self.any_route(&id).map(|route| (route, drawer.removals(&id))));
        if let Some((route, removals)) = self.random.choice(&drawer.routes) {
            self.count("envelopes of frontends that were cut off");
            self.send_envelope(route, *removals == drawer.removals(route.era.channel()));
            self.run_until(Duration::from_secs(11), |_| false);
            self.settle()?;
        }
        if self.random.bool() {
            drawer.backups[place] = self.nodes[place].disk.backup();
        }
        Ok(())
    }

    fn announce(&mut self, procedure: &'static str) {
        self.count(procedure);
        self.note(|| format!("== {procedure}"));
    }

    /// In half of the procedures without a faulty member a node crashes: at some time, or between two steps. In some
    /// others a step fails.
    fn begin(&mut self, procedure: &'static str) {
        self.announce(procedure);
        let (place, wait) = (self.random.usize(..NODES), Duration::from_millis(self.random.u64(..2_000)));
        match self.random.u8(..6) {
            _ if self.faulty.is_some() => {}
            0 => self.queue.after(self.now, wait, Happening::Crash(place)),
            1 | 2 => self.nodes[place].fuse = Some(self.random.u32(..12)),
            3 => self.nodes[place].refusal_after = Some(self.random.u32(..5)),
            _ => {}
        }
    }

    fn create(&mut self, id: &ChannelId, drawer: &OperatorRecords) -> Done {
        let earlier = drawer.removed.iter().enumerate().rfind(|(_, last)| last.era.channel() == id);
        if earlier.is_some() && self.is_below_guard() {
            return Ok(());
        }
        self.begin(if earlier.is_none() { "channels created" } else { "names used again" });
        // The manual rules the same genesis block out after a move, a restore or an upgrade.
        let same = earlier.filter(|(at, last)| last.era.group.moves() == 0 && *at >= drawer.removed_at_restore);
        let same = same.filter(|_| self.random.bool()).and_then(|(_, last)| last.at(0));
        let mut block = same.cloned().map_or_else(|| self.genesis(id, None), Ok)?;
        // After a recovery the manual has him mark new channels. He forgets that, but not where no chain tells the
        // nodes of the group any more: a quorum that has lost all memory of it cannot refuse
        // (docs/internals/disaster-recovery.md#what-remains).
        let tells = |peer: &Peer| peer.newest.at(0).is_some_and(|it| it.era.group.id() == block.era.group.id());
        if drawer.has_recovered && !self.peers.values().any(tells) || self.is_forgotten(&block.era.group) {
            self.count("channels marked without a refusal");
            block = self.genesis(id, incarnation::unused(&block.era.config, self.date()))?;
        }
        for _ in 0..ATTEMPTS {
            self.keep_within_tolerance(&block.era);
            self.peers.insert(id.clone(), Peer::new(&block));
            let Some(why) = self.join_all(&block)? else {
                return earlier.map_or(Ok(()), |(_, last)| self.send_again(last));
            };
            self.count("joins refused");
            (0..NODES).try_for_each(|place| self.remove(place, id))?;
            let mark = number_after("MOD_SMART_INCARNATION_", &why).ok_or_else(|| refused("a join", &why))?;
            block = self.genesis(id, Some(mark))?;
        }
        Err(refused("a join", "each remedy leads to another refusal"))
    }

    /// A client's script sends to a new chain what it has sent to the last one of that name.
    fn send_again(&mut self, last: &Block) -> Done {
        self.settle()?;
        last.data.iter().for_each(|envelope| self.broadcast(last.era.channel(), envelope));
        Ok(())
    }

    /// The chain grows beyond what must stay, and some operators prune as far as their nodes allow.
    fn prune_some(&mut self, id: &ChannelId) -> Done {
        self.announce("channels pruned");
        (0..self.random.usize(..=MEMORY)).for_each(|_| self.broadcast_new(id));
        self.settle()?;
        self.in_some_order()
            .into_iter()
            .take(self.random.usize(2..=2 * NODES))
            .for_each(|place| _ = self.prune(place, id));
        Ok(())
    }

    /// Where a node refuses, he tries again once all nodes run. Returns the first refusal that stays.
    fn join_all(&mut self, block: &Rc<Block>) -> Result<Option<String>, Violation> {
        let mut refusing = Vec::new();
        for place in self.in_some_order() {
            refusing.extend(self.join(place, block)?.is_err().then_some(place));
            self.pause();
        }
        for place in refusing {
            self.end_faults()?;
            if let Err(why) = self.join(place, block)? {
                return Ok(Some(why));
            }
        }
        Ok(None)
    }

    fn remove_everywhere(&mut self, id: &ChannelId, drawer: &mut OperatorRecords) -> Done {
        self.begin("channels removed everywhere");
        drawer.removed.extend(self.peers.remove(id).map(|peer| peer.newest));
        // The manual has him make new backups after a removal.
        drawer.backups = Default::default();
        self.in_some_order().into_iter().try_for_each(|place| self.remove(place, id))
    }

    /// Clients go on meanwhile. Perhaps he takes a block of another chain first.
    fn join_again(&mut self, place: Place, id: &ChannelId) -> Done {
        self.begin("channels removed and joined again at one node");
        let route = self.any_route(id);
        self.remove(place, id)?;
        route.iter().for_each(|route| _ = self.send_envelope(route, true));
        self.pause();
        if self.random.u8(..3) == 0 {
            self.count("joins with a block of another chain");
            let later = self.peers.get(id).filter(|_| self.random.bool()).map(|peer| peer.newest.foreign_twin());
            let wrong = later.map_or_else(|| self.genesis(id, None), Ok)?;
            drop(self.join(place, &wrong)?);
            self.pause();
            self.check_others_are_served(id)?;
            self.remove(place, id)?;
        }
        self.join_existing(place, id)
    }

    /// With the genesis block if that is taken, or else with the newest config block.
    fn join_existing(&mut self, place: Place, id: &ChannelId) -> Done {
        let genesis = self.peers.get(id).and_then(|peer| peer.newest.at(0)).filter(|_| self.random.bool()).cloned();
        match genesis {
            Some(genesis) if self.join(place, &genesis)?.is_ok() => Ok(()),
            _ => self.join_with_config(place, id),
        }
    }

    fn join_with_config(&mut self, place: Place, id: &ChannelId) -> Done {
        let block = self.peers.get(id).and_then(|peer| peer.newest.at(peer.newest.era.number)).cloned();
        let Some(block) = block else { return Ok(()) };
        let mut answer = self.join(place, &block)?;
        if answer.as_ref().is_err_and(|why| why.contains("Try again once the others run")) {
            self.end_faults()?;
            answer = self.join(place, &block)?;
        }
        answer.map_err(|why| refused("a join", &why))
    }

    /// He goes on as soon as the node says that it is ready, perhaps with the next node.
    fn restore(&mut self, place: Place, drawer: &mut OperatorRecords) -> Done {
        if !self
            .peers
            .values()
            .all(|peer| peer.newest.era.replica_at(place).is_none() || peer.newest.era.group.view().f() > 0)
        {
            return Ok(());
        }
        self.begin("nodes restored");
        self.lose_disk(place, drawer);
        self.start(place);
        self.peers.keys().cloned().collect::<Vec<_>>().iter().try_for_each(|id| self.join_existing(place, id))?;
        self.wait_for("liveness", "the restored node says that it is ready", |world| {
            world.peers.keys().all(|id| world.verdict(place, id).is_some_and(Verdict::is_well))
        })
    }

    fn lose_disk(&mut self, place: Place, drawer: &mut OperatorRecords) {
        drawer.removed_at_restore = drawer.removed.len();
        self.stop(place);
        self.nodes[place].disk = if self.random.bool() { drawer.backups[place].clone() } else { Disk::default() };
        let named: Vec<_> = self.named_groups().collect();
        for group in self.histories.keys().filter(|group| !named.contains(group)) {
            self.forgotten_at.entry(*group).or_default().push(place);
        }
    }

    /// The groups that a restored node learns of from the chains.
    fn named_groups(&self) -> impl Iterator<Item = GroupId> {
        self.peers.values().flat_map(|peer| peer.newest.chain().map(|block| block.era.group.id()))
    }

    /// Then no refusal may come, and the manual has him take an incarnation unasked (docs/consenters.md#former-groups).
    fn is_forgotten(&self, group: &OrderingGroup) -> bool {
        let places = self.forgotten_at.get(&group.id()).into_iter().flatten();
        self.named_groups().all(|named| named != group.id())
            && group.view().is_quorum(places.filter_map(|place| group.replica_of(*place as u32 + 1)).collect())
    }

    /// The manuals of earlier releases allowed it, and those kept no notes.
    fn delete_former_group(&mut self, drawer: &mut OperatorRecords) -> Done {
        let mut groups: Vec<_> = self.named_groups().collect();
        groups.retain(|group| self.peers.values().all(|peer| peer.newest.era.group.id() != *group));
        let Some(group) = self.random.choice(groups) else { return Ok(()) };
        self.count("former groups deleted");
        self.note(|| format!("== group {group} is deleted"));
        let (is_at_once, is_earlier_release) = (self.random.bool(), self.is_below_guard());
        let places: Vec<Place> = self.in_some_order().into_iter().take(self.random.usize(1..=NODES)).collect();
        for &place in &places {
            self.stop(place);
            self.nodes[place].disk.groups.remove(&group);
            if is_earlier_release {
                self.nodes[place].disk.notes = Notes::default();
                drawer.removed_at_restore = drawer.removed.len();
            }
            if !is_at_once {
                self.start(place);
                self.pause();
            }
        }
        places.into_iter().for_each(|place| self.start(place));
        Ok(())
    }

    /// Joins until the node answers. That it has the channel already is as good as a success.
    fn join(&mut self, place: Place, block: &Rc<Block>) -> Result<Result<(), String>, Violation> {
        let (id, mut answer) = (block.era.channel(), None);
        self.note(|| format!("join {id} at {place} with block {}", block.tip.number));
        self.wait_for("liveness", "a node answers a join", |world| {
            let is_new = world.process(place).is_some_and(|process| process.life.may_join(id).is_ok());
            answer = match world.check_first_group(place, block) {
                Err(why) if is_new && place < NODES => Some(Err(Refusal::Failed(why))),
                _ => {
                    let had_ledger = world.nodes[place].disk.ledgers.contains_key(id);
                    world.tell(place, Input::Join { channel: id.clone(), had_ledger }, Some(block))
                }
            };
            answer.is_some()
        })?;
        Ok(if let Some(Err(Refusal::Failed(why))) = answer { Err(why) } else { Ok(()) })
    }

    /// The node's blocks must be there afterwards, even if it has crashed meanwhile.
    fn remove(&mut self, place: Place, id: &ChannelId) -> Done {
        let mut kept = None;
        self.wait_for("liveness", "a node answers a removal", |world| {
            if world.process(place).is_some_and(|process| process.life.may_join(id).is_err()) {
                kept = world.ledger(place, id).newest.map(|newest| newest.tip);
            }
            world.tell(place, Input::Remove(id.clone()), None).is_some()
        })?;
        let Some(tip) = kept else { return Ok(()) };
        self.count("removals that kept the blocks");
        self.ledger_aside(place, id, tip).map(drop)
    }

    fn ledger_aside(&self, place: Place, id: &ChannelId, tip: Tip) -> Result<Ledger, Violation> {
        self.nodes[place].disk.set_aside.get(id).filter(|ledger| ledger.has(tip)).cloned().ok_or_else(|| Violation {
            property: "durability",
            what: format!("node {place} has deleted what may be the last copy of {id}"),
        })
    }

    pub(super) fn genesis(&mut self, id: &ChannelId, incarnation: Option<NonZeroU32>) -> Result<Rc<Block>, Violation> {
        let block =
            genesis::one_of_many(id, self.next_number(), incarnation).and_then(Block::genesis).map_err(mishap)?;
        self.blocks.insert(block.tip.header_hash, Rc::clone(&block));
        Ok(block)
    }

    fn in_some_order(&mut self) -> [Place; NODES] {
        let mut places = std::array::from_fn(|place| place);
        self.random.shuffle(&mut places);
        places
    }

    fn pause(&mut self) {
        let millis = if self.random.u8(..4) == 0 { self.random.u64(..15_000) } else { self.random.u64(..300) };
        self.run_until(Duration::from_millis(millis), |_| false);
    }
}

impl OperatorRecords {
    fn removals(&self, id: &ChannelId) -> usize {
        self.removed.iter().filter(|last| last.era.channel() == id).count()
    }
}

/// The number with which a remedy goes on after these words.
fn number_after(words: &str, remedy: &str) -> Option<NonZeroU32> {
    remedy.split_once(words)?.1.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok()
}

fn refused(what: &str, why: &str) -> Violation {
    Violation { property: "remedy", what: format!("{what} is refused without a remedy: {why}") }
}

fn mishap(error: impl Into<anyhow::Error>) -> Violation {
    Violation { property: "operator", what: format!("{:#}", error.into()) }
}

/// More than the groups that a world can have lost.
const ATTEMPTS: usize = 6;
