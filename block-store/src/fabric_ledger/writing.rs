//! Writes a chain as Fabric's block files. Fabric's orderer builds its index from them when it starts.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use fabric_proto::common::Block;
use prost::encoding::encode_varint;
use replica_host::disk::{presence, private};

use super::block_file::{BlockFile, block_file};
use super::error::FabricLedgerError;

/// Writes one channel's chain as Fabric block files. Each file is durable before the next begins. An existing file
/// stays until its replacement is durable, because it may hold the only copy of a block.
#[derive(Debug)]
pub struct FabricChainWriter {
    dir: PathBuf,
    /// The number of the block file that the buffered blocks will be written to.
    number: u32,
    waiting: Vec<u8>,
    pub(super) file_bytes_max: usize,
}

impl FabricChainWriter {
    /// Creates the folder if necessary, and starts at block file 0.
    pub fn open(dir: &Path) -> Result<Self, FabricLedgerError> {
        private::create_folder(dir).map_err(|source| FabricLedgerError::Io { path: dir.to_owned(), source })?;
        Ok(Self { dir: dir.to_owned(), number: 0, waiting: Vec::new(), file_bytes_max: FILE_BYTES_MAX })
    }

    /// Continues an earlier export: reads the existing block files, so that writing resumes before the first bad block,
    /// or else at their end. `follows` checks each block against the one before it. Returns the newest block that
    /// stays, and the file with the bad block.
    pub fn resume(
        &mut self,
        mut follows: impl FnMut(Option<&Block>, &Block) -> bool,
    ) -> Result<(Option<Block>, Option<PathBuf>), FabricLedgerError> {
        let Some(last) = file_numbers(&self.dir)?.pop() else { return Ok((None, None)) };
        let mut newest = None;
        while self.read_through(&mut newest, &mut follows).is_some() {
            if self.number == last {
                return Ok((newest, None));
            }
            self.waiting.clear();
            self.number += 1;
        }
        Ok((newest, Some(block_file(&self.dir, self.number))))
    }

    /// Loads the blocks of the current block file into the write buffer, for as long as `follows` accepts them. `None`
    /// if `follows` refuses one, or the file is missing, empty, unreadable or torn.
    fn read_through(
        &mut self,
        newest: &mut Option<Block>,
        follows: &mut impl FnMut(Option<&Block>, &Block) -> bool,
    ) -> Option<()> {
        let mut file = open_written(&self.dir, self.number).ok()??;
        loop {
            let block = file.next_block().ok()?.filter(|block| follows(newest.as_ref(), block))?;
            put_slice(&mut self.waiting, &serialise(&block));
            *newest = Some(block);
            if file.offset == file.len {
                return Some(());
            }
        }
    }

    /// The newest whole block in a folder, whose files may have gaps and damage.
    pub fn newest_in(dir: &Path) -> Result<Option<Block>, FabricLedgerError> {
        for number in file_numbers(dir)?.into_iter().rev() {
            let Some(mut file) = open_written(dir, number)? else { continue };
            let blocks = std::iter::from_fn(|| file.next_block().transpose());
            let mut whole = blocks.take_while(|block| !matches!(block, Err(FabricLedgerError::Malformed { .. })));
            if let Some(newest) = whole.try_fold(None, |_, block| block.map(Some))? {
                return Ok(Some(newest));
            }
        }
        Ok(None)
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

    /// Makes all appended blocks durable, and deletes any block files with higher numbers.
    pub fn finish(mut self) -> Result<(), FabricLedgerError> {
        self.end_file()?;
        let mut behind = file_numbers(&self.dir)?.into_iter().filter(|number| *number >= self.number);
        let deleted = behind.try_for_each(|number| fs::remove_file(block_file(&self.dir, number)));
        let synced = deleted.and_then(|()| File::open(&self.dir)?.sync_all());
        synced.map_err(|source| FabricLedgerError::Io { path: self.dir.clone(), source })
    }

    fn end_file(&mut self) -> Result<(), FabricLedgerError> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        let (path, draft) = (block_file(&self.dir, self.number), self.dir.join(DRAFT));
        let write = || -> io::Result<()> {
            // Remove a leftover temporary file instead of writing to it: it may be a link to a file of another folder.
            drop(fs::remove_file(&draft));
            let mut file = private::create_new(&draft)?;
            file.write_all(&self.waiting)?;
            file.sync_all()?;
            fs::rename(&draft, &path)?;
            File::open(&self.dir)?.sync_all()
        };
        write().map_err(|source| FabricLedgerError::Io { path, source })?;
        self.waiting.clear();
        self.number += 1;
        Ok(())
    }
}

/// Opens a file of `FabricChainWriter`, which never leaves one torn. A torn block is therefore an error even in the
/// last file, where a Fabric orderer's would only be logged.
fn open_written(dir: &Path, number: u32) -> Result<Option<BlockFile>, FabricLedgerError> {
    Ok(BlockFile::open(dir, number)?.map(|file| BlockFile { is_last: false, ..file }))
}

/// The numbers of the block files in `dir`, in ascending order.
fn file_numbers(dir: &Path) -> Result<Vec<u32>, FabricLedgerError> {
    let names = presence::names(dir).map_err(|it| FabricLedgerError::Io { path: it.path, source: it.source })?;
    let mut numbers: Vec<u32> = names.iter().filter_map(|name| name.strip_prefix("blockfile_")?.parse().ok()).collect();
    numbers.sort_unstable();
    Ok(numbers)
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

/// The name of a block file until it is complete. Fabric reads only names that begin with `blockfile_`.
const DRAFT: &str = "draft";

/// The size limit of a block file, as in Fabric.
const FILE_BYTES_MAX: usize = 64 << 20;
