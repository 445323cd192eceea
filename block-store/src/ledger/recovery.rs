//! Builds the index when a ledger is opened. It reads only the segment files that have no summary (index file).
//!
//! An incomplete write at the end of the last segment is cut off and reported. Anything else that is wrong stops the
//! opening with the name of the file and the offset: continuing would lose blocks that were durable
//! (fabric-channel/CONTRACT.md#ledger).
//!
//! Bytes that no sync is known to have covered are written again before they count, see [`write_again`].

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::block::Tip;
use replica_host::disk::{Disk, DiskError, DiskFile, write_again};
use tracing::{debug, warn};

use super::base::{self, Base};
use super::block::decode_header;
use super::error::LedgerError;
use super::files::{Files, Tail, explain};
use super::index::Index;
use super::segment::{self, BadRecord, HEAD_BYTES, Head, HeadError, Kind, PRUNED_VERSION, Position, Record};
use super::summary::{self, Summary};

/// What opening a ledger has found on its disk.
pub(super) struct Recovered {
    pub files: Files,
    pub index: Index,
    /// The node's signed statement about the last pruning, if the ledger is pruned.
    pub statement: Option<Bytes>,
}

/// Reads the ledger on this disk, which may be empty; errors name `dir` as its location.
pub(super) fn recover(disk: Arc<dyn Disk>, dir: &Path, segment_bytes: u64) -> Result<Recovered, LedgerError> {
    finish_truncation(&*disk)?;
    let mut index = Index::default();
    let (first, base, statement) = match Base::load(&*disk, dir)? {
        None => (0, None, None),
        Some(Base { file, dropped, last, kept, statement }) => {
            // Repeat the last steps of the pruning. A crash may have interrupted them, even before the rename of the
            // file `pruned` was durable.
            disk.sync_names()?;
            base::mark(&*disk, dir, &dropped)?;
            base::sweep(&*disk, &dropped)?;
            index.rebase(last, kept);
            (dropped.end, Some(file), Some(statement))
        }
    };
    let (lengths, tail) = match last_segment(&*disk, dir, first)? {
        None => (VecDeque::new(), begin(&*disk, dir, first)?),
        Some(last) => {
            let lengths = (first..last).map(|number| recover_full(&*disk, dir, number, &mut index));
            (lengths.collect::<Result<_, _>>()?, recover_last(&*disk, dir, last, &mut index)?)
        }
    };
    let files = Files::new(disk, dir.to_owned(), segment_bytes, tail)?.after(base, lengths);
    Ok(Recovered { files, index, statement })
}

/// Adds a full segment to the index, from its summary (index file) if possible, and returns its length. A segment
/// without a valid summary is read and gets one.
fn recover_full(disk: &dyn Disk, dir: &Path, number: u32, index: &mut Index) -> Result<u64, LedgerError> {
    let file = disk.open(&segment::segment_name(number))?;
    let (path, len) = (dir.join(segment::segment_name(number)), file.len()?);
    let head = read_head(&*file, &path, number)?;
    if Summary::load(disk, &head, len).is_some_and(|summary| summary.enter(index)) {
        return Ok(len);
    }
    let mut summary = Summary::default();
    let Scan { end, bad, .. } = read_records(file, &path, number, len, index, &mut summary)?;
    if let Some(bad) = bad {
        return Err(explain(bad, &path, end));
    }
    if let Err(error) = summary.store(disk, &head, len) {
        debug!(%error, "the next start reads this segment again");
    }
    Ok(len)
}

pub(super) fn recover_last(disk: &dyn Disk, dir: &Path, number: u32, index: &mut Index) -> Result<Tail, LedgerError> {
    let path = dir.join(segment::segment_name(number));
    let file = disk.open(&segment::segment_name(number))?;
    let len = file.len()?;
    if is_begun_only(&*file, len)? {
        return begin(disk, dir, number);
    }
    let head = read_head(&*file, &path, number)?;
    let mut summary = Summary::default();
    let Scan { end, synced, bad } = read_records(Arc::clone(&file), &path, number, len, index, &mut summary)?;
    if let Some(bad) = bad {
        if !matches!(bad, BadRecord::Invalid(_)) {
            return Err(explain(bad, &path, end));
        }
        let mut tail = vec![0; (len - end) as usize];
        if let Err(error) = file.read_at(end, &mut tail) {
            return Err(explain(BadRecord::Io(error.source), &path, end));
        }
        if segment::synced_up_to(&tail, &head) > end {
            return Err(explain(bad, &path, end));
        }
        warn!(file = %path.display(), offset = end, bytes = len - end, "cut off the torn tail that a crash left in a ledger");
        file.truncate(end)?;
    }
    // Delete any index file from when this segment was full. It becomes stale once records are appended again.
    summary::forget(disk, number)?;
    write_again(&*file, synced, end)?;
    // The segment's directory entry may not be durable either.
    disk.sync_names()?;
    Ok(Tail { head, file, len: end, summary })
}

/// Whether a crash interrupted the creation of this segment file, so that its header is incomplete or all zeros. Such a
/// file has no records, because the header is synced first.
pub(super) fn is_begun_only(file: &dyn DiskFile, len: u64) -> Result<bool, DiskError> {
    let mut head = [0; HEAD_BYTES];
    if len == HEAD_BYTES as u64 {
        file.read_at(0, &mut head)?;
    }
    Ok(len < HEAD_BYTES as u64 || len == HEAD_BYTES as u64 && head == [0; HEAD_BYTES])
}

/// The result of scanning the records of a segment file.
struct Scan {
    /// The offset at which the last valid record ends.
    end: u64,
    /// The offset up to which a `Synced` record shows that the file was durable.
    synced: u64,
    /// Why the scan stopped before the end of the file, if it did.
    bad: Option<BadRecord>,
}

/// Reads records into the index until the end or the first bad one.
fn read_records(
    file: Arc<dyn DiskFile>,
    path: &Path,
    segment: u32,
    len: u64,
    index: &mut Index,
    summary: &mut Summary,
) -> Result<Scan, LedgerError> {
    let (mut scanner, mut synced) = (segment::scanner(file, len), HEAD_BYTES as u64);
    loop {
        let offset = scanner.offset();
        match scanner.next() {
            Ok(Some((record, len))) => {
                let position = Position { segment, offset: offset as u32, len: len as u32 };
                summary.note(&record, position);
                if record.kind == Kind::Synced {
                    synced = synced.max(record.number.min(offset));
                }
                let taken = take(index, record, position);
                taken.map_err(|what| LedgerError::Damaged { file: path.to_owned(), offset, what })?;
            }
            Ok(None) => return Ok(Scan { end: offset, synced, bad: None }),
            Err(bad) => return Ok(Scan { end: offset, synced, bad: Some(bad) }),
        }
    }
}

/// Enters a record into the index. Blocks must be in order and chained; a certificate must follow its block.
fn take(index: &mut Index, record: Record, position: Position) -> Result<(), &'static str> {
    match record.kind {
        Kind::Synced => Ok(()),
        _ if record.number < index.first() => Ok(()),
        Kind::Certificate if record.number < index.height() => {
            index.certify(record.number, position);
            Ok(())
        }
        Kind::Certificate => Err("a certificate without its block"),
        Kind::Block => {
            let header = decode_header(&record.payload).map_err(|_| "a block that does not parse")?;
            let previous = index.tip().map(|tip| tip.header_hash);
            if header.number != index.height() || record.number != index.height() {
                return Err("a block with the wrong number");
            }
            if previous.is_some_and(|previous| previous[..] != header.previous_hash[..]) {
                return Err("a block that does not follow the one before it");
            }
            let tip = Tip { number: header.number, header_hash: header.hash() };
            index.append(position, tip);
            Ok(())
        }
    }
}

/// The highest segment number. Fails unless all segments from `first` up to that one exist.
fn last_segment(disk: &dyn Disk, dir: &Path, first: u32) -> Result<Option<u32>, LedgerError> {
    let mut numbers: Vec<u32> = disk.list()?.iter().filter_map(|name| segment::segment_number(name)).collect();
    numbers.retain(|number| *number >= first);
    numbers.sort_unstable();
    match numbers.iter().zip(first..).find(|(found, wanted)| **found != *wanted) {
        Some((_, missing)) => {
            let file = dir.join(segment::segment_name(missing));
            Err(LedgerError::Damaged { file, offset: 0, what: "it is missing, and a later segment is there" })
        }
        None => Ok(numbers.last().copied()),
    }
}

fn read_head(file: &dyn DiskFile, path: &Path, number: u32) -> Result<Head, LedgerError> {
    let damaged = |what| LedgerError::Damaged { file: path.to_owned(), offset: 0, what };
    let head = match segment::read_head(file).map_err(LedgerError::from) {
        Err(error) if error.is_damage() => return Err(damaged("its head cannot be read")),
        read => read?,
    };
    match head {
        Ok(head) if head.number == number => Ok(head),
        Ok(_) => Err(damaged("the head of another segment")),
        Err(HeadError::NotASegment) => Err(damaged("not the head of a segment")),
        Err(HeadError::Checksum) => Err(damaged("a head with a wrong checksum")),
        Err(HeadError::Version(PRUNED_VERSION)) => Err(damaged("it was pruned, and the file `pruned` is missing")),
        Err(HeadError::Version(found)) => {
            Err(LedgerError::Version { file: path.to_owned(), found, known: PRUNED_VERSION })
        }
    }
}

pub(super) fn begin(disk: &dyn Disk, dir: &Path, number: u32) -> Result<Tail, LedgerError> {
    let path = || dir.join(segment::segment_name(number));
    let head = Head::new(number).map_err(|source| LedgerError::Io { path: path(), source })?;
    let file = segment::create_segment(disk, &head)?;
    Ok(Tail { head, file, len: HEAD_BYTES as u64, summary: Summary::default() })
}

/// Completes an interrupted truncation of a damaged segment. A `.front` file, the copy of its intact beginning,
/// replaces the segment if that is gone, and is removed otherwise.
fn finish_truncation(disk: &dyn Disk) -> Result<(), DiskError> {
    let names = disk.list()?;
    for (front, name) in names.iter().filter_map(|name| Some((name, name.strip_suffix(FRONT)?))) {
        if names.iter().any(|other| other == name) {
            disk.remove(front)?;
        } else {
            disk.rename(front, name)?;
        }
        disk.sync_names()?;
    }
    Ok(())
}

/// The suffix of the file into which the intact beginning of a damaged segment is copied.
pub(super) const FRONT: &str = ".front";
