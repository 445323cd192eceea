//! Writes a chain as Fabric's block files. Fabric's orderer builds its index from them when it starts.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use fabric_proto::common::Block;
use prost::encoding::encode_varint;

use super::{FabricBlocks, FabricLedgerError, block_file, count_files};

/// Appends to the folder of one chain. A file is durable before the next one begins.
#[derive(Debug)]
pub struct FabricChainWriter {
    dir: PathBuf,
    /// Of the file that `waiting` becomes.
    number: u32,
    waiting: Vec<u8>,
    pub(super) file_bytes_max: usize,
}

impl FabricChainWriter {
    /// Drops the last file, which may be incomplete. Returns the newest block of the others.
    pub fn resume(dir: &Path) -> Result<(Self, Option<Block>), FabricLedgerError> {
        let (files, failed) = (count_files(dir), |source| FabricLedgerError::Io { path: dir.to_owned(), source });
        let number = files.saturating_sub(1);
        if files == 0 { fs::create_dir_all(dir) } else { fs::remove_file(block_file(dir, number)) }.map_err(failed)?;
        let mut last_file = FabricBlocks { dir: dir.to_owned(), number: number.saturating_sub(1), file: None };
        let newest = last_file.try_fold(None, |_, block| block.map(Some))?;
        Ok((Self { dir: dir.to_owned(), number, waiting: Vec::new(), file_bytes_max: FILE_BYTES_MAX }, newest))
    }

    /// The newest whole block in the file that [`Self::resume`] would drop.
    pub fn newest_to_drop(dir: &Path) -> Result<Option<Block>, FabricLedgerError> {
        let last_file = FabricBlocks { dir: dir.to_owned(), number: count_files(dir).saturating_sub(1), file: None };
        let mut whole = last_file.take_while(|block| !matches!(block, Err(FabricLedgerError::Malformed { .. })));
        whole.try_fold(None, |_, block| block.map(Some))
    }

    /// Adds the next block.
    pub fn append(&mut self, block: &Block) -> Result<(), FabricLedgerError> {
        let bytes = serialise(block);
        if self.waiting.len() + bytes.len() > self.file_bytes_max {
            self.end_file()?;
        }
        put_slice(&mut self.waiting, &bytes);
        Ok(())
    }

    /// Makes all blocks durable.
    pub fn finish(mut self) -> Result<(), FabricLedgerError> {
        self.end_file()
    }

    fn end_file(&mut self) -> Result<(), FabricLedgerError> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        let path = block_file(&self.dir, self.number);
        let write = || -> io::Result<()> {
            let mut file = File::create(&path)?;
            file.write_all(&self.waiting)?;
            file.sync_all()?;
            File::open(&self.dir)?.sync_all()
        };
        write().map_err(|source| FabricLedgerError::Io { path, source })?;
        self.waiting.clear();
        self.number += 1;
        Ok(())
    }
}

fn serialise(block: &Block) -> Vec<u8> {
    let (header, mut bytes) = (block.header.clone().unwrap_or_default(), Vec::new());
    encode_varint(header.number, &mut bytes);
    put_slice(&mut bytes, &header.data_hash);
    put_slice(&mut bytes, &header.previous_hash);
    for list in [block.entries(), block.metadata.as_ref().map_or(&[][..], |slots| &slots.metadata)] {
        encode_varint(list.len() as u64, &mut bytes);
        list.iter().for_each(|item| put_slice(&mut bytes, item));
    }
    bytes
}

fn put_slice(out: &mut Vec<u8>, bytes: &[u8]) {
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// As Fabric's.
const FILE_BYTES_MAX: usize = 64 << 20;
