//! What the supervisor of a node makes known to its sessions.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use service_protocol::message::Status;
use service_protocol::succession::Lineage;
use tokio::sync::watch;

use super::Direct;
use super::census::Census;
use super::group::{Group, Host};
use super::offers::Offers;
use super::store::StoredFounding;

/// See [`NodeConfig::service_troubles`](super::NodeConfig::service_troubles).
#[derive(Clone, Default)]
pub(super) struct Probes {
    pub(super) stall: Option<Probe>,
    pub(super) trouble: Option<Probe>,
}

type Probe = Arc<dyn Fn() -> Option<&'static str> + Send + Sync>;

pub(super) struct Shared {
    pub(super) host: Host,
    pub(super) direct: Option<Arc<dyn Direct>>,
    pub(super) offers: Offers,
    pub(super) census: Census,
    pub(super) probes: Probes,
    /// Durable before it is shown here, apart from a newer membership with which the node was started.
    pub(super) lineage: watch::Sender<Lineage>,
    /// The replica of the newest membership, once it runs.
    pub(super) group: watch::Sender<Option<Arc<Group>>>,
    pub(super) founding: watch::Sender<Option<Arc<StoredFounding>>>,
}

impl Shared {
    /// What this node says to a client that goes by this membership.
    pub(super) fn status(&self, membership: u64) -> Status {
        let progress = &self.host.execution.progress;
        let serving = progress.serving();
        self.lineage.borrow().status(membership, serving, progress.calls.load(Ordering::Relaxed), self.host.folder)
    }

    /// The replica of this membership, if it is the newest and runs.
    pub(super) fn group(&self, membership: u64) -> Option<Arc<Group>> {
        self.group.borrow().clone().filter(|group| group.membership.number() == membership)
    }
}
