//! Reading decisions back, while the writer goes on.
//!
//! A reader sees what is committed and nothing else. It takes the lock of the index for moments only and reads the
//! files outside of it, so that it never holds up a commit.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use mod_smart::message::DecidedBatch;
use mod_smart::record::Decided;
use mod_smart::{Digest, GroupId, InstanceId, Record, Request, Sealed};

use crate::disk::Disk;
use crate::journal::entry::Entry;
use crate::journal::error::JournalError;
use crate::journal::frame::Position;
use crate::journal::index::{Found, Index};
use crate::journal::limits::{LOCATED_MAX, SEGMENTS_OPEN_MAX};
use crate::journal::scan::{Scan, Step};
use crate::journal::segment::{NOT_FOLLOWED, Segment};
use crate::journal::start::Start;

/// Reads the committed decisions of a [`crate::journal::Journal`]. Any thread may use a reader, and clones share their
/// index and caches.
#[derive(Clone, Debug)]
pub struct JournalReader {
    shared: Arc<Shared>,
}

impl JournalReader {
    pub(crate) const fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// The last instance whose decision is committed.
    #[must_use]
    pub fn last_decided(&self) -> Option<InstanceId> {
        self.shared.index().last()
    }

    /// How many segment files the journal has.
    #[must_use]
    pub fn segments(&self) -> u32 {
        let index = self.shared.index();
        (index.committed.0 + 1).saturating_sub(index.first())
    }

    /// Whether the journal holds a committed `Record::Mark` for the checkpoint after `instance`, and has not truncated
    /// it.
    #[must_use]
    pub fn has_mark(&self, instance: InstanceId) -> bool {
        self.shared.index().has_mark(instance)
    }

    /// Describes a missing or damaged file that would keep the next start from using the journal, if one is known.
    pub(crate) fn flaw(&self) -> Option<String> {
        let first = self.shared.index().first();
        let mut flaws = self.shared.flaws();
        flaws.damaged.retain(|number, _| *number >= first);
        flaws.missing.clone().or_else(|| flaws.damaged.values().next().map(|found| found.what.clone()))
    }

    /// Verifies again each segment that was found damaged before the latest restoration of a deleted segment, because
    /// that restoration may have repaired it.
    pub(super) fn verify_outdated_findings(&self) {
        let flaws = self.shared.flaws();
        let outdated = flaws.damaged.iter().filter(|(_, found)| found.restorations < flaws.restorations);
        let numbers: Vec<u32> = outdated.map(|(number, _)| *number).collect();
        drop(flaws);
        for number in numbers {
            drop(self.verify_segment(number));
        }
    }

    /// Verifies the committed records of the journal's `nth` segment, and returns how many bytes it has checked. `None`
    /// if there are fewer segments.
    pub(crate) fn verify(&self, nth: u32) -> Option<Result<u64, JournalError>> {
        let first = self.shared.index().first();
        self.verify_segment(first.saturating_add(nth))
    }

    fn verify_segment(&self, number: u32) -> Option<Result<u64, JournalError>> {
        let Shared { disk, group, .. } = &*self.shared;
        let restorations = self.shared.flaws().restorations;
        let (last, committed) = self.shared.index().committed;
        let verify = || {
            self.shared.verify_start()?;
            // Open the segment anew instead of using a cached handle: its head or its name may be what is damaged.
            let segment = Arc::new(Segment::open(&**disk, number, *group)?);
            let end = if number == last { committed } else { segment.len()? };
            let mut scan = Scan::new(Arc::clone(&segment), end);
            loop {
                match scan.verify_next()? {
                    // A segment that was cut between two frames looks whole, so check that the next segment follows it.
                    Step::End if number < last && Segment::open(&**disk, number + 1, *group)?.chain != scan.chain() => {
                        return Err(segment.damaged(end, NOT_FOLLOWED));
                    }
                    Step::End => return Ok(end.into()),
                    Step::Bad(bad) => return Err(segment.damaged(bad.offset, bad.reason)),
                    Step::Frame(..) => {}
                }
            }
        };
        if number > last {
            return None;
        }
        // Ignore the error if a truncation has deleted the segment during the verification.
        let verified = verify().or_else(|error| self.shared.check_kept(number).map_or(Ok(0), |()| Err(error)));
        match &verified {
            Ok(_) => drop(self.shared.flaws().damaged.remove(&number)),
            Err(JournalError::Disk(error)) if !error.outlasts_a_restart() => {}
            Err(error) => {
                drop(self.shared.flaws().damaged.insert(number, Finding { what: error.to_string(), restorations }))
            }
        }
        Some(verified)
    }

    /// Committed decisions from `from` on, with their bodies, in order and without a gap. Returns at most `count_max`
    /// decisions and `bytes_max` bytes, but always the first decision, whatever its size. Empty if the journal has no
    /// decision for `from`, or has truncated it.
    ///
    /// # Errors
    /// The disk fails; what was written is damaged; a body was never written; or a part of the first decision was
    /// truncated.
    pub fn read_decisions(
        &self,
        from: InstanceId,
        bytes_max: usize,
        count_max: usize,
    ) -> Result<Vec<DecidedBatch>, JournalError> {
        let mut batches = Vec::new();
        let mut bytes = 0;
        let mut instance = from;
        while batches.len() < count_max {
            let Some(position) = self.shared.find(instance)? else { break };
            let bytes_left = if batches.is_empty() { usize::MAX } else { bytes_max.saturating_sub(bytes) };
            match self.shared.read_batch(instance, position, bytes_left) {
                Ok(Some((batch, size))) => {
                    bytes += size;
                    batches.push(batch);
                }
                Ok(None) => break,
                // Return the decisions that were read before the error. The caller gets the error when it next asks
                // from the failing instance on.
                Err(_) if !batches.is_empty() => break,
                Err(error) => return Err(error),
            }
            instance = instance.next();
        }
        Ok(batches)
    }
}

/// Deletes what is no longer needed of a [`crate::journal::Journal`], from any thread, while the writer goes on.
#[derive(Clone, Debug)]
pub struct Truncator {
    shared: Arc<Shared>,
}

impl Truncator {
    pub(crate) const fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Deletes the segments before the one that holds the `Record::Mark` of the checkpoint after instance `mark`. If
    /// that record is not known, uses the newest known one before it. Returns the number of segments deleted. The
    /// caller must be sure that recovery needs nothing from before that record.
    ///
    /// # Errors
    /// The disk fails. The segments are then either still part of the journal or not, and the journal is valid in both
    /// cases.
    pub fn truncate(&self, mark: InstanceId) -> Result<u32, JournalError> {
        let shared = &self.shared;
        let _one_at_a_time = lock(&shared.truncating);
        let (from, first) = {
            let index = shared.index();
            (index.first(), index.segment_of_mark(mark).unwrap_or(index.first()))
        };
        if first <= from {
            return Ok(0);
        }
        let start = Start::at(first);
        start.write(&*shared.disk, shared.group)?;
        shared.index().forget_before(first);
        lock(&shared.open).retain(|segment| segment.number >= first);
        lock(&shared.located).clear();
        start.clear(&*shared.disk)?;
        Ok(first - from)
    }
}

/// What the writer and the readers of one journal share.
#[derive(Debug)]
pub(crate) struct Shared {
    disk: Arc<dyn Disk>,
    group: GroupId,
    index: Mutex<Index>,
    truncating: Mutex<()>,
    /// The open segment files that readers used recently, the most recent last.
    open: Mutex<VecDeque<Arc<Segment>>>,
    /// The cached results of `locate`: for each digest, the position before which it was sought, and where its body was
    /// found.
    located: Mutex<BTreeMap<Digest, (Position, Option<Position>)>>,
    flaws: Mutex<Flaws>,
}

/// The missing and damaged files of a running journal, as far as they are known.
#[derive(Debug, Default)]
pub(crate) struct Flaws {
    /// The file that the writer found missing at its last check, as a message.
    pub(crate) missing: Option<String>,
    /// The damage that the latest verification of each segment found, by segment number.
    damaged: BTreeMap<u32, Finding>,
    /// How many deleted or replaced segment files the writer has restored.
    restorations: u64,
}

#[derive(Debug)]
struct Finding {
    what: String,
    /// How many segments had been restored when this verification began. A later restoration may have repaired the
    /// damage.
    restorations: u64,
}

impl Shared {
    pub(crate) fn new(disk: Arc<dyn Disk>, group: GroupId, index: Index) -> Self {
        let (truncating, open, located) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self { disk, group, index: Mutex::new(index), truncating, open, located, flaws: Mutex::default() }
    }

    pub(crate) fn flaws(&self) -> MutexGuard<'_, Flaws> {
        lock(&self.flaws)
    }

    pub(crate) fn hold_off_truncation(&self) -> MutexGuard<'_, ()> {
        lock(&self.truncating)
    }

    /// Notes that a segment was restored into a new file, and closes the readers' handle of the old one.
    pub(crate) fn on_restored(&self, number: u32) {
        lock(&self.open).retain(|segment| segment.number != number);
        self.flaws().restorations += 1;
    }

    pub(crate) fn index(&self) -> MutexGuard<'_, Index> {
        lock(&self.index)
    }

    /// Returns the segment with this number from the readers' cache of open files, opening it if necessary.
    ///
    /// # Errors
    /// The disk fails, the segment's head is damaged, or the segment was truncated away.
    pub(crate) fn segment(&self, number: u32) -> Result<Arc<Segment>, JournalError> {
        self.check_kept(number)?;
        match self.open_segment(number) {
            Ok(segment) => Ok(segment),
            // If a truncation has just deleted the segment, say so instead of reporting a missing file.
            Err(error) => Err(self.check_kept(number).err().unwrap_or(error)),
        }
    }

    /// Checks that `journal.start` on the disk does not name an earlier first segment than the running journal has.
    fn verify_start(&self) -> Result<(), JournalError> {
        let _no_truncation = lock(&self.truncating);
        let first = self.index().first();
        if Start::read(&*self.disk, self.group)?.first < first {
            return Err(JournalError::StartDamaged { reason: "it is missing, or older than the journal".to_owned() });
        }
        Ok(())
    }

    fn check_kept(&self, number: u32) -> Result<(), JournalError> {
        let first = self.index().first();
        if number < first { Err(JournalError::NotKept { first }) } else { Ok(()) }
    }

    fn open_segment(&self, number: u32) -> Result<Arc<Segment>, JournalError> {
        let mut open = lock(&self.open);
        if let Some(at) = open.iter().position(|segment| segment.number == number)
            && let Some(segment) = open.remove(at)
        {
            open.push_back(Arc::clone(&segment));
            return Ok(segment);
        }
        let segment = Arc::new(Segment::open(&*self.disk, number, self.group)?);
        if open.len() == SEGMENTS_OPEN_MAX {
            open.pop_front();
        }
        open.push_back(Arc::clone(&segment));
        Ok(segment)
    }

    /// Reads the record at a position.
    pub(crate) fn read(&self, position: Position) -> Result<Entry, JournalError> {
        let segment = self.segment(position.segment)?;
        segment.entry(position, segment.read(position)?)
    }

    /// Finds the newest request body with this digest that precedes `before`, by scanning the segments backwards.
    /// Needed if the writer had already dropped the body's position from memory when it wrote the decision.
    pub(crate) fn locate(&self, digest: Digest, before: Position) -> Result<Option<Position>, JournalError> {
        let known = lock(&self.located).get(&digest).copied();
        match known {
            Some((_, Some(body))) if body < before => return Ok(Some(body)),
            Some((sought, None)) if before <= sought => return Ok(None),
            _ => {}
        }
        let mut found = None;
        for number in (0..=before.segment).rev() {
            let scanned = self.scan(number, |position, entry| match &entry.record {
                Record::Body(request) if position < before && request.digest() == digest => found = Some(position),
                _ => {}
            });
            match scanned {
                Ok(()) if found.is_none() => {}
                Ok(()) | Err(JournalError::NotKept { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        let mut located = lock(&self.located);
        if located.len() == LOCATED_MAX {
            located.clear();
        }
        located.insert(digest, (before, found));
        Ok(found)
    }

    fn find(&self, instance: InstanceId) -> Result<Option<Position>, JournalError> {
        let mut read = Vec::new();
        loop {
            let found = self.index().find(instance, &read);
            let number = match found {
                Found::At(position) => return Ok(Some(position)),
                Found::Nowhere => return Ok(None),
                Found::Within(number) => number,
            };
            let mut decided = BTreeMap::new();
            let scanned = self.scan(number, |position, entry| {
                if let Record::Decided(record) = &entry.record {
                    decided.entry(record.proof.instance()).or_insert(position);
                }
            });
            match scanned {
                Ok(()) => self.index().on_loaded(number, decided),
                Err(JournalError::NotKept { .. }) => {}
                Err(error) => return Err(error),
            }
            read.push(number);
        }
    }

    /// Reads a decision with its bodies, and returns their size too. `None` if the size exceeds `bytes_max`.
    fn read_batch(
        &self,
        instance: InstanceId,
        position: Position,
        bytes_max: usize,
    ) -> Result<Option<(DecidedBatch, usize)>, JournalError> {
        let (decided, bodies) = self.read_decided(instance, position)?;
        let mut bytes = position.length as usize + bodies.iter().map(|body| body.length as usize).sum::<usize>();
        let mut requests = Vec::with_capacity(bodies.len());
        for (digest, at) in decided.requests.iter().zip(bodies) {
            if bytes > bytes_max {
                break;
            }
            let (request, plain_bytes) = self.read_body(*digest, at)?;
            // A body whose certificates were replaced by numbers is larger in memory than on the disk. Count the
            // difference, which is known only after reading.
            bytes += plain_bytes.saturating_sub(at.length as usize);
            requests.push(request);
        }
        if bytes > bytes_max {
            return Ok(None);
        }
        Ok(Some((DecidedBatch { requests, proof: decided.proof }, bytes)))
    }

    fn read_decided(&self, instance: InstanceId, position: Position) -> Result<(Decided, Vec<Position>), JournalError> {
        let entry = self.read(position)?;
        let decided = match entry.record {
            Record::Decided(decided) if decided.proof.instance() == instance => decided,
            _ => return Err(self.misplaced(position, "another record stands where a decision was written")),
        };
        let mut bodies = Vec::with_capacity(entry.bodies.len());
        for (&digest, body) in decided.requests.iter().zip(entry.bodies) {
            let body = if body.is_some() { body } else { self.locate(digest, position)? };
            bodies.push(body.ok_or_else(|| self.missing(instance, digest))?);
        }
        Ok((decided, bodies))
    }

    fn read_body(&self, digest: Digest, position: Position) -> Result<(Sealed<Request>, usize), JournalError> {
        let entry = self.read(position)?;
        match entry.record {
            Record::Body(request) if request.digest() == digest => Ok((request, entry.plain_bytes)),
            _ => Err(self.misplaced(position, "another record stands where a body was written")),
        }
    }

    /// The error for a decision whose request body cannot be found. That is damage only if the journal was never
    /// truncated.
    fn missing(&self, instance: InstanceId, digest: Digest) -> JournalError {
        match self.index().first() {
            0 => JournalError::BodyMissing { instance, digest },
            first => JournalError::NotKept { first },
        }
    }

    fn misplaced(&self, position: Position, reason: &str) -> JournalError {
        let Position { segment, offset, .. } = position;
        JournalError::Damaged { segment, offset: u64::from(offset), reason: reason.to_owned() }
    }

    /// Visits every committed record of a segment.
    fn scan(&self, number: u32, mut show: impl FnMut(Position, Entry)) -> Result<(), JournalError> {
        // Read the committed end before opening the segment. The writer may replace a deleted segment by a copy and go
        // on there, and an end that is read later could lie beyond the file that was opened.
        let (last, end) = self.index().committed;
        let segment = self.segment(number)?;
        let end = if number == last { end } else { segment.len()? };
        let mut scan = Scan::new(Arc::clone(&segment), end);
        loop {
            match scan.step()? {
                Step::End => return Ok(()),
                Step::Bad(bad) => return Err(segment.damaged(bad.offset, bad.reason)),
                Step::Frame(position, payload) => show(position, segment.entry(position, payload)?),
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::disk::MemDisk;
    use crate::journal::tests::fixture::{body, commit, digest, open};

    #[test]
    fn a_search_finds_the_newest_body_before_a_place_whatever_was_sought_earlier() {
        let (mut journal, ..) = open(&MemDisk::default());
        let mut ends = vec![journal.committed];
        for number in [1, 2, 1, 2] {
            commit(&mut journal, &[body(number)]);
            ends.push(journal.committed);
        }
        let shared = journal.reader().shared;
        let locate = |number, end: usize| {
            let before = Position { segment: 0, offset: ends[end], length: 0 };
            shared.locate(digest(number), before).unwrap().map(|body| body.offset)
        };
        assert_eq!(locate(1, 0), None);
        assert_eq!(locate(1, 4), Some(ends[2]));
        assert_eq!(locate(1, 2), Some(ends[0]));
        assert_eq!(locate(1, 0), None);
        assert_eq!(locate(2, 1), None);
        assert_eq!(locate(2, 2), Some(ends[1]));
        assert_eq!(locate(3, 4), None);
    }
}
