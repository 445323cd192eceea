//! The file `backlog`, which holds the blocks that wait behind missing ones.
//!
//! The file is a sequence of segment records, without a segment head. Of two records with one number the later counts.
//! The file is removed once the ledger is durable beyond all its blocks. If the disk fails to read the end of the file,
//! that part is neither overwritten nor removed: it may hold any block, and the next start may succeed in reading it.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, BlockHeader};
use prost::Message as _;
use replica_host::disk::{Disk, DiskError, DiskFile, write_again};

use crate::ledger::error::LedgerError;
use crate::ledger::segment::{self, BadRecord, Kind, LENGTH_AND_CHECKSUM_BYTES, RECORD_OVERHEAD_BYTES};

#[derive(Debug)]
pub(in crate::ledger) struct Spool {
    disk: Arc<dyn Disk>,
    file: Option<Arc<dyn DiskFile>>,
    /// The offset for the next record: behind the last intact one, and behind any part of the file that the disk cannot
    /// read.
    len: u64,
    has_unreadable_end: bool,
    is_dirty: bool,
    gaps: u64,
    blocks: BTreeMap<u64, Spooled>,
}

/// The hashes of a queued block, and the position of its record in the backlog file.
#[derive(Clone, Copy, Debug)]
pub(in crate::ledger) struct Spooled {
    pub previous_hash: [u8; 32],
    pub header_hash: [u8; 32],
    offset: u64,
    len: usize,
}

impl Spool {
    /// Indexes the intact blocks of the backlog file, if there is one. Rewrites their bytes, because they may be only
    /// in the page cache: no sync is known to have covered them.
    pub fn open(disk: Arc<dyn Disk>) -> Result<Self, LedgerError> {
        let file = match disk.open(NAME) {
            Err(error) if error.source.kind() == ErrorKind::NotFound => None,
            file => Some(file?),
        };
        let mut spool = Self {
            disk,
            file: file.clone(),
            len: 0,
            has_unreadable_end: false,
            is_dirty: false,
            gaps: 0,
            blocks: BTreeMap::new(),
        };
        let Some(file) = file else { return Ok(spool) };
        let (mut from, end) = (0, file.len()?);
        let has_read_failed = Cell::new(false);
        while let Some((offset, len, header)) = next_block(&*file, from..end, &has_read_failed) {
            has_read_failed.set(false);
            if offset > from {
                tracing::error!(from, to = offset, "the backlog of a ledger is damaged; check the disk");
                spool.gaps += 1;
            }
            spool.note(&header, offset, len);
            from = spool.len;
        }
        if has_read_failed.get() {
            tracing::error!(
                from,
                to = end,
                "the end of the backlog of a ledger cannot be read, so the file stays; check the disk"
            );
            (spool.len, spool.has_unreadable_end) = (end, true);
            spool.gaps += 1;
        }
        match write_again(&*file, 0, from).map_err(LedgerError::from) {
            Err(error) if !error.is_damage() => Err(error),
            _ => Ok(spool),
        }
    }

    /// How many damaged places `open` found in the backlog file that a crash during a write cannot explain: they are
    /// unreadable, or intact blocks follow them.
    pub const fn gaps(&self) -> u64 {
        self.gaps
    }

    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    pub fn find(&self, number: u64) -> Option<Spooled> {
        self.blocks.get(&number).copied()
    }

    /// Appends a block to the backlog file, unless it is there already. The block is durable once the file from
    /// [`Spool::take_dirty`] is synced.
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

    /// The encoded block `number`, unless it is absent or damaged.
    pub fn read(&self, number: u64) -> Option<Bytes> {
        let (Spooled { offset, len, .. }, file) = self.find(number).zip(self.file.as_ref())?;
        let log = |bad: &BadRecord| {
            replica_host::paced!(warn!(number, ?bad, "a block that waited cannot be read; check the disk"))
        };
        Some(segment::read_record(&**file, offset, len).inspect_err(log).ok()?.payload)
    }

    /// The backlog file, if it has been written since the last call and so needs a sync.
    pub fn take_dirty(&mut self) -> Option<Arc<dyn DiskFile>> {
        self.file.clone().filter(|_| std::mem::take(&mut self.is_dirty))
    }

    /// Removes the backlog file if all its blocks are below `height`, and so are in the ledger.
    pub fn clear_below(&mut self, height: u64) -> Result<(), DiskError> {
        if self.file.is_some() && !self.has_unreadable_end && self.blocks.range(height..).next().is_none() {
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

/// The offset, length and block header of the first intact record in the range `bytes`. Scans past damage.
fn next_block(
    file: &dyn DiskFile,
    bytes: Range<u64>,
    has_read_failed: &Cell<bool>,
) -> Option<(u64, usize, BlockHeader)> {
    let pages = (bytes.start / PAGE_BYTES..bytes.end.div_ceil(PAGE_BYTES)).map(|page| page * PAGE_BYTES);
    let heads = pages.flat_map(|page| {
        let start = page.max(bytes.start);
        let mut read = vec![0; (bytes.end.min(page + PAGE_BYTES + HEAD_BYTES as u64 - 1) - start) as usize];
        if file.read_at(start, &mut read).is_err() {
            has_read_failed.set(true);
            read.clear();
        }
        (0..read.len().saturating_sub(HEAD_BYTES - 1))
            .filter_map(move |at| Some((start + at as u64, declared_len(&read[at..])?)))
    });
    heads.filter(|(offset, len)| offset + *len as u64 <= bytes.end).take(CANDIDATES_MAX).find_map(|(offset, len)| {
        let record = segment::read_record(file, offset, len);
        if matches!(record, Err(BadRecord::Io(_))) {
            has_read_failed.set(true);
        }
        let mut block = Block::decode(record.ok()?.payload).ok()?;
        // Check the data hash too: a client's envelope may hold bytes that look like a block record, with the header of
        // a true block.
        let header = block.header.take().filter(|header| header.data_hash == data_hash(block.entries())[..])?;
        Some((offset, len, header))
    })
}

/// The length of the block record that would begin with the bytes `head`. `None` unless the length is possible, the
/// kind is a block, and the top two bytes of the block number are zero.
fn declared_len(head: &[u8]) -> Option<usize> {
    let len = LENGTH_AND_CHECKSUM_BYTES + u32::from_be_bytes(*head.first_chunk()?) as usize;
    let possible = RECORD_OVERHEAD_BYTES..=RECORD_OVERHEAD_BYTES + crate::limits::LEDGER_RECORD_BYTES_MAX;
    (possible.contains(&len) && head[LENGTH_AND_CHECKSUM_BYTES..].starts_with(&[Kind::Block as u8, 0, 0]))
        .then_some(len)
}

const HEAD_BYTES: usize = RECORD_OVERHEAD_BYTES;
const PAGE_BYTES: u64 = 4096;

/// How many apparent record starts one scan past damage tries. Each false one may cost the reading of a whole block.
const CANDIDATES_MAX: usize = 64;

const NAME: &str = "backlog";
