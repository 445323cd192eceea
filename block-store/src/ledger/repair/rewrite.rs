//! Puts replacements for lost records into a ledger.
//!
//! A damaged segment is written anew beside the old file, which stays until a rename replaces it. A crash leaves either
//! the old or the new. The damaged bytes are copied into the new file while a record of the segment is still lost, or
//! while the damage may have cost an unknown number of the newest blocks, so that every start finds the damage again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, PoisonError};

use bytes::Bytes;
use fabric_proto::common::BlockData;
use prost::Message as _;
use replica_host::disk::{Disk, DiskFile};

use super::{bit, salvage};
use crate::ledger::base::certificate_of;
use crate::ledger::block::StoredBlock;
use crate::ledger::error::LedgerError;
use crate::ledger::segment::{self, BASE_SEGMENT, HEAD_BYTES, Head, Kind, Position, RECORD_OVERHEAD_BYTES, Record};
use crate::ledger::state::Ledger;
use crate::ledger::summary::{self, Summary};
use crate::ledger::writing::check_size;

type Replacements = BTreeMap<u64, Arc<StoredBlock>>;

/// The bytes of a damaged segment file, and the ranges in it that hold no intact record.
#[derive(Clone, Copy)]
struct DamagedSegment<'a> {
    bytes: &'a [u8],
    gaps: &'a [Range<u64>],
    /// Whether the segment's damage may have cost the newest blocks of the ledger.
    is_cut: bool,
}

/// The new file that replaces a damaged segment, with the positions of its records.
struct Rewritten {
    head: Head,
    len: u64,
    places: Vec<(Kind, u64, Position)>,
    summary: Summary,
    lost: BTreeSet<u64>,
    /// The range in the new file to which the old file's damaged bytes were copied, so that every start finds the
    /// damage. `None` if the repair is complete.
    remains: Option<Range<u64>>,
}

impl Ledger {
    /// Repairs the ledger with these encoded blocks from other nodes, replacing damaged records. The caller has
    /// verified their certificates, that their headers belong to this chain, and the data of block 0. Appends and reads
    /// go on meanwhile.
    pub fn mend(&self, blocks: &[Bytes]) -> Result<(), LedgerError> {
        let mut given = Replacements::new();
        for encoded in blocks {
            let block = self.check_replacement(encoded)?;
            given.insert(block.number, block);
        }
        let segments: BTreeSet<u32> = {
            let state = self.state();
            given.keys().flat_map(|number| state.index.places(*number)).map(|place| place.segment).collect()
        };
        self.rewrite_all(&segments, &given)?;
        given.values().try_for_each(|block| self.certify(block.number, certificate_of(block)?))
    }

    /// Rewrites the damaged segment files that need no block from another node to be whole again.
    pub fn mend_files(&self) -> Result<(), LedgerError> {
        let segments: BTreeSet<u32> = {
            let (state, flaws) = (self.state(), self.flaws());
            if flaws.cut_at == Some(state.index.height()) {
                return Ok(());
            }
            let lacking: BTreeSet<u32> =
                flaws.lost.iter().flat_map(|number| state.index.places(*number)).map(|place| place.segment).collect();
            flaws.files.keys().copied().filter(|segment| !lacking.contains(segment)).collect()
        };
        self.rewrite_all(&segments, &Replacements::new())
    }
}

impl Ledger {
    fn check_replacement(&self, encoded: &Bytes) -> Result<Arc<StoredBlock>, LedgerError> {
        let block = StoredBlock::decode_new(encoded);
        let block = block.map_err(|source| LedgerError::Malformed { number: self.height(), source })?;
        let (number, header) = (block.number, &block.header);
        check_size(number, encoded.len())?;
        let is_whole = BlockData::decode(block.data()).is_ok_and(|data| header.fits_trusted(&data.data));
        if !is_whole || self.header_hash(number)?.is_some_and(|hash| hash != header.hash()) {
            return Err(LedgerError::Fork { number });
        }
        let previous = number.checked_sub(1).map(|before| self.header_hash(before)).transpose()?.flatten();
        if previous.is_some_and(|hash| header.previous_hash != hash[..]) {
            return Err(LedgerError::WrongPrevious { number });
        }
        Ok(block)
    }

    fn rewrite_all(&self, segments: &BTreeSet<u32>, given: &Replacements) -> Result<(), LedgerError> {
        let _alone = self.swept_below.lock().unwrap_or_else(PoisonError::into_inner);
        for &segment in segments.range(..BASE_SEGMENT) {
            let Some(flaw) = self.flaws().files.get(&segment).cloned() else { continue };
            self.rewrite(segment, &flaw.gaps, given)?;
        }
        Ok(())
    }

    /// Checks the `records` in `old`, the bytes of a segment that is being rewritten. Corrects single flipped bits, and
    /// marks as lost any record with other damage and no replacement in `given`. Returns true if such damage is new.
    /// The old file must then stay, because the next read may succeed.
    fn finds_more_damage(
        &self,
        segment: u32,
        old: &mut [u8],
        records: &[(Kind, u64, Position)],
        given: &Replacements,
    ) -> bool {
        let mut damaged = Vec::new();
        for (_, number, place) in records.iter().filter(|(_, number, _)| !given.contains_key(number)) {
            let range = place.range();
            let stored = old.get_mut(range.start as usize..range.end as usize).unwrap_or_default();
            if segment::parse(stored).is_err() && bit::correct(stored).is_none() {
                damaged.push((*number, range));
            }
        }
        let mut flaws = self.flaws();
        damaged.retain(|(number, _)| flaws.lost.insert(*number));
        if let Some(flaw) = flaws.files.get_mut(&segment) {
            flaw.gaps.extend(damaged.iter().map(|(_, range)| range.clone()));
        }
        !damaged.is_empty()
    }

    fn rewrite(&self, segment: u32, gaps: &[Range<u64>], given: &Replacements) -> Result<(), LedgerError> {
        let mut state = self.state();
        let old = match state.files.file(segment) {
            Err(error) if error.is_damage() => None,
            file => Some(file?.0),
        };
        if state.files.tail().0 == segment {
            state.files.close_tail()?;
        }
        let (records, (disk, dir)) = (state.index.records_in(segment), state.files.place());
        let height = state.index.height();
        let is_cut = self.flaws().cut_at == Some(height) && state.index.first_in(segment + 1) == height;
        drop(state);
        // The blocks that replace those lost at the ledger's end must be durable before the damaged bytes are
        // discarded.
        self.sync_files()?;
        let loaded = old.map(|file| salvage::load_with_unreadable_end(&*file, file.len()?)).transpose()?;
        let (mut old, unreadable_until) = loaded.unwrap_or_default();
        let end = records.iter().map(|(.., place)| place.range().end).max().unwrap_or(0);
        if is_cut && unreadable_until > end {
            let (file, what) =
                (dir.join(segment::segment_name(segment)), "its end cannot be read, so it stays as it is");
            return Err(LedgerError::Damaged { file, offset: end, what });
        }
        if self.finds_more_damage(segment, &mut old, &records, given) {
            return Ok(());
        }
        let head = Head::new(segment).map_err(|source| LedgerError::Io { path: dir.join(NEW), source })?;
        let written = write(&*disk, head, DamagedSegment { bytes: &old, gaps, is_cut }, &records, given)
            .inspect_err(|_| drop(disk.remove(NEW)))?;

        let mut state = self.state();
        summary::forget(&*disk, segment)?;
        disk.rename(NEW, &segment::segment_name(segment))?;
        state.files.replace(segment, written.len);
        written.places.iter().for_each(|(kind, number, place)| state.index.relocate(*kind, *number, *place));
        let mut flaws = self.flaws();
        let is_elsewhere = |number: u64| {
            let is_damaged = |place: &Position| {
                let gaps = flaws.files.get(&place.segment).map_or(&[][..], |flaw| &flaw.gaps);
                place.len == 0 || gaps.iter().any(|gap| gap.contains(&place.offset.into()))
            };
            state.index.places(number).iter().any(|place| place.segment != segment && is_damaged(place))
        };
        let lost = records.iter().map(|(_, number, _)| *number).filter(|number| flaws.lost.contains(number));
        let whole: Vec<u64> = lost.filter(|number| !is_elsewhere(*number)).collect();
        whole.iter().for_each(|number| _ = flaws.lost.remove(number));
        flaws.lost.extend(&written.lost);
        if written.remains.is_none() {
            flaws.clear(|other| other == segment);
        } else if let Some(flaw) = flaws.files.get_mut(&segment) {
            flaw.gaps = Vec::from_iter(written.remains.clone());
        }
        drop((flaws, state));
        disk.sync_names()?;
        if written.remains.is_none() {
            tracing::info!("{} is whole again", dir.join(segment::segment_name(segment)).display());
            if let Err(error) = written.summary.store(&*disk, &written.head, written.len) {
                tracing::debug!(%error, segment, "the next start reads this segment again");
            }
        }
        Ok(())
    }
}

/// Writes a repaired copy of a segment to the file [`NEW`], and syncs it. Each of `records` is copied if it is intact,
/// and otherwise taken from `given`.
fn write(
    disk: &dyn Disk,
    head: Head,
    DamagedSegment { bytes: old, gaps, is_cut }: DamagedSegment<'_>,
    records: &[(Kind, u64, Position)],
    given: &Replacements,
) -> Result<Rewritten, LedgerError> {
    disk.remove(NEW)?;
    let file = disk.create(NEW)?;
    let (places, summary, lost) = (Vec::new(), Summary::default(), BTreeSet::new());
    let mut new = Rewritten { head, len: HEAD_BYTES as u64, places, summary, lost, remains: None };
    let part =
        |range: &Range<u64>| old.get(range.start as usize..old.len().min(range.end as usize)).unwrap_or_default();
    for &(kind, number, place) in records {
        let stored = part(&place.range());
        let (record, len) = match (segment::parse(stored), given.get(&number)) {
            (Ok((record, len)), _) if (record.kind, record.number) == (kind, number) => {
                new.head.is_packed |= segment::is_packed(stored);
                file.write_at(new.len, &stored[..len])?;
                (record, len)
            }
            (_, Some(block)) => {
                let payload = if kind == Kind::Block { block.encoded() } else { certificate_of(block)? };
                let len = segment::write_record(&*file, new.len, kind as u8, number, &payload)?;
                (Record { kind, number, payload }, len)
            }
            _ => {
                new.lost.insert(number);
                new.places.push((kind, number, Position::lost(head.number)));
                continue;
            }
        };
        let too_large = |_| LedgerError::Io { path: NEW.into(), source: std::io::ErrorKind::FileTooLarge.into() };
        let place = Position { segment: head.number, offset: new.len.try_into().map_err(too_large)?, len: len as u32 };
        new.summary.note(&record, place);
        new.places.push((kind, number, place));
        new.len += len as u64;
    }
    if is_cut || !new.lost.is_empty() {
        let remains = append_remains(&*file, new.len, gaps.iter().map(part))?;
        (new.len, new.remains) = (remains.end, Some(remains));
    }
    file.write_at(0, &new.head.encode())?;
    file.sync()?;
    Ok(new)
}

/// Appends the damaged bytes of the old segment to its rewritten file, between zeros so that they cannot pass for
/// records.
fn append_remains<'a>(
    file: &dyn DiskFile,
    start: u64,
    remains: impl Iterator<Item = &'a [u8]>,
) -> Result<Range<u64>, LedgerError> {
    let (zeros, mut end) = (&[0; RECORD_OVERHEAD_BYTES][..], start);
    for bytes in std::iter::once(zeros).chain(remains).chain([zeros]) {
        file.write_at(end, bytes)?;
        end += bytes.len() as u64;
    }
    Ok(start..end)
}

/// The temporary file name of a repaired segment, until that file is complete.
pub(super) const NEW: &str = "repair.new";
