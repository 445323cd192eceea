//! Finds and reads the block files that `channel verify` is given.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use fabric_proto::common::Block;
use prost::Message as _;

use crate::artifact::explained;
use crate::files;

/// Finds the block files among these files and folders, keyed by block number.
pub(super) fn by_number(paths: &[PathBuf]) -> anyhow::Result<BTreeMap<u64, PathBuf>> {
    let mut files = BTreeMap::new();
    for path in paths {
        let found = if path.is_dir() { block_files(path)? } else { vec![path.clone()] };
        for path in found {
            let block = read_block(&path)?;
            let number = block.header.with_context(|| format!("{}: a block without header", path.display()))?.number;
            if let Some(other) = files.insert(number, path.clone()) {
                bail!("block {number} is there twice: {} and {}", other.display(), path.display());
            }
        }
    }
    if files.is_empty() {
        bail!("there are no blocks (in folders, files ending in .block are taken)");
    }
    Ok(files)
}

fn block_files(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let path = entry.with_context(|| folder.display().to_string())?.path();
        if path.extension().is_some_and(|extension| extension == "block") {
            files.push(path);
        }
    }
    Ok(files)
}

pub(super) fn read_block(path: &Path) -> anyhow::Result<Block> {
    let bytes = files::read(path)?;
    fabric_channel::bounds::check_lists(&bytes)
        .with_context(|| format!("{}: no block of an orderer", path.display()))?;
    explained(Block::decode(bytes.clone()), &bytes).with_context(|| format!("{}: not a block", path.display()))
}
