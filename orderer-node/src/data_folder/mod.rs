//! The files in a node's data folder, apart from ledgers and journals. A running node and the commands both read them.

pub(crate) mod export_mark;
pub(crate) mod folders;
pub(crate) mod join_block;
pub(crate) mod journal_folder;
pub(crate) mod overtaken;
pub(crate) mod owned;
pub(crate) mod stock;
pub(crate) mod store;
pub(crate) mod stored_settings;

use std::path::Path;

use anyhow::Context as _;

pub(crate) fn sync_dir(dir: &Path) -> anyhow::Result<()> {
    std::fs::File::open(dir).and_then(|it| it.sync_all()).with_context(|| format!("cannot sync {}", dir.display()))
}
