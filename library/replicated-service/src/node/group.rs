//! This node's replica in the group of one membership.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use mod_smart::replica::Founding;
use mod_smart::{Event, InstanceId, ReplicaId};
use replica_host::Faults;
use replica_host::checkpoint::CheckpointStore;
use replica_host::disk::DirDisk;
use replica_host::journal::Durability;
use replica_host::keys::{VoteBinding, VoteKey, VoteKeys};
use replica_host::mesh::{Mesh, MeshAcceptor, MeshHandle, MeshLimits, MeshSetup};
use replica_host::net::directory::Directory;
use replica_host::replica::misbehaviour::MisbehaviourCounts;
use replica_host::replica::observation::ProtocolMetrics;
use replica_host::replica::serving::DamageSeen;
use replica_host::replica::task::ReplicaStatus;
use replica_host::replica::{CHECKPOINTS, ReplicaBuilder, ReplicaSetup};
use replica_host::settings::handshake::HandshakeParameters;
use replica_host::work_pool::WorkPool;
use service_protocol::checkpoints::dissent::DivergenceTracker;
use service_protocol::folder::FolderId;
use service_protocol::membership::Membership;
use service_protocol::server::last_accepted;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::application::{Answers, Fault, Hosted, RequestValidator};
use super::divergence::{Backlog, Divergence, Halt, IgnoredReports, divergences, unconfirmed};
use super::execution::Execution;
use super::filling::CheckpointSaves;
use super::peers::Peers;
use super::store::{FoundingState, JOURNAL};
use crate::error::Error;
use crate::key::{SecretKey, contact};

/// What the replicas of a node share.
pub(super) struct Host {
    pub(super) key: SecretKey,
    pub(super) folder: FolderId,
    pub(super) execution: Arc<Execution>,
    pub(super) peers: Arc<Peers>,
    pub(super) client_pool: WorkPool,
    pub(super) member_pool: WorkPool,
    pub(super) meshes: MeshAcceptor,
    pub(super) durability: Durability,
    /// The membership whose unconfirmed checkpoints were dropped at this start.
    pub(super) rewound: Option<u64>,
}

/// The parts of a running replica that client sessions use.
pub(super) struct Group {
    pub(super) membership: Membership,
    pub(super) keyring: Arc<VoteKeys>,
    pub(super) inbox: mpsc::Sender<Event>,
    pub(super) status: watch::Receiver<ReplicaStatus>,
    pub(super) protocol: Arc<ProtocolMetrics>,
    /// Whether the group had made a decision before this start, even if the replica has lost that decision.
    pub(super) has_past: bool,
    accepted: Arc<AtomicU64>,
    /// The replica's checkpoint store. Weak, because the store locks its folder, which must be free once the replica
    /// has stopped.
    checkpoints: Weak<CheckpointStore>,
    /// The damage that the replica has found on its disk. Weak, because the value holds the journal's folder.
    damage: Weak<DamageSeen>,
    misbehaviour: Arc<MisbehaviourCounts>,
    divergence_tracker: Mutex<DivergenceTracker>,
}

impl Group {
    /// The id of the member that the replica takes for the leader.
    pub(super) fn leader(&self) -> Option<u32> {
        self.membership.members().get(self.status.borrow().leader.index()).map(|member| member.id)
    }

    pub(super) fn checkpoints(&self) -> Option<Arc<CheckpointStore>> {
        self.checkpoints.upgrade()
    }

    pub(super) fn unconfirmed_checkpoints(&self) -> u64 {
        self.checkpoints().map_or(0, |checkpoints| unconfirmed(&checkpoints, &self.membership))
    }

    /// Whether the replica has lost votes and cannot record that in its folder. See [`DamageSeen::write_fault`].
    pub(super) fn has_write_fault(&self) -> bool {
        self.damage.upgrade().is_some_and(|damage| damage.write_fault().is_some())
    }

    /// Whether a file of the replica's journal is damaged. See [`DamageSeen::journal_flaw`].
    pub(super) fn has_journal_flaw(&self) -> bool {
        self.damage.upgrade().is_some_and(|damage| damage.journal_flaw().is_some())
    }

    /// Whether more than `f` members have contradicted a quorum's checkpoint, which shows that the group has two
    /// histories.
    pub(super) fn has_two_histories(&self) -> bool {
        let mut divergence_tracker = self.divergence_tracker.lock().unwrap_or_else(PoisonError::into_inner);
        let stable = self.checkpoints().and_then(|checkpoints| checkpoints.stable_instance());
        divergence_tracker.has_two_histories(self.membership.view(), stable, &divergences(&self.misbehaviour))
    }

    /// The highest instance that the service must execute before it answers a query. See
    /// [`service_protocol::server::Server::query`].
    pub(super) fn accepted(&self) -> Option<InstanceId> {
        let ReplicaStatus { is_silent, delivered, .. } = *self.status.borrow();
        last_accepted(is_silent, delivered, InstanceId(self.accepted.load(Ordering::SeqCst)))
    }
}

/// A running replica.
pub(super) struct Replica {
    pub(super) group: Arc<Group>,
    dir: PathBuf,
    faults: mpsc::Receiver<Fault>,
    divergence: Divergence,
    links: Links,
}

/// The replica's links to the other members. Dropping them ends the replica's tasks.
struct Links(MeshHandle, MeshAcceptor);

impl Drop for Links {
    fn drop(&mut self) {
        self.1.close(self.0.group());
        self.0.close();
    }
}

impl Replica {
    /// Recovers the replica from `dir`. `founding` is the state with which the membership begins. It may be `None` if
    /// the service has moved on to a later membership.
    pub(super) async fn start(
        host: &Host,
        membership: &Membership,
        me: ReplicaId,
        dir: PathBuf,
        has_past: bool,
        founding: Option<FoundingState>,
    ) -> Result<Self, Error> {
        let (view, number, key) = (membership.view(), membership.number(), &host.key.0);
        let (group, vote_key) = (view.group(), Arc::new(VoteKey::derive(key)));
        let keyring = Arc::new(VoteKeys::of_ed25519(group, membership.members().iter().map(|it| it.key.0).collect()));
        let directory = Directory::fixed(membership.members().iter().map(|it| vec![contact(it)]).collect());
        let (mesh, events) = Mesh::start(MeshSetup {
            group,
            terms: HandshakeParameters::plain(group),
            me,
            identity: key.identity.clone(),
            binding: VoteBinding::sign(group, me, &vote_key, key),
            peers: view.replicas().filter(|other| *other != me).collect(),
            directory: Arc::new(directory.with_ids(membership.members().iter().map(|it| it.id).collect())),
            keyring: Arc::clone(&keyring),
            announcements: Arc::new(()),
            limits: MeshLimits::default(),
        })
        .map_err(Error::node)?;
        host.meshes.open(&mesh);
        let (links, (reporter, faults)) = (Links(mesh.clone(), host.meshes.clone()), Faults::channel());
        let setup = ReplicaSetup {
            me,
            view: view.clone(),
            limits: membership.limits(),
            dir: dir.clone(),
            journal_dir: dir.join(JOURNAL),
            durability: host.durability,
            vote_key,
            mesh: (mesh, events),
            validator: Arc::new(RequestValidator { membership: membership.clone(), keyring: Arc::clone(&keyring) }),
            clients: Arc::new(Answers { membership: number, peers: Arc::clone(&host.peers) }),
            client_pool: host.client_pool.clone(),
            member_pool: host.member_pool.clone(),
            faults: reporter,
        };
        let hosted = Hosted {
            membership: membership.clone(),
            me,
            key: host.key.clone(),
            folder: host.folder,
            execution: Arc::clone(&host.execution),
            accepted: Arc::default(),
            snapshot: None,
            saved: CheckpointSaves::default(),
            reading_due: Instant::now(),
        };
        let make = |checkpoint: Option<Vec<Bytes>>| {
            let mut hosted = hosted.clone();
            match (checkpoint, &founding) {
                (Some(pieces), _) => hosted.load(pieces, None)?,
                (None, Some(founding)) => hosted.go_on_from(founding.image()?, None),
                (None, None) => {}
            }
            Ok::<_, Fault>(hosted)
        };
        let known = if has_past { Founding::Past } else { Founding::Unknown };
        let handle = ReplicaBuilder::new(setup).founding(known).start_from_pieces(make).await.map_err(Error::node)?;
        let (checkpoints, misbehaviour) = (handle.checkpoints, handle.misbehaviour);
        hosted.saved.on_started(&checkpoints);
        let group = Arc::new(Group {
            membership: membership.clone(),
            keyring,
            inbox: handle.inbox,
            status: handle.status,
            protocol: handle.protocol,
            has_past,
            accepted: hosted.accepted,
            checkpoints: Arc::downgrade(&checkpoints),
            damage: Arc::downgrade(&handle.damage),
            misbehaviour: Arc::clone(&misbehaviour),
            divergence_tracker: Mutex::new(DivergenceTracker::new(checkpoints.stable_instance())),
        });
        let ignored = if host.rewound == Some(number) {
            IgnoredReports::Until(checkpoints.stable_instance())
        } else {
            IgnoredReports::Reports(0)
        };
        let divergence = Divergence {
            me,
            key: host.key.clone(),
            membership: membership.clone(),
            checkpoints,
            misbehaviour,
            ignored,
            backlog: Backlog::default(),
        };
        Ok(Self { group, dir, faults, divergence, links })
    }

    /// Waits until the replica cannot go on, and returns why.
    pub(super) async fn failed(&mut self) -> Halt {
        tokio::select! {
            fault = self.faults.recv() => {
                Halt::Failed(fault.map_or_else(|| Error::node("the replica has ended"), Error::node))
            }
            () = self.divergence.found() => Halt::Diverged,
        }
    }

    /// Ends the replica's tasks, and waits until they have released its folder.
    pub(super) async fn stop(self) {
        let Self { group, dir, divergence, links, .. } = self;
        drop((group, divergence, links));
        wait_until_released(&dir).await;
    }
}

/// Waits until a stopped replica has released its folder. The replica's tasks end one after the other, and only the
/// locks on their folders show when the last has ended.
pub(super) async fn wait_until_released(dir: &Path) {
    let is_held = |folder: &&str| dir.join(folder).exists() && DirDisk::open(dir.join(folder)).is_err();
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    while [JOURNAL, CHECKPOINTS].iter().any(is_held) && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
