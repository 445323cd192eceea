//! Removes other users' access to the files that earlier releases and Fabric's orderer have stored.

use std::path::Path;

use replica_host::disk::{presence, private};

use crate::config::{FabricFolders, holds_fabrics_log, holds_fabrics_snapshots, is_group_name};
use crate::data_folder::journal_folder;
use crate::data_folder::owned::is_owned;

/// Removes other users' access to the data folder of a node or a frontend. Files that an operator has added keep their
/// modes.
pub(crate) fn tighten_data(data_dir: &Path) {
    private::tighten(data_dir, |name| is_owned(name) || OTHER_NAMES.contains(&name) || name.starts_with("rolled-back"));
}

/// Removes other users' access to the folders of our journals and of Fabric's write-ahead logs and snapshots. A folder
/// that holds none of these is left alone, because it may belong to other software.
pub(super) fn tighten_consensus(journal_dir: Option<&Path>, fabric: &FabricFolders) {
    for folder in [journal_dir, fabric.wal.as_deref(), fabric.snapshots.as_deref()].into_iter().flatten() {
        let is_ours = |name: &str| {
            let path = folder.join(name);
            is_group_name(name)
                || name == journal_folder::ID
                || name.starts_with("set-aside-")
                || holds_fabrics_log(&path)
                || holds_fabrics_snapshots(&path)
        };
        if presence::names(folder).is_ok_and(|names| names.iter().any(|name| is_ours(name))) {
            private::tighten(folder, is_ours);
        }
    }
}

/// Further entries of a data folder that count as ours: those of a standalone frontend, those that `orderer export`
/// writes, and those of Fabric's sample settings.
const OTHER_NAMES: [&str; 7] =
    ["channels", "frontend", "former-groups", "made-by-export", "wal", "snapshots", "etcdraft"];
