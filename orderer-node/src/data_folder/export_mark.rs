//! The files which say that a node's channels have gone to Fabric's orderer: one in its data folder, one in the export.
//!
//! The file in the data folder has a line with the absolute path of each export. It only grows, because the chains may
//! go on in any of them. A third file, which a rehearsal leaves in the export, lets a start take the chains back.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use block_store::fabric_ledger::CHAINS;
use fabric_proto::ChannelId;
use replica_host::disk::{presence, private};

use super::store::JOINED;
use crate::data_folder::stock;
use crate::data_folder::stock::REHEARSAL;

/// The operation that is about to create the folder `joined` in an export, after which the export is a data folder like
/// any other.
#[derive(Clone, Copy)]
pub(crate) enum FirstUse<'a> {
    /// The node starts and takes Fabric's chains over. That is safe for the chains that `orderer rehearse` has
    /// approved.
    Start,
    /// `orderer restore` restores these channels. That is safe, because a consenter returns only beside a quorum of
    /// this service, which has Fabric's blocks.
    Restore(&'a [&'a ChannelId]),
    /// `orderer recover` runs. That is never safe, because it reads none of Fabric's blocks, and would sign others in
    /// their place.
    Recovery,
}

/// Refuses a data folder whose chains may have gone on elsewhere, and an export that waits for Fabric's orderer.
pub(crate) fn check_not_exported(data_dir: &Path) -> anyhow::Result<()> {
    ensure!(
        !exists(data_dir)?,
        "the channels were exported to {} for Fabric's orderer, so this data folder would fork them. To migrate again, use \
         the folder on which it has run (docs/return-to-fabric.md#migrate-again). If no orderer has run on any export, you \
         may move every export away and delete the file {}",
        targets(data_dir).unwrap_or_default().join(" and "),
        data_dir.join(EXPORTED).display()
    );
    // Refuse an export only while it has chains. Its marker file outlives a second migration, after which the operator
    // deletes the chains.
    let has_chains = [CHAINS, UNFINISHED].iter().any(|name| is_filled(&data_dir.join(name)));
    ensure!(
        !has_chains || !is_untaken_export(data_dir) || is_filled(&data_dir.join(INDEX)),
        "{} is an export on which Fabric's orderer has not run, and this program is not Fabric's: it would fork the \
         chains. Once the export is complete, start Fabric's program `orderer` with these settings, or else call the \
         return off (docs/return-to-fabric.md#call-the-return-off)",
        data_dir.display()
    );
    Ok(())
}

/// Refuses an export that holds a channel of Fabric's orderer which this use could fork. Fabric's program has the same
/// name and settings as ours, so a command alone does not show that a second migration is meant.
pub(crate) fn check_first_use(data_dir: &Path, first_use: FirstUse<'_>) -> anyhow::Result<()> {
    if !is_untaken_export(data_dir) {
        return Ok(());
    }
    let mut left = stock::channels(data_dir)?;
    let (if_ordered, hint) = match first_use {
        FirstUse::Start => {
            let passed = read(&passed_file(data_dir))?;
            left.retain(|id, _| passed.lines().all(|line| line != id.as_str()));
            (
                "run `orderer restore` with --join",
                ". Move a chain that cannot be mended out of the data folder, keep it, and rehearse again",
            )
        }
        FirstUse::Restore(restored) => {
            left.retain(|id, _| !restored.contains(&id));
            ("give the newest config block of each with --join, or move them out of the data folder and keep them", "")
        }
        FirstUse::Recovery => ("move them out of the data folder, keep them, and repeat this command", ""),
    };
    let places: Vec<_> = left.values().map(|found| found.path().display().to_string()).collect();
    ensure!(
        places.is_empty(),
        "Fabric's orderer has run on the export {}, and this program is not Fabric's: it could fork {}. Has this service \
         ordered those channels since Fabric's orderers stopped? Compare with `peer channel getinfo`. If so, \
         {if_ordered}. Only if not, start Fabric's program `orderer`, or migrate again: repeat `orderer rehearse` until \
         it has no line TO DO, and then start this node{hint} (docs/return-to-fabric.md#migrate-again)",
        data_dir.display(),
        places.join(" and ")
    );
    Ok(())
}

/// Records that a rehearsal has approved these channels, which lets a start take them over. Only an export needs that
/// record. It is not synced: a crash costs at most another rehearsal.
pub(crate) fn note_passed<'a>(data_dir: &Path, channels: impl Iterator<Item = &'a ChannelId>) -> anyhow::Result<()> {
    if !is_export(data_dir) {
        return Ok(());
    }
    let (file, names) = (passed_file(data_dir), channels.map(ChannelId::as_str).collect::<Vec<_>>());
    let written =
        private::create_folder(&data_dir.join(REHEARSAL)).and_then(|()| private::write(&file, names.join("\n")));
    written.with_context(|| format!("cannot write {}", file.display()))
}

/// Deletes the record of the channels that a rehearsal has approved. It holds only until the next rehearsal or takeover
/// begins.
pub(crate) fn forget_passed(data_dir: &Path) -> anyhow::Result<()> {
    let file = passed_file(data_dir);
    if is_export(data_dir) && presence::exists(&file)? {
        fs::remove_file(&file).with_context(|| format!("cannot delete {}", file.display()))?;
    }
    Ok(())
}

fn passed_file(data_dir: &Path) -> PathBuf {
    data_dir.join(REHEARSAL).join("passed")
}

/// Has an export begun in this folder?
pub(crate) fn is_export(dir: &Path) -> bool {
    presence::exists(&dir.join(MADE_BY_EXPORT)).unwrap_or(false)
}

/// Is `dir` an export that no node of this service has used? A used folder that has lost only `joined` must get the
/// remedy for that loss. A folder `ledger` alone shows no use, because it may be copied from a backup.
fn is_untaken_export(dir: &Path) -> bool {
    is_export(dir) && ![JOINED, "groups"].iter().any(|name| is_filled(&dir.join(name)))
}

/// Does this folder hold any data? An empty mounted volume does not. An unreadable folder counts as filled, because it
/// may be another user's.
fn is_filled(dir: &Path) -> bool {
    !presence::names(dir).is_ok_and(|names| names.iter().all(presence::is_foreign))
}

/// Has this data folder been exported? The file `exported` counts even if a crash has left it empty.
pub(crate) fn exists(data_dir: &Path) -> anyhow::Result<bool> {
    Ok(presence::exists(&data_dir.join(EXPORTED))?)
}

/// The folders of all exports, the oldest first.
pub(crate) fn targets(data_dir: &Path) -> anyhow::Result<Vec<String>> {
    Ok(read(&data_dir.join(EXPORTED))?.split('\n').filter(|line| !line.is_empty()).map(str::to_owned).collect())
}

/// The line for this export folder in the file `exported`: its absolute path. Refuses a path that one line of UTF-8
/// cannot hold.
pub(crate) fn line_for(to: &Path) -> anyhow::Result<String> {
    let to = std::path::absolute(to)?;
    let line = to.to_str().filter(|line| !line.contains('\n'));
    line.map(str::to_owned).context("its path has a line break, or is not UTF-8")
}

/// Records an export in the file `exported`. `line` comes from [`line_for`]. The file is appended to, so that a crash
/// costs no earlier line. The caller syncs the data folder.
pub(crate) fn add(data_dir: &Path, line: &str) -> anyhow::Result<()> {
    let mark = data_dir.join(EXPORTED);
    let earlier = read(&mark)?;
    let append = || {
        let mut file = private::options().create(true).append(true).open(&mark)?;
        if earlier.split('\n').all(|known| known != line) {
            // A crash or an editor may have left the last line without its line break.
            let end = if earlier.is_empty() || earlier.ends_with('\n') { "" } else { "\n" };
            file.write_all(format!("{end}{line}\n").as_bytes())?;
        }
        file.sync_all()
    };
    append().with_context(|| format!("cannot write {}", mark.display()))
}

fn read(mark: &Path) -> anyhow::Result<String> {
    if !presence::exists(mark)? {
        return Ok(String::new());
    }
    fs::read_to_string(mark).with_context(|| format!("cannot read {}", mark.display()))
}

const EXPORTED: &str = "exported";

/// Where an export has its chains until all are whole.
pub(crate) const UNFINISHED: &str = "chains.unfinished";

/// The file in an export which says that the chains there may be rewritten until an orderer has used them.
pub(crate) const MADE_BY_EXPORT: &str = "made-by-export";

/// The folder that Fabric's orderer creates at its first start, and which therefore shows that it has run.
pub(crate) const INDEX: &str = "index";

/// Refuses a data folder that was exported, or an export that is not ready to be migrated again. Call this before the
/// folder `joined` is made.
pub(crate) fn check_not_left_to_fabric(data_dir: &Path) -> anyhow::Result<()> {
    check_not_exported(data_dir)?;
    check_first_use(data_dir, FirstUse::Start)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_former_export_is_refused_only_while_it_holds_chains() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(MADE_BY_EXPORT), "").unwrap();
        check_not_exported(dir.path()).unwrap();
        for name in ["chains", "chains.unfinished"] {
            let chain = dir.path().join(name).join("channel");
            fs::create_dir_all(&chain).unwrap();
            let refusal = check_not_exported(dir.path()).unwrap_err().to_string();
            assert!(refusal.contains("is an export on which Fabric's orderer has not run"), "{refusal}");
            fs::remove_dir(chain).unwrap();
            check_not_exported(dir.path()).unwrap();
        }
    }
}
