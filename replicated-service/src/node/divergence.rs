//! Notices a service that is not deterministic, by the checkpoints that the members compare.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest;
use bytes::Bytes;
use futures::future::join_all;
use mod_smart::{InstanceId, MisbehaviourKind, ReplicaId};
use replica_host::checkpoint::CheckpointStore;
use replica_host::replica::misbehaviour::MisbehaviourCounts;
use service_protocol::membership::{Member, Membership};

use super::exchange::Question;
use crate::error::Error;
use crate::key::SecretKey;
use crate::link::Link;

/// What a replica has found out about its checkpoints.
pub(super) struct Divergence {
    pub(super) me: ReplicaId,
    pub(super) key: SecretKey,
    pub(super) membership: Membership,
    pub(super) checkpoints: Arc<CheckpointStore>,
    pub(super) misbehaviour: Arc<MisbehaviourCounts>,
    pub(super) excused: Excused,
}

/// The replica also reports a state that differs from one that it has signed itself. After its checkpoints were
/// dropped, that is what the operator wants.
pub(super) enum Excused {
    Reports(u64),
    /// All, until it has reached a later checkpoint of a quorum than this one.
    Until(Option<InstanceId>),
}

impl Divergence {
    /// Waits until a quorum has signed another state than this member's. It must then stop, or its wrong results would
    /// count as a Byzantine member's do.
    pub(super) async fn found(&mut self) -> Error {
        let mut told = 0;
        while !self.has_diverged() {
            let checkpoints = unconfirmed(&self.checkpoints, &self.membership);
            if checkpoints >= UNCONFIRMED_MAX.max(2 * told) {
                told = checkpoints;
                let members = self.members_by_snapshot().await;
                tracing::error!(
                    checkpoints,
                    members,
                    "no quorum has equal snapshots, so the journal grows: {CAUSE}. {REMEDY}"
                );
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        Error::node(format_args!(
            "this member's snapshot differs from the quorum's: {CAUSE}. Mend that, and empty its folder, and its storage if it has one"
        ))
    }

    fn has_diverged(&mut self) -> bool {
        let diverged = MisbehaviourKind::Diverged.to_string();
        let own =
            self.misbehaviour.read().into_iter().filter(|(replica, what, _)| *replica == self.me && *what == diverged);
        let reports = own.map(|(.., count)| count).sum();
        let (stable, newest) = (self.checkpoints.stable_instance(), self.checkpoints.instances().last().copied());
        if matches!(self.excused, Excused::Until(before) if before < stable && stable <= newest) {
            self.excused = Excused::Reports(reports);
        }
        matches!(self.excused, Excused::Reports(excused) if reports > excused)
    }

    /// Which members say that they have equal checkpoints, as in `[1, 2] [3] unknown: [4]`.
    async fn members_by_snapshot(&self) -> String {
        // The others may not have saved the newest yet.
        let instance = self.checkpoints.instances().into_iter().nth_back(1).unwrap_or_default();
        let hash = async |member: &Member| {
            let mut link = Link::visit(member, &self.key).await.ok()?;
            Question::Checkpoint(instance).ask(&mut link).await.ok()?
        };
        let (members, mut camps) = (self.membership.members(), BTreeMap::<_, Vec<u32>>::new());
        for (member, hash) in members.iter().zip(join_all(members.iter().map(&hash)).await) {
            camps.entry(hash).or_default().push(member.id);
        }
        let unknown = camps.remove(&None).map(|ids| format!("unknown: {ids:?}"));
        let mut camps: Vec<_> = camps.into_values().collect();
        camps.sort_unstable();
        camps.iter().map(|ids| format!("{ids:?}")).chain(unknown).collect::<Vec<_>>().join(" ")
    }
}

/// A hash of the checkpoint after this instance, if that is kept. It blocks.
pub(super) fn hash_of(checkpoints: &CheckpointStore, instance: InstanceId) -> Option<Bytes> {
    let (mut hash, mut index) = (digest::Context::new(&digest::SHA256), 0);
    while let Some(chunk) = checkpoints.read_chunk(instance, index).ok()? {
        hash.update(&chunk);
        index += 1;
    }
    checkpoints.instances().contains(&instance).then(|| Bytes::copy_from_slice(hash.finish().as_ref()))
}

/// How many checkpoints the member has taken since the last one that a quorum has signed.
pub(super) fn unconfirmed(checkpoints: &CheckpointStore, membership: &Membership) -> u64 {
    let (newest, stable) = (checkpoints.instances().last().copied(), checkpoints.stable_instance());
    newest.unwrap_or_default().0.saturating_sub(stable.unwrap_or_default().0) / membership.limits().checkpoint_interval
}

const CAUSE: &str = "the service is not deterministic, or is not the same at all members";
const REMEDY: &str = "Mend that, and start every member once with `NodeConfig::drop_unconfirmed_checkpoints`";

/// A member that catches up passes a few checkpoints before it learns their certificates.
pub(super) const UNCONFIRMED_MAX: u64 = 4;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
