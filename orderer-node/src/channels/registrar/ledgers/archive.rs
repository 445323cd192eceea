//! Writes blocks to a folder, one file each, in the form that `channel verify` reads.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use block_store::consenter_history::last_config;
use block_store::ledger::{Ledger, StoredBlock};
use fabric_proto::common::Block;
use prost::Message as _;

/// Writes every block below `end` that the ledger has, and syncs them. Blocks that the folder has already stay. Returns
/// the arguments with which `channel verify` checks the new ones. Blocks the thread.
pub(super) fn write(ledger: &Ledger, end: u64, dir: &Path) -> anyhow::Result<String> {
    let first = ledger.first();
    let existing = dir.ancestors().position(Path::exists).unwrap_or_default();
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let mut unsynced = Vec::new();
    for number in ledger.kept().into_iter().chain(first..end) {
        let block = ledger.read(number)?.with_context(|| format!("block {number} has been pruned meanwhile"))?;
        let path = file_of(dir, number);
        write_block(&block, &path).with_context(|| format!("cannot write {}", path.display()))?;
        unsynced.push(path);
        if unsynced.len() == SYNCED_AT_ONCE {
            unsynced.drain(..).try_for_each(|path| sync(&path))?;
        }
    }
    unsynced.iter().map(PathBuf::as_path).chain(dir.ancestors().take(existing + 1)).try_for_each(sync)?;

    let verify = |config: u64| format!("{} --genesis {}", dir.display(), file_of(dir, config).display());
    let Some(trusted) = first.checked_sub(1) else { return Ok(verify(0)) };
    let hash = ledger.read(trusted)?.context("the ledger has been pruned meanwhile")?.header.hash();
    Ok(format!("{} --from-trusted {trusted}:{}", verify(last_config(ledger, trusted)?), hex::encode(hash)))
}

/// Adds the statement of a pruning below block `first`.
pub(super) fn write_statement(statement: &[u8], first: u64, dir: &Path) -> anyhow::Result<()> {
    let path = dir.join(format!("pruned-{first}.json"));
    fs::write(&path, statement).with_context(|| format!("cannot write {}", path.display()))?;
    sync(&path).and_then(|()| sync(dir))
}

/// Replaces a file that a crash has left incomplete, but never another block.
fn write_block(block: &StoredBlock, path: &Path) -> anyhow::Result<()> {
    let encoded = block.encoded();
    match fs::read(path) {
        Ok(found) if found == encoded => return Ok(()),
        Ok(found) => {
            let header = Block::decode(&found[..]).ok().and_then(|found| found.header);
            anyhow::ensure!(header.is_none_or(|header| header == block.header), "it holds a block of another chain");
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(error.into()),
    }
    Ok(fs::write(path, encoded)?)
}

fn sync(path: &Path) -> anyhow::Result<()> {
    File::open(path).and_then(|file| file.sync_all()).with_context(|| format!("cannot sync {}", path.display()))
}

fn file_of(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number}.block"))
}

/// Files that are written before the first of them is synced, so that one commit of the file system covers many.
const SYNCED_AT_ONCE: usize = 256;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::channels::catch_up::tests::world::World;

    #[test]
    fn an_archive_is_completed_and_mended_and_never_mixed_with_another_chain() {
        let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
        let (ledger, dir) = (world.ledger(), folder.path().join("new/archive"));
        world.grow(&ledger, 9, 9);
        assert!(write(&ledger, 4, &dir).unwrap().ends_with("archive/0.block"));
        fs::write(file_of(&dir, 3), &ledger.read(3).unwrap().unwrap().encoded()[..500]).unwrap();
        ledger.prune(4, b"").unwrap();
        assert!(write(&ledger, 8, &dir).unwrap().contains("0.block --from-trusted 3:"));
        let (truth, error) = (fs::read(file_of(&dir, 3)).unwrap(), write(&World::new().ledger(), 1, &dir).unwrap_err());
        assert_eq!(truth, ledger.read(3).unwrap().unwrap().encoded());
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 8);
        assert!(format!("{error:#}").ends_with("0.block: it holds a block of another chain"), "{error:#}");
    }
}
