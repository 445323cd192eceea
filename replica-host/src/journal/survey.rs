//! The first pass over a journal, which establishes what it holds.
//!
//! It verifies every record, cuts off a torn tail and builds the index.
//!
//! It also finds the request bodies to replay into a replica that starts from a checkpoint: those that no decision up
//! to the checkpoint has ordered. They may be anywhere in the journal. All other records are always replayed.

use std::collections::BTreeSet;
use std::sync::Arc;

use mod_smart::{Digest, GroupId, InstanceId, Record};

use crate::disk::{Disk, unknown_format, write_again};
use crate::journal::bodies::Bodies;
use crate::journal::entry::{self, Entry};
use crate::journal::error::JournalError;
use crate::journal::frame::Position;
use crate::journal::index::Index;
use crate::journal::options::{Durability, JournalOptions};
use crate::journal::scan::{Bad, Scan, Step};
use crate::journal::segment::{self, EntryError, Format, SEGMENT_HEAD_BYTES, Segment};
use crate::journal::start::Start;

/// What the first pass over the journal found.
#[derive(Debug)]
pub(crate) struct Survey {
    pub(crate) summary: Summary,
    pub(crate) bodies: Bodies,
    pub(crate) index: Index,
    pub(crate) end: End,
    /// The positions of the request bodies that must be replayed although they lie before the position `from`.
    pub(crate) early: BTreeSet<Position>,
    /// The position of the first record about an instance after the checkpoint. Every request body from there on is
    /// replayed.
    pub(crate) from: Option<Position>,
    /// The requests of decisions after the checkpoint whose bodies must still be searched for, because their positions
    /// are not known. Each has the decision's instance, the request's digest and the decision's position.
    pub(crate) forgotten: Vec<(InstanceId, Digest, Position)>,
    pub(crate) after: InstanceId,
    pub(crate) first: u32,
    /// The offset up to which the segment that was read last is known to be durable.
    synced: u32,
    options: JournalOptions,
}

/// The figures of the journal as it was found when it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Segments in the journal.
    pub segments: u64,
    /// Records in the journal.
    pub records: u64,
    /// The total size of the records, without their frame heads.
    pub bytes: u64,
    /// The torn tail that was cut off, if any.
    pub torn: Option<Torn>,
}

/// The end of the journal that was cut off when it was opened, because it looked like a commit that a loss of power
/// interrupted. The replica never acts on the records of such a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Torn {
    pub segment: u32,
    /// The offset at which the segment was cut off.
    pub offset: u64,
    /// How many bytes were lost.
    pub bytes: u64,
}

/// Where the journal ends: the writer goes on from here.
#[derive(Clone, Debug)]
pub(crate) struct End {
    pub(crate) segment: Arc<Segment>,
    pub(crate) offset: u32,
    pub(crate) chain: u32,
    /// How many bytes the segment has saved by replacing repeated certificates with numbers.
    pub(crate) saved: usize,
}

impl Survey {
    /// Reads the whole journal; begins one if there is none.
    pub(crate) fn of(
        disk: &dyn Disk,
        group: GroupId,
        options: JournalOptions,
        after: InstanceId,
    ) -> Result<Self, JournalError> {
        let start = Start::read(disk, group)?;
        let numbers = segment::range(disk, start.first)?;
        if options.durability == Durability::Full && start != Start::default() {
            // Make sure that `journal.start` is durable before the segments that precede its first one are deleted
            // below.
            disk.sync_names()?;
        }
        start.clear(disk)?;
        let Some(numbers) = numbers else {
            let segment = Segment::create(disk, start.first, group, 0, options.format)?;
            make_durable(disk, &segment, options)?;
            return Ok(Self::new(options, after, End::at_begin(segment)));
        };
        let (first, last) = (*numbers.start(), *numbers.end());
        let open = |number, chain| match number == last {
            true => open_last(disk, number, group, chain, options.format),
            false => Ok((Segment::open(disk, number, group)?, None)),
        };
        let (segment, torn) = open(first, 0)?;
        let mut survey = Self::new(options, after, End::at_begin(segment));
        survey.summary.torn = torn;
        for number in numbers.skip(1) {
            survey.read_whole()?;
            let (segment, torn) = open(number, survey.end.chain)?;
            survey.enter(End::at_begin(segment))?;
            survey.summary.torn = torn;
        }
        survey.read_last(disk)?;
        Ok(survey)
    }

    fn new(options: JournalOptions, after: InstanceId, end: End) -> Self {
        let first = end.segment.number;
        Self {
            summary: Summary { segments: 1, ..Summary::default() },
            bodies: Bodies::default(),
            index: Index::new(options.decisions_indexed_max, first),
            end,
            early: BTreeSet::new(),
            from: None,
            forgotten: Vec::new(),
            after,
            first,
            synced: 0,
            options,
        }
    }

    /// Moves the pass on to the next segment, whose head must name the checksum of the current segment's last frame.
    fn enter(&mut self, next: End) -> Result<(), JournalError> {
        if next.chain != self.end.chain {
            return Err(self.end.segment.damaged(self.end.offset, segment::NOT_FOLLOWED));
        }
        self.end = next;
        self.summary.segments += 1;
        Ok(())
    }

    /// Reads a segment that is not the last. It was durable in full before the next was made, so any bad frame is
    /// damage.
    fn read_whole(&mut self) -> Result<(), JournalError> {
        if let Some(bad) = self.read()? {
            return Err(self.end.segment.damaged(bad.offset, bad.reason));
        }
        // Sync the segment, because what was read may be in the page cache only, and the replica will act on it.
        if self.options.durability == Durability::Full {
            self.end.segment.file.sync()?;
        }
        Ok(())
    }

    /// Reads the last segment, and cuts it off where a torn commit begins.
    fn read_last(&mut self, disk: &dyn Disk) -> Result<(), JournalError> {
        if let Some(bad) = self.read()? {
            let segment = &self.end.segment;
            let bytes = segment.file.len()? - u64::from(bad.offset);
            segment.file.truncate(u64::from(bad.offset))?;
            self.summary.torn = Some(Torn { segment: segment.number, offset: u64::from(bad.offset), bytes });
        }
        if self.options.durability == Durability::Full {
            write_again(&*self.end.segment.file, u64::from(self.synced), u64::from(self.end.offset))?;
        }
        make_durable(disk, &self.end.segment, self.options)
    }

    /// Reads the current segment, up to its end or to where a torn commit may begin.
    ///
    /// # Errors
    /// The disk fails, or the segment is damaged where it was durable.
    fn read(&mut self) -> Result<Option<Bad>, JournalError> {
        let segment = Arc::clone(&self.end.segment);
        let mut scan = Scan::new(Arc::clone(&segment), segment.len()?);
        let bad = loop {
            match scan.step()? {
                Step::End => break None,
                Step::Bad(bad) => break Some(bad),
                Step::Frame(position, payload) => {
                    self.summary.records += 1;
                    self.summary.bytes += payload.len() as u64;
                    let entry = segment.decode(position, payload).map_err(|error| match error {
                        EntryError::Disk(error) => error,
                        error => unknown_format(
                            segment::name(segment.number),
                            format!("record at byte {}: {error}", position.offset),
                        ),
                    })?;
                    self.end.saved += entry.plain_bytes.saturating_sub(position.length as usize);
                    self.on_entry(position, entry);
                }
            }
        };
        (self.end.offset, self.end.chain, self.synced) = (scan.offset(), scan.chain(), scan.synced());
        self.index.committed = (segment.number, self.end.offset);
        match bad {
            Some(bad) if scan.was_synced(&bad)? => Err(segment.damaged(bad.offset, bad.reason)),
            bad => Ok(bad),
        }
    }

    fn on_entry(&mut self, position: Position, entry: Entry) {
        if self.from.is_none() && entry::instance(&entry.record).is_some_and(|instance| instance > self.after) {
            self.from = Some(position);
        }
        match entry.record {
            Record::Body(request) => self.bodies.on_body(request.digest(), position),
            Record::Decided(decided) => {
                let instance = decided.proof.instance();
                self.index.on_decided(instance, position);
                for (digest, body) in decided.requests.into_iter().zip(entry.bodies) {
                    let known = self.bodies.on_decided(digest);
                    if instance <= self.after {
                        continue;
                    }
                    match body.or(known) {
                        Some(body) => self.mark_for_replay(body),
                        None => self.forgotten.push((instance, digest, position)),
                    }
                }
                // Bound only the positions of decided bodies. An undecided body may have been acknowledged to its
                // client, and is replayed only if its position is kept.
                self.bodies.bound(usize::MAX, self.options.bodies_recent_max);
            }
            Record::Mark(instance) => self.index.on_mark(instance, position.segment),
            _ => {}
        }
    }

    /// Adds a request body to those that are replayed, unless it lies in the part of the journal that is replayed in
    /// full.
    pub(crate) fn mark_for_replay(&mut self, body: Position) {
        if self.from.is_none_or(|from| body < from) {
            self.early.insert(body);
        }
    }

    /// Adds all undecided request bodies to those that are replayed. Called once the whole journal has been read.
    pub(crate) fn mark_undecided_for_replay(&mut self) {
        let waiting: Vec<Position> = self.bodies.waiting().collect();
        for body in waiting {
            self.mark_for_replay(body);
        }
    }
}

impl End {
    /// The end of a journal whose last segment, `segment`, has no frames yet.
    pub(crate) fn at_begin(segment: Segment) -> Self {
        let chain = segment.chain;
        Self { segment: Arc::new(segment), offset: SEGMENT_HEAD_BYTES as u32, chain, saved: 0 }
    }
}

/// Opens the last segment. If the power failed while it was made, it has no head and no frames, and is made again.
fn open_last(
    disk: &dyn Disk,
    number: u32,
    group: GroupId,
    chain: u32,
    format: Format,
) -> Result<(Segment, Option<Torn>), JournalError> {
    let file = disk.open(&segment::name(number))?;
    let bytes = file.len()?;
    let mut head = vec![0; SEGMENT_HEAD_BYTES.min(bytes as usize)];
    file.read_at(0, &mut head)?;
    let is_short = bytes < SEGMENT_HEAD_BYTES as u64;
    let is_blank = bytes == SEGMENT_HEAD_BYTES as u64 && head.iter().all(|byte| *byte == 0);
    if !is_short && !is_blank {
        return Ok((Segment::open(disk, number, group)?, None));
    }
    file.truncate(0)?;
    Ok((Segment::begin(file, number, group, chain, format)?, Some(Torn { segment: number, offset: 0, bytes })))
}

/// Makes a segment durable, with its name.
pub(crate) fn make_durable(disk: &dyn Disk, segment: &Segment, options: JournalOptions) -> Result<(), JournalError> {
    if options.durability == Durability::Full {
        segment.file.sync()?;
        disk.sync_names()?;
    }
    Ok(())
}
