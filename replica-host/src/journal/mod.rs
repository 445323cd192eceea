//! The journal: the write-ahead log of everything that this replica must remember before it sends a message.
//!
//! Records ([`mod_smart::Record`]) are appended to segments, `journal-000000.log` and so on. [`Journal::append`]
//! collects, [`Journal::commit`] makes everything collected durable with one write and one sync (group commit). A
//! journal has one writer; [`JournalReader`]s give decisions to replicas that lack them, and [`Truncator`]s delete old
//! segments, both from any thread. [`set_aside`] moves a damaged journal out of the way, whole.
//!
//! A *body* is the record of a client's request. A checkpoint's *mark* is a record that is written when the checkpoint
//! is requested or installed; the journal is truncated only before marks. A *packed* body has its repeated X.509
//! certificates replaced by numbers.
//!
//! Invariants:
//! - A commit lies in one segment, and a segment is durable in full before the next one is made.
//! - Nothing that was durable is ever changed, or overwritten but by the same bytes (see
//!   [`write_again`](crate::disk::write_again)), and removed only in whole segments from the front, after
//!   `journal.start` says durably that they are no part of the journal. Only the end of the last segment can be cut
//!   off, when the journal is opened, and only if no frame shows that it was durable.
//! - A body precedes every record that refers to it. A decision carries the positions of its bodies.
//! - A packed body names only certificates that precede it in its own segment.
//! - After a failed write or sync nothing more is taken: what the disk holds is unknown until it is read again.
//! - Memory is bounded by [`limits`], whatever the length of the journal. Only the opening holds more: a position for
//!   each body that is undecided or precedes the checkpoint without being settled by it, until the replay ends.
//!
//! The files cannot show that their end is lost, because only a later commit proves that an earlier one was durable.
//! Damage that no such frame follows looks like a commit that a loss of power has torn, and is cut off. A shortened
//! last segment, missing last segments and an old copy all look like a journal that ends there. So any number of
//! commits can be lost without an error, with votes that were sent and requests that were acknowledged.
//!
//! The replica notices that only from outside: if the journal has no record left, if it lacks the mark of the replica's
//! own newest checkpoint ([`crate::replica::past`]), or if a proof has an ACCEPT that it lacks
//! ([`mod_smart::own_votes`]). Until then it may contradict itself, and counts among the `f` faulty ones
//! (docs/internals/recovery.md).

mod bodies;
mod correction;
mod entry;
mod error;
mod frame;
mod index;
pub mod limits;
pub mod owner;
mod reader;
mod replay;
mod scan;
mod segment;
mod segment_name;
mod start;
mod survey;
mod watch;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bodies::Bodies;
pub(crate) use correction::correct_flipped_bits;
pub use error::JournalError;
use frame::{HEAD_BYTES, Position};
use index::Index;
use limits::{BUFFER_BYTES_MAX, RECORD_BYTES_MAX};
use mod_smart::{GroupId, InstanceId, Record, ReplicaId};
use reader::Shared;
pub use reader::{JournalReader, Truncator};
pub use replay::Replay;
pub use segment::Format;
use segment::Segment;
pub use segment_name::exists_in;
pub use start::set_aside;
use survey::{End, Survey, make_durable};
use watch::Watch;

use crate::dictionary::Packer;
use crate::disk::{Disk, DiskError, DiskFile};

/// The writer of a journal.
#[derive(Debug)]
pub struct Journal {
    disk: Arc<dyn Disk>,
    group: GroupId,
    options: JournalOptions,
    /// The replica to record as the journal's [`owner`] when the next decision is written.
    pending_owner: Option<ReplicaId>,
    shared: Arc<Shared>,
    bodies: Bodies,
    segment: Arc<Segment>,
    /// Replaces the X.509 certificates that this process has already written to the current segment by numbers.
    packer: Packer,
    /// How many bytes the current segment has saved by replacing repeated certificates with numbers.
    saved: usize,
    /// The checksum of the last appended frame. The next frame stores it, so that a lost record is noticed.
    chain: u32,
    /// Offsets up to which the current segment is synced, committed and written: `synced <= committed <= written`. The
    /// first two differ only with [`Durability::None`].
    synced: u32,
    committed: u32,
    written: u32,
    /// Appended frames that are not written yet. They belong at offset `written`.
    buffer: Vec<u8>,
    /// The positions of the decisions in the pending commit. Readers learn them, and the checkpoint records in `marks`,
    /// only when the commit is done.
    decided: Vec<(InstanceId, Position)>,
    marks: Vec<(InstanceId, u32)>,
    commit: Commit,
    /// The size of the records appended since the last commit, counted as if no certificates were replaced by numbers.
    uncommitted_bytes: u64,
    is_stopped: bool,
    watch: Watch,
}

/// The settings of a journal: durability, segment size, format and bounds on memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalOptions {
    /// Whether commits are synced.
    pub durability: Durability,
    /// The size from which the next commit begins a new segment. Records count as if no certificates were replaced by
    /// numbers, so that reading a segment takes no longer in one format than in the other.
    pub segment_bytes: u32,
    /// The format to write. If the last segment has an earlier format, the next commit begins a new segment.
    pub format: Format,
    /// The most undecided bodies whose positions are in memory. See [`limits::BODIES_WAITING_MAX`].
    pub bodies_waiting_max: usize,
    /// How many decided bodies keep their positions in memory. See [`limits::BODIES_RECENT_MAX`].
    pub bodies_recent_max: usize,
    /// The most decisions whose positions are in memory. See [`limits::DECISIONS_INDEXED_MAX`].
    pub decisions_indexed_max: usize,
}

impl Default for JournalOptions {
    fn default() -> Self {
        Self {
            durability: Durability::Full,
            segment_bytes: limits::SEGMENT_BYTES,
            format: Format::Plain,
            bodies_waiting_max: limits::BODIES_WAITING_MAX,
            bodies_recent_max: limits::BODIES_RECENT_MAX,
            decisions_indexed_max: limits::DECISIONS_INDEXED_MAX,
        }
    }
}

/// Whether a commit of the journal waits until its records are on the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// Everything in a commit survives a loss of power.
    #[default]
    Full,
    /// Nothing is synced, which is meant only for comparing speeds. A loss of power can leave a journal that does not
    /// open.
    None,
}

/// The figures of one commit of the journal, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Commit {
    /// Records written.
    pub records: u64,
    /// Bytes written, frame heads included.
    pub bytes: u64,
    /// How long the sync took, if there was one.
    pub sync: Option<Duration>,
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

impl Journal {
    /// Opens the journal of a group, or begins it. The whole journal is read and verified; a half-written last commit
    /// is cut off and noted in the summary. The [`Replay`] yields what a replica needs that starts from the checkpoint
    /// after instance `after`: in the order of the journal, every request body that may still be ordered and all other
    /// records.
    ///
    /// # Errors
    /// The disk fails; the journal is damaged ([`JournalError::is_damage`]), and then nothing was changed; or it is
    /// another group's or another version's.
    pub fn open(
        disk: Arc<dyn Disk>,
        group: GroupId,
        options: JournalOptions,
        after: InstanceId,
    ) -> Result<(Self, Replay), JournalError> {
        let mut survey = Survey::of(&*disk, group, options, after)?;
        let index = std::mem::replace(&mut survey.index, Index::new(0, 0));
        let shared = Arc::new(Shared::new(Arc::clone(&disk), group, index));
        for (instance, digest, place) in std::mem::take(&mut survey.forgotten) {
            match shared.locate(digest, place)? {
                Some(body) => survey.mark_for_replay(body),
                // If the journal was truncated, the decided request's body may have been in the deleted part. The
                // replica decides during the replay whether that matters.
                None if survey.first > 0 => {}
                None => return Err(JournalError::BodyMissing { instance, digest }),
            }
        }
        // Remove the temporary copy that an interrupted restoration of a deleted segment may have left. It only takes
        // space.
        if disk.open(watch::COPY_NAME).is_ok() {
            drop(disk.remove(watch::COPY_NAME));
        }
        let replay = Replay::new(Arc::clone(&shared), &mut survey);
        let End { segment, offset, chain, saved } = survey.end;
        let synced = if options.durability == Durability::Full { offset } else { 0 };
        let mut journal = Self {
            disk,
            group,
            options,
            pending_owner: None,
            shared,
            bodies: survey.bodies,
            segment,
            packer: Packer::default(),
            saved,
            chain,
            synced,
            committed: offset,
            written: offset,
            buffer: Vec::new(),
            decided: Vec::new(),
            marks: Vec::new(),
            commit: Commit::default(),
            uncommitted_bytes: 0,
            is_stopped: false,
            watch: Watch::default(),
        };
        journal.hold_closed();
        Ok((journal, replay))
    }

    /// Arranges that `me` is recorded as the journal's [`owner`] just before the next decision is written.
    pub(crate) const fn claim_at_next_decision(&mut self, me: ReplicaId) {
        self.pending_owner = Some(me);
    }

    /// A handle that reads committed decisions from any thread.
    #[must_use]
    pub fn reader(&self) -> JournalReader {
        JournalReader::new(Arc::clone(&self.shared))
    }

    /// A handle that deletes the segments which a checkpoint has made unnecessary.
    #[must_use]
    pub fn truncator(&self) -> Truncator {
        Truncator::new(Arc::clone(&self.shared))
    }

    #[must_use]
    pub const fn durability(&self) -> Durability {
        self.options.durability
    }

    /// The size of the records appended since the last commit, counted as if no certificates were replaced by numbers.
    #[must_use]
    pub const fn uncommitted_bytes(&self) -> u64 {
        self.uncommitted_bytes
    }

    /// Appends a record, which becomes durable with the next [`Journal::commit`].
    ///
    /// # Errors
    /// The record is too large, and was not appended. Or the disk failed, now or earlier, and the journal accepts
    /// nothing more.
    pub fn append(&mut self, record: &Record) -> Result<(), JournalError> {
        self.guarded(|journal| journal.try_append(record))
    }

    /// Makes everything appended durable. Without anything appended it does nothing.
    ///
    /// # Errors
    /// The disk failed, now or earlier. The replica must not act on any record of this commit, and the journal accepts
    /// nothing more.
    pub fn commit(&mut self) -> Result<Commit, JournalError> {
        self.guarded(Self::try_commit)
    }

    fn guarded<T>(&mut self, run: impl FnOnce(&mut Self) -> Result<T, JournalError>) -> Result<T, JournalError> {
        if self.is_stopped {
            return Err(JournalError::Stopped);
        }
        let result = run(self);
        if let Err(JournalError::Disk(_)) = &result {
            self.stop();
        }
        result
    }

    fn try_append(&mut self, record: &Record) -> Result<(), JournalError> {
        if let Some(me) = self.pending_owner.take_if(|_| matches!(record, Record::Decided(_))) {
            owner::claim(&*self.disk, me)?;
        }
        let is_full = self.committed as usize + self.saved >= self.options.segment_bytes as usize;
        if self.commit.records == 0 && (is_full || self.segment.format < self.options.format) {
            self.roll()?;
        }
        let encoded = record.encode_in_parts();
        let requests = if let Record::Decided(decided) = record { &decided.requests[..] } else { &[] };
        let size = entry::size(requests.len(), &encoded);
        let offset = self.written as usize + self.buffer.len();
        // The record must end within 32-bit offsets. Allow for twice its size, because packing certificates can make a
        // record a little longer.
        if size > RECORD_BYTES_MAX || offset + HEAD_BYTES + 2 * size > u32::MAX as usize {
            return Err(JournalError::TooLarge { bytes: size });
        }
        let bodies: Vec<_> = requests.iter().map(|digest| self.bodies.on_decided(*digest)).collect();
        let may_pack = self.segment.format == Format::Packed && matches!(record, Record::Body(_));
        let head = self.segment.stamp.push(&mut self.buffer, offset as u32, self.chain, self.synced, |buffer| {
            if !(may_pack && entry::push_packed(buffer, &mut self.packer, offset + HEAD_BYTES, &encoded)) {
                entry::push(buffer, &bodies, &encoded);
            }
        });
        self.on_record(record, Position { segment: self.segment.number, offset: offset as u32, length: head.length });
        self.saved += size.saturating_sub(head.length as usize);
        self.chain = head.checksum;
        self.commit.records += 1;
        self.commit.bytes += HEAD_BYTES as u64 + u64::from(head.length);
        self.uncommitted_bytes += (HEAD_BYTES + size) as u64;
        if self.buffer.len() >= BUFFER_BYTES_MAX {
            self.write()?;
        }
        Ok(())
    }

    /// Remembers the position of an appended record if it is a request body, a decision or a checkpoint's
    /// `Record::Mark`.
    fn on_record(&mut self, record: &Record, position: Position) {
        match record {
            Record::Body(request) => self.bodies.on_body(request.digest(), position),
            Record::Decided(decided) => self.decided.push((decided.proof.instance(), position)),
            Record::Mark(instance) => self.marks.push((*instance, position.segment)),
            _ => {}
        }
        self.bodies.bound(self.options.bodies_waiting_max, self.options.bodies_recent_max);
    }

    fn try_commit(&mut self) -> Result<Commit, JournalError> {
        if self.commit.records == 0 {
            return Ok(Commit::default());
        }
        self.write()?;
        if self.options.durability == Durability::Full {
            let start = Instant::now();
            self.segment.file.sync()?;
            self.commit.sync = Some(start.elapsed());
            self.synced = self.written;
        }
        self.committed = self.written;
        let mut index = self.shared.index();
        index.committed = (self.segment.number, self.committed);
        for (instance, position) in self.decided.drain(..) {
            index.on_decided(instance, position);
        }
        for (instance, segment) in self.marks.drain(..) {
            index.on_mark(instance, segment);
        }
        self.uncommitted_bytes = 0;
        Ok(std::mem::take(&mut self.commit))
    }

    fn write(&mut self) -> Result<(), DiskError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        self.segment.file.write_at(u64::from(self.written), &self.buffer)?;
        self.written += self.buffer.len() as u32;
        self.buffer.clear();
        self.buffer.shrink_to(2 * BUFFER_BYTES_MAX);
        Ok(())
    }

    /// Begins the next segment file. The file and its name are durable before any record is written to it.
    fn roll(&mut self) -> Result<(), JournalError> {
        let number = self.segment.number.checked_add(1).ok_or(JournalError::Full)?;
        let file = self.disk.create(&segment::name(number))?;
        self.roll_into(file, number)
    }

    fn roll_into(&mut self, file: Arc<dyn DiskFile>, number: u32) -> Result<(), JournalError> {
        let segment = Segment::begin(file, number, self.group, self.chain, self.options.format)?;
        make_durable(&*self.disk, &segment, self.options)?;
        self.watch.closed = Some((Arc::clone(&self.segment), self.committed));
        let End { segment, offset, chain, saved } = End::at_begin(segment);
        (self.segment, self.chain, self.packer, self.saved) = (segment, chain, Packer::default(), saved);
        (self.committed, self.written) = (offset, offset);
        self.synced = if self.options.durability == Durability::Full { offset } else { 0 };
        Ok(())
    }

    /// Stops the journal after a disk error, and truncates the uncommitted bytes if the disk allows it. A failed sync
    /// can leave them in the page cache only, and a later read would take them for durable. The replica has not acted
    /// on them.
    fn stop(&mut self) {
        self.is_stopped = true;
        if let Err(error) = self.segment.file.truncate(u64::from(self.committed)) {
            tracing::warn!(%error, "what a failed commit wrote could not be taken back");
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
