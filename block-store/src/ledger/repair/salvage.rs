//! Finds the intact records in the bytes of a damaged segment.
//!
//! Behind a record whose length is destroyed, the next record must be searched for, and an envelope may hold bytes that
//! look like one. Such a forgery ends in the middle of the block around it. So a run of records is certain if it begins
//! where a record is known to end, or reaches a `Synced` record with the segment's secret salt or the end of the file.
//! Any other run counts only if its blocks fit before those that follow.

use std::ops::Range;
use std::path::Path;

use replica_host::disk::DiskFile;

use super::bit;
use crate::ledger::block::decode_header;
use crate::ledger::error::LedgerError;
use crate::ledger::files::explain;
use crate::ledger::segment::{self, BadRecord, HEAD_BYTES, Head, HeadError, Kind, PRUNED_VERSION, Position, Record};

/// The intact records and the damage that were found in a segment.
#[derive(Debug)]
pub(super) struct Salvage {
    pub head: Result<Head, HeadError>,
    /// The intact block and certificate records, in the order of the file.
    pub records: Vec<Found>,
    /// The byte ranges that hold no intact record, in order.
    pub gaps: Vec<Range<u64>>,
    /// The offsets of bytes in which one bit had changed, with their true values.
    pub corrected: Vec<(u64, u8)>,
    /// The offset up to which the file is known to have been durable.
    pub synced: u64,
}

/// An intact block or certificate record in a damaged segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Found {
    pub kind: Kind,
    pub number: u64,
    pub position: Position,
    /// For a block: its previous hash, which is zero in block 0, and its own header hash.
    pub hashes: ([u8; 32], [u8; 32]),
}

/// Records that follow each other without a gap.
#[derive(Default)]
struct Run {
    bytes: Range<usize>,
    records: Vec<Found>,
    is_certain: bool,
}

/// Reads the first `len` bytes of a file, with zeros for the pages that the disk cannot read.
pub(super) fn load(file: &dyn DiskFile, len: u64) -> Result<Vec<u8>, LedgerError> {
    load_with_unreadable_end(file, len).map(|(bytes, _)| bytes)
}

/// Reads the first `len` bytes of a file, with zeros for unreadable pages. Also returns where the last unreadable page
/// ends, or 0 if there is none.
pub(super) fn load_with_unreadable_end(file: &dyn DiskFile, len: u64) -> Result<(Vec<u8>, u64), LedgerError> {
    let (mut bytes, mut unreadable_until) = (vec![0; len as usize], 0);
    if file.read_at(0, &mut bytes).is_ok() {
        return Ok((bytes, 0));
    }
    for (offset, page) in (0..).step_by(PAGE_BYTES).zip(bytes.chunks_mut(PAGE_BYTES)) {
        match file.read_at(offset, page).map_err(LedgerError::from) {
            Err(error) if error.is_damage() => {
                page.fill(0);
                unreadable_until = offset + page.len() as u64;
            }
            read => read?,
        }
    }
    Ok((bytes, unreadable_until))
}

impl Salvage {
    /// Finds the intact records in the bytes of a segment, and corrects single flipped bits in `bytes`.
    ///
    /// # Errors
    /// A later release has written the segment.
    pub fn of(bytes: &mut [u8], segment: u32, path: &Path) -> Result<Self, LedgerError> {
        let corrected = bit::correct_head(bytes).map(|at| (at as u64, bytes[at])).into_iter().collect();
        let head = bytes.first_chunk().map_or(Err(HeadError::NotASegment), Head::decode);
        if let Err(HeadError::Version(found)) = head
            && found != PRUNED_VERSION
        {
            return Err(LedgerError::Version { file: path.to_owned(), found, known: PRUNED_VERSION });
        }
        let mut salvage = Self { head, records: Vec::new(), gaps: Vec::new(), corrected, synced: 0 };
        let (mut runs, mut budget) = (Vec::new(), SEARCH_FACTOR * bytes.len());
        let mut next = (bytes.len() > HEAD_BYTES).then_some((HEAD_BYTES, true));
        while let Some((start, is_certain)) = next {
            let run = salvage.read_run(bytes, segment, path, start, is_certain)?;
            next = resume(bytes, &run, &mut budget);
            runs.push(run);
        }
        let mut end = HEAD_BYTES;
        for run in confirmed_runs(runs).into_iter().filter(|run| !run.bytes.is_empty()) {
            salvage.gaps.extend((end < run.bytes.start).then_some(end as u64..run.bytes.start as u64));
            salvage.records.extend(run.records);
            end = run.bytes.end;
        }
        salvage.gaps.extend((end < bytes.len()).then_some(end as u64..bytes.len() as u64));
        Ok(salvage)
    }

    /// Describes the damage of the file, which should be segment number `segment`. `None` if the file is intact.
    pub fn flaw(&self, segment: u32, path: &Path) -> Option<String> {
        let (offset, what) = match self.gaps.first() {
            Some(gap) => (gap.start, "there is no intact record"),
            None if self.head.is_ok_and(|head| head.number == segment) => return None,
            None => (0, "it is missing, or its head is destroyed"),
        };
        Some(LedgerError::Damaged { file: path.to_owned(), offset, what }.to_string())
    }

    fn read_run(
        &mut self,
        bytes: &mut [u8],
        segment: u32,
        path: &Path,
        start: usize,
        is_certain: bool,
    ) -> Result<Run, LedgerError> {
        let mut run = Run { bytes: start..start, records: Vec::new(), is_certain };
        loop {
            let at = run.bytes.end;
            let (record, len) = match segment::parse(&bytes[at..]) {
                Ok(parsed) => parsed,
                Err(bad @ BadRecord::Unknown(_)) if run.is_certain => return Err(explain(bad, path, at as u64)),
                Err(_) => {
                    let corrected = if run.is_certain { bit::correct(&mut bytes[at..]) } else { None };
                    let Some(within) = corrected else { break };
                    self.corrected.push(((at + within) as u64, bytes[at + within]));
                    continue;
                }
            };
            if record.kind != Kind::Synced {
                let position = Position { segment, offset: at as u32, len: len as u32 };
                let Some(found) = Found::of(&record, position) else { break };
                run.records.push(found);
            } else if self.head.is_ok_and(|head| record.payload == head.salt[..]) {
                (run.is_certain, self.synced) = (true, self.synced.max(record.number));
            }
            run.bytes.end += len;
        }
        run.is_certain |= run.bytes.end == bytes.len();
        Ok(run)
    }
}

impl Found {
    fn of(record: &Record, position: Position) -> Option<Self> {
        let mut hashes = Default::default();
        if record.kind == Kind::Block {
            let header = decode_header(&record.payload).ok().filter(|header| header.number == record.number)?;
            hashes = (header.previous_hash[..].try_into().unwrap_or_default(), header.hash());
        }
        Some(Self { kind: record.kind, number: record.number, position, hashes })
    }
}

/// The offset of the next intact record after the bad one at the end of `run`, and whether it is certain to be a real
/// record. One that is found by searching may be forged inside an envelope.
fn resume(bytes: &[u8], run: &Run, budget: &mut usize) -> Option<(usize, bool)> {
    let bad = run.bytes.end;
    let by_length = segment::declared_len(&bytes[bad..]).map(|len| bad + len);
    if let Some(at) = by_length.filter(|at| segment::parse(&bytes[*at..]).is_ok()) {
        return Some((at, run.is_certain));
    }
    let is_record = |at: &usize| {
        let Some(len) = segment::plausible_len(&bytes[*at..]).filter(|len| *len <= CHEAP_BYTES.max(*budget)) else {
            return false;
        };
        *budget = budget.saturating_sub(len);
        segment::parse(&bytes[*at..]).is_ok()
    };
    (bad + 1..bytes.len()).find(is_record).map(|at| (at, false))
}

/// Discards the runs of records that may be forged inside an envelope. A run stays if it is known to be real, or if its
/// last block fits before the next kept run.
fn confirmed_runs(mut runs: Vec<Run>) -> Vec<Run> {
    let mut next: Option<Found> = None;
    for run in runs.iter_mut().rev() {
        let mut blocks = run.records.iter().filter(|found| found.kind == Kind::Block);
        let (first, last) = (blocks.clone().next().copied(), blocks.next_back());
        let fits = last.zip(next).is_some_and(|(last, next)| match next.number.checked_sub(last.number) {
            Some(1) => next.hashes.0 == last.hashes.1,
            distance => distance > Some(1),
        });
        if run.is_certain || fits {
            next = first.or(next);
        } else {
            *run = Run::default();
        }
    }
    runs
}

/// The size of the unit in which a damaged disk fails to read.
const PAGE_BYTES: usize = 4096;

/// Bounds the search for records behind damage: it checksums at most this multiple of the file's size, whatever an
/// envelope holds. After that it tries only records of up to `CHEAP_BYTES`.
const SEARCH_FACTOR: usize = 16;
const CHEAP_BYTES: usize = 64;
