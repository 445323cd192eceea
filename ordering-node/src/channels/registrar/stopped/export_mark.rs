//! The file in a node's data folder which says that its channels have gone to Fabric's orderer, and where.
//!
//! It has a line with the absolute path of each export. It only grows, because the chains may go on in any of them.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use replica_host::disk::presence;

/// Refuses a data folder whose chains may have gone on elsewhere.
pub(in crate::channels::registrar) fn check_not_exported(data_dir: &Path) -> anyhow::Result<()> {
    ensure!(
        !exists(data_dir)?,
        "the channels were exported to {} for Fabric's orderer, so this data folder would fork them. To migrate again, use \
         the folder on which it has run (docs/return-to-fabric.md#migrate-again). If no orderer has run on any export, you \
         may move every export away and delete the file {}",
        targets(data_dir).unwrap_or_default().join(" and "),
        data_dir.join(EXPORTED).display()
    );
    Ok(())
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
