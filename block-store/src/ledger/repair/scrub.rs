//! Reads the files of an open ledger over and over, so that damage is found before a reader meets it.
//!
//! This check, the scrub, bypasses the ledger's block cache and open files, and leaves only the last segment in the
//! page cache.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::salvage::{self, Salvage};
use crate::ledger::error::LedgerError;
use crate::ledger::segment::{self, BASE_NAME, BASE_SEGMENT, HEAD_BYTES};
use crate::ledger::state::Ledger;
use crate::ledger::summary;

/// The progress of one round of checking a ledger's files for damage.
#[derive(Clone, Copy, Debug)]
pub struct Scrub {
    /// A random number that selects the file at which the round starts. Files are taken cyclically, with the file
    /// `pruned` after the last segment.
    start: u32,
    /// The numbers of the ledger's first and last segment when the round began. They stay fixed for the round, because
    /// a growing cycle would skip files.
    ends: Option<(u32, u32)>,
    /// How many files of this round have been checked.
    done: u32,
    /// Where to continue in a partly checked file: its segment number, the random salt from its header (which shows
    /// whether the file was replaced), and the offset of its next record.
    within: Option<(u32, [u8; segment::SALT_BYTES], u64)>,
}

impl Scrub {
    /// Starts a round at a random file, so that a node which restarts often still reads all files.
    #[must_use]
    pub fn begin() -> Self {
        let mut start = [0; 4];
        // Ignore a failure of the random generator: the check for damage may start at any file.
        let _ = aws_lc_rs::rand::fill(&mut start);
        Self { start: u32::from_be_bytes(start), ends: None, done: 0, within: None }
    }

    /// Checks the files of `ledgers` for damage, for ever, reading `bytes_per_second`. The ledgers take turns, so a
    /// large one holds up no other. Returns at once if the rate is 0.
    pub async fn run(ledgers: impl Fn() -> Vec<Arc<Ledger>>, bytes_per_second: u64) {
        // Each open ledger, the progress of its check for damage, and the time at which that round began or will begin.
        let mut rounds: Vec<(Weak<Ledger>, Self, Instant)> = Vec::new();
        if bytes_per_second == 0 {
            return;
        }
        loop {
            let turn = Instant::now();
            let mut open: BTreeMap<usize, Arc<Ledger>> =
                ledgers().into_iter().map(|ledger| (Arc::as_ptr(&ledger).addr(), ledger)).collect();
            rounds.retain(|(ledger, ..)| open.remove(&ledger.as_ptr().addr()).is_some());
            let new = open.into_values();
            rounds.extend(new.map(|ledger| (Arc::downgrade(&ledger), Self::begin(), turn + FIRST_ROUND_AFTER)));
            let mut is_idle = true;
            for (ledger, scrub, begin) in rounds.iter_mut().filter(|(.., begin)| *begin <= turn) {
                let (Some(ledger), mut next) = (ledger.upgrade(), *scrub) else { continue };
                let step = tokio::task::spawn_blocking(move || (ledger.scrub(&mut next, STEP_BYTES), next));
                let Ok((read, next)) = step.await else { return };
                let read = read.inspect_err(|error| tracing::warn!(%error, "a ledger cannot be checked for damage"));
                let Some(bytes) = read.ok().flatten() else {
                    (*scrub, *begin) = (Self::begin(), Instant::now() + ROUND_PAUSE);
                    continue;
                };
                (*scrub, is_idle) = (next, false);
                sleep(Duration::from_secs_f64(bytes.max(STEP_BYTES_MIN) as f64 / bytes_per_second as f64)).await;
            }
            if is_idle {
                sleep(IDLE_PAUSE).await;
            }
        }
    }
}

impl Ledger {
    /// Checks about `bytes_max` further bytes of the ledger's files for damage. Returns how many were read, or `None`
    /// once all files are checked. Findings go into the [damage report](Ledger::damage_report).
    pub fn scrub(&self, scrub: &mut Scrub, bytes_max: u64) -> Result<Option<u64>, LedgerError> {
        let _alone = self.swept_below.lock().unwrap_or_else(PoisonError::into_inner);
        let state = self.state();
        let (first, (last, _), (disk, _)) = (state.files.first_segment(), state.files.tail(), state.files.place());
        let (lowest, highest) = *scrub.ends.get_or_insert((first, last));
        let count = highest - lowest + 2;
        let next = Some(lowest + (scrub.start % count + scrub.done) % count).filter(|next| *next <= highest);
        let segment = scrub.within.map_or(next.unwrap_or(BASE_SEGMENT), |(segment, ..)| segment);
        let len = state.files.len_of(segment);
        let exists = if segment == BASE_SEGMENT { state.index.first() > 0 } else { segment >= first };
        drop(state);
        if scrub.done >= count {
            return self.survey_one_set_aside();
        }
        let (within, mut read) = (scrub.within.take(), 0);
        let mut is_sound = || {
            let file = disk.open(&name(segment)).ok()?;
            let len = len.or_else(|| file.len().ok())?;
            let head = segment::read_head(&*file).ok()?.ok()?;
            let from = within.filter(|(_, salt, _)| *salt == head.salt).map_or(HEAD_BYTES as u64, |(.., at)| at);
            let mut scanner = segment::scanner_from(Arc::clone(&file), from, len);
            while read < bytes_max && scanner.next().ok()?.is_some() {
                read = scanner.offset() - from;
            }
            // Drop what was read from the OS page cache, except in the last segment. Readers that keep up, and a start
            // after a failed sync, rely on its cached end.
            if segment != last {
                file.release(0..scanner.offset());
            }
            scrub.within = Some((segment, head.salt, scanner.offset())).filter(|(.., at)| *at < len);
            Some(())
        };
        if exists && is_sound().is_none() {
            read += self.examine(segment, len)?;
        }
        scrub.done += u32::from(scrub.within.is_none());
        Ok(Some(read))
    }
}

impl Ledger {
    /// Records all damage of a segment that should have `len` bytes, and returns how many bytes were read.
    fn examine(&self, segment: u32, len: Option<u64>) -> Result<u64, LedgerError> {
        let (disk, dir) = self.state().files.place();
        let path = dir.join(name(segment));
        let file = match disk.open(&name(segment)).map_err(LedgerError::from) {
            Err(error) if error.is_damage() => None,
            file => Some(file?),
        };
        let mut bytes = Vec::new();
        if let Some(file) = &file {
            bytes = salvage::load(&**file, file.len()?.min(len.unwrap_or(u64::MAX)))?;
        }
        let salvage = Salvage::of(&mut bytes, segment, &path)?;
        if let Some(file) = &file {
            self.flaws().set_back(&**file, &path, &salvage.corrected)?;
            if segment != self.state().files.tail().0 {
                file.release(0..bytes.len() as u64);
            }
        }
        let (read, what) = (bytes.len() as u64, "the file ends too early");
        let too_short = LedgerError::Damaged { file: path.clone(), offset: read, what };
        let named = salvage.head.ok().filter(|_| segment == BASE_SEGMENT).map_or(segment, |head| head.number);
        let flaw = salvage.flaw(named, &path).or_else(|| (Some(read) < len).then(|| too_short.to_string()));
        let Some(flaw) = flaw else { return Ok(read) };
        let mut records = self.state().index.records_in(segment);
        records.retain(|(.., place)| {
            let (stored, is_later) =
                (bytes.get(place.offset as usize..), len.is_some_and(|len| place.range().end > len));
            !is_later && (place.len == 0 || segment::parse(stored.unwrap_or_default()).is_err())
        });
        let mut flaws = self.flaws();
        flaws.note(segment, flaw).gaps = salvage.gaps;
        flaws.lost.extend(records.iter().map(|(_, number, _)| *number));
        summary::forget(&*disk, segment)?;
        Ok(read)
    }
}

fn name(segment: u32) -> String {
    if segment == BASE_SEGMENT { BASE_NAME.to_owned() } else { segment::segment_name(segment) }
}

/// How many bytes one step of a scrub reads. For pacing, a step counts as at least `STEP_BYTES_MIN`, because opening a
/// file costs time too.
const STEP_BYTES: u64 = 4 << 20;
const STEP_BYTES_MIN: u64 = 64 << 10;

/// The delay before a ledger's first scrub, since a starting node needs the disk for other work.
const FIRST_ROUND_AFTER: Duration = Duration::from_secs(5);

/// The pause between two complete checks of one ledger for damage.
const ROUND_PAUSE: Duration = Duration::from_secs(20);

const IDLE_PAUSE: Duration = Duration::from_secs(1);
