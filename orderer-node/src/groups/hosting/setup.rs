//! The settings and shared resources with which groups are hosted.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use blockcutter::Verification;
use frontend_shim::admission::authentication::Authentication;
use frontend_shim::identity::signing::SigningIdentity;
use frontend_shim::links::router::Router;
use mod_smart::Limits;
use replica_host::journal::Durability;
use replica_host::mesh::MeshAcceptor;
use replica_host::settings::GroupSettings;
use replica_host::tls::identity::TlsIdentity;
use replica_host::work_pool::WorkPool;

use crate::fault::Faults;

/// What every group of this process works with.
#[derive(Debug)]
pub struct HostingSetup {
    /// The identity that signs this node's blocks.
    pub identity: Arc<SigningIdentity>,
    /// The TLS identity that this node presents when it connects to other nodes.
    pub mesh_identity: TlsIdentity,
    /// Overrides of the addresses that the channels' configurations give for nodes.
    pub addresses: BTreeMap<String, String>,
    /// Journals and checkpoints are stored in folders below this one. The folder `evidence` is beside it.
    pub dir: PathBuf,
    /// If set, journals are stored below this folder instead.
    pub journal_dir: Option<PathBuf>,
    /// Whether journals wait for the disk.
    pub durability: Durability,
    /// Whether this node verifies clients' signatures itself, or trusts the frontends to have done so.
    pub verification: Verification,
    /// Whether frontends with expired certificates may read.
    pub authentication: Authentication,
    /// Limits of the protocol.
    pub limits: Limits,
    /// The shared settings for channels that name none.
    pub settings: GroupSettings,
    /// The thread pool that verifies clients' requests.
    pub verify: WorkPool,
    /// The thread pool that verifies the other members' messages.
    pub hear: WorkPool,
    /// The thread pool that signs blocks.
    pub sign: WorkPool,
    /// Accepts the links of other nodes, and passes each to its group.
    pub mesh_door: MeshAcceptor,
    /// Where the envelopes of clients are sent; none if this node serves no clients.
    pub router: Option<Arc<Router>>,
    /// Receives the faults that a group's tasks cannot handle.
    pub faults: Faults,
}

/// The part of a [`HostingSetup`] that a process needs whether or not it votes.
pub(crate) struct CommonSetup {
    pub mesh_identity: TlsIdentity,
    pub addresses: BTreeMap<String, String>,
    pub dir: PathBuf,
    pub journal_dir: Option<PathBuf>,
    pub limits: Limits,
    pub settings: GroupSettings,
    pub mesh_door: MeshAcceptor,
    pub router: Option<Arc<Router>>,
}

impl CommonSetup {
    pub fn of(setup: &HostingSetup) -> Self {
        Self {
            mesh_identity: setup.mesh_identity.clone(),
            addresses: setup.addresses.clone(),
            dir: setup.dir.clone(),
            journal_dir: setup.journal_dir.clone(),
            limits: setup.limits.clone(),
            settings: setup.settings.clone(),
            mesh_door: setup.mesh_door.clone(),
            router: setup.router.clone(),
        }
    }
}
