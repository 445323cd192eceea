//! The file `backlog`, which holds the blocks that wait behind missing ones.
//!
//! It is a sequence of the records of a segment, without a head. Of two records with one number the later one counts.
//! It is removed once the ledger is durable beyond all of them.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::common::BlockHeader;
use replica_host::disk::{Disk, DiskError, DiskFile};

use crate::ledger::block::decode_header;
use crate::ledger::segment::{self, BadRecord, Kind, LENGTH_AND_CHECKSUM_BYTES, RECORD_OVERHEAD_BYTES};

#[derive(Debug)]
pub(in crate::ledger) struct Spool {
    disk: Arc<dyn Disk>,
    file: Option<Arc<dyn DiskFile>>,
    /// Where the last intact record ends.
    len: u64,
    is_dirty: bool,
    blocks: BTreeMap<u64, Spooled>,
}

/// The hashes of a block, and where its record is.
#[derive(Clone, Copy, Debug)]
pub(in crate::ledger) struct Spooled {
    pub previous_hash: [u8; 32],
    pub header_hash: [u8; 32],
    offset: u64,
    len: usize,
}

impl Spool {
    /// Finds the intact blocks, if there is a file.
    pub fn open(disk: Arc<dyn Disk>) -> Result<Self, DiskError> {
        let file = match disk.open(NAME) {
            Err(error) if error.source.kind() == ErrorKind::NotFound => None,
            file => Some(file?),
        };
        let mut spool = Self { disk, file: file.clone(), len: 0, is_dirty: file.is_some(), blocks: BTreeMap::new() };
        let Some(file) = file else { return Ok(spool) };
        let (mut offset, end) = (0, file.len()?);
        while let Some(len) = declared_len(&*file, offset).filter(|len| offset + *len as u64 <= end) {
            let record = segment::read_record(&*file, offset, len).ok();
            if let Some(header) = record.and_then(|record| decode_header(&record.payload).ok()) {
                spool.note(&header, offset, len);
            }
            offset += len as u64;
        }
        Ok(spool)
    }

    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    pub fn find(&self, number: u64) -> Option<Spooled> {
        self.blocks.get(&number).copied()
    }

    /// Writes a block, unless it is here. It is durable once the file of [`Spool::take_dirty`] is synced.
    pub fn keep(&mut self, header: &BlockHeader, encoded: &[u8]) -> Result<(), DiskError> {
        if self.find(header.number).is_some_and(|known| known.header_hash == header.hash()) {
            return Ok(());
        }
        let file = match &self.file {
            Some(file) => file,
            None => {
                self.disk.remove(NAME)?;
                let file = self.disk.create(NAME)?;
                self.disk.sync_names()?;
                self.file.insert(file)
            }
        };
        let len = segment::write_record(&**file, self.len, Kind::Block as u8, header.number, encoded)?;
        self.note(header, self.len, len);
        self.is_dirty = true;
        Ok(())
    }

    /// A block, unless it is absent or damaged.
    pub fn read(&self, number: u64) -> Option<Bytes> {
        let (Spooled { offset, len, .. }, file) = self.find(number).zip(self.file.as_ref())?;
        let log = |bad: &BadRecord| tracing::warn!(number, ?bad, "a block that waited cannot be read; check the disk");
        Some(segment::read_record(&**file, offset, len).inspect_err(log).ok()?.payload)
    }

    /// The file, if it has been written since the last call.
    pub fn take_dirty(&mut self) -> Option<Arc<dyn DiskFile>> {
        self.file.clone().filter(|_| std::mem::take(&mut self.is_dirty))
    }

    /// Removes the file if all its blocks are below this height.
    pub fn clear_below(&mut self, height: u64) -> Result<(), DiskError> {
        if self.file.is_some() && self.blocks.range(height..).next().is_none() {
            self.disk.remove(NAME)?;
            (self.file, self.len, self.blocks) = (None, 0, BTreeMap::new());
        }
        Ok(())
    }

    fn note(&mut self, header: &BlockHeader, offset: u64, len: usize) {
        let previous_hash = header.previous_hash[..].try_into().unwrap_or_default();
        self.blocks.insert(header.number, Spooled { previous_hash, header_hash: header.hash(), offset, len });
        self.len = offset + len as u64;
    }
}

fn declared_len(file: &dyn DiskFile, offset: u64) -> Option<usize> {
    let mut length = [0; 4];
    file.read_at(offset, &mut length).ok()?;
    let possible = RECORD_OVERHEAD_BYTES..=RECORD_OVERHEAD_BYTES + crate::limits::LEDGER_RECORD_BYTES_MAX;
    Some(LENGTH_AND_CHECKSUM_BYTES + u32::from_be_bytes(length) as usize).filter(|len| possible.contains(len))
}

const NAME: &str = "backlog";
