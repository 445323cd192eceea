//! Ties a data folder to the folder of its journals, if that is another one.
//!
//! A volume that is not mounted looks like a lost disk. A replica would begin a new journal, and once the volume is
//! back it would continue the old one, which lacks its latest votes. So both folders hold the same random id, and a
//! node that has groups starts only if they agree.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use anyhow::{Context as _, bail};

/// Checks that the journals are those of the last start, and records their folder for the next.
///
/// # Errors
/// The journals were in another folder, or the disk fails.
pub(super) fn pair(data_dir: &Path, journal_dir: Option<&Path>) -> anyhow::Result<()> {
    let (record, groups) = (data_dir.join(RECORD), data_dir.join("groups"));
    let has_groups =
        if_exists(fs::read_dir(&groups), &groups)?.is_some_and(|all| all.flatten().any(|it| it.path().is_dir()));
    let found = journal_dir.map(|folder| read(&folder.join(ID))).transpose()?.flatten();
    let recorded = read(&record)?;
    if let Some((id, was)) = recorded.as_deref().map(|text| text.split_once('\n').unwrap_or((text, "")))
        && has_groups
        && found.as_deref() != Some(id)
    {
        bail!(
            "the journals of this node were in {was} at its last start, and {} is not that folder or has been emptied. \
             Mount the volume, or correct Consensus.WALDir. If the journals are lost for good, or you have moved them \
             there, delete {}. Never do that to use an older copy: the node could vote twice",
            journal_dir.unwrap_or(&groups).display(),
            record.display()
        );
    }
    let Some(folder) = journal_dir else { return if_exists(fs::remove_file(&record), &record).map(drop) };
    let id = match found.map_or_else(|| mark(folder), Ok) {
        Ok(id) => id,
        Err(error) if has_groups => return Err(error),
        // A node without channels needs no journal yet.
        Err(error) => {
            tracing::warn!("no channel can be joined until Consensus.WALDir can be written: {error:#}");
            return if_exists(fs::remove_file(&record), &record).map(drop);
        }
    };
    let text = format!("{id}\n{}", folder.display());
    // Nothing is written again, so that a node with a full disk still starts.
    if recorded.as_deref() == Some(text.trim()) { Ok(()) } else { write(data_dir, RECORD, &text) }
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
        fs::create_dir_all(folder)?;
        let mut file = File::create(&temporary)?;
        writeln!(file, "{text}")?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        File::open(folder)?.sync_all()
    };
    replace().with_context(|| format!("cannot write {}", path.display()))
}

/// In the folder of the journals: its id.
const ID: &str = "journals.id";
/// In the data folder: that id, then the folder's path for the operator.
const RECORD: &str = "journal-folder";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_groups_starts_only_with_the_journals_of_its_last_start() {
        let machine = tempfile::tempdir().unwrap();
        let [data, wal, away] = ["data", "wal", "away"].map(|name| machine.path().join(name));
        let refused = |folder: Option<&Path>| {
            let error = pair(&data, folder).unwrap_err().to_string();
            assert!(error.contains("at its last start") && error.contains("Mount the volume"), "{error}");
        };
        fs::create_dir_all(data.join("groups/a")).unwrap();
        pair(&data, Some(&wal)).unwrap();
        fs::rename(&wal, &away).unwrap();
        refused(Some(&wal));
        refused(None);
        pair(&data, Some(&away)).expect("the folder may be mounted elsewhere");

        fs::remove_file(data.join(RECORD)).unwrap();
        pair(&data, Some(&wal)).expect("the operator has declared the journals lost");
        refused(Some(&away));

        fs::remove_dir_all(data.join("groups/a")).unwrap();
        fs::remove_dir_all(&wal).unwrap();
        pair(&data, Some(&wal)).expect("a restored node has no groups");
        pair(&data, None).unwrap();
        assert!(!data.join(RECORD).exists());
    }

    #[test]
    fn a_folder_that_cannot_be_written_stops_only_a_node_with_groups() {
        let data = tempfile::tempdir().unwrap();
        let wal = data.path().join("file");
        fs::write(&wal, "").unwrap();
        pair(data.path(), Some(&wal)).unwrap();
        fs::create_dir_all(data.path().join("groups/a")).unwrap();
        assert!(pair(data.path(), Some(&wal)).unwrap_err().to_string().starts_with("cannot write"));
    }
}
