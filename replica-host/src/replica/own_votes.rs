//! What a node does when its replica finds that it has forgotten votes ([`mod_smart::own_votes`]): it notes that on its disk, and ends.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use mod_smart::InstanceId;
use mod_smart::own_votes::{OwnVotes, Retreat};

use crate::fault::{Faults, HostFault};

/// What a replica says, looked through on its way to the journal.
#[derive(Debug)]
pub(crate) struct VoteGuard<F> {
    /// What it knows of.
    pub votes: OwnVotes,
    /// How it would leave.
    pub retreat: Retreat,
    /// Where a gap is noted,
    pub lost_votes: LostVotesMarker,
    /// and reported.
    pub faults: Faults<F>,
}

impl<F: From<HostFault>> VoteGuard<F> {
    /// Ends the node, so that it comes back like one that lost its disk, unless the group could not bear one more of those. Says whether it ends.
    pub(crate) fn end(&self, instance: InstanceId) -> bool {
        if !self.retreat.is_bearable() {
            tracing::error!(%instance, silent = self.retreat.silent(), "this replica has voted in an instance and does not know of it: its data folder is an older copy or runs twice. It goes on, because the group cannot bear one more silent member");
            return false;
        }
        if let Err(error) = self.lost_votes.note(instance) {
            tracing::error!(%error, "it cannot be noted that this replica has forgotten votes: set its journal aside by hand");
        }
        self.faults.report(HostFault::Forgotten(instance).into());
        true
    }
}

/// Where is noted that the journal of a group has forgotten something, until the replica has begun again without it.
#[derive(Clone, Debug)]
pub struct LostVotesMarker(PathBuf);

impl LostVotesMarker {
    /// Below the folder of a group.
    #[must_use]
    pub fn of(dir: &Path) -> Self {
        Self(dir.join("forgotten"))
    }

    /// Notes it durably.
    ///
    /// # Errors
    /// The disk fails.
    pub fn note(&self, instance: InstanceId) -> io::Result<()> {
        let mut file = File::create(&self.0)?;
        writeln!(file, "{instance}")?;
        file.sync_all()?;
        self.0.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
    }

    /// Was it noted?
    #[must_use]
    pub fn is_noted(&self) -> bool {
        self.0.exists()
    }

    /// The replica has begun again.
    ///
    /// # Errors
    /// The disk fails.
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
    use super::*;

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
    }
}
