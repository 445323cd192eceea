//! Stops a replica that finds votes of its own missing from its journal ([`mod_smart::own_votes`]).
//!
//! The finding is recorded on disk first, so that the next start does not use the journal.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use mod_smart::InstanceId;
use mod_smart::own_votes::{OwnVotes, VoterWithdrawal};

use crate::disk::{presence, private};
use crate::fault::{Faults, HostFault};
use crate::replica::serving::DamageSeen;

/// Checks a replica's actions, before they reach the journal, for proofs that hold a vote of this replica which it does
/// not remember.
#[derive(Debug)]
pub(crate) struct VoteGuard<F> {
    /// The votes that the replica knows it has cast.
    pub votes: OwnVotes,
    /// Decides whether the group still has a quorum if this replica stops voting.
    pub withdrawal: VoterWithdrawal,
    pub lost_votes: LostVotesMarker,
    pub damage: Arc<DamageSeen>,
    pub faults: Faults<F>,
}

impl<F: From<HostFault>> VoteGuard<F> {
    /// Handles the finding that this replica has forgotten its vote in `instance`. Reports a fault, so that the replica
    /// restarts as if it had lost its disk, unless the group cannot tolerate one more non-voting member. Returns
    /// whether the replica must stop.
    pub(crate) async fn end(&mut self, instance: InstanceId) -> bool {
        if !self.withdrawal.can_be_spared() {
            tracing::error!(%instance, silent = self.withdrawal.silent(), "this replica has voted in an instance and does not know of it: its data folder is an older copy or runs twice. It goes on, because the group cannot bear one more silent member");
            return false;
        }
        // Write the marker file for lost votes before reporting the fault. The fault restarts the process at once, and
        // without the marker the replica would vote again from the same incomplete journal.
        while let Err(error) = self.lost_votes.note(instance) {
            tracing::error!(%error, "it cannot be noted that this replica has forgotten votes, so it stays silent. If you restart it, set its journal aside first");
            self.damage.unwritten_marker.get_or_init(|| {
                format!(
                    "cannot write {}: {error}. It would note that this node has forgotten votes, so set the journal of \
                     that group aside before any restart",
                    self.lost_votes.0.display()
                )
            });
            tokio::time::sleep(RETRY_AFTER).await;
        }
        self.faults.report(HostFault::Forgotten(instance).into());
        true
    }
}

const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A file that marks a group's journal as lacking votes, until the replica has restarted without that journal.
#[derive(Clone, Debug)]
pub struct LostVotesMarker(PathBuf);

impl LostVotesMarker {
    /// The handle of the marker file in the group folder `dir`. Does not touch the disk.
    #[must_use]
    pub fn of(dir: &Path) -> Self {
        Self(dir.join("forgotten"))
    }

    /// Creates the marker durably, with the instance of the lost vote.
    pub fn note(&self, instance: InstanceId) -> io::Result<()> {
        let mut file = private::create(&self.0)?;
        writeln!(file, "{instance}")?;
        file.sync_all()?;
        self.0.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
    }

    /// Whether the marker exists. True if that cannot be determined.
    #[must_use]
    pub fn is_noted(&self) -> bool {
        self.find().unwrap_or(true)
    }

    pub(super) fn find(&self) -> io::Result<bool> {
        presence::exists(&self.0).map_err(io::Error::other)
    }

    /// Removes the marker, if there is one.
    pub fn clear(&self) -> io::Result<()> {
        match fs::remove_file(&self.0) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::{GroupId, ReplicaId, View};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_replica_that_has_forgotten_votes_restarts_only_once_that_is_noted() {
        let (dir, me) = (tempfile::tempdir().unwrap(), ReplicaId(0));
        let folder = dir.path().join("away");
        let damage = Arc::<DamageSeen>::default();
        let mut guard = VoteGuard::<HostFault> {
            votes: OwnVotes::new(me),
            withdrawal: VoterWithdrawal::new(me, View::flat(GroupId([0; 32]), 4).unwrap()),
            lost_votes: LostVotesMarker::of(&folder),
            damage: Arc::clone(&damage),
            faults: Faults::channel().0,
        };
        let mut ending = std::pin::pin!(guard.end(InstanceId(7)));
        assert!(timeout(10 * RETRY_AFTER, &mut ending).await.is_err());
        assert!(damage.write_fault().unwrap().contains("away/forgotten"));
        fs::create_dir(&folder).unwrap();
        assert!(timeout(2 * RETRY_AFTER, ending).await.unwrap() && LostVotesMarker::of(&folder).is_noted());
    }

    #[test]
    fn what_was_forgotten_stays_noted_until_it_is_cleared() {
        let dir = tempfile::tempdir().unwrap();
        let lost_votes = LostVotesMarker::of(dir.path());
        assert!(!lost_votes.is_noted());
        lost_votes.clear().unwrap();
        lost_votes.note(InstanceId(7)).unwrap();
        assert!(LostVotesMarker::of(dir.path()).is_noted());
        lost_votes.clear().unwrap();
        assert!(!lost_votes.is_noted());
        std::os::unix::fs::symlink(&lost_votes.0, &lost_votes.0).unwrap();
        assert!(lost_votes.is_noted(), "it cannot be looked for");
    }
}
