//! The segment files of one ledger as one growing sequence of records.
//!
//! Records are written at explicit offsets, so a write that failed half-way is overwritten by the next one. After a
//! failed sync the content of the disk is unknown: everything that follows is refused until the ledger is opened again.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use replica_host::dictionary::UnpackError;
use replica_host::disk::{Disk, DiskError, DiskFile, unknown_format};

use super::block::packed;
use super::budget::{Budget, Share};
use super::error::{EIO, LedgerError};
use super::segment::{self, BASE_NAME, BASE_SEGMENT, BadRecord, Head, Kind, PACKED_BLOCK, Position, Record};
use super::summary::{self, Summary};
use crate::limits::{LEDGER_OPEN_FILES_MAX, LEDGERS_OPEN_FILES_MAX};

#[derive(Debug)]
pub(super) struct Files {
    disk: Arc<dyn Disk>,
    /// The ledger's folder, for error messages.
    dir: PathBuf,
    segment_bytes: u64,
    /// Whether new blocks are stored packed, with repeated X.509 certificates replaced by references.
    pub is_packing: bool,
    /// Set by `retire`: the folder is about to be moved or deleted, so nothing more is written.
    pub is_retired: bool,
    /// The file with the blocks that pruning has kept, if the ledger is pruned.
    base: Option<Arc<dyn DiskFile>>,
    /// The `damaged-*` files, set aside after damage, from which blocks are read without being copied. The key is the
    /// pseudo segment number by which the index refers to the file.
    set_aside: BTreeMap<u32, String>,
    /// The lengths of the full segment files that are not pruned, oldest first.
    lengths: VecDeque<u64>,
    head: Head,
    tail: Arc<dyn DiskFile>,
    /// A second handle of the last segment file, for syncs outside the ledger's lock. The OS reports a write error once
    /// to each handle, so a sync through this one cannot hide the error from the sync that closes the segment.
    tail_for_sync: Arc<dyn DiskFile>,
    tail_len: u64,
    /// The content for the last segment's index file. Updated with each append, so that a full segment need not be read
    /// back.
    summary: Summary,
    /// The length of the last segment file when it was last synced.
    synced_len: u64,
    /// Set by a failed sync or by `retire`. All further writes are then refused.
    failure: Option<io::ErrorKind>,
    /// The segment files that became full since the ledger was opened, and whose index file is not written yet.
    full: Vec<Full>,
    open: BTreeMap<u32, Arc<dyn DiskFile>>,
    /// Counts this ledger's open segment files against the limit for all ledgers of the process.
    opened: Share,
}

/// The last segment file, to which records are appended.
#[derive(Debug)]
pub(super) struct Tail {
    pub head: Head,
    pub file: Arc<dyn DiskFile>,
    /// The segment's length in bytes, all of which are durable.
    pub len: u64,
    pub summary: Summary,
}

/// A segment file that takes no more records, with the content for its index file.
#[derive(Debug)]
pub(super) struct Full {
    pub head: Head,
    pub len: u64,
    pub summary: Summary,
}

impl Files {
    /// Prepares to append to `tail`, the ledger's last segment file.
    pub fn new(disk: Arc<dyn Disk>, dir: PathBuf, segment_bytes: u64, tail: Tail) -> Result<Self, DiskError> {
        let Tail { head, file, len, summary } = tail;
        Ok(Self {
            tail_for_sync: disk.open(&segment::segment_name(head.number))?,
            disk,
            dir,
            segment_bytes,
            is_packing: false,
            is_retired: false,
            base: None,
            set_aside: BTreeMap::new(),
            lengths: VecDeque::new(),
            head,
            tail: file,
            tail_len: len,
            summary,
            synced_len: len,
            failure: None,
            full: Vec::new(),
            open: BTreeMap::new(),
            opened: OPEN.share(),
        })
    }

    /// Stops all further writing of segment and index files, because the folder is about to be moved or deleted.
    pub fn retire(&mut self) {
        (self.is_retired, self.failure) = (true, Some(io::ErrorKind::NotFound));
        self.full.clear();
    }

    /// Adds what precedes the last segment: the file `pruned`, if any, and the lengths of the full segments.
    pub fn after(self, base: Option<Arc<dyn DiskFile>>, lengths: VecDeque<u64>) -> Self {
        Self { base, lengths, ..self }
    }

    /// The disk that holds the ledger, and the folder to name in error messages.
    pub fn place(&self) -> (Arc<dyn Disk>, PathBuf) {
        (Arc::clone(&self.disk), self.dir.clone())
    }

    /// The number of the first segment file that is not pruned.
    pub fn first_segment(&self) -> u32 {
        self.head.number - self.lengths.len() as u32
    }

    /// The number of the last segment, and its length.
    pub fn tail(&self) -> (u32, u64) {
        (self.head.number, self.tail_len)
    }

    /// The length of a segment file in bytes. `None` if it is pruned or does not exist yet.
    pub fn len_of(&self, segment: u32) -> Option<u64> {
        let at = segment.checked_sub(self.first_segment())? as usize;
        self.lengths.get(at).copied().or((segment == self.head.number).then_some(self.tail_len))
    }

    /// Notes that the file of this full segment was replaced by one of `len` bytes.
    pub fn replace(&mut self, segment: u32, len: u64) {
        let at = (segment - self.first_segment()) as usize;
        self.lengths[at] = len;
        self.full.retain(|full| full.head.number != segment);
        self.opened.sub(self.open.remove(&segment).into_iter().count());
    }

    /// The total size of the segment files that are not pruned.
    pub fn bytes(&self) -> u64 {
        self.lengths.iter().sum::<u64>() + self.tail_len
    }

    /// The number of the oldest segment that can stay if the segment files may take `bytes_max` bytes in all. The last
    /// segment always stays, even if it alone is larger.
    pub fn first_segment_within(&self, bytes_max: u64) -> u32 {
        let mut bytes = self.tail_len;
        let fitting = self.lengths.iter().rev().take_while(|len| {
            bytes += **len;
            bytes <= bytes_max
        });
        self.head.number - fitting.count() as u32
    }

    /// Closes the last segment, however little it holds. Returns the number of the new one.
    pub fn close_tail(&mut self) -> Result<u32, LedgerError> {
        self.refuse_after_failure()?;
        self.begin_segment(true)?;
        Ok(self.head.number)
    }

    /// Forgets the segments below `first_segment` after a pruning. `base` is the new file `pruned`, with the blocks
    /// that are kept from them.
    pub fn rebase(&mut self, base: Arc<dyn DiskFile>, first_segment: u32) {
        self.lengths.drain(..first_segment.saturating_sub(self.first_segment()) as usize);
        self.full.retain(|full| full.head.number >= first_segment);
        let kept = self.open.split_off(&first_segment);
        self.opened.sub(std::mem::replace(&mut self.open, kept).len());
        self.base = Some(base);
    }

    /// Writes a record; it is durable after the next sync.
    pub fn append(&mut self, kind: Kind, number: u64, payload: Bytes) -> Result<Position, LedgerError> {
        self.refuse_after_failure()?;
        if self.is_tail_closed() {
            // Begin a new segment. If the last one is empty, and closed only because its format cannot hold packed
            // blocks, it is replaced under the same number.
            self.begin_segment(self.tail_len > segment::HEAD_BYTES as u64 || self.tail_len >= self.segment_bytes)?;
        }
        let packed = if self.is_packing && kind == Kind::Block { packed::pack(&payload) } else { None };
        let (tag, stored) = packed.as_ref().map_or((kind as u8, &payload[..]), |packed| (PACKED_BLOCK, packed));
        let len = segment::write_record(&*self.tail, self.tail_len, tag, number, stored)?;
        // Offset and length fit into `u32`: the size limits of segments and records keep a file below 4 GiB.
        let position = Position { segment: self.head.number, offset: self.tail_len as u32, len: len as u32 };
        self.tail_len += len as u64;
        self.summary.note(&Record { kind, number, payload }, position);
        Ok(position)
    }

    /// Assigns a pseudo segment number to a `damaged-*` file, so that the index can point into that file. These numbers
    /// count down from `BASE_SEGMENT`.
    pub fn number_set_aside(&mut self, name: &str) -> u32 {
        let number = BASE_SEGMENT - 1 - self.set_aside.len() as u32;
        self.set_aside.insert(number, name.to_owned());
        number
    }

    /// The file of a segment, opened if need be, and its path for errors.
    pub fn file(&mut self, number: u32) -> Result<(Arc<dyn DiskFile>, PathBuf), LedgerError> {
        if let Some(base) = self.base.as_ref().filter(|_| number == BASE_SEGMENT) {
            return Ok((Arc::clone(base), self.dir.join(BASE_NAME)));
        }
        let name = self.set_aside.get(&number).cloned().unwrap_or_else(|| segment::segment_name(number));
        let path = self.dir.join(&name);
        if number == self.head.number {
            return Ok((Arc::clone(&self.tail), path));
        }
        if let Some(file) = self.open.get(&number) {
            return Ok((Arc::clone(file), path));
        }
        let file = self.disk.open(&name)?;
        while (self.open.len() >= LEDGER_OPEN_FILES_MAX || self.opened.is_too_much()) && self.open.pop_first().is_some()
        {
            self.opened.sub(1);
        }
        self.open.insert(number, Arc::clone(&file));
        self.opened.add(1);
        Ok((file, path))
    }

    /// Prepares a sync of the last segment, which the caller runs without the ledger's lock. `None` if everything is
    /// durable already.
    pub fn begin_sync(&self) -> Result<Option<SyncStep>, LedgerError> {
        self.refuse_after_failure()?;
        let is_dirty = self.tail_len > self.synced_len;
        Ok(is_dirty.then(|| SyncStep {
            file: Arc::clone(&self.tail_for_sync),
            segment: self.head.number,
            len: self.tail_len,
        }))
    }

    /// Records the result of a sync. Appends a `Synced` record, by which the next start tells an incomplete write from
    /// damage.
    pub fn end_sync(&mut self, step: &SyncStep, result: Result<(), DiskError>) -> Result<(), LedgerError> {
        self.note_failure(result)?;
        // If a new segment has begun during the sync, the old one was synced when it was closed, and nothing is left to
        // record.
        if step.segment != self.head.number {
            return Ok(());
        }
        self.synced_len = step.len;
        // A segment that takes no more records needs no `Synced` record. It is synced before the next one begins, and a
        // start accepts an incomplete write only in the last segment.
        if self.is_tail_closed() {
            return Ok(());
        }
        let had_appends = self.tail_len > step.len;
        self.append(Kind::Synced, step.len, Bytes::copy_from_slice(&self.head.salt))?;
        if !had_appends {
            // Count the `Synced` record as synced, so that writing it does not cause another sync. It need not be
            // durable.
            self.synced_len = self.tail_len;
        }
        Ok(())
    }

    /// Takes one full segment whose index file is not written yet, together with the disk to write that file to.
    pub fn take_full(&mut self) -> Option<(Arc<dyn Disk>, Full)> {
        Some((Arc::clone(&self.disk), self.full.pop()?))
    }

    /// Deletes the index files of the segments at these positions, so that the next start reads them and finds their
    /// damage.
    pub fn forget_summaries(&self, places: impl Iterator<Item = Position>) {
        for place in places {
            if let Err(error) = summary::forget(&*self.disk, place.segment) {
                tracing::warn!(%error, "the next start will not notice this damage");
            }
        }
    }

    /// Whether the next record must go into a new segment file: the last one is full, or blocks are to be packed and
    /// its format version does not allow that.
    fn is_tail_closed(&self) -> bool {
        self.tail_len >= self.segment_bytes || self.is_packing && !self.head.is_packed
    }

    fn begin_segment(&mut self, is_kept: bool) -> Result<(), LedgerError> {
        let synced = self.tail.sync();
        self.note_failure(synced)?;
        let number = self.head.number + u32::from(is_kept);
        let path = || self.dir.join(segment::segment_name(number));
        let head = Head::new(number).map_err(|source| LedgerError::Io { path: path(), source })?;
        let head = Head { is_packed: self.is_packing, ..head };
        let file = segment::create_segment(&*self.disk, &head)?;
        self.tail_for_sync = self.disk.open(&segment::segment_name(number))?;
        if is_kept {
            self.lengths.push_back(self.tail_len);
            self.full.push(Full { head: self.head, len: self.tail_len, summary: std::mem::take(&mut self.summary) });
        }
        self.head = head;
        self.tail = file;
        self.tail_len = segment::HEAD_BYTES as u64;
        self.synced_len = self.tail_len;
        Ok(())
    }

    pub fn refuse_after_failure(&self) -> Result<(), LedgerError> {
        let dir = || self.dir.clone();
        match self.failure {
            None => Ok(()),
            // Report a full disk as such, and not as a generic sync failure: the caller whose sync failed may not be
            // the first to report the error.
            Some(kind @ (io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)) => {
                Err(LedgerError::Io { path: dir(), source: kind.into() })
            }
            Some(_) => Err(LedgerError::SyncFailed { dir: dir() }),
        }
    }

    /// Records a failed sync, after which nothing more is written.
    pub fn note_failure(&mut self, synced: Result<(), DiskError>) -> Result<(), LedgerError> {
        Ok(synced.inspect_err(|error| self.failure = self.failure.or(Some(error.source.kind())))?)
    }
}

/// The process-wide limit on segment files that ledgers keep open for reading. The files that they append to do not
/// count.
static OPEN: Budget = Budget::new(LEDGERS_OPEN_FILES_MAX);

/// A pending sync of the last segment file, which can run without the ledger's lock.
#[derive(Debug)]
pub(super) struct SyncStep {
    file: Arc<dyn DiskFile>,
    segment: u32,
    len: u64,
}

impl SyncStep {
    pub fn run(&self) -> Result<(), DiskError> {
        self.file.sync()
    }
}

/// Reads the record at a position from the index, and verifies its checksum.
pub(super) fn read_at(file: &dyn DiskFile, path: &Path, position: Position) -> Result<Record, LedgerError> {
    let result = segment::read_record(file, position.offset.into(), position.len as usize);
    result.map_err(|bad| explain(bad, path, position.offset.into()))
}

/// Reads the first bytes of a block without verifying the checksum. They hold the header, which is stored uncompressed
/// even in a packed block.
pub(super) fn read_start_at(file: &dyn DiskFile, position: Position, bytes_max: usize) -> Result<Bytes, LedgerError> {
    let payload_bytes = (position.len as usize).saturating_sub(segment::RECORD_OVERHEAD_BYTES);
    Ok(read_stored(file, position, 0..payload_bytes.min(bytes_max))?.into())
}

/// Reads `len` bytes of a block from offset `start`, without verifying the record's checksum.
pub(super) fn read_part_at(
    file: &dyn DiskFile,
    path: &Path,
    position: Position,
    start: usize,
    len: usize,
) -> Result<Bytes, LedgerError> {
    let (offset, part) = (u64::from(position.offset), start..start + len);
    if segment::read_tag(file, offset)? != PACKED_BLOCK {
        return Ok(read_stored(file, position, part)?.into());
    }
    let packed_bytes = (position.len as usize).saturating_sub(segment::RECORD_OVERHEAD_BYTES);
    match packed::unpack_part(part, packed_bytes, |range| Ok(read_stored(file, position, range)?)) {
        Ok(bytes) => Ok(bytes.into()),
        Err(PartError::Disk(error)) => Err(error.into()),
        Err(PartError::Unpack(_)) => Err(explain(BadRecord::Invalid("its block cannot be unpacked"), path, offset)),
    }
}

#[derive(Debug, thiserror::Error)]
enum PartError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Unpack(#[from] UnpackError),
}

/// Reads some bytes of a record's payload as they are stored.
fn read_stored(file: &dyn DiskFile, position: Position, range: Range<usize>) -> Result<Vec<u8>, DiskError> {
    let mut bytes = vec![0; range.len()];
    file.read_at(u64::from(position.offset) + (segment::RECORD_OVERHEAD_BYTES + range.start) as u64, &mut bytes)?;
    Ok(bytes)
}

/// Turns a failure to read a record into a [`LedgerError`] that names the file and, for damage, the offset.
pub(super) fn explain(bad: BadRecord, path: &Path, offset: u64) -> LedgerError {
    match bad {
        BadRecord::Io(source) if source.raw_os_error() == Some(EIO) => {
            LedgerError::Damaged { file: path.to_owned(), offset, what: "the disk cannot read it" }
        }
        BadRecord::Io(source) => LedgerError::Io { path: path.to_owned(), source },
        BadRecord::Unknown(kind) => unknown_format(path, format!("record of kind {kind} at byte {offset}")).into(),
        BadRecord::Invalid(what) => LedgerError::Damaged { file: path.to_owned(), offset, what },
    }
}
