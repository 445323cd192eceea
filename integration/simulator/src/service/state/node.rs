//! The state of a service's node: its disks and its process.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use mod_smart::{Decision, InstanceId, Manifest, Time};
use replica_host::checkpoint::CheckpointStore;
use service_protocol::executor::Image;
use service_protocol::folder::{Folder, FolderId};
use service_protocol::identity::{Caller, Peer, PublicKey};
use service_protocol::membership::Membership;
use service_protocol::message::Status;
use service_protocol::server::{Query, Server};
use service_protocol::succession::Lineage;
use service_protocol::supervisor::Supervisor;

use super::adversary::Adversary;
use crate::clocks::TODAY_US;
use crate::node::disk::SimDisk;
use crate::service::happening::{Link, Run};
use crate::service::map::Map;

/// A node, running or not.
pub(in crate::service) struct Node {
    /// The membership that its operator starts it with.
    pub given: Membership,
    pub disks: Disks,
    pub process: Option<Process>,
    pub adversary: Option<Adversary>,
    /// How far its clock is ahead, in microseconds.
    pub skew: u64,
    /// How much longer than usual its disk and its service take.
    pub slowness: Duration,
    /// Its replicas hear no others, while its sessions work.
    pub is_deaf: bool,
    /// The power fails after so many more steps.
    pub dies_in: Option<u32>,
    /// Its disk came back empty, and it has not made up for that yet.
    pub has_lost_disk: bool,
}

/// What survives a restart, by the numbers of the memberships.
#[derive(Default)]
pub(in crate::service) struct Disks {
    pub folder: Option<Folder>,
    pub lineage: Option<Bytes>,
    pub foundings: BTreeMap<u64, SimDisk>,
    /// The journal and the checkpoints.
    pub groups: BTreeMap<u64, [SimDisk; 2]>,
}

pub(in crate::service) struct Process {
    pub life: u64,
    pub server: Server<Map>,
    pub jobs: VecDeque<Job>,
    /// The state after a change, until the supervisor takes it.
    pub changed: Option<Image>,
    pub supervisor: Supervisor,
    pub folder: FolderId,
    /// What it tells others.
    pub lineage: Lineage,
    pub founding: Option<StoredFounding>,
    /// By the numbers of their memberships.
    pub replicas: BTreeMap<u64, Run>,
    pub download: Download,
    pub sessions: BTreeMap<Caller, Link>,
}

/// What a node has fetched of the founding state of its newest membership.
#[derive(Default)]
pub(in crate::service) struct Download {
    pub manifests: Vec<(PublicKey, Manifest)>,
    pub chunks: BTreeMap<u32, Bytes>,
}

/// A stored founding state.
pub(in crate::service) struct StoredFounding {
    pub membership: u64,
    pub manifest: Manifest,
    pub store: CheckpointStore,
}

/// The instance under which a founding state is stored.
pub(in crate::service) const FOUNDING_INSTANCE: InstanceId = InstanceId(1);

/// Work for the service's thread.
pub(in crate::service) enum Job {
    Deliver(u64, Decision),
    Query(Query, Option<InstanceId>),
    Reply(Peer, u64),
    Restore(Image),
    Recovered(u64),
}

impl Node {
    /// What its clock shows.
    pub const fn micros(&self, now: Time) -> u64 {
        TODAY_US + self.skew + now.0 / 1000
    }

    /// What it says that its clock shows.
    pub fn claimed_micros(&self, now: Time) -> u64 {
        self.micros(now).saturating_add_signed(self.adversary.as_ref().map_or(0, |adversary| adversary.clock_error))
    }
}

impl Process {
    pub fn status(&self, membership: u64) -> Status {
        self.lineage.status(membership, self.serving(), self.server.calls(), self.folder)
    }

    /// The replica of its newest membership.
    pub fn current(&self) -> Option<Run> {
        self.replicas.get(&self.lineage.newest().number()).copied()
    }

    pub fn serving(&self) -> Option<u64> {
        self.server.is_serving().then(|| self.server.membership().number())
    }

    pub fn founding_for(&self, membership: u64, peer: Peer) -> Option<&StoredFounding> {
        self.lineage.get(membership)?.replica_of(peer.client)?;
        self.founding.as_ref().filter(|founding| founding.membership == membership)
    }
}
