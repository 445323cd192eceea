//! Keeps an operator's folders out of those that the node fills, renames or deletes.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, ensure};
use replica_host::disk::presence;

/// Refuses a folder within one of the node's own entries of the data folder. The data folder itself passes, and so does
/// any other name in it. Neither path need exist.
///
/// # Errors
/// `dir` lies in something of the node's, or is reached through it. The caller adds the remedy.
pub(crate) fn check_not_owned(dir: &Path, data_dir: &Path) -> anyhow::Result<()> {
    check_outside(dir, data_dir, &OWNED)
}

/// Like [`check_not_owned`], but refuses only the places that the node deletes. It is for an option of an earlier
/// release, which must go on working wherever it is safe.
pub(crate) fn check_not_deleted(dir: &Path, data_dir: &Path) -> anyhow::Result<()> {
    // Accept a path that cannot be resolved: a user may work in a folder without the right to walk there from the root.
    if resolve(&std::path::absolute(dir)?).is_err() {
        return Ok(());
    }
    check_outside(dir, data_dir, &DELETED)
}

/// Like [`check_not_owned`], for each data folder that the path leads through. It cannot see a node that has never
/// started, or whose folder is elsewhere and only links to or mounts this place.
pub(crate) fn check_not_owned_by_others(dir: &Path) -> anyhow::Result<()> {
    let passed = std::path::absolute(dir)?.ancestors().map(resolve).collect::<anyhow::Result<Vec<_>>>()?;
    let above: BTreeSet<&Path> = passed.iter().flat_map(|place| place.ancestors()).collect();
    for data_dir in above.into_iter().filter(|it| presence::may_exist(&it.join(MARK_OF_USE))) {
        check_not_owned(dir, data_dir)
            .with_context(|| format!("{} is the data folder of another node", data_dir.display()))?;
    }
    Ok(())
}

/// Do the node or its commands use this name in the data folder?
pub(crate) fn is_owned(name: &str) -> bool {
    OWNED.contains(&name)
}

fn check_outside(dir: &Path, data_dir: &Path, names: &[&str]) -> anyhow::Result<()> {
    let (absolute, data_dir) = (std::path::absolute(dir)?, std::path::absolute(data_dir)?);
    // Check every ancestor too: a path that leaves the node's folder again by a link would break when that folder goes.
    let passed = absolute.ancestors().map(resolve).collect::<anyhow::Result<Vec<_>>>()?;
    for owned in names.iter().map(|name| data_dir.join(name)) {
        ensure!(
            !resolve(&owned).is_ok_and(|owned| passed.iter().any(|place| place.starts_with(&owned))),
            "{} leads into {}, which belongs to the node and may be renamed or deleted",
            dir.display(),
            owned.display()
        );
    }
    Ok(())
}

/// An absolute path without links. Its end need not exist.
pub(crate) fn resolve(path: &Path) -> anyhow::Result<PathBuf> {
    let existing = path.ancestors().find(|it| presence::may_exist(it)).unwrap_or(path);
    let rest = path.strip_prefix(existing)?;
    ensure!(rest.components().all(|it| it != Component::ParentDir), "{} leads through no folder", path.display());
    Ok(existing.canonicalize().with_context(|| format!("cannot find {}", existing.display()))?.join(rest))
}

/// A node of any release leaves this file in its data folder, and Fabric's orderer does not.
const MARK_OF_USE: &str = "joined/lock";

/// The folders whose content the node deletes: a start empties `removed`, a restore deletes `restoring`, and a folder
/// in `ledger` goes with the channel of its name.
const DELETED: [&str; 3] = ["ledger", "removed", "restoring"];

/// The names in the data folder that the node or its commands use (docs/backup-and-recovery.md#the-data-folder).
const OWNED: [&str; 21] = [
    "archive",
    "chains",
    "chains.stale",
    "evidence",
    "exported",
    "groups",
    "index",
    "index.stale",
    "joined",
    "journal-folder",
    "ledger",
    "lock",
    "pendingops",
    "rehearsal",
    "release.toml",
    "removed",
    "restoring",
    "set-aside",
    "skipped",
    "status.path",
    "status.sock",
];
