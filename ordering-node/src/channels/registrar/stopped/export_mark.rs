//! The file in a node's data folder which says that its channels have gone to Fabric's orderer, and where.

use std::fs;
use std::path::Path;

use anyhow::ensure;
use replica_host::disk::presence;

/// Refuses a data folder whose chains may have gone on elsewhere.
pub(in crate::channels::registrar) fn check_not_exported(data_dir: &Path) -> anyhow::Result<()> {
    let note = data_dir.join(EXPORTED);
    ensure!(
        !presence::exists(&note)?,
        "the channels were exported to {} for Fabric's orderer, so this data folder would fork them. To migrate again, use \
         that folder (docs/return-to-fabric.md#migrate-again). If no orderer has run on any export, you may move the export \
         away and delete the file {}",
        fs::read_to_string(&note).unwrap_or_default().trim(),
        note.display()
    );
    Ok(())
}

pub(in crate::channels::registrar) const EXPORTED: &str = "exported";
