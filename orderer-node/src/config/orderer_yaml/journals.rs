//! Keeps journals apart from the write-ahead log that Fabric's orderer left, which operators delete.
//!
//! A journal holds the votes of a replica. So journals stay wherever they are, and only a node without any has a
//! choice.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::keys::WAL_DIR;
use super::notice::Notice;

/// `Consensus.WALDir` in Fabric's sample file.
pub(super) const SAMPLE_WAL: &str = "/var/hyperledger/production/orderer/etcdraft/wal";

/// The folder for journals, given that `Consensus.WALDir` is `wal`; none if they are kept in the data folder.
pub(super) fn place(wal: PathBuf, data_dir: &Path, notices: &mut Vec<Notice>) -> Option<PathBuf> {
    let groups = data_dir.join("groups");
    let is_fabrics = wal == Path::new(SAMPLE_WAL) || entries(&wal).any(|channel| holds_fabrics_log(&channel));
    let why_not = if holds_ours(&wal) {
        None
    } else if entries(&groups).any(|group| entries(&group.join("journal")).next().is_some()) {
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
        return None;
    }
    if is_fabrics {
        notices.push(Notice::warning(format!(
            "the journals of this node are in {}, the folder of Fabric's write-ahead log: never delete that folder, or \
             those in it with names of 64 digits",
            wal.display()
        )));
    }
    Some(wal)
}

/// Is there the journal of a group in this folder?
pub(super) fn holds_ours(wal: &Path) -> bool {
    let is_group = |name: &str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    entries(wal).any(|path| path.file_name().and_then(|name| name.to_str()).is_some_and(is_group))
}

/// Both etcdraft and SmartBFT write files that end so, in a folder for each channel.
fn holds_fabrics_log(channel: &Path) -> bool {
    entries(channel).any(|file| file.extension().is_some_and(|extension| extension == "wal"))
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The device on which a folder is, or would be created.
fn device(folder: &Path) -> Option<u64> {
    folder.ancestors().find_map(|path| path.metadata().ok()).map(|metadata| metadata.dev())
}
