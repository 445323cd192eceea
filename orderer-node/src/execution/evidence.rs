//! Writes proofs that a member has signed two conflicting votes into the folder `evidence`
//! (docs/audit.md#evidence-of-misbehaviour).

use std::path::{Path, PathBuf};
use std::time::Duration;

use block_store::evidence::Evidence;
use block_store::group::OrderingGroup;
use mod_smart::certificate::VoteKind;
use replica_host::disk::{DirDisk, Disk as _, DiskError};
use replica_host::double_vote::{DOUBLE_VOTES_MAX, DoubleVote, Subject};
use tokio::sync::watch;

use crate::tasks::spawn_blocking;

/// Writes each double vote found in a group to a file, once. A failing disk delays only this task.
pub(crate) async fn keep(dir: PathBuf, group: OrderingGroup, mut found: watch::Receiver<Vec<DoubleVote>>) {
    for at in 0_usize.. {
        let Ok(double_vote) = found.wait_for(|found| found.len() > at).await.map(|found| found[at].clone()) else {
            return;
        };
        let (replica, subject) = (double_vote.binding.replica, double_vote.ballots[0].subject);
        let (culprit, id) = (group.name(replica), group.consenter(replica).map_or(0, |consenter| consenter.id));
        let prefix = format!("consenter-{id}-group-{}-", hex::encode(&group.id().0[..8]));
        let content = Evidence::new(&group, double_vote).encode();
        loop {
            let (dir, prefix, content) = (dir.clone(), prefix.clone(), content.clone());
            let Ok(written) = spawn_blocking(move || write(&dir, &prefix, subject, &content)).await else {
                return;
            };
            match written {
                Ok(Some(file)) => {
                    tracing::warn!(file = %file.display(), "{culprit} has voted twice, in the {subject}; the evidence is kept");
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::error!(%error, "{culprit} has voted twice, and the evidence cannot be written yet");
                    tokio::time::sleep(RETRY_AFTER).await;
                    continue;
                }
            }
            break;
        }
    }
}

/// Writes one evidence file and returns its path. `None` if the file exists from an earlier run, or there are already
/// [`DOUBLE_VOTES_MAX`] files with `prefix`, which stands for one consenter in one group.
fn write(dir: &Path, prefix: &str, subject: Subject, content: &[u8]) -> Result<Option<PathBuf>, DiskError> {
    let name = match subject {
        Subject::Round(VoteKind::Write, instance, epoch) => format!("write-{}-{}", instance.0, epoch.0),
        Subject::Round(VoteKind::Accept, instance, epoch) => format!("accept-{}-{}", instance.0, epoch.0),
        Subject::Checkpoint(instance) => format!("checkpoint-{}", instance.0),
    };
    // Open the evidence folder without locking it, because all groups share it. Each uses its own file name prefixes.
    let (disk, name) = (DirDisk::open_shared(dir)?, format!("{prefix}{name}.evidence"));
    let kept = disk.list()?;
    if kept.iter().filter(|kept| kept.starts_with(prefix)).count() >= DOUBLE_VOTES_MAX || kept.contains(&name) {
        return Ok(None);
    }
    disk.replace(&name, &format!(".{prefix}new"), content)?;
    Ok(Some(dir.join(name)))
}

/// The name of the folder for proofs of double votes. It lies outside the folder `groups`, because `orderer restore`
/// deletes that folder.
pub(crate) const FOLDER: &str = "evidence";

const RETRY_AFTER: Duration = Duration::from_secs(60);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs;

    use mod_smart::InstanceId;

    use super::*;

    #[test]
    fn no_file_is_replaced_and_each_culprit_has_a_bound_of_its_own() {
        let dir = tempfile::tempdir().unwrap();
        let write = |prefix: &str, instance: u64, content: &str| {
            write(dir.path(), prefix, Subject::Checkpoint(InstanceId(instance)), content.as_bytes()).unwrap()
        };
        let first = write("a-", 0, "first").unwrap();
        assert_eq!((write("a-", 0, "again"), fs::read_to_string(first).unwrap()), (None, "first".to_owned()));
        assert_eq!((1..20).filter_map(|instance| write("a-", instance, "more")).count(), DOUBLE_VOTES_MAX - 1);
        assert!(write("b-", 0, "another").is_some());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), DOUBLE_VOTES_MAX + 1);
    }
}
