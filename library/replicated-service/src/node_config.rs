//! The settings with which a node starts.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use replica_host::journal::Durability;
use service_protocol::membership::Membership;

use crate::direct::Direct;
use crate::key::SecretKey;

/// What a node needs to start.
#[derive(Clone)]
#[must_use]
pub struct NodeConfig {
    pub(crate) membership: Membership,
    pub(crate) key: SecretKey,
    pub(crate) data_dir: PathBuf,
    pub(crate) listen: Option<SocketAddr>,
    pub(crate) durability: Durability,
    pub(crate) direct: Option<Arc<dyn Direct>>,
    pub(crate) drops_unconfirmed: bool,
    pub(crate) probes: Probes,
}

impl NodeConfig {
    /// The settings for the node with this key, which keeps its data in `data_dir`.
    ///
    /// The membership may be an outdated one: the node remembers later memberships, and learns of those that it has
    /// missed. A node whose key is not in the membership waits to be added, and needs [`Self::listen`].
    pub fn new(membership: Membership, key: SecretKey, data_dir: impl Into<PathBuf>) -> Self {
        let (data_dir, durability, probes) = (data_dir.into(), Durability::Full, Probes::default());
        Self { membership, key, data_dir, listen: None, durability, direct: None, drops_unconfirmed: false, probes }
    }

    /// Listens here, instead of at the address that the membership gives for this node.
    pub const fn listen(mut self, address: SocketAddr) -> Self {
        self.listen = Some(address);
        self
    }

    /// Lets clients ask this member directly.
    pub fn direct(mut self, handler: impl Direct) -> Self {
        self.direct = Some(Arc::new(handler));
        self
    }

    /// Adds health checks for faults that only the service knows of. While either returns a text, the node tells the
    /// other members that it does not keep up.
    ///
    /// [`NodeStatus::trouble`](crate::NodeStatus::trouble)
    /// reports `stall` in preference to a lag, which a stall would explain. It reports
    /// `trouble` only if the node itself is well. Neither function may block.
    pub fn service_troubles(
        mut self,
        stall: impl Fn() -> Option<&'static str> + Send + Sync + 'static,
        trouble: impl Fn() -> Option<&'static str> + Send + Sync + 'static,
    ) -> Self {
        self.probes = Probes { stall: Some(Arc::new(stall)), trouble: Some(Arc::new(trouble)) };
        self
    }

    /// Starts from the last checkpoint that a quorum has signed, and executes all operations since then again.
    ///
    /// Use this option to recover when no quorum has equal snapshots: repair the service, and start every member once
    /// with the option set.
    pub const fn drop_unconfirmed_checkpoints(mut self) -> Self {
        self.drops_unconfirmed = true;
        self
    }

    /// Turns off disk syncs, for measurements. After a loss of power the member counts as malicious.
    pub const fn without_sync(mut self) -> Self {
        self.durability = Durability::None;
        self
    }
}

impl fmt::Debug for NodeConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeConfig").field("key", &self.key).field("data_dir", &self.data_dir).finish_non_exhaustive()
    }
}

/// The service's own health checks: see [`NodeConfig::service_troubles`].
#[derive(Clone, Default)]
pub(crate) struct Probes {
    pub(crate) stall: Option<Probe>,
    pub(crate) trouble: Option<Probe>,
}

type Probe = Arc<dyn Fn() -> Option<&'static str> + Send + Sync>;
