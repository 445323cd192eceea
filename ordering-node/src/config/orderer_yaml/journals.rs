//! Keeps journals apart from the write-ahead log that Fabric's orderer left, which operators delete.
//!
//! A journal holds the votes of a replica. So journals stay wherever they are, and only a node without any has a
//! choice.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use fabric_proto::ChannelId;
use replica_host::disk::{DiskError, presence};
use replica_host::journal::exists_in;

use super::keys::WAL_DIR;
use super::notice::Notice;

/// `Consensus.WALDir` in Fabric's sample file.
pub(super) const SAMPLE_WAL: &str = "/var/hyperledger/production/orderer/etcdraft/wal";

/// The folder for journals, given that `Consensus.WALDir` is `wal`; none if they are kept in the data folder.
///
/// # Errors
/// It cannot be told which journals are the latest. The text goes on a sentence that begins with the key.
pub(super) fn place(wal: PathBuf, data_dir: &Path, notices: &mut Vec<Notice>) -> Result<Option<PathBuf>, String> {
    let groups = data_dir.join("groups");
    let is_fabrics = wal == Path::new(SAMPLE_WAL) || !fabrics_logs(&wal).is_empty();
    let (outside, inside) = (journals(&wal, "")?, journals(&groups, "journal")?);
    let why_not = if let Some(one) = outside.first() {
        // A link from one place to the other is the same journal.
        if let Some(other) = inside.iter().find(|journal| !outside.contains(journal)) {
            return Err(format!(
                "holds journals ({}), and so does the data folder ({}). With an older one this node could vote twice. \
                 Keep the journal with which it has voted last in each group, all in one of the two places, and move \
                 the others aside. If it has been SILENT ever since it started without its journals, those are the \
                 older ones. If in doubt, and only at one node, move {} and all journals aside: the node then returns as \
                 after a lost disk",
                one.display(),
                other.display(),
                groups.display()
            ));
        }
        None
    } else if !inside.is_empty() {
        Some("where this node has them already; to use it, stop the node and move each GROUP/journal to GROUP in it")
    } else {
        // A disk of its own was meant for the journals.
        (is_fabrics && device(&wal) == device(data_dir)).then_some("apart from the write-ahead log of Fabric")
    };
    if let Some(why) = why_not {
        notices.push(Notice::information(format!(
            "{WAL_DIR} is not used: journals are kept in {}, {why}",
            groups.display()
        )));
        notices.push(Notice::information(format!(
            "releases before 0.2.0 look for journals in {WAL_DIR}: unset it before you go back to one"
        )));
        return Ok(None);
    }
    if is_fabrics {
        notices.push(Notice::warning(format!(
            "the journals of this node are in {}, the folder of Fabric's write-ahead log: never delete that folder, or \
             those in it with names of 64 digits",
            wal.display()
        )));
    }
    Ok(Some(wal))
}

/// Is there the journal of a group in this folder?
pub(crate) fn holds_journals(wal: &Path) -> anyhow::Result<bool> {
    Ok(!journals(wal, "").map_err(|why| anyhow::anyhow!("{WAL_DIR} {why}"))?.is_empty())
}

/// The folders `GROUP/below` in `folder` that hold a journal. What cannot be listed may hold one, so that is an error.
fn journals(folder: &Path, below: &str) -> Result<Vec<PathBuf>, String> {
    let mut found = Vec::new();
    for group in group_folders(folder).map_err(|error| unsearchable(folder, &error.source))? {
        let journal = group.join(below);
        if exists_in(&journal).map_err(|error| unsearchable(&journal, &error.source))? {
            found.push(journal.canonicalize().unwrap_or(journal));
        }
    }
    Ok(found)
}

/// What is named like a group in this folder.
pub(crate) fn group_folders(folder: &Path) -> Result<Vec<PathBuf>, DiskError> {
    let is_group = |name: &String| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    Ok(presence::names(folder)?.into_iter().filter(is_group).map(|name| folder.join(name)).collect())
}

fn unsearchable(folder: &Path, error: &std::io::Error) -> String {
    format!("is set, and {} cannot be searched for journals: {error}", folder.display())
}

/// Both etcdraft and SmartBFT write `CHANNEL/*.wal`.
pub(crate) fn holds_fabrics_log(channel: &Path) -> bool {
    entries(channel).any(|file| file.extension().is_some_and(|it| it == "wal"))
}

/// The folders of Fabric's write-ahead logs.
pub(crate) fn fabrics_logs(wal: &Path) -> BTreeMap<ChannelId, PathBuf> {
    entries(wal)
        .filter(|log| holds_fabrics_log(log))
        .filter_map(|log| Some((ChannelId::new(log.file_name()?.to_str()?).ok()?, log)))
        .collect()
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The device on which a folder is, or would be created.
fn device(folder: &Path) -> Option<u64> {
    folder.ancestors().find_map(|path| path.metadata().ok()).map(|metadata| metadata.dev())
}
