//! The state of a running replica and of its host.

use std::collections::{BTreeMap, VecDeque};

use mod_smart::allowance::Allowance;
use mod_smart::checkpoint::Snapshot;
use mod_smart::{Action, Event, InstanceId, Replica, ReplicaId, Request, Sealed, Time};
use replica_host::checkpoint::CheckpointStore;
use replica_host::journal::Journal;
use replica_host::replica::actions::{Unacknowledged, batches};
use replica_host::replica::disk_thread::commit_queue::CommitQueue;
use replica_host::replica::own_requests::OwnRequests;
use service_protocol::checkpoints::dissent::{DivergenceTracker, Divergences};
use service_protocol::membership::Membership;

use crate::actor::Actor;
use crate::node::Batch;
use crate::queue::Place;

/// A running replica.
pub(in crate::service) struct Hosted {
    pub place: Place,
    pub me: ReplicaId,
    pub membership: Membership,
    pub replica: Replica,
    /// When it started: its clock begins there.
    pub since: Time,
    pub journal: Journal,
    pub store: CheckpointStore,
    pub own_requests: OwnRequests,
    pub actor: Option<Box<dyn Actor>>,
    pub dissent: DivergenceTracker,
    pub work: Work,
}

/// What a replica's host keeps in memory, and begins without.
#[derive(Default)]
pub(in crate::service) struct Work {
    pub events: VecDeque<Event>,
    /// What waits for the disk, and what the disk works on.
    pub waiting: CommitQueue<Vec<Action>>,
    pub syncing: Vec<Batch>,
    pub unacknowledged: Unacknowledged,
    pub allowances: BTreeMap<ReplicaId, Allowance>,
    pub is_saving: bool,
    /// The state for the checkpoint that is due.
    pub snapshot: Option<Snapshot>,
    /// The highest instance in which it has sent an ACCEPT.
    pub accepted: InstanceId,
    /// When it last delivered.
    pub progressed: Option<Time>,
    pub divergences: Divergences,
    pub wake_at: Option<Time>,
    pub reading_due: Time,
    pub retry_due: Time,
    pub no_op_after: InstanceId,
    /// The requests that an adversary has seen lately, and its rate window.
    pub seen: Vec<Sealed<Request>>,
    pub sent_lately: (Time, u32),
}

impl Hosted {
    pub fn enqueue(&mut self, actions: Vec<Action>) {
        batches(self.work.unacknowledged.defer(actions)).into_iter().for_each(|batch| self.work.waiting.push(batch));
    }

    /// Whether it votes, and would after a restart.
    pub fn is_voting(&self) -> bool {
        let mut records = self.work.waiting.iter().chain(&self.work.syncing).flat_map(|batch| &batch.records);
        !self.replica.is_silent() && !records.any(|record| matches!(record, mod_smart::Record::Readmitted))
    }

    pub const fn clock(&self, now: Time) -> Time {
        Time(now.0 - self.since.0)
    }
}
