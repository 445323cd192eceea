//! The base of a pruned ledger: the file with the blocks that it keeps from below its first one.
//!
//! The file `pruned` has the form of a segment. Its head (file header) names the first segment that is not dropped. Its
//! records are the kept blocks with their certificates, in order, and the last of them is the block before the first. A
//! `Synced` record ends the file: its number is the first dropped segment that may not be empty yet, and its payload is
//! the node's signed statement about the pruning.
//!
//! Pruning takes effect when a new base is renamed into place. The steps after that are repeated at the next start:
//!
//! 1. Segment 0 becomes a head of a version that releases without pruning refuse.
//! 2. The other dropped segments are emptied. Their names stay, because those releases take a gap for damage.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::block::Tip;
use fabric_proto::common::BlockMetadata;
use prost::Message as _;
use replica_host::disk::{Disk, DiskError, DiskFile};

use super::block::{MalformedBlock, StoredBlock, decode_header};
use super::error::LedgerError;
use super::files::explain;
use super::index::Entry;
use super::segment::{self, BASE_NAME, BASE_SEGMENT, HEAD_BYTES, Head, HeadError, Kind, PRUNED_VERSION, Position};
use super::summary;

/// The parsed file `pruned`, which holds the old blocks that a pruned ledger keeps.
#[derive(Debug)]
pub(super) struct Base {
    pub file: Arc<dyn DiskFile>,
    /// The numbers of the segment files that this pruning empties. `dropped.end` is the first segment that stays.
    pub dropped: Range<u32>,
    /// The newest block in the file `pruned`. It directly precedes the ledger's first unpruned block.
    pub last: Tip,
    pub kept: BTreeMap<u64, Entry>,
    pub statement: Bytes,
}

impl Base {
    /// Reads the file `pruned` on this disk. `None` if the ledger is not pruned.
    pub fn load(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, LedgerError> {
        let path = dir.join(BASE_NAME);
        let base = match disk.open(BASE_NAME) {
            Err(error) if error.source.kind() == ErrorKind::NotFound => return Ok(None),
            file => Self::read(file?, &path)?,
        };
        if newest_block_below(disk, base.dropped.end)?.is_some_and(|number| number > base.last.number) {
            let what = "it would drop segments with later blocks, so it belongs to another copy of the ledger";
            return Err(LedgerError::Damaged { file: path, offset: 0, what });
        }
        Ok(Some(base))
    }

    /// Writes the next version of the file `pruned` under a temporary name, with these certified blocks. Syncs it and
    /// reads it back. The pruning takes effect only with [`commit`].
    pub fn prepare(
        disk: &dyn Disk,
        dir: &Path,
        dropped: &Range<u32>,
        blocks: impl Iterator<Item = Result<Arc<StoredBlock>, LedgerError>>,
        statement: &[u8],
    ) -> Result<Self, LedgerError> {
        let path = dir.join(NEW);
        let head = Head::new(dropped.end).map_err(|source| LedgerError::Io { path: path.clone(), source })?;
        disk.remove(NEW)?;
        let file = disk.create(NEW)?;
        file.write_at(0, &head.encode())?;
        let mut len = HEAD_BYTES as u64;
        let mut write = |kind: Kind, number: u64, payload: &[u8]| {
            len += segment::write_record(&*file, len, kind as u8, number, payload)? as u64;
            // Fail if the file grows beyond 4 GiB: the index stores a record's offset in four bytes.
            let too_large = |_| LedgerError::Io { path: path.clone(), source: ErrorKind::FileTooLarge.into() };
            u32::try_from(len).map(drop).map_err(too_large)
        };
        for block in blocks {
            let block = block?;
            write(Kind::Block, block.number, &block.encoded())?;
            if block.number > 0 {
                write(Kind::Certificate, block.number, &certificate_of(&block)?)?;
            }
        }
        write(Kind::Synced, dropped.start.into(), statement)?;
        file.sync()?;
        Self::read(file, &path)
    }

    fn read(file: Arc<dyn DiskFile>, path: &Path) -> Result<Self, LedgerError> {
        let damaged = |offset, what| LedgerError::Damaged { file: path.to_owned(), offset, what };
        let head = match segment::read_head(&*file).map_err(LedgerError::from) {
            Ok(Ok(head)) => head,
            Ok(Err(HeadError::Version(found))) => {
                return Err(LedgerError::Version { file: path.to_owned(), found, known: PRUNED_VERSION });
            }
            Err(error) if !error.is_damage() => return Err(error),
            _ => return Err(damaged(0, "its head cannot be read")),
        };
        let mut scanner = segment::scanner(Arc::clone(&file), file.len()?);
        let (mut kept, mut last) = (BTreeMap::<u64, Entry>::new(), None);
        loop {
            let offset = scanner.offset();
            let next = scanner.next().map_err(|bad| explain(bad, path, offset))?;
            let (record, len) = next.ok_or_else(|| damaged(offset, "the file ends before its statement"))?;
            let position = Position { segment: BASE_SEGMENT, offset: offset as u32, len: len as u32 };
            match record.kind {
                Kind::Block => {
                    let header = decode_header(&record.payload);
                    let header = header.map_err(|_| damaged(offset, "a block that does not parse"))?;
                    last = Some(Tip { number: header.number, header_hash: header.hash() });
                    kept.insert(header.number, Entry { block: position, certificate: None });
                }
                Kind::Certificate => {
                    let entry = kept.get_mut(&record.number);
                    entry.ok_or_else(|| damaged(offset, "a certificate without its block"))?.certificate =
                        Some(position);
                }
                Kind::Synced => {
                    let last = last.ok_or_else(|| damaged(offset, "a statement without blocks"))?;
                    let dropped = record.number as u32..head.number;
                    return Ok(Self { file, dropped, last, kept, statement: record.payload });
                }
            }
        }
    }
}

/// The number of the newest block that the segment files below `end` still hold. Pruning empties them in ascending
/// order, so the search usually ends at the first file that it opens.
fn newest_block_below(disk: &dyn Disk, end: u32) -> Result<Option<u64>, DiskError> {
    for number in (0..end).rev() {
        let file = match disk.open(&segment::segment_name(number)) {
            Err(error) if error.source.kind() == ErrorKind::NotFound => continue,
            file => file?,
        };
        let len = file.len()?;
        if len == 0 {
            break;
        }
        let mut scanner = segment::scanner(file, len);
        let records = std::iter::from_fn(|| scanner.next().ok().flatten());
        let newest = records.filter(|(record, _)| record.kind == Kind::Block).map(|(record, _)| record.number).max();
        if newest.is_some() {
            return Ok(newest);
        }
    }
    Ok(None)
}

/// Deletes the temporary file of a pruning that has failed, perhaps on a full disk.
pub(super) fn abandon(disk: &dyn Disk) {
    if let Err(error) = disk.remove(NEW) {
        tracing::debug!(%error, "the next pruning removes this file");
    }
}

/// Renames the file from [`Base::prepare`] to `pruned`, durably. This is the moment at which pruning takes effect.
pub(super) fn commit(disk: &dyn Disk) -> Result<(), DiskError> {
    disk.rename(NEW, BASE_NAME)?;
    disk.sync_names()
}

/// Replaces segment file 0 by a bare header with a format version that releases without pruning refuse. Does nothing
/// while no segment is dropped, because those releases then still find all blocks.
pub(super) fn mark(disk: &dyn Disk, dir: &Path, dropped: &Range<u32>) -> Result<(), LedgerError> {
    let name = segment::segment_name(0);
    let head = || disk.open(&name).and_then(|file| segment::read_head(&*file));
    if dropped.end == 0 || matches!(head(), Ok(Err(HeadError::Version(PRUNED_VERSION)))) {
        return Ok(());
    }
    let head = Head::new(0).map_err(|source| LedgerError::Io { path: dir.join(&name), source })?;
    Ok(disk.replace(&name, NEW, &head.encode_as(PRUNED_VERSION))?)
}

/// Truncates the pruned segment files to free their space, and removes their index files.
pub(super) fn sweep(disk: &dyn Disk, dropped: &Range<u32>) -> Result<(), DiskError> {
    for number in dropped.clone() {
        summary::forget(disk, number)?;
        let file = match disk.open(&segment::segment_name(number)) {
            Err(error) if error.source.kind() == ErrorKind::NotFound => continue,
            file => file?,
        };
        if number > 0 && !file.is_empty()? {
            file.truncate(0)?;
            file.sync()?;
        }
    }
    disk.sync_names()
}

pub(super) fn certificate_of(block: &StoredBlock) -> Result<Bytes, LedgerError> {
    let malformed = |error| LedgerError::Malformed { number: block.number, source: MalformedBlock::Metadata(error) };
    let slots = BlockMetadata::decode(block.metadata()).map_err(malformed)?.metadata;
    Ok(slots.into_iter().next().unwrap_or_default())
}

/// The temporary name of a new file `pruned`, or of a new segment 0, until that file is complete.
const NEW: &str = "pruned.new";
