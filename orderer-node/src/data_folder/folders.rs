//! Refuses a node's start, or a command, if the node's folders do not [belong together](Folders), as when a volume is
//! not mounted. The check runs before anything is written.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use block_store::fabric_ledger::{CHAINS, chains, pending_joins};
use channel_life::life::{Folders, Journals, Missing};
use fabric_proto::ChannelId;
use replica_host::disk::presence;

use super::journal_folder;
use super::store::JOINED;
use crate::config::{JOURNAL_RECORD, fabrics_logs, group_folders, holds_journals, recorded_journal_dir};
use crate::data_folder::store::JoinStore;

/// Checks that no part of the node's data is missing. `fabrics_wal` is `Consensus.WALDir`, where Fabric's orderer may
/// have left write-ahead logs.
///
/// # Errors
/// The cause and the remedy.
pub(crate) fn check(data_dir: &Path, journal_dir: Option<&Path>, fabrics_wal: Option<&Path>) -> anyhow::Result<()> {
    let has_groups = !group_folders(&data_dir.join("groups"))?.is_empty();
    let (journals, place) = find_journals(data_dir, journal_dir)?;
    let has_joined = JoinStore::is_used(&data_dir.join(JOINED))?;
    let trace = if has_joined { None } else { trace_of_chains(data_dir, fabrics_wal)? };
    let (folders, data, place) = (
        Folders { has_joined, has_groups, journals, lacks_chains: trace.is_some() },
        data_dir.display(),
        place.display(),
    );
    match folders.missing() {
        None => Ok(()),
        Some(Missing::Groups) => bail!(
            "{place} holds journals, but the data folder {data} has no groups, so this node could fork its channels. \
             Mount the data folder's volume, or correct FileLedger.Location. Only if that folder is lost, run \
             {RESTORE} ({MANUAL})"
        ),
        Some(Missing::Journals) => bail!(
            "the journals of this node are in {place}, and it would start without them: set BFT.JournalDir to that \
             folder, and mount its volume. Only to give them up, as after a lost disk, delete {data}/{JOURNAL_RECORD} \
             ({MANUAL})"
        ),
        Some(Missing::Joined) => bail!(
            "the data folder {data} has groups, but `{JOINED}` is missing or empty, so this node could fork its \
             channels. Keep the whole data folder on one volume, and mount it. If `{JOINED}` is lost, run {RESTORE} \
             ({MANUAL})"
        ),
        Some(Missing::Chains) => bail!(
            "{}, so this node could fork its channels. Mount the volume with the blocks, or correct FileLedger.Location. \
             Only if those channels were removed, or a quorum of other nodes has them, move the link or the log away \
             ({MANUAL})",
            trace.unwrap_or_default()
        ),
    }
}

/// Checks the folders for a command that relies on what a stopped node has stored.
///
/// # Errors
/// The node would not start with these folders.
pub(crate) fn check_for_command(data_dir: &Path, journal_dir: Option<&Path>) -> anyhow::Result<()> {
    journal_folder::check_for_command(data_dir, journal_dir)?;
    check(data_dir, journal_dir, None).context(
        "a part of this node's data is missing (if it is lost, and too few nodes are left for a restore, move the \
         remains aside and recover)",
    )
}

/// Finds the journals and their folder. The path is empty if they are absent.
fn find_journals(data_dir: &Path, journal_dir: Option<&Path>) -> anyhow::Result<(Journals, PathBuf)> {
    if let Some(folder) = journal_dir
        && holds_journals(folder)?
    {
        return Ok((Journals::Configured, folder.to_owned()));
    }
    if let Some(folder) = recorded_journal_dir(data_dir)?
        && holds_journals(&folder).unwrap_or(true)
    {
        return Ok((Journals::LeftBehind, folder));
    }
    Ok((Journals::Absent, PathBuf::new()))
}

/// Describes a sign that the chains of Fabric's orderer are missing: a dangling link to them, or a write-ahead log with
/// no chain at all beside it. The registrar handles a single missing chain.
fn trace_of_chains(data_dir: &Path, fabrics_wal: Option<&Path>) -> anyhow::Result<Option<String>> {
    let folder = data_dir.join(CHAINS);
    let mut channels = presence::names(&folder)?;
    channels.retain(|name| ChannelId::new(name.as_str()).is_ok());
    let mut places = channels.iter().map(|name| folder.join(name)).chain([folder.clone()]);
    if let Some(link) = places.find(|place| fs::read_link(place).is_ok() && !presence::may_exist(place)) {
        return Ok(Some(format!("the link {} to blocks of Fabric's orderer leads nowhere", link.display())));
    }
    let Some((_, log)) = fabrics_wal.and_then(|wal| fabrics_logs(wal).pop_first()) else { return Ok(None) };
    let has_nothing = chains(data_dir)?.is_empty() && pending_joins(data_dir)?.is_empty();
    Ok(has_nothing.then(|| {
        format!("Fabric's orderer has left {}, but its blocks are not in {}", log.display(), folder.display())
    }))
}

const RESTORE: &str = "`orderer restore --set-aside` with `--from BACKUP`, or with `--join FILE` for the newest \
                       config block of each channel";

const MANUAL: &str = "docs/backup-and-recovery.md#a-volume-is-missing";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use replica_host::disk::DirDisk;

    use super::*;

    /// Leaves what a consenter with a journal folder of its own does.
    fn run(data: &Path, wal: &Path) {
        let group = "a".repeat(64);
        for folder in [data.join("groups").join(&group), wal.join(&group)] {
            fs::create_dir_all(folder).unwrap();
        }
        drop(DirDisk::open(data.join(JOINED)).unwrap());
        fs::write(wal.join(group).join("journal-000000.log"), "").unwrap();
    }

    #[test]
    fn journals_are_not_run_with_an_empty_data_folder() {
        let machine = tempfile::tempdir().unwrap();
        let [data, wal, empty] = ["data", "wal", "empty"].map(|name| machine.path().join(name));
        check(&data, Some(&wal), None).expect("the node is new");
        run(&data, &wal);
        check(&data, Some(&wal), None).unwrap();
        fs::create_dir_all(empty.join("groups/lost+found")).unwrap();
        let error = check(&empty, Some(&wal), None).unwrap_err().to_string();
        assert!(error.contains("has no groups") && error.contains("FileLedger.Location"), "{error}");
    }

    #[test]
    fn a_changed_setting_leaves_no_journals_behind() {
        let machine = tempfile::tempdir().unwrap();
        let [data, wal, other] = ["data", "wal", "other"].map(|name| machine.path().join(name));
        run(&data, &wal);
        journal_folder::pair(&data, Some(&wal)).unwrap();
        for setting in [None, Some(other.as_path())] {
            let error = check(&data, setting, None).unwrap_err().to_string();
            assert!(error.contains(&format!("are in {}", wal.display())), "{error}");
        }
        fs::rename(&wal, &other).unwrap();
        check(&data, Some(&other), None).expect("they were moved");
        check(&data, Some(&wal), None).expect("a lost disk is repaired by the group");
    }

    #[test]
    fn groups_are_not_run_without_the_notes_on_them() {
        let machine = tempfile::tempdir().unwrap();
        let [data, wal] = ["data", "wal"].map(|name| machine.path().join(name));
        run(&data, &wal);
        fs::remove_dir_all(data.join(JOINED)).unwrap();
        assert!(check(&data, None, None).unwrap_err().to_string().contains("`joined` is missing"));
    }

    #[test]
    fn an_empty_volume_does_not_pass_for_the_notes() {
        let machine = tempfile::tempdir().unwrap();
        let [data, wal] = ["data", "wal"].map(|name| machine.path().join(name));
        run(&data, &wal);
        check(&data, Some(&wal), None).expect("all channels were removed, by a release that kept no notes");
        fs::remove_dir_all(data.join(JOINED)).unwrap();
        fs::create_dir_all(data.join(JOINED).join("lost+found")).unwrap();
        fs::write(data.join(JOINED).join(".nfs0001"), "").unwrap();
        assert!(JoinStore::lock_if_used(&data).unwrap().is_none(), "a lock would be a file in it");
        assert!(check(&data, Some(&wal), None).unwrap_err().to_string().contains("missing or empty"));
    }

    #[test]
    fn a_first_start_needs_the_chains_of_which_fabric_has_left_a_trace() {
        let machine = tempfile::tempdir().unwrap();
        let [data, wal, volume] = ["data", "wal", "volume"].map(|name| machine.path().join(name));
        let refusal = |wal: Option<&Path>| check(&data, None, wal).unwrap_err().to_string();
        for folder in [data.join("chains/lost+found"), wal.join("ch"), wal.join("removed")] {
            fs::create_dir_all(folder).unwrap();
        }
        check(&data, None, Some(&wal)).expect("there is no log");
        for log in ["ch/1.wal", "removed/1.wal"] {
            fs::write(wal.join(log), "").unwrap();
        }
        assert!(refusal(Some(&wal)).contains("Fabric's orderer has left"));
        std::os::unix::fs::symlink(&volume, data.join("chains/ch")).unwrap();
        assert!(refusal(None).starts_with("the link"));
        fs::create_dir(&volume).unwrap();
        assert!(refusal(Some(&wal)).contains("Fabric's orderer has left"), "an empty folder is no chain");
        fs::write(volume.join("blockfile_000000"), "blocks").unwrap();
        check(&data, None, Some(&wal)).expect("one chain is enough for a start");

        fs::remove_dir_all(data.join(CHAINS)).unwrap();
        std::os::unix::fs::symlink(volume.join("absent"), data.join(CHAINS)).unwrap();
        assert_eq!(refusal(None).matches(data.to_str().unwrap()).count(), 1);
        drop(DirDisk::open(data.join(JOINED)).unwrap());
        check(&data, None, Some(&wal)).expect("after the takeover they may be deleted");
    }
}
