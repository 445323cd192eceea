//! Ties a data folder to the folder of its journals, if that is another one.
//!
//! A volume that is not mounted looks like a lost disk. The replica begins a new journal, and once the volume is
//! back it would continue the old one, which lacks its latest votes. So both folders hold the same random id, and a
//! node that has groups uses the journals that it finds only if the ids agree.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use replica_host::disk::{DirDisk, private};

use crate::config::{JOURNAL_RECORD as RECORD, group_folders, holds_journals, recorded_journal_dir as recorded};
use crate::error_text::describe;

/// Checks that the journals are those of the last start, and records their folder for the next.
///
/// # Errors
/// The folder holds other journals than those, or the disk fails.
pub(crate) fn pair(data_dir: &Path, journal_dir: Option<&Path>) -> anyhow::Result<()> {
    let (record, FolderIds { has_groups, found, recorded }) = (data_dir.join(RECORD), check(data_dir, journal_dir)?);
    let Some(folder) = journal_dir else { return if_exists(fs::remove_file(&record), &record).map(drop) };
    let id = match found.map_or_else(|| mark(folder), Ok) {
        Ok(id) => id,
        Err(error) if has_groups => return Err(error),
        // A node without groups needs no journal yet, so an unwritable folder is only a warning.
        Err(error) => {
            tracing::warn!("no channel can be joined until BFT.JournalDir can be written: {}", describe(&error));
            return if_exists(fs::remove_file(&record), &record).map(drop);
        }
    };
    let text = format!("{id}\n{}", folder.display());
    // Write the record only if it has changed, so that a node with a full disk still starts.
    if recorded.as_deref() == Some(text.trim()) { Ok(()) } else { write(data_dir, RECORD, &text) }
}

/// Checks the journals' folder for a command that reads the journals of a stopped node. Records nothing, because the
/// node does not run with what is there.
///
/// # Errors
/// The journals of the last start are in another folder, or this one holds others.
pub(crate) fn check_for_command(data_dir: &Path, journal_dir: Option<&Path>) -> anyhow::Result<()> {
    check_not_elsewhere(data_dir, journal_dir)?;
    check(data_dir, journal_dir).map(drop)
}

/// Fails if the node's journals are in another folder than `journal_dir`. A command that was run without the node's
/// settings would otherwise take intact journals for lost.
pub(crate) fn check_not_elsewhere(data_dir: &Path, journal_dir: Option<&Path>) -> anyhow::Result<()> {
    let remedy = "give this command the node's Consensus.WALDir and BFT.JournalDir. If the node was stopped while it \
                  moved its journals, start it first";
    check_named(data_dir, journal_dir, remedy)
}

/// Fails, with this `remedy`, if the node's last start recorded another folder than `journal_dir` and that folder holds
/// journals.
pub(crate) fn check_named(data_dir: &Path, journal_dir: Option<&Path>, remedy: &str) -> anyhow::Result<()> {
    let recorded = recorded(data_dir)?;
    let Some(was) = recorded.as_deref() else { return Ok(()) };
    let real = |dir| fs::canonicalize(dir).ok();
    ensure!(
        journal_dir.and_then(real).is_some_and(|dir| Some(dir) == real(was)) || !holds_journals(was)?,
        "the journals of this node are in {}: {remedy}",
        was.display()
    );
    Ok(())
}

/// Gives the journal folder `to` the id of `from`, so that the data folder accepts both while the journals move.
///
/// # Errors
/// `to` holds other journals, or the disk fails.
pub(crate) fn share_id(from: &Path, to: &Path) -> anyhow::Result<()> {
    let id = read(&from.join(ID))?.with_context(|| format!("{} has no {ID}", from.display()))?;
    if read(&to.join(ID))?.as_ref() == Some(&id) {
        return Ok(());
    }
    ensure!(!holds_journals(to)?, "{} holds other journals: move them aside, or correct BFT.JournalDir", to.display());
    write(to, ID, &id)
}

/// Deletes the id file of a folder that the journals have left.
pub(crate) fn unmark(folder: &Path) {
    // Ignore a failure: an id file without journals does no harm.
    drop(fs::remove_file(folder.join(ID)));
}

struct FolderIds {
    has_groups: bool,
    /// The id in the folder of the journals.
    found: Option<String>,
    recorded: Option<String>,
}

fn check(data_dir: &Path, journal_dir: Option<&Path>) -> anyhow::Result<FolderIds> {
    let (record, has_groups) = (data_dir.join(RECORD), !group_folders(&data_dir.join("groups"))?.is_empty());
    let found = journal_dir.map(|folder| read(&folder.join(ID))).transpose()?.flatten();
    let recorded = read(&record)?;
    if let Some((id, was)) = recorded.as_deref().map(|text| text.split_once('\n').unwrap_or((text, "")))
        && has_groups
        && found.as_deref() != Some(id)
        && let Some(folder) = journal_dir
        && holds_journals(folder)?
    {
        bail!(
            "the journals of this node were in {was} at its last start, and {} holds other journals. With older ones \
             the node could vote twice. If this is the wrong volume, mount the right one, or correct its setting. \
             Delete {} to go on with these journals if you have just moved them there, or if too many nodes started \
             without theirs and this one has been SILENT in all its groups since (docs/backup-and-recovery.md#recover-the-original-disks). \
             Otherwise move them aside: the node then returns as after a lost disk",
            folder.display(),
            record.display()
        );
    }
    Ok(FolderIds { has_groups, found, recorded })
}

/// Gives a folder a new id.
fn mark(folder: &Path) -> anyhow::Result<String> {
    let mut random = [0; 16];
    aws_lc_rs::rand::fill(&mut random).context("the system has no randomness")?;
    let id = hex::encode(random);
    write(folder, ID, &id).map(|()| id)
}

fn read(file: &Path) -> anyhow::Result<Option<String>> {
    Ok(if_exists(fs::read_to_string(file), file)?.map(|text| text.trim().to_owned()))
}

fn if_exists<T>(result: io::Result<T>, path: &Path) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        other => other.map(Some).with_context(|| format!("cannot use {}", path.display())),
    }
}

fn write(folder: &Path, name: &str, text: &str) -> anyhow::Result<()> {
    let (path, temporary) = (folder.join(name), folder.join(format!("{name}.new")));
    let replace = || {
        DirDisk::open_shared(folder).map_err(|error| error.source)?;
        let mut file = private::create(&temporary)?;
        writeln!(file, "{text}")?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        File::open(folder)?.sync_all()
    };
    replace().with_context(|| format!("cannot write {}", path.display()))
}

/// The file in the folder of the journals that holds the folder's id.
pub(crate) const ID: &str = "journals.id";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn write_journal(folder: &Path) {
        let group = folder.join("a".repeat(64));
        fs::create_dir_all(&group).unwrap();
        fs::write(group.join("journal-000000.log"), "").unwrap();
    }

    #[test]
    fn a_node_starts_without_journals_but_never_with_those_that_it_has_run_without() {
        let machine = tempfile::tempdir().unwrap();
        let [data, wal, away] = ["data", "wal", "away"].map(|name| machine.path().join(name));
        fs::create_dir_all(data.join("groups").join("a".repeat(64))).unwrap();
        pair(&data, Some(&wal)).unwrap();
        write_journal(&wal);
        fs::rename(&wal, &away).unwrap();
        pair(&data, Some(&away)).expect("the folder may be mounted elsewhere");

        pair(&data, Some(&wal)).expect("an empty folder is a lost disk, which the node repairs");
        write_journal(&wal);
        let error = pair(&data, Some(&away)).unwrap_err().to_string();
        assert!(error.contains("at its last start") && error.contains("holds other journals"), "{error}");
        pair(&data, Some(&wal)).expect("the new journals are still the right ones");

        fs::remove_file(data.join(RECORD)).unwrap();
        pair(&data, Some(&away)).expect("the operator has declared the journals moved");
        pair(&data, None).unwrap();
        assert!(!data.join(RECORD).exists());
    }

    #[test]
    fn a_folder_that_cannot_be_written_stops_only_a_node_with_groups() {
        let data = tempfile::tempdir().unwrap();
        let wal = data.path().join("file");
        fs::write(&wal, "").unwrap();
        fs::create_dir_all(data.path().join("groups/set-aside-1").join("a".repeat(64))).unwrap();
        pair(data.path(), Some(&wal)).unwrap();
        fs::create_dir_all(data.path().join("groups").join("a".repeat(64))).unwrap();
        assert!(pair(data.path(), Some(&wal)).unwrap_err().to_string().starts_with("cannot write"));
    }
}
