//! The state that a node's supervisor shares with its client sessions.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use service_protocol::message::Status;
use service_protocol::succession::Lineage;
use tokio::sync::watch;

use super::group::{Group, Host};
use super::health::HealthReports;
use super::offers::Offers;
use super::store::StoredFounding;
use crate::direct::Direct;
use crate::node_config::Probes;

pub(super) struct Shared {
    pub(super) host: Host,
    pub(super) direct: Option<Arc<dyn Direct>>,
    pub(super) offers: Offers,
    pub(super) health_reports: HealthReports,
    pub(super) probes: Probes,
    /// The known memberships. Each is durable before it appears here, except a newer one with which the node was
    /// started.
    pub(super) lineage: watch::Sender<Lineage>,
    /// The replica of the newest membership, once it runs.
    pub(super) group: watch::Sender<Option<Arc<Group>>>,
    pub(super) founding: watch::Sender<Option<Arc<StoredFounding>>>,
}

impl Shared {
    /// This node's status for a client that uses `membership`.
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
