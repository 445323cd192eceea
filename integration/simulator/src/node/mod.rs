//! The state of a simulated node. Only its disks survive a restart.

pub(crate) mod application;
pub(crate) mod decision_budget;
pub(crate) mod describe;
pub(crate) mod disk;
pub(crate) mod ledger;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use mod_smart::allowance::Allowance;
use mod_smart::own_votes::OwnVotes;
use mod_smart::{Action, Event, Record, Replica, ReplicaId, Request, Sealed, Time};
use replica_host::checkpoint::CheckpointStore;
use replica_host::journal::{Journal, JournalReader};
use replica_host::replica::actions::{LastDecision, batches};
use replica_host::replica::disk_thread;
use replica_host::replica::disk_thread::commit_queue::CommitQueue;
use replica_host::replica::own_requests::OwnRequests;

use self::application::Application;
use self::disk::SimDisk;
use self::ledger::NodeLedger;
use super::actor::Actor;
use super::queue::{Frame, Life, Place, SharedBlock};

/// A node, running or not.
pub(crate) struct Node {
    pub me: ReplicaId,
    pub life: Life,
    /// In a box, because every step takes it out and puts it back.
    pub process: Option<Box<Process>>,
    pub is_paused: bool,
    /// What arrived during a pause.
    pub inbox: VecDeque<(Place, Frame)>,
    pub journal_disk: SimDisk,
    pub states_disk: SimDisk,
    pub ledger_disk: SimDisk,
    /// The blocks from number 1 on, as the last process knew them. The disk determines which of them survive.
    pub blocks: Vec<SharedBlock>,
    /// How many of them a sync has covered.
    pub blocks_synced: usize,
    pub actor: Option<Box<dyn Actor>>,
    /// The clients' requests that an adversary has seen lately.
    pub requests_seen: Vec<Sealed<Request>>,
    /// The start of an adversary's current rate window, and the frames sent in it.
    pub sent_lately: (Time, u32),
    /// How much longer a sync takes than usual.
    pub disk_delay: Duration,
    /// A checkpoint was damaged, and nothing else.
    pub is_state_damaged: bool,
    /// Its disk came back empty, and it has not been readmitted since.
    pub has_lost_disk: bool,
    /// The process dies when it has performed so many more actions.
    pub dies_in: Option<u32>,
    /// The others know of a vote that its journal does not hold.
    pub has_forgotten: bool,
    /// The record of its last early proposal, until that is durable.
    pub unsynced_proposal: Option<Record>,
}

/// The process of a node.
pub(crate) struct Process {
    pub replica: Replica,
    /// When it started: a replica's clock begins there.
    pub since: Time,
    pub journal: Journal,
    pub reader: JournalReader,
    pub store: CheckpointStore,
    pub application: Application,
    pub ledger: NodeLedger,
    pub votes: OwnVotes,
    /// What waits for the disk, and what the disk works on.
    pub waiting: CommitQueue<Vec<Action>>,
    pub last_decision: LastDecision,
    pub syncing: Option<Vec<Batch>>,
    /// What waits for the executor.
    pub executing: VecDeque<Action>,
    pub is_execution_planned: bool,
    /// Events that wait for the replica, its own messages among them.
    pub own: VecDeque<Event>,
    /// When the next wake is planned.
    pub wake_at: Option<Time>,
    pub timer_at: Option<Time>,
    /// The node's requests as a client of its own.
    pub own_requests: OwnRequests,
    /// How much of the decision log each other member may still get.
    pub allowances: BTreeMap<ReplicaId, Allowance>,
    pub is_saving: bool,
    pub has_truncated: bool,
}

pub(crate) type Batch = disk_thread::Batch<Vec<Action>>;

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// It is killed; its machine goes on, and nothing that was written is lost.
    Killed,
    /// The power fails: what was not synced may be lost.
    PowerLost,
}

impl Node {
    pub fn new(me: ReplicaId, actor: Option<Box<dyn Actor>>) -> Self {
        Self {
            me,
            life: 0,
            process: None,
            is_paused: false,
            inbox: VecDeque::new(),
            journal_disk: SimDisk::default(),
            states_disk: SimDisk::default(),
            ledger_disk: SimDisk::default(),
            blocks: Vec::new(),
            blocks_synced: 0,
            actor,
            requests_seen: Vec::new(),
            sent_lately: (Time(0), 0),
            disk_delay: Duration::ZERO,
            is_state_damaged: false,
            has_lost_disk: false,
            dies_in: None,
            has_forgotten: false,
            unsynced_proposal: None,
        }
    }

    /// Is it running and not paused?
    pub const fn is_up(&self) -> bool {
        self.process.is_some() && !self.is_paused
    }

    pub fn remember(&mut self, request: &Sealed<Request>) {
        if self.actor.is_some() {
            if self.requests_seen.len() >= 2 * super::actor::REQUESTS_SEEN_MAX {
                self.requests_seen.drain(..super::actor::REQUESTS_SEEN_MAX);
            }
            self.requests_seen.push(request.clone());
        }
    }

    /// The requests that an adversary is shown.
    pub fn seen(&self) -> &[Sealed<Request>] {
        &self.requests_seen[self.requests_seen.len().saturating_sub(super::actor::REQUESTS_SEEN_MAX)..]
    }
}

impl Process {
    /// Converts the world's time to the replica's.
    pub const fn clock(&self, now: Time) -> Time {
        Time(now.0 - self.since.0)
    }

    /// Whether the record of the readmission is not durable yet. A restart would find the replica silent.
    pub fn is_being_readmitted(&self) -> bool {
        let mut batches = self.waiting.iter().chain(self.syncing.iter().flatten());
        batches.any(|batch| batch.records.iter().any(|record| matches!(record, Record::Readmitted)))
    }

    /// When the replica wants to be woken.
    pub fn deadline(&self) -> Time {
        Time(self.replica.deadline().0.saturating_add(self.since.0))
    }

    /// Queues the actions of one step for the disk.
    pub fn enqueue(&mut self, actions: Vec<Action>) {
        batches(self.last_decision.defer(actions)).into_iter().for_each(|batch| self.waiting.push(batch));
    }
}
