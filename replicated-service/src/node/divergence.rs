//! Notices a service that is not deterministic, by the checkpoints that the members compare.

use std::sync::Arc;
use std::time::Duration;

use mod_smart::{InstanceId, MisbehaviourKind, ReplicaId};
use replica_host::checkpoint::CheckpointStore;
use replica_host::replica::misbehaviour::MisbehaviourCounts;

use crate::error::Error;

/// What a replica has found out about its checkpoints.
pub(super) struct Divergence {
    pub(super) me: ReplicaId,
    pub(super) checkpoint_interval: u64,
    pub(super) checkpoints: Arc<CheckpointStore>,
    pub(super) misbehaviour: Arc<MisbehaviourCounts>,
}

impl Divergence {
    /// Waits until a quorum has signed another state than this member's. It must then stop, or its wrong results would
    /// count as a liar's do.
    pub(super) async fn found(&self) -> Error {
        let (diverged, mut told) = (MisbehaviourKind::Diverged.to_string(), 0);
        while !self.misbehaviour.read().iter().any(|(replica, what, _)| *replica == self.me && *what == diverged) {
            let newest = self.checkpoints.instances().last().copied();
            let checkpoints = unconfirmed(newest, self.checkpoints.stable_instance(), self.checkpoint_interval);
            if checkpoints >= UNCONFIRMED_MAX.max(2 * told) {
                told = checkpoints;
                tracing::error!(checkpoints, "no quorum has equal snapshots, so the journal grows: {CAUSE}");
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        Error::node(format_args!(
            "this member's snapshot differs from the quorum's: {CAUSE}. Mend that, and empty its folder"
        ))
    }
}

/// How many checkpoints the member has taken since the last one that a quorum has signed.
fn unconfirmed(newest: Option<InstanceId>, stable: Option<InstanceId>, interval: u64) -> u64 {
    newest.unwrap_or_default().0.saturating_sub(stable.unwrap_or_default().0) / interval
}

const CAUSE: &str = "the service is not deterministic, or is not the same at all members";

/// A member that catches up passes a few checkpoints before it learns their certificates.
const UNCONFIRMED_MAX: u64 = 4;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
