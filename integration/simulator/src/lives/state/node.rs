//! What a node's disk holds, and what its process remembers.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use blockcutter::update_rule::Signers;
use channel_life::following::Turns;
use channel_life::life::{Life, Why};
use channel_life::notes::{Left, Mark, Notes};
use channel_life::resubmission::Destinations;
use channel_life::serving::ServingMonitor;
use fabric_proto::ChannelId;
use frontend_client::late_start::LateStart;
use mod_smart::{GroupId, Time};

use super::memory::{BacklogEntry, Hosted, Role};
use crate::lives::chain::{Block, Era, Ledger};
use crate::queue::Place;
use crate::store::Store;

#[derive(Default)]
pub(in crate::lives) struct Node {
    pub disk: Disk,
    pub process: Option<Process>,
    /// It crashes after so many more steps.
    pub fuse: Option<u32>,
    /// After so many more steps that need the disk one fails, and the process lives on.
    pub refusal_after: Option<u32>,
    /// The nodes that its frontend cannot reach.
    pub cut_off_from: Vec<Place>,
    /// The nodes that its operator has told it not to wait for in a takeover.
    pub takes_over_without: Vec<Place>,
    /// Is the disk of a frontend full?
    pub is_full: bool,
}

#[derive(Clone, Default)]
pub(in crate::lives) struct Disk {
    pub joined: BTreeMap<ChannelId, Rc<Block>>,
    pub removing: BTreeSet<ChannelId>,
    pub left: BTreeMap<ChannelId, Left>,
    pub notes: Notes,
    pub fenced: BTreeSet<GroupId>,
    /// The blocks that it has signed in recoveries, by their predecessors.
    pub signed: BTreeMap<[u8; 32], [u8; 32]>,
    pub marks: BTreeMap<ChannelId, Mark>,
    /// What Fabric's orderer has left; none where its files are damaged.
    pub old_chains: BTreeMap<ChannelId, Option<Rc<Block>>>,
    pub ledgers: BTreeMap<ChannelId, Ledger>,
    /// The last ledger that was set aside under each name.
    pub set_aside: BTreeMap<ChannelId, Ledger>,
    pub groups: BTreeMap<GroupId, Folder>,
}

pub(in crate::lives) struct Process {
    pub number: u64,
    pub life: Life,
    pub roles: BTreeMap<ChannelId, Role>,
    pub groups: BTreeMap<GroupId, Hosted>,
    /// The former groups that it may have to rejoin.
    pub remembered: BTreeMap<GroupId, Rc<Era>>,
    pub monitors: BTreeMap<ChannelId, ServingMonitor>,
    pub signers: Arc<Signers>,
    pub is_gathering: bool,
    pub followers: BTreeMap<ChannelId, Follower>,
    pub destinations: Destinations<()>,
    pub fast_forwards: BTreeMap<ChannelId, Search>,
}

/// The folder of a group. The application's state is in the history of the world.
#[derive(Clone, Default)]
pub(in crate::lives) struct Folder {
    pub store: Store,
    /// The backlog at the last checkpoint.
    pub spool: Vec<BacklogEntry>,
    pub has_decided: bool,
}

impl Disk {
    /// What the manual has the operator copy.
    pub fn backup(&self) -> Self {
        Self { groups: BTreeMap::new(), old_chains: BTreeMap::new(), ..self.clone() }
    }
}

#[derive(Clone)]
pub(in crate::lives) struct Follower {
    pub join: Rc<Block>,
    pub turns: Turns,
    pub next: u64,
    pub why: Why,
    /// Has it yet to report that a group has continued the chain of Fabric's orderers?
    pub is_taking_over: bool,
    /// The beginning of the present turn, or of the next one.
    pub turn_at: Time,
    pub block_at: Time,
}

/// The search of a ledger that waits for one block.
pub(in crate::lives) struct Search {
    pub next: u64,
    pub rules: LateStart,
    pub due: Time,
}
