//! Prepares the ledger of a channel that the settings name in `BFT.Channels`.
//!
//! The settings may name a different block at each start, so the block is compared with the ledger every time.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use block_store::ledger::{Ledger, LedgerError};
use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use prost::Message as _;
use replica_host::disk::{DirDisk, Disk as _, DiskError};

use super::repair::repair;
use super::setup::Setup;
use crate::config::Config;
use crate::data_folder::store::JoinStore;

/// The folder of the frontend's ledgers.
pub(super) fn ledgers_dir(config: &Config) -> PathBuf {
    config.data_dir.join("channels")
}

/// The folder for the frontend's other state. A node uses neither this folder nor [`ledgers_dir`].
pub(super) fn own_dir(config: &Config) -> PathBuf {
    config.data_dir.join("frontend")
}

/// Checks the configured join `block` against the channel's ledger, and repairs the ledger. Returns the block to join
/// with. If the ledger already has blocks but has yet to reach that block, also returns the height at which pulling
/// began.
pub(super) async fn prepare(setup: &Setup, id: &ChannelId, block: &Bytes) -> anyhow::Result<(Bytes, Option<u64>)> {
    let config = &setup.config;
    let _lock = lock(config, id)?;
    let dir = ledgers_dir(config).join(id.as_str());
    let failed = |source| {
        if matches!(source, LedgerError::Fork { .. }) {
            tracing::error!(
                "channel {id}: the block in BFT.Channels is not of the chain in {}. Name the right block; if the channel \
                 was made anew, move that folder away",
                dir.display()
            );
        }
        anyhow::Error::new(source).context(format!("channel {id}"))
    };
    let number = Block::decode(block.clone())?.header.unwrap_or_default().number;
    let ledger = Ledger::open_mending(&dir).map_err(failed)?;
    let noted = note_onboarding(&own_dir(config).join("onboarding"), id, number, ledger.height());
    let own_height = noted.with_context(|| format!("channel {id}: {}", dir.display()))?;
    if number == 0 || number < ledger.height() {
        // Compare the join block with the ledger by appending it. Appending a stored block again succeeds if it is
        // identical, and reports a fork otherwise.
        ledger.append(number, block.clone()).map_err(failed)?;
    }
    if number == 0 && ledger.lost().first().is_some_and(|run| run.start == 0) {
        ledger.mend(std::slice::from_ref(block)).map_err(failed)?;
    }
    repair(id, &ledger, setup).await;
    // Prefer the stored copy of the block, because copies may differ in their metadata.
    Ok((ledger.read(number).ok().flatten().map_or_else(|| block.clone(), |stored| stored.encoded()), own_height))
}

/// Locks the frontend's folder. The ledger's own lock would not detect a frontend that runs in this data folder with
/// other channels.
fn lock(config: &Config, id: &ChannelId) -> anyhow::Result<Option<DirDisk>> {
    JoinStore::lock_if_used(&own_dir(config)).map_err(|error| {
        let kind = error.downcast_ref::<DiskError>().map(|error| error.source.kind());
        if kind != Some(std::io::ErrorKind::ResourceBusy) {
            return error;
        }
        let dir = config.data_dir.clone();
        tracing::error!(
            "another process uses {}: let it end, or give each frontend its own FileLedger.Location",
            dir.display()
        );
        anyhow::Error::new(LedgerError::InUse { dir }).context(format!("channel {id}"))
    })
}

/// Keeps a file in `dir` with the height at which pulling blocks began, and the `number` of the join block. Only the
/// join block authenticates the blocks that are pulled below it. So the file keeps the settings from naming an earlier
/// block before the ledger has reached the join block. Returns the height at which pulling began, if that is above 0
/// and the join block is still ahead.
fn note_onboarding(dir: &Path, id: &ChannelId, number: u64, height: u64) -> anyhow::Result<Option<u64>> {
    let note = dir.join(id.as_str());
    let text = match std::fs::read(&note) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        read => read.with_context(|| format!("cannot read {}", note.display()))?,
    };
    let text = String::from_utf8_lossy(&text);
    let noted = text.trim().split_once(' ').and_then(|(from, to)| from.parse::<u64>().ok().zip(to.parse::<u64>().ok()));
    let unproven = noted.filter(|(from, to)| height != *from && (1..=*to).contains(&height));
    if let Some((_, to)) = unproven {
        ensure!(
            number >= height,
            "only block {to} vouches for its newest blocks: name that one or a later one, or move this folder away"
        );
    }
    if number > 0 && number >= height {
        let from = unproven.map_or(height, |(from, _)| from);
        DirDisk::open(dir)?.replace(id.as_str(), "NEW", format!("{from} {number}\n").as_bytes())?;
        return Ok((from > 0).then_some(from));
    }
    if noted.is_some() {
        std::fs::remove_file(note)?;
    }
    Ok(None)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_block_replaces_the_join_block_only_while_nothing_rests_on_that() {
        let goes_back_at = |height| {
            let (dir, id) = (tempfile::tempdir().unwrap(), ChannelId::new("ch").unwrap());
            note_onboarding(dir.path(), &id, 9, 3).unwrap();
            note_onboarding(dir.path(), &id, 0, height).is_ok()
        };
        assert_eq!([0, 2, 3, 4, 9, 10].map(goes_back_at), [true, false, true, false, false, true]);
    }

    #[test]
    fn only_the_blocks_from_before_the_pulling_are_the_frontends_own() {
        let own_heights = |heights: [u64; 3]| {
            let (dir, id) = (tempfile::tempdir().unwrap(), ChannelId::new("ch").unwrap());
            heights.map(|height| note_onboarding(dir.path(), &id, 9, height).unwrap())
        };
        assert_eq!(own_heights([3, 5, 10]), [Some(3), Some(3), None]);
        assert_eq!(own_heights([0, 5, 10]), [None; 3]);
    }
}
