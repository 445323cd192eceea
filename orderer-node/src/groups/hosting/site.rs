//! The part of a [`HostingSetup`] that a process needs whether or not it votes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use frontend_shim::links::router::Router;
use mod_smart::Limits;
use replica_host::mesh::MeshAcceptor;
use replica_host::settings::GroupSettings;
use replica_host::tls::identity::TlsIdentity;

use super::HostingSetup;

pub(crate) struct Site {
    pub mesh_identity: TlsIdentity,
    pub addresses: BTreeMap<String, String>,
    pub dir: PathBuf,
    pub journal_dir: Option<PathBuf>,
    pub limits: Limits,
    pub settings: GroupSettings,
    pub mesh_door: MeshAcceptor,
    pub router: Option<Arc<Router>>,
}

impl Site {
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
