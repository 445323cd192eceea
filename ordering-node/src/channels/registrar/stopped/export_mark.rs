//! The files which say that a node's channels have gone to Fabric's orderer: one in its data folder, one in the export.
//!
//! The first has a line with the absolute path of each export. It only grows, because the chains may go on in any of them.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use block_store::fabric_ledger::CHAINS;
use replica_host::disk::presence;

use crate::channels::registrar::JOINED;

/// Refuses a data folder whose chains may have gone on elsewhere, and an export that waits for Fabric's orderer.
pub(in crate::channels::registrar) fn check_not_exported(data_dir: &Path) -> anyhow::Result<()> {
    ensure!(
        !exists(data_dir)?,
        "the channels were exported to {} for Fabric's orderer, so this data folder would fork them. To migrate again, use \
         the folder on which it has run (docs/return-to-fabric.md#migrate-again). If no orderer has run on any export, you \
         may move every export away and delete the file {}",
        targets(data_dir).unwrap_or_default().join(" and "),
        data_dir.join(EXPORTED).display()
    );
    // The mark outlives a second migration, after which the operator deletes the chains.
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

/// Has an export begun in this folder?
pub(in crate::channels::registrar) fn is_export(dir: &Path) -> bool {
    presence::exists(&dir.join(MADE_BY_EXPORT)).unwrap_or(false)
}

/// Is it an export that no node of this service has used? One that has lost only `joined` must get the remedy for that.
pub(in crate::channels::registrar) fn is_untaken_export(dir: &Path) -> bool {
    is_export(dir) && ![JOINED, "groups", "ledger"].iter().any(|name| is_filled(&dir.join(name)))
}

/// An empty volume shows no use. A folder that cannot be read may be another user's.
fn is_filled(dir: &Path) -> bool {
    !presence::names(dir).is_ok_and(|names| names.iter().all(presence::is_foreign))
}

/// A mark counts even if a crash has left it empty.
pub(in crate::channels::registrar) fn exists(data_dir: &Path) -> anyhow::Result<bool> {
    Ok(presence::exists(&data_dir.join(EXPORTED))?)
}

/// The folders of all exports, the oldest first.
pub(in crate::channels::registrar) fn targets(data_dir: &Path) -> anyhow::Result<Vec<String>> {
    Ok(read(data_dir)?.split('\n').filter(|line| !line.is_empty()).map(str::to_owned).collect())
}

/// How the mark names this folder. Refuses one that could not be found again by its line.
pub(in crate::channels::registrar) fn line_for(to: &Path) -> anyhow::Result<String> {
    let to = std::path::absolute(to)?;
    let line = to.to_str().filter(|line| !line.contains('\n'));
    line.map(str::to_owned).context("its path has a line break, or is not UTF-8")
}

/// Adds what [`line_for`] gave. It appends, so that a crash costs no earlier line. The caller syncs the data folder.
pub(in crate::channels::registrar) fn add(data_dir: &Path, line: &str) -> anyhow::Result<()> {
    let (mark, earlier) = (data_dir.join(EXPORTED), read(data_dir)?);
    let append = || {
        let mut file = File::options().create(true).append(true).open(&mark)?;
        if earlier.split('\n').all(|known| known != line) {
            // A crash or an editor may have left the last line open.
            let end = if earlier.is_empty() || earlier.ends_with('\n') { "" } else { "\n" };
            file.write_all(format!("{end}{line}\n").as_bytes())?;
        }
        file.sync_all()
    };
    append().with_context(|| format!("cannot write {}", mark.display()))
}

fn read(data_dir: &Path) -> anyhow::Result<String> {
    if !exists(data_dir)? {
        return Ok(String::new());
    }
    let mark = data_dir.join(EXPORTED);
    fs::read_to_string(&mark).with_context(|| format!("cannot read {}", mark.display()))
}

const EXPORTED: &str = "exported";

/// Where an export has its chains until all are whole.
pub(in crate::channels::registrar) const UNFINISHED: &str = "chains.unfinished";

/// In an export. It says that the chains there may be rewritten until an orderer has used them.
pub(in crate::channels::registrar) const MADE_BY_EXPORT: &str = "made-by-export";

/// Fabric's orderer makes it at its first start.
pub(in crate::channels::registrar) const INDEX: &str = "index";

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
