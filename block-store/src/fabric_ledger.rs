//! Reads the block files of a stock Fabric orderer for a takeover, and writes such files for a return to that orderer.
//!
//! Facts (Fabric v2.5 and v3.1, `common/ledger/blkstorage`): below `FileLedger.Location`, `chains/<channel>/` holds
//! `blockfile_000000` and those after it. A file is a sequence of blocks, each the varint of its length followed by its
//! bytes:
//!
//! ```text
//! number, data hash, previous hash | count, envelopes | count, metadata slots     (varints; bytes follow their length)
//! ```
//! The last file may end in the middle of a block, when the orderer lost power: that block was never used.
//! Every length is checked against what is left before memory is allocated.

mod block_file;
mod error;
mod writing;

use std::path::{Path, PathBuf};
use std::{fs, io};

use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use replica_host::disk::presence;

use self::block_file::{BlockFile, block_file, count_files, exists};
pub use self::error::FabricLedgerError;
pub use self::writing::FabricChainWriter;

/// The channels that a Fabric orderer keeps under `location`, each with its folder. Omits channels without any block,
/// and those whose removal the orderer had begun.
pub fn chains(location: &Path) -> Result<Vec<(ChannelId, PathBuf)>, FabricLedgerError> {
    let dir = location.join(CHAINS);
    if !is_dir(&dir)? {
        return Ok(Vec::new());
    }
    let failed = |source| FabricLedgerError::Io { path: dir.clone(), source };
    let mut chains = Vec::new();
    for entry in fs::read_dir(&dir).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else { continue };
        let Ok(channel) = ChannelId::new(name) else { continue };
        // A chain folder that cannot be inspected counts as not empty, so that reading it fails instead of the chain
        // being skipped unnoticed.
        let is_empty = presence::find(&block_file(&path, 0)).is_ok_and(|file| file.is_none_or(|it| it.len() == 0));
        if !is_empty && !is_being_removed(location, &channel)? {
            chains.push((channel, path));
        }
    }
    chains.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(chains)
}

/// The join block files of the channels that a Fabric orderer had joined but not yet caught up with.
pub fn pending_joins(location: &Path) -> Result<Vec<(ChannelId, PathBuf)>, FabricLedgerError> {
    let dir = location.join(PENDING_JOINS);
    if !is_dir(&dir)? {
        return Ok(Vec::new());
    }
    let entries = fs::read_dir(&dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries = entries.map_err(|source| FabricLedgerError::Io { path: dir, source })?;
    let channel_of = |entry: &fs::DirEntry| ChannelId::new(entry.file_name().to_str()?.strip_suffix(".join")?).ok();
    let mut joins = Vec::new();
    for entry in entries {
        if let Some(channel) = channel_of(&entry)
            && !is_being_removed(location, &channel)?
        {
            joins.push((channel, entry.path()));
        }
    }
    Ok(joins)
}

fn is_being_removed(location: &Path, channel: &ChannelId) -> Result<bool, FabricLedgerError> {
    exists(&location.join(PENDING_REMOVALS).join(format!("{channel}.remove")))
}

fn is_dir(path: &Path) -> Result<bool, FabricLedgerError> {
    presence::is_dir(path).map_err(|error| FabricLedgerError::Io { path: error.path, source: error.source })
}

/// An iterator over the blocks in a stock orderer's files of one channel, in order.
#[derive(Debug)]
pub struct FabricBlocks {
    dir: PathBuf,
    /// The number of the file that is being read.
    number: u32,
    file: Option<BlockFile>,
}

impl FabricBlocks {
    /// Starts reading at block 0 in a channel's folder, as listed by [`chains`].
    #[must_use]
    pub fn open(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), number: 0, file: None }
    }

    /// Opens a chain's folder at block `first`. To find that block, reads the first block of a few files and the block
    /// lengths in one.
    pub fn open_at(dir: &Path, first: u64) -> Result<Self, FabricLedgerError> {
        let begins_with = |number| Some(BlockFile::open(dir, number).ok()??.next_block().ok()??.header?.number);
        let later_files: Vec<u32> = (1..count_files(dir)).collect();
        let number = later_files.partition_point(|file| begins_with(*file).is_some_and(|it| it <= first)) as u32;
        let mut blocks = Self { dir: dir.to_owned(), number, file: None };
        for _ in begins_with(number).unwrap_or(0)..first {
            if blocks.advance(BlockFile::skip_block)?.is_none() {
                break;
            }
        }
        Ok(blocks)
    }

    /// Applies `take` to the next block, opening the next file if necessary. Cannot continue after an error, because
    /// the borders of later blocks are unknown.
    fn advance<T>(
        &mut self,
        take: fn(&mut BlockFile) -> Result<Option<T>, FabricLedgerError>,
    ) -> Result<Option<T>, FabricLedgerError> {
        loop {
            let file = match &mut self.file {
                Some(file) => file,
                none => match BlockFile::open(&self.dir, self.number)? {
                    Some(file) => none.insert(file),
                    None => return Ok(None),
                },
            };
            if let Some(block) = take(file)? {
                return Ok(Some(block));
            }
            // Stop at the file that was the last when it was opened. A running Fabric orderer may since have extended
            // it and begun another, and continuing there would skip blocks.
            if file.is_last {
                file.offset = file.len;
                return Ok(None);
            }
            self.number += 1;
            self.file = None;
        }
    }
}

impl Iterator for FabricBlocks {
    type Item = Result<Block, FabricLedgerError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance(BlockFile::next_block).transpose()
    }
}

/// The folder below `FileLedger.Location` in which Fabric's orderer keeps its chains.
pub const CHAINS: &str = "chains";

/// The folder in which Fabric's orderer marks the channels whose removal has begun.
const PENDING_REMOVALS: &str = "pendingops/remove";

/// The folder in which Fabric's orderer keeps a join block until the channel's chain has reached that block.
const PENDING_JOINS: &str = "pendingops/join";

#[cfg(test)]
mod tests;
