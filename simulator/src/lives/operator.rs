//! The operator: he takes the manual's procedures in random order, makes mistakes, and does what refusals tell him.

use std::num::NonZeroU32;
use std::rc::Rc;
use std::time::Duration;

use blockcutter::{Command, Level};
use channel_life::life::{Input, Refusal};
use channel_life::notes::Notes;
use channel_life::serving::Verdict;
use fabric_channel::authoring::UpdateDraft;
use fabric_channel::authoring::edit::{self, ConsenterSelector, NewConsenter};
use fabric_channel::config_transaction;
use fabric_proto::{ChannelId, Envelope};

use super::chain::Block;
use super::checks::Peer;
use super::clients::Route;
use super::node::Disk;
use super::{Happening, NODES, World};
use crate::channel::{genesis, updates};
use crate::checkers::Violation;
use crate::queue::Place;

pub(super) type Done = Result<(), Violation>;

/// What the operator keeps in his drawer.
#[derive(Default)]
struct Drawer {
    backups: [Disk; NODES],
    /// The last blocks of chains that he has removed.
    removed: Vec<Rc<Block>>,
    /// How many of those he had removed when he last restored a node.
    removed_at_restore: usize,
    /// What standalone frontends knew when they were cut off, and how many chains he had removed under the name by then.
    routes: Vec<(Route, usize)>,
}

#[derive(Clone, Copy, Debug)]
enum Change {
    Incarnation(NonZeroU32),
    /// One node leaves, or returns, or takes the place of another.
    Consenters {
        leaves: Option<Place>,
        comes: Option<Place>,
    },
}

impl World {
    pub(super) fn operate(&mut self) -> Done {
        (0..NODES).for_each(|place| self.start(place));
        let mut drawer = Drawer::default();
        for _ in 0..self.random.u32(6..16) {
            let (name, place) = (["a", "b", "c"][self.random.usize(..3)], self.random.usize(..NODES));
            let id = ChannelId::new(name).map_err(mishap)?;
            let (exists, procedure) = (self.peers.contains_key(&id), self.random.u8(..18));
            // A name is used again only with the vote of every member.
            let tolerates_a_fault = if exists { procedure < 4 } else { drawer.removals(&id) == 0 };
            if tolerates_a_fault && self.random.u8(..3) == 0 {
                self.corrupt_a_node();
            }
            match (exists, procedure) {
                (false, _) => self.create(&id, &drawer)?,
                (true, 0..4) => self.reconfigure(&id, Change::Incarnation(self.next_incarnation(&id)))?,
                (true, 4..6) => self.change_consenters(&id, place)?,
                (true, 6..8) => {
                    let places = self.in_some_order().into_iter().take(self.random.usize(1..=2));
                    places.into_iter().try_for_each(|place| self.restore(place, &mut drawer))?;
                }
                (true, 8..10) => self.delete_former_group()?,
                (true, 10..12) => self.remove_everywhere(&id, &mut drawer)?,
                (true, 12..14) => self.join_again(place, &id)?,
                (true, 14) => (0..NODES).for_each(|place| self.crash(place)),
                (true, 15) => self.remove_at_two(&id)?,
                (true, 16) => self.hang(place)?,
                (true, _) => _ = self.run_until(3 * self.rest_time, |_| false),
            }
            self.settle()?;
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
                drawer.backups[place] = Disk { groups: Default::default(), ..self.nodes[place].disk.clone() };
            }
        }
        self.check_rest()?;
        self.end_badly()
    }

    pub(super) fn announce(&mut self, procedure: &'static str) {
        self.count(procedure);
        self.note(|| format!("== {procedure}"));
    }

    /// In half of the procedures without a faulty member a node crashes: at some time, or between two steps.
    fn begin(&mut self, procedure: &'static str) {
        self.announce(procedure);
        let (place, wait) = (self.random.usize(..NODES), Duration::from_millis(self.random.u64(..2_000)));
        match self.random.u8(..6) {
            _ if self.faulty.is_some() => {}
            0 => self.queue.after(self.now, wait, Happening::Crash(place)),
            1 | 2 => self.nodes[place].fuse = Some(self.random.u32(..12)),
            _ => {}
        }
    }

    fn create(&mut self, id: &ChannelId, drawer: &Drawer) -> Done {
        let earlier = drawer.removed.iter().enumerate().rfind(|(_, last)| last.era.channel() == id);
        if earlier.is_some() && self.level < Level::GUARDED {
            return Ok(());
        }
        self.begin(if earlier.is_none() { "channels created" } else { "names used again" });
        // The manual rules the same genesis block out after a move, and after a restore.
        let same = earlier.filter(|(at, last)| last.era.group.moves() == 0 && *at >= drawer.removed_at_restore);
        let same = same.filter(|_| self.random.bool()).and_then(|(_, last)| last.at(0));
        let mut block = same.cloned().map_or_else(|| self.genesis(id, None), Ok)?;
        for _ in 0..ATTEMPTS {
            self.peers.insert(id.clone(), Peer::new(&block));
            let Some(why) = self.join_all(&block)? else { return Ok(()) };
            self.count("joins refused");
            (0..NODES).try_for_each(|place| self.remove(place, id))?;
            let mark = number_after("MOD_SMART_INCARNATION_", &why).ok_or_else(|| refused("a join", &why))?;
            block = self.genesis(id, Some(mark))?;
        }
        Err(refused("a join", "each remedy leads to another refusal"))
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

    fn remove_everywhere(&mut self, id: &ChannelId, drawer: &mut Drawer) -> Done {
        self.begin("channels removed everywhere");
        drawer.removed.extend(self.peers.remove(id).map(|peer| peer.newest));
        // The manual has him make new backups after a removal.
        drawer.backups = Default::default();
        self.in_some_order().into_iter().try_for_each(|place| self.remove(place, id))
    }

    /// Perhaps he takes a wrong genesis block first.
    fn join_again(&mut self, place: Place, id: &ChannelId) -> Done {
        self.begin("channels removed and joined again at one node");
        self.remove(place, id)?;
        if self.random.u8(..3) == 0 {
            self.count("joins with a wrong genesis block");
            let wrong = self.genesis(id, None)?;
            drop(self.join(place, &wrong)?);
            self.pause();
            self.remove(place, id)?;
        }
        self.join_existing(place, id)
    }

    /// With the genesis block if that is taken, or else with the newest config block.
    pub(super) fn join_existing(&mut self, place: Place, id: &ChannelId) -> Done {
        let Some(newest) = self.peers.get(id).map(|peer| Rc::clone(&peer.newest)) else { return Ok(()) };
        let mut why = String::new();
        for block in [0, newest.era.number].into_iter().skip(self.random.usize(..2)).filter_map(|it| newest.at(it)) {
            match self.join(place, block)? {
                Ok(()) => return Ok(()),
                Err(refusal) => why = refusal,
            }
        }
        Err(refused("a join", &why))
    }

    /// He goes on as soon as the node says that it is ready, perhaps with the next node.
    fn restore(&mut self, place: Place, drawer: &mut Drawer) -> Done {
        if !self
            .peers
            .values()
            .all(|peer| peer.newest.era.replica_at(place).is_none() || peer.newest.era.group.view().f() > 0)
        {
            return Ok(());
        }
        self.begin("nodes restored");
        drawer.removed_at_restore = drawer.removed.len();
        self.stop(place);
        self.nodes[place].disk = if self.random.bool() { drawer.backups[place].clone() } else { Disk::default() };
        self.start(place);
        self.peers.keys().cloned().collect::<Vec<_>>().iter().try_for_each(|id| self.join_existing(place, id))?;
        self.wait_for("liveness", "the restored node says that it is ready", |world| {
            world.peers.keys().all(|id| world.verdict(place, id).is_some_and(Verdict::is_well))
        })
    }

    /// The manuals of earlier releases allowed it, and those kept no notes.
    fn delete_former_group(&mut self) -> Done {
        let spans = |peer: &Peer| peer.newest.chain().map(|block| block.era.group.id()).collect::<Vec<_>>();
        let mut groups: Vec<_> = self.peers.values().flat_map(spans).collect();
        groups.retain(|group| self.peers.values().all(|peer| peer.newest.era.group.id() != *group));
        let Some(group) = self.random.choice(groups) else { return Ok(()) };
        self.count("former groups deleted");
        self.note(|| format!("== group {group} is deleted"));
        let (is_at_once, is_earlier_release) = (self.random.bool(), self.level < Level::GUARDED);
        let places: Vec<Place> = self.in_some_order().into_iter().take(self.random.usize(1..=NODES)).collect();
        for &place in &places {
            self.stop(place);
            self.nodes[place].disk.groups.remove(&group);
            if is_earlier_release {
                self.nodes[place].disk.notes = Notes::default();
            }
            if !is_at_once {
                self.start(place);
                self.pause();
            }
        }
        places.into_iter().for_each(|place| self.start(place));
        Ok(())
    }

    /// In a group of three he may follow Fabric's procedure for a new key: the newcomer joins only after the update.
    fn change_consenters(&mut self, id: &ChannelId, place: Place) -> Done {
        let Some(era) = self.peers.get(id).map(|peer| Rc::clone(&peer.newest.era)) else { return Ok(()) };
        let comes = (0..NODES).find(|place| era.replica_at(*place).is_none());
        let leaves = Some(place).filter(|_| comes != Some(place) && (comes.is_none() || self.random.bool()));
        self.late = comes.filter(|_| leaves.is_some()).map(|place| (place, id.clone()));
        if let Some((late, _)) = self.late {
            self.count("consenters replaced in a group of three");
            self.remove(late, id)?;
        }
        self.reconfigure(id, Change::Consenters { leaves, comes })?;
        self.late.take().map_or(Ok(()), |(late, _)| self.join_existing(late, id))
    }

    fn reconfigure(&mut self, id: &ChannelId, wanted: Change) -> Done {
        self.begin("moves asked for");
        let (mut changes, mut is_calm) = (vec![wanted], false);
        for _ in 0..2 * ATTEMPTS {
            let Some(&change) = changes.last() else { return Ok(()) };
            let Err(why) = self.update(id, change)? else {
                changes.pop();
                self.settle()?;
                continue;
            };
            self.count("moves refused");
            self.note(|| format!("refused: {why}"));
            self.late.take().map_or(Ok(()), |(late, _)| self.join_existing(late, id))?;
            self.settle()?;
            // He mends the nodes and tries once more, before he takes the way out.
            if std::mem::replace(&mut is_calm, true) {
                let to = number_after("incarnation --to ", &why).ok_or_else(|| refused("an update", &why))?;
                changes.retain(|change| matches!(change, Change::Consenters { .. }));
                changes.push(Change::Incarnation(to));
                self.count("remedies taken");
            }
        }
        changes.is_empty().then_some(()).ok_or_else(|| refused("an update", "each remedy leads to another refusal"))
    }

    /// Sends an update while clients send envelopes. Returns the refusal, or waits for the config block.
    fn update(&mut self, id: &ChannelId, change: Change) -> Result<Result<(), String>, Violation> {
        let Some(route) = self.any_route(id) else { return Ok(Err("no node takes it".to_owned())) };
        let (era, number) = (Rc::clone(&route.era), self.next_number());
        let envelope =
            self.draft(&route, change).and_then(|it| updates::wrap(&era.config, &it, number)).map_err(mishap)?;
        let next = config_transaction::verify(&era.config, &Envelope::decode(envelope.clone()).map_err(mishap)?)
            .map_err(mishap)?;
        let processes = |world: &Self| (0..NODES).map(|it| Some(world.process(it)?.number)).collect::<Option<Vec<_>>>();
        let (before, is_new) =
            (processes(self), era.group.coming(&next).is_ok_and(|it| !self.histories.contains_key(&it.id())));
        if let Err(why) = self.try_move(&era, &next) {
            if is_new && before.is_some() && before == processes(self) {
                return Err(Violation {
                    property: "liveness",
                    what: format!("a new group is refused although all nodes run: {why}"),
                });
            }
            return Ok(Err(why));
        }
        let sequence = route.base + era.config.sequence();
        let sent = self.submit(&route, Command::Config { channel: id.clone(), sequence, envelope });
        for _ in 0..self.random.u8(..4) {
            self.send_envelope(&route, true);
        }
        self.wait_for("liveness", "the update is answered", |world| world.is_acknowledged(sent).is_some())?;
        if self.is_acknowledged(sent) == Some(false) {
            // It may still be ordered, so he looks at the chain before he does anything else.
            return self.settle().map(Ok);
        }
        let has_come = |world: &mut Self| world.peers.get(id).is_some_and(|peer| peer.newest.era.number > era.number);
        self.wait_for("acknowledged", "the update is in the chain", has_come)?;
        self.count("moves");
        Ok(Ok(()))
    }

    fn draft(&self, Route { era, .. }: &Route, change: Change) -> anyhow::Result<Envelope> {
        let mut tree = era.config.bundle().tree().clone();
        let (leaves, comes) = match change {
            Change::Incarnation(to) => edit::set_incarnation(&mut tree, to).map(|()| (None, None))?,
            Change::Consenters { leaves, comes } => (leaves, comes),
        };
        let founder = |place: Place| self.blocks.get(&era.genesis)?.era.config.consenters().get(place).cloned();
        if let Some(it) = comes.and_then(founder) {
            let consenter = NewConsenter {
                id: Some(it.id),
                host: it.host,
                port: it.port,
                msp_id: it.msp_id,
                identity_pem: it.identity.map(|identity| identity.pem),
                client_tls_cert_pem: it.client_tls_cert.to_pem().into(),
                server_tls_cert_pem: it.server_tls_cert.to_pem().into(),
            };
            edit::add_consenter(&mut tree, &consenter)?;
        }
        if let Some(it) = leaves.and_then(founder) {
            edit::remove_consenter(&mut tree, &ConsenterSelector::Id(it.id))?;
        }
        Ok(Envelope::decode(UpdateDraft::new(era.config.bundle(), &tree)?.envelope())?)
    }

    /// Joins until the node answers. That it has the channel already is as good as a success.
    pub(super) fn join(&mut self, place: Place, block: &Rc<Block>) -> Result<Result<(), String>, Violation> {
        let (id, mut answer) = (block.era.channel(), None);
        self.note(|| format!("join {id} at {place} with block {}", block.tip.number));
        self.wait_for("liveness", "a node answers a join", |world| {
            let is_new = world.process(place).is_some_and(|process| process.life.may_join(id).is_ok());
            answer = match world.check_first_group(place, block) {
                Err(why) if is_new => Some(Err(Refusal::Failed(why))),
                _ => {
                    let had_ledger = world.nodes[place].disk.ledgers.contains_key(id);
                    world.tell(place, Input::Join { channel: id.clone(), had_ledger }, Some(block))
                }
            };
            answer.is_some()
        })?;
        Ok(if let Some(Err(Refusal::Failed(why))) = answer { Err(why) } else { Ok(()) })
    }

    pub(super) fn remove(&mut self, place: Place, id: &ChannelId) -> Done {
        self.wait_for("liveness", "a node answers a removal", |world| {
            world.tell(place, Input::Remove(id.clone()), None).is_some()
        })
    }

    fn genesis(&mut self, id: &ChannelId, incarnation: Option<NonZeroU32>) -> Result<Rc<Block>, Violation> {
        let block =
            genesis::one_of_many(id, self.next_number(), incarnation).and_then(Block::genesis).map_err(mishap)?;
        self.blocks.insert(block.tip.header_hash, Rc::clone(&block));
        Ok(block)
    }

    fn next_incarnation(&self, id: &ChannelId) -> NonZeroU32 {
        let now = self.peers.get(id).and_then(|peer| peer.newest.era.config.orderer_capabilities().incarnation());
        now.map_or(NonZeroU32::MIN, |now| now.saturating_add(1))
    }

    pub(super) fn in_some_order(&mut self) -> [Place; NODES] {
        let mut places = std::array::from_fn(|place| place);
        self.random.shuffle(&mut places);
        places
    }

    fn pause(&mut self) {
        let millis = if self.random.u8(..4) == 0 { self.random.u64(..15_000) } else { self.random.u64(..300) };
        self.run_until(Duration::from_millis(millis), |_| false);
    }
}

impl Drawer {
    fn removals(&self, id: &ChannelId) -> usize {
        self.removed.iter().filter(|last| last.era.channel() == id).count()
    }
}

/// The number with which a remedy goes on after these words.
fn number_after(words: &str, remedy: &str) -> Option<NonZeroU32> {
    remedy.split_once(words)?.1.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok()
}

fn refused(what: &str, why: &str) -> Violation {
    Violation { property: "remedy", what: format!("{what} is refused without a way out: {why}") }
}

fn mishap(error: impl Into<anyhow::Error>) -> Violation {
    Violation { property: "operator", what: format!("{:#}", error.into()) }
}

/// More than the groups that a world can have lost.
const ATTEMPTS: usize = 6;
