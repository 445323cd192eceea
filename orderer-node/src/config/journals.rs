//! Finds a node's journals (its write-ahead logs), and determines the folder in which they belong.
//!
//! Journals belong in `BFT.JournalDir` or the data folder. They never belong in `Consensus.WALDir`: Fabric's BFT
//! orderer survives the loss of that folder, so deployers leave it on a container's own disk. Releases up to 0.3.0 put
//! journals there, and a start moves those (`node/journal_move.rs`).

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fabric_proto::ChannelId;
use replica_host::disk::{DiskError, presence};
use replica_host::journal::exists_in;

use super::error::{ConfigError, SettingSource};
use super::keys::{JOURNAL_DIR, SNAP_DIR, WAL_DIR};
use super::model::{Config, FabricFolders, JournalMove};
use super::notice::Notice;
use super::resolve::DEFAULT_LEDGER;
use super::settings::Settings;

/// Sets `config.journal_dir` to the folder where the journals are at present, so that an operator's command finds them
/// even if no start has moved them out of `Consensus.WALDir` yet.
///
/// # Errors
/// There are journals in two places, so that it is impossible to tell which are the latest, or a folder cannot be
/// searched.
pub(super) fn locate(
    settings: &Settings,
    config: &mut Config,
    notices: &mut Vec<Notice>,
) -> Result<FabricFolders, ConfigError> {
    let (wal, snapshots) = (settings.file(WAL_DIR)?, settings.file(SNAP_DIR)?);
    let groups = config.data_dir.join("groups");
    let inside = || journals(&groups, "journal");
    let mut at_home = None;
    if let Some(dir) = &config.journal_dir {
        let wrong = |why: String| settings.wrong(JOURNAL_DIR, why);
        let (outside, inside) = (journals(dir, "").map_err(wrong)?, inside().map_err(wrong)?);
        if outside.is_empty() && !inside.is_empty() {
            notices.push(Notice::warning(format!(
                "{JOURNAL_DIR} is not used, because this node has journals in {}: to use it, stop the node and move \
                 each GROUP/journal to GROUP in it",
                groups.display()
            )));
            config.journal_dir = None;
        } else {
            check_one_place(&outside, &inside, &groups).map_err(wrong)?;
            at_home = Some(outside);
        }
    }
    let journal_move = match wal.clone().filter(|wal| may_hold_ours(settings, wal, config)) {
        Some(wal) => {
            let planned = at_home.map_or_else(inside, Ok).and_then(|at_home| plan_move(wal, &at_home, config));
            planned.map_err(|why| settings.wrong(WAL_DIR, why))?
        }
        None => None,
    };
    Ok(FabricFolders { wal, snapshots, journal_move })
}

/// Whether `wal`, the value of `Consensus.WALDir`, may hold this node's journals. No release used the `WALDir` of
/// Fabric's sample file together with a non-default data folder, so journals found there in that case are another
/// node's.
fn may_hold_ours(settings: &Settings, wal: &Path, config: &Config) -> bool {
    let is_left_from_the_sample = wal == Path::new(SAMPLE_WAL)
        && matches!(settings.origin(WAL_DIR), SettingSource::Line(..))
        && config.data_dir != Path::new(DEFAULT_LEDGER);
    !is_left_from_the_sample && !config.journal_dir.as_deref().is_some_and(|home| is_same_folder(home, wal))
}

fn plan_move(wal: PathBuf, at_home: &[PathBuf], config: &mut Config) -> Result<Option<JournalMove>, String> {
    let (left, groups) = (journals(&wal, "")?, config.data_dir.join("groups"));
    if left.is_empty() {
        return Ok(None);
    }
    let to = config.journal_dir.clone();
    match check_one_place(&left, at_home, &groups) {
        Ok(()) => config.journal_dir = Some(wal.clone()),
        // Journals are in both places while their move out of `WALDir` is unfinished. That is no conflict if the data
        // folder's file `journal-folder` still names `WALDir`.
        Err(_) if recorded(&config.data_dir).ok().flatten().is_some_and(|was| is_same_folder(&was, &wal)) => {}
        Err(why) => return Err(why),
    }
    // If `WALDir` is the data folder's subfolder `groups`, the journals need not be moved.
    Ok((!is_same_folder(&wal, &groups)).then_some(JournalMove { from: wal, to }))
}

/// Fails if there are journals in both places, unless one place only links to the other. The error text continues a
/// sentence that begins with a settings key.
fn check_one_place(these: &[PathBuf], others: &[PathBuf], groups: &Path) -> Result<(), String> {
    match (these.first(), others.iter().find(|journal| !these.contains(journal))) {
        (Some(one), Some(other)) => {
            Err(format!("holds journals, and so does another folder: {}", two_places(one, other, groups)))
        }
        _ => Ok(()),
    }
}

/// The error text for journals in two places, which explains the danger and the remedy.
pub(crate) fn two_places(one: &Path, other: &Path, groups: &Path) -> String {
    format!(
        "with the older of {} and {} this node could vote twice. Keep the journal with which it has voted last in each \
         group, all in one of the two places, and move the others aside. If it has been SILENT ever since it started \
         without its journals, keep those that it had before. If in doubt, and only at one node, move {} and all journals \
         aside: the node then returns as after a lost disk",
        one.display(),
        other.display(),
        groups.display()
    )
}

/// The journals' folder as recorded at the last start. `None` if the journals were in the data folder.
pub(crate) fn recorded(data_dir: &Path) -> anyhow::Result<Option<PathBuf>> {
    let file = data_dir.join(RECORD);
    match std::fs::read_to_string(&file) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        read => {
            let record = read.with_context(|| format!("cannot use {}", file.display()))?;
            Ok(record.trim().split_once('\n').map(|(_, folder)| PathBuf::from(folder)))
        }
    }
}

/// Do both paths lead to one folder, by links or mounts?
pub(crate) fn is_same_folder(one: &Path, other: &Path) -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
    one == other || identity(one).is_some_and(|found| Some(found) == identity(other))
}

/// Whether `folder` holds the journal of any group.
pub(crate) fn holds_journals(folder: &Path) -> anyhow::Result<bool> {
    Ok(!journals(folder, "").map_err(|why| anyhow::anyhow!("the folder of the journals {why}"))?.is_empty())
}

/// Lists the folders `folder/GROUP/below` that hold a journal, where `GROUP` is any group id. A folder that cannot be
/// listed is an error, since it may hold a journal.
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

/// The entries of `folder` whose names are group ids.
pub(crate) fn group_folders(folder: &Path) -> Result<Vec<PathBuf>, DiskError> {
    Ok(presence::names(folder)?.into_iter().filter(|name| is_group_name(name)).map(|name| folder.join(name)).collect())
}

pub(crate) fn is_group_name(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn unsearchable(folder: &Path, error: &std::io::Error) -> String {
    format!("is set, and {} cannot be searched for journals: {error}", folder.display())
}

/// Whether a channel's folder holds a write-ahead log of Fabric. Both etcdraft and SmartBFT write `CHANNEL/*.wal`.
pub(crate) fn holds_fabrics_log(channel: &Path) -> bool {
    entries(channel).any(|file| file.extension().is_some_and(|it| it == "wal"))
}

/// Whether a channel's folder holds snapshots of etcdraft, which writes `CHANNEL/*.snap`, each with a block.
pub(crate) fn holds_fabrics_snapshots(channel: &Path) -> bool {
    entries(channel).any(|file| file.extension().is_some_and(|it| it == "snap"))
}

/// The folder of each channel's write-ahead log that Fabric's orderer has left in `wal`.
pub(crate) fn fabrics_logs(wal: &Path) -> BTreeMap<ChannelId, PathBuf> {
    entries(wal)
        .filter(|log| holds_fabrics_log(log))
        .filter_map(|log| Some((ChannelId::new(log.file_name()?.to_str()?).ok()?, log)))
        .collect()
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The name of the file in the data folder that records where the journals were at the last start. Its two lines are
/// the id that marks their folder, and the folder's path.
pub(crate) const RECORD: &str = "journal-folder";

/// `Consensus.WALDir` in Fabric's sample file.
const SAMPLE_WAL: &str = "/var/hyperledger/production/orderer/etcdraft/wal";
