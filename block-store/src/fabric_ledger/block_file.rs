//! Finds and parses the files `blockfile_NNNNNN` of Fabric's orderer.

use std::fs::File;
use std::io::{self, BufReader, Read as _};
use std::path::{Path, PathBuf};

use bytes::{Buf as _, Bytes};
use fabric_proto::common::{Block, BlockData, BlockHeader, BlockMetadata};
use replica_host::disk::presence;

use super::error::FabricLedgerError;
use crate::limits::LEDGER_RECORD_BYTES_MAX;

/// An open block file of Fabric's orderer, which is read block by block.
#[derive(Debug)]
pub(super) struct BlockFile {
    pub(super) path: PathBuf,
    pub(super) reader: BufReader<File>,
    /// The offset in the block file at which the next block begins.
    pub(super) offset: u64,
    pub(super) len: u64,
    /// Whether this is the chain's last file, the only one in which a block may be cut short.
    pub(super) is_last: bool,
}

impl BlockFile {
    pub(super) fn open(dir: &Path, number: u32) -> Result<Option<Self>, FabricLedgerError> {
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

    pub(super) fn skip_block(&mut self) -> Result<Option<()>, FabricLedgerError> {
        let Some((length, prefix)) = self.next_length()? else { return Ok(None) };
        self.offset += prefix + length;
        let skipped = self.reader.seek_relative(length as i64);
        skipped.map(Some).map_err(|source| FabricLedgerError::Io { path: self.path.clone(), source })
    }

    pub(super) fn next_block(&mut self) -> Result<Option<Block>, FabricLedgerError> {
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

pub(super) fn count_files(dir: &Path) -> u32 {
    (0..u32::MAX).find(|number| !exists(&block_file(dir, *number)).unwrap_or(false)).unwrap_or(u32::MAX)
}

pub(super) fn block_file(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("blockfile_{number:06}"))
}

pub(super) fn exists(path: &Path) -> Result<bool, FabricLedgerError> {
    presence::exists(path).map_err(|error| FabricLedgerError::Io { path: error.path, source: error.source })
}

/// The most bytes of a block's varint length prefix that Fabric reads.
const LENGTH_BYTES_MAX: u64 = 8;
