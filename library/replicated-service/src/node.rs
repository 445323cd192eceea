//! One member of a replicated service.
//!
//! ```text
//! listener -> sessions -> replica of the newest membership -> execution thread -> sessions
//!                 `---------------- queries -------------------^
//! ```
//! The supervisor starts a replica for each membership that names this node, and retires the one before.

mod application;
mod divergence;
mod exchange;
mod execution;
mod exports;
mod filling;
mod founding;
mod group;
mod health;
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
use std::sync::Arc;

use service_protocol::membership::Membership;
use service_protocol::service::Service;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::divergence::Halt;
pub(crate) use self::divergence::split_of;
use self::shared::Shared;
pub use self::status::NodeStatus;
use self::supervisor::Running;
use crate::error::Error;
use crate::node_config::NodeConfig;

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
