//! Ends a start whose folders do not [belong together](Folders), before anything is written to them.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use channel_life::life::{Folders, Journals, Missing};
use replica_host::disk::presence;

use super::journal_folder;
use crate::channels::registrar::JOINED;
use crate::config::orderer_yaml::holds_journals;

/// # Errors
/// The cause and the remedy.
pub(super) fn check(data_dir: &Path, journal_dir: Option<&Path>) -> anyhow::Result<()> {
    let is_group = |name: &String| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let has_groups = names(&data_dir.join("groups"))?.iter().any(is_group);
    let (journals, place) = find_journals(data_dir, journal_dir)?;
    let has_joined = presence::exists(&data_dir.join(JOINED))?;
    let (folders, data, place) = (Folders { has_joined, has_groups, journals }, data_dir.display(), place.display());
    match folders.missing() {
        None => Ok(()),
        Some(Missing::Groups) => bail!(
            "{place} holds journals, but the data folder {data} has no groups, so this node could fork its channels. \
             Mount the data folder's volume, or correct FileLedger.Location. Only if that folder is lost, run \
             `orderer restore --set-aside` ({MANUAL})"
        ),
        Some(Missing::Journals) => bail!(
            "the journals of this node are in {place}, and it would start without them: set Consensus.WALDir to that \
             folder, and mount its volume. Only to give them up, as after a lost disk, delete {data}/{} ({MANUAL})",
            journal_folder::RECORD
        ),
        Some(Missing::Joined) => bail!(
            "the data folder {data} has groups, but no folder `{JOINED}`, so this node could fork its channels. Keep the \
             whole data folder on a volume, and mount it. If `{JOINED}` is lost, run `orderer restore --set-aside` ({MANUAL})"
        ),
    }
}

/// With their folder, which is empty if they are absent.
fn find_journals(data_dir: &Path, journal_dir: Option<&Path>) -> anyhow::Result<(Journals, PathBuf)> {
    if let Some(folder) = journal_dir
        && holds_journals(folder)?
    {
        return Ok((Journals::Configured, folder.to_owned()));
    }
    if let Some(folder) = journal_folder::recorded(data_dir)?
        && holds_journals(&folder).unwrap_or(true)
    {
        return Ok((Journals::LeftBehind, folder));
    }
    Ok((Journals::Absent, PathBuf::new()))
}

fn names(folder: &Path) -> anyhow::Result<Vec<String>> {
    let list = || -> std::io::Result<Vec<String>> {
        fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    };
    match list() {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(Vec::new()),
        listed => listed.with_context(|| format!("cannot read {}", folder.display())),
    }
}

const MANUAL: &str = "docs/backup-and-recovery.md#a-volume-is-missing";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Leaves what a consenter with a journal folder of its own does.
    fn run(data: &Path, wal: &Path) {
        let group = "a".repeat(64);
        for folder in [data.join("joined"), data.join("groups").join(&group), wal.join(&group)] {
            fs::create_dir_all(folder).unwrap();
        }
        fs::write(wal.join(group).join("journal-000000.log"), "").unwrap();
    }

    #[test]
    fn journals_are_not_run_with_an_empty_data_folder() {
        let machine = tempfile::tempdir().unwrap();
        let [data, wal, empty] = ["data", "wal", "empty"].map(|name| machine.path().join(name));
        check(&data, Some(&wal)).expect("the node is new");
        run(&data, &wal);
        check(&data, Some(&wal)).unwrap();
        fs::create_dir_all(empty.join("groups/lost+found")).unwrap();
        let error = check(&empty, Some(&wal)).unwrap_err().to_string();
        assert!(error.contains("has no groups") && error.contains("FileLedger.Location"), "{error}");
    }

    #[test]
    fn a_changed_setting_leaves_no_journals_behind() {
        let machine = tempfile::tempdir().unwrap();
        let [data, wal, other] = ["data", "wal", "other"].map(|name| machine.path().join(name));
        run(&data, &wal);
        journal_folder::pair(&data, Some(&wal)).unwrap();
        for setting in [None, Some(other.as_path())] {
            let error = check(&data, setting).unwrap_err().to_string();
            assert!(error.contains(&format!("are in {}", wal.display())), "{error}");
        }
        fs::rename(&wal, &other).unwrap();
        check(&data, Some(&other)).expect("they were moved");
        check(&data, Some(&wal)).expect("a lost disk is repaired by the group");
    }

    #[test]
    fn groups_are_not_run_without_the_notes_on_them() {
        let machine = tempfile::tempdir().unwrap();
        let [data, wal] = ["data", "wal"].map(|name| machine.path().join(name));
        run(&data, &wal);
        fs::remove_dir(data.join(JOINED)).unwrap();
        assert!(check(&data, None).unwrap_err().to_string().contains("no folder `joined`"));
    }
}
