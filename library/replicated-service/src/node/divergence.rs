//! Notices a service that is not deterministic, by the checkpoints that the members compare.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use mod_smart::{InstanceId, MisbehaviourKind, ReplicaId};
use replica_host::checkpoint::CheckpointStore;
use replica_host::replica::misbehaviour::MisbehaviourCounts;
use service_protocol::checkpoints::dissent::Divergences;
use service_protocol::checkpoints::snapshot_groups::SnapshotGroups;
use service_protocol::membership::{Member, Membership};
use tokio::time::{Instant, timeout};

use super::exchange::Question;
use crate::error::Error;
use crate::key::SecretKey;
use crate::link::{Link, VISIT_TIMEOUT};

/// Why a node or a replica cannot go on. The public [`Error`] has no variant for a diverged state, because users match
/// that as [`Error::Node`].
#[derive(Clone, Debug)]
pub(super) enum Halt {
    Diverged,
    Failed(Error),
}

impl Halt {
    pub(super) fn error(&self) -> Error {
        match self {
            Self::Diverged => Error::node(format_args!(
                "this member's snapshot differs from the quorum's: {CAUSE}. Mend that. If a quorum of the others is \
                 healthy, empty its folder, and its storage if it has one. Move the content away, since it may be the \
                 last copy of some data"
            )),
            Self::Failed(error) => error.clone(),
        }
    }
}

/// Watches a replica's checkpoints for a state that differs from the quorum's.
pub(super) struct Divergence {
    pub(super) me: ReplicaId,
    pub(super) key: SecretKey,
    pub(super) membership: Membership,
    pub(super) checkpoints: Arc<CheckpointStore>,
    pub(super) misbehaviour: Arc<MisbehaviourCounts>,
    pub(super) ignored: IgnoredReports,
    /// Since when too many checkpoints have lacked a quorum's signatures. This is a field rather than a local of
    /// [`Self::found`], because each step of the node's supervisor cancels that future.
    pub(super) backlog: Backlog,
}

/// Which of the replica's reports of its own divergence are ignored. The replica also reports a state that differs from
/// one that it has signed itself. That difference is intended after an operator has dropped the unconfirmed checkpoints
/// to run a repaired service.
pub(super) enum IgnoredReports {
    Reports(u64),
    /// The replica's reports of its own divergence are ignored until the replica has reached a stable checkpoint later
    /// than this one.
    Until(Option<InstanceId>),
}

impl Divergence {
    /// Waits until a quorum has signed a state that differs from this member's. The member must then stop, or its wrong
    /// results would count like those of a Byzantine member.
    pub(super) async fn found(&mut self) {
        let mut told = 0;
        while !self.has_diverged() {
            let checkpoints = unconfirmed(&self.checkpoints, &self.membership);
            if self.backlog.has_lasted(checkpoints, Instant::now()) && checkpoints >= 2 * told {
                told = checkpoints;
                let groups = compare_snapshots(&self.membership, &self.key).await;
                let (members, lateness) = (groups.to_string(), if groups.is_split() { "" } else { LATENESS });
                tracing::error!(
                    checkpoints,
                    members,
                    "no quorum has equal snapshots, so the journal grows: {lateness}{CAUSE}. {REMEDY}"
                );
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    fn has_diverged(&mut self) -> bool {
        let reports = divergences(&self.misbehaviour).remove(&self.me).unwrap_or_default();
        let (stable, newest) = (self.checkpoints.stable_instance(), self.checkpoints.instances().last().copied());
        if matches!(self.ignored, IgnoredReports::Until(before) if before < stable && stable <= newest) {
            self.ignored = IgnoredReports::Reports(reports);
        }
        matches!(self.ignored, IgnoredReports::Reports(ignored) if reports > ignored)
    }
}

pub(super) fn divergences(misbehaviour: &MisbehaviourCounts) -> Divergences {
    let diverged = MisbehaviourKind::Diverged.to_string();
    let reports = misbehaviour.read().into_iter().filter(|(_, what, _)| *what == diverged);
    reports.map(|(replica, _, count)| (replica, count)).collect()
}

/// Since when too many checkpoints have lacked a quorum's signatures.
#[derive(Default)]
pub(super) struct Backlog {
    since: Option<Instant>,
}

impl Backlog {
    fn has_lasted(&mut self, checkpoints: u64, now: Instant) -> bool {
        self.since = (checkpoints >= UNCONFIRMED_MAX).then_some(self.since.unwrap_or(now));
        self.since.is_some_and(|since| now.duration_since(since) >= BACKLOG_TIME_MAX)
    }
}

/// The cause and the remedy, if the members' checkpoints show that no quorum has equal snapshots.
pub(crate) async fn split_of(membership: &Membership, key: &SecretKey) -> Option<String> {
    let groups = compare_snapshots(membership, key).await;
    groups.is_split().then(|| format!("no quorum has equal snapshots ({groups}): {CAUSE}. {REMEDY}"))
}

async fn compare_snapshots<'a>(membership: &'a Membership, key: &SecretKey) -> SnapshotGroups<'a> {
    let ask = async |member: &Member| {
        let asking = async { Question::Unconfirmed.ask(&mut Link::visit(member, key).await?).await };
        timeout(VISIT_TIMEOUT, asking).await.ok()?.ok()?
    };
    SnapshotGroups::of(membership, &join_all(membership.members().iter().map(&ask)).await)
}

/// How many checkpoints the member has taken since the last one that a quorum has signed.
pub(super) fn unconfirmed(checkpoints: &CheckpointStore, membership: &Membership) -> u64 {
    let (newest, stable) = (checkpoints.instances().last().copied(), checkpoints.stable_instance());
    newest.unwrap_or_default().0.saturating_sub(stable.unwrap_or_default().0) / membership.limits().checkpoint_interval
}

const CAUSE: &str = "the service is not deterministic, or is not the same at all members, or members have gone back to \
                     copies of their folders";
const LATENESS: &str = "start the members that are down, and raise the checkpoint interval if one needs longer to save a \
                        snapshot. Otherwise ";
const REMEDY: &str = "Mend that, and start every member once with `NodeConfig::drop_unconfirmed_checkpoints`. \
                      If the program does not offer that, or the members' storages differ, move the data of a trusted \
                      member to a new group";

/// How many checkpoints without a quorum's signatures count as trouble. A member that catches up passes a few
/// checkpoints before it learns their certificates.
pub(super) const UNCONFIRMED_MAX: u64 = 4;

/// How long too many unconfirmed checkpoints may last before an error is logged. A member that replays a long journal
/// passes many checkpoints before it learns a certificate.
const BACKLOG_TIME_MAX: Duration = Duration::from_secs(10);

const LOOK_INTERVAL: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::tests::assert_ends_in_time;

    #[test]
    fn unconfirmed_checkpoints_are_logged_only_after_ten_seconds_without_a_break() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        let mut has_lasted =
            |checkpoints, seconds| backlog.has_lasted(checkpoints, start + Duration::from_secs(seconds));
        assert!(!has_lasted(50, 0));
        assert!(!has_lasted(60, 9));
        assert!(!has_lasted(UNCONFIRMED_MAX - 1, 10));
        assert!(!has_lasted(UNCONFIRMED_MAX, 11));
        assert!(!has_lasted(UNCONFIRMED_MAX, 20));
        assert!(has_lasted(UNCONFIRMED_MAX, 21));
    }

    #[tokio::test]
    async fn a_member_cannot_draw_out_the_check_for_divergence() {
        assert_ends_in_time(async |membership: &Membership, key: &SecretKey| {
            split_of(membership, key).await;
        })
        .await;
    }
}
