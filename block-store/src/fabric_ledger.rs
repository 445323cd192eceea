//! Reads the block files of a stock Fabric orderer for a takeover, and writes such files for a return to that orderer.
//!
//! Facts (Fabric v2.5 and v3.1, `common/ledger/blkstorage`): below `FileLedger.Location`, `chains/<channel>/` holds
//! `blockfile_000000` and those after it. A file is a sequence of blocks, each the varint of its length followed by its
//! bytes:
//!
//! ```text
//! number, data hash, previous hash | count, envelopes | count, metadata slots     (varints; bytes with their length before)
//! ```
//! The last file may end in the middle of a block, when the orderer lost power: that block was never used.
//! Every length is checked against what is left before memory is allocated.

mod writing;

use std::fs::{self, File};
use std::io::{self, BufReader, Read as _};
use std::path::{Path, PathBuf};

use bytes::{Buf as _, Bytes};
use fabric_proto::ChannelId;
use fabric_proto::common::{Block, BlockData, BlockHeader, BlockMetadata};
use replica_host::disk::presence;

pub use self::writing::FabricChainWriter;
use crate::limits::LEDGER_RECORD_BYTES_MAX;

/// Why block files cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum FabricLedgerError {
    /// A file or folder cannot be read.
    #[error("{path}: {source}", path = path.display())]
    Io { path: PathBuf, source: io::Error },
    /// A block file holds bytes that Fabric's orderer would not have written.
    #[error("{path}, block at offset {offset}: {what}", path = path.display())]
    Malformed {
        path: PathBuf,
        /// Where the malformed block begins in the file.
        offset: u64,
        what: &'static str,
    },
}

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

fn exists(path: &Path) -> Result<bool, FabricLedgerError> {
    presence::exists(path).map_err(|error| FabricLedgerError::Io { path: error.path, source: error.source })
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

#[derive(Debug)]
struct BlockFile {
    path: PathBuf,
    reader: BufReader<File>,
    /// The offset in the block file at which the next block begins.
    offset: u64,
    len: u64,
    /// Whether this is the chain's last file, the only one in which a block may be cut short.
    is_last: bool,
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

impl BlockFile {
    fn open(dir: &Path, number: u32) -> Result<Option<Self>, FabricLedgerError> {
        let path = block_file(dir, number);
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(FabricLedgerError::Io { path, source }),
        };
        let is_last = !exists(&block_file(dir, number + 1))?;
        let len = file.metadata().map_err(|source| FabricLedgerError::Io { path: path.clone(), source })?.len();
        Ok(Some(Self { path, reader: BufReader::new(file), offset: 0, len, is_last }))
    }

    /// The length of the next complete block, and the size of its varint length prefix.
    fn next_length(&mut self) -> Result<Option<(u64, u64)>, FabricLedgerError> {
        let left = self.len - self.offset;
        if left == 0 {
            return Ok(None);
        }
        let Some((length, prefix)) = self.read_length(left)? else { return self.torn(left) };
        if length > LEDGER_RECORD_BYTES_MAX as u64 {
            return Err(self.malformed("it is longer than any block may be"));
        }
        if length > left - prefix {
            return self.torn(left);
        }
        Ok(Some((length, prefix)))
    }

    fn skip_block(&mut self) -> Result<Option<()>, FabricLedgerError> {
        let Some((length, prefix)) = self.next_length()? else { return Ok(None) };
        self.offset += prefix + length;
        let skipped = self.reader.seek_relative(length as i64);
        skipped.map(Some).map_err(|source| FabricLedgerError::Io { path: self.path.clone(), source })
    }

    fn next_block(&mut self) -> Result<Option<Block>, FabricLedgerError> {
        let Some((length, prefix)) = self.next_length()? else { return Ok(None) };
        let mut bytes = vec![0; length as usize];
        self.reader
            .read_exact(&mut bytes)
            .map_err(|source| FabricLedgerError::Io { path: self.path.clone(), source })?;
        let block = read_block(bytes.into()).map_err(|what| self.malformed(what))?;
        self.offset += prefix + length;
        Ok(Some(block))
    }

    /// Reads a block's varint length prefix, and returns its value and size. `None` if the file ends within the prefix.
    fn read_length(&mut self, left: u64) -> Result<Option<(u64, u64)>, FabricLedgerError> {
        let (mut length, mut read) = (0, 0);
        while read < left {
            let mut byte = [0];
            self.reader
                .read_exact(&mut byte)
                .map_err(|source| FabricLedgerError::Io { path: self.path.clone(), source })?;
            length |= u64::from(byte[0] & 0x7f) << (7 * read);
            read += 1;
            if byte[0] & 0x80 == 0 {
                return Ok(Some((length, read)));
            }
            if read == LENGTH_BYTES_MAX {
                return Err(self.malformed("its length is not a number"));
            }
        }
        Ok(None)
    }

    fn torn<T>(&self, bytes: u64) -> Result<Option<T>, FabricLedgerError> {
        if !self.is_last {
            return Err(self.malformed("it is cut short, and another file follows"));
        }
        let (file, offset) = (self.path.display(), self.offset);
        tracing::warn!(%file, offset, bytes, "the last block in a block file is cut short: it is left out, as Fabric does");
        Ok(None)
    }

    fn malformed(&self, what: &'static str) -> FabricLedgerError {
        FabricLedgerError::Malformed { path: self.path.clone(), offset: self.offset, what }
    }
}

/// Parses a block in the format of Fabric's block files.
fn read_block(mut bytes: Bytes) -> Result<Block, &'static str> {
    let number = varint(&mut bytes).ok_or("it has no number")?;
    let data_hash = slice(&mut bytes).ok_or("it has no data hash")?;
    let previous_hash = slice(&mut bytes).ok_or("it has no previous hash")?;
    let data = list(&mut bytes).ok_or("its data is cut short")?;
    let metadata = list(&mut bytes).ok_or("its metadata is cut short")?;
    if !bytes.is_empty() {
        return Err("something follows it within its length");
    }
    Ok(Block {
        header: Some(BlockHeader { number, previous_hash, data_hash }),
        data: Some(BlockData { data }),
        metadata: Some(BlockMetadata { metadata }),
    })
}

fn list(bytes: &mut Bytes) -> Option<Vec<Bytes>> {
    let count = varint(bytes)?;
    // Bound the allocation for a block's envelopes or metadata slots: an empty item is one byte in the file, but 32 in
    // memory. Only the few metadata slots are ever empty.
    if count > (bytes.len() as u64 / 8).max(1024) {
        return None;
    }
    (0..count).map(|_| slice(bytes)).collect()
}

fn slice(bytes: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(varint(bytes)?).ok()?;
    (length <= bytes.len()).then(|| bytes.split_to(length))
}

fn varint(bytes: &mut Bytes) -> Option<u64> {
    let mut value: u64 = 0;
    for shift in (0..64).step_by(7) {
        let byte = bytes.has_remaining().then(|| bytes.get_u8())?;
        let bits = u64::from(byte & 0x7f);
        if shift == 63 && bits > 1 {
            return None;
        }
        value |= bits << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

fn count_files(dir: &Path) -> u32 {
    (0..u32::MAX).find(|number| !exists(&block_file(dir, *number)).unwrap_or(false)).unwrap_or(u32::MAX)
}

fn block_file(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("blockfile_{number:06}"))
}

/// The folder below `FileLedger.Location` in which Fabric's orderer keeps its chains.
pub const CHAINS: &str = "chains";

/// The folder in which Fabric's orderer marks the channels whose removal has begun.
const PENDING_REMOVALS: &str = "pendingops/remove";

/// The folder in which Fabric's orderer keeps a join block until the channel's chain has reached that block.
const PENDING_JOINS: &str = "pendingops/join";

/// The most bytes of a block's varint length prefix that Fabric reads.
const LENGTH_BYTES_MAX: u64 = 8;

#[cfg(test)]
mod tests;
