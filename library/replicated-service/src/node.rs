//! One member of a replicated service.
//!
//! ```text
//! listener -> sessions -> replica of the newest membership -> execution thread -> sessions
//!                 `---------------- queries -------------------^
//! ```
//! The supervisor starts a replica for each membership that names this node, and retires the one before.

mod application;
mod census;
mod divergence;
mod exchange;
mod execution;
mod exports;
mod filling;
mod founding;
mod group;
mod inquiries;
mod listening;
mod offers;
mod peers;
mod polling;
mod questions;
mod session;
mod shared;
mod status;
mod store;
mod supervisor;

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use replica_host::journal::Durability;
use service_protocol::identity::{Caller, PublicKey};
use service_protocol::membership::Membership;
use service_protocol::service::Service;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::divergence::Halt;
pub(crate) use self::divergence::split_of;
use self::shared::{Probes, Shared};
pub use self::status::NodeStatus;
use self::supervisor::Running;
use crate::error::Error;
use crate::key::SecretKey;

/// What a node needs to start.
#[derive(Clone)]
#[must_use]
pub struct NodeConfig {
    membership: Membership,
    key: SecretKey,
    data_dir: PathBuf,
    listen: Option<SocketAddr>,
    durability: Durability,
    direct: Option<Arc<dyn Direct>>,
    drops_unconfirmed: bool,
    probes: Probes,
}

/// Answers the questions that a client [asks](crate::Client::ask) this member alone, without ordering.
///
/// The trait is for protocols in which one member works ahead and an ordered operation checks its answers later. A
/// handler must not change the replicated state.
pub trait Direct: Send + Sync + 'static {
    /// Answers a client that the membership admits. Many answers may be in progress, so this must not block.
    ///
    /// TLS has authenticated `client`. Any client may claim any `caller`, so trust `caller` only together with
    /// `client`.
    fn answer(&self, client: PublicKey, caller: Caller, question: Bytes) -> BoxFuture<'static, Bytes>;

    /// A connection of this client has ended, and with it the answers that were in progress. This must not block.
    fn on_disconnected(&self, _client: PublicKey, _caller: Caller) {}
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
    /// [`NodeStatus::trouble`] reports `stall` in preference to a lag, which a stall would explain. It reports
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

/// A running member. Dropping the value stops the node in the background.
#[must_use = "dropping a node stops it"]
pub struct Node {
    shared: Arc<Shared>,
    address: SocketAddr,
    /// Set when all of the node's tasks have ended, with the failure if there was one.
    ended: watch::Receiver<Option<Result<(), Halt>>>,
    running: DropGuard,
}

impl Node {
    /// Recovers from the data folder, and begins to serve. Must be called inside a tokio runtime.
    ///
    /// `service` must be in its initial state, which is the same at every member and every start. A node that lags or
    /// has lost its disk catches up in the background. This method waits for the others only if the node's
    /// [`Storage`](crate::Storage) is behind its stored state, because the storage was lost or copying it was cut
    /// short. While it copies the storage from the others, the node listens but may not vote.
    ///
    /// # Errors
    /// The address or the folder is in use, the folder belongs to another service or lacks a part, the service refuses
    /// its state, or the only member lacks it.
    pub async fn start(config: NodeConfig, service: impl Service) -> Result<Self, Error> {
        let (supervisor, address) = Running::start(config, service).await?;
        let (shared, stop, (end, ended)) = (supervisor.shared(), CancellationToken::new(), watch::channel(None));
        let running = stop.clone().drop_guard();
        tokio::spawn(async move { end.send_replace(Some(supervisor.run(&stop).await)) });
        Ok(Self { shared, address, ended, running })
    }

    /// The address at which the node listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// The newest membership that the node knows.
    #[must_use]
    pub fn membership(&self) -> Membership {
        self.shared.lineage.borrow().newest().clone()
    }

    /// Whether the node takes requests: it is a member, has the state, and has seen the group order.
    ///
    /// The result stays true when the group stops ordering. [`NodeStatus::trouble`] tells whether all is well.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.shared.status(self.membership().number()).is_serving
    }

    /// The node's health and progress at this moment.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        NodeStatus::of(&self.shared)
    }

    /// The id of the member that this node takes for the leader. `None` unless the node is a running member itself.
    #[must_use]
    pub fn leader(&self) -> Option<u32> {
        self.shared.group.borrow().as_ref()?.leader()
    }

    /// Waits until the node cannot go on, and returns why. The node has stopped by then, and can be started again.
    pub async fn failed(&self) -> Error {
        end_of(self.ended.clone()).await.err().unwrap_or_else(|| Error::node("the node has stopped"))
    }

    /// Whether the node has [failed](Self::failed) because a quorum has signed a state that differs from its own.
    #[must_use]
    pub fn has_diverged(&self) -> bool {
        matches!(*self.ended.borrow(), Some(Err(Halt::Diverged)))
    }

    /// Stops the node, and waits until it has released its address, its folder and the service.
    pub async fn stop(self) {
        let Self { shared, ended, running, .. } = self;
        drop((shared, running));
        drop(end_of(ended).await);
    }
}

async fn end_of(mut ended: watch::Receiver<Option<Result<(), Halt>>>) -> Result<(), Error> {
    let end = ended.wait_for(Option::is_some).await.ok().and_then(|end| end.clone());
    end.ok_or_else(|| Error::node("the node's runtime has ended"))?.map_err(|halt| halt.error())
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("address", &self.address).finish_non_exhaustive()
    }
}
