//! Opens a journal, appends records to it, and commits them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mod_smart::{GroupId, InstanceId, Record, ReplicaId};

use crate::dictionary::Packer;
use crate::disk::{Disk, DiskError, DiskFile};
use crate::journal::bodies::Bodies;
use crate::journal::error::JournalError;
use crate::journal::frame::{HEAD_BYTES, Position};
use crate::journal::index::Index;
use crate::journal::limits::{BUFFER_BYTES_MAX, RECORD_BYTES_MAX, SEGMENTS_HELD_MAX};
use crate::journal::options::{Durability, JournalOptions};
use crate::journal::reader::{JournalReader, Shared, Truncator};
use crate::journal::replay::Replay;
use crate::journal::segment::{self, Format, Segment};
use crate::journal::survey::{End, Survey, make_durable};
use crate::journal::{entry, owner};

/// The writer of a journal.
#[derive(Debug)]
pub struct Journal {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) group: GroupId,
    options: JournalOptions,
    /// The replica to record as the journal's [`owner`] when the next decision is written.
    pending_owner: Option<ReplicaId>,
    pub(super) shared: Arc<Shared>,
    bodies: Bodies,
    pub(super) segment: Arc<Segment>,
    /// Replaces the X.509 certificates that this process has already written to the current segment by numbers.
    packer: Packer,
    /// How many bytes the current segment has saved by replacing repeated certificates with numbers.
    saved: usize,
    /// The checksum of the last appended frame. The next frame stores it, so that a lost record is noticed.
    chain: u32,
    /// Offsets up to which the current segment is synced, committed and written: `synced <= committed <= written`. The
    /// first two differ only with [`Durability::None`].
    synced: u32,
    pub(super) committed: u32,
    written: u32,
    /// Appended frames that are not written yet. They belong at offset `written`.
    buffer: Vec<u8>,
    /// The positions of the decisions in the pending commit. Readers learn them, and the checkpoint records in `marks`,
    /// only when the commit is done.
    decided: Vec<(InstanceId, Position)>,
    marks: Vec<(InstanceId, u32)>,
    pub(super) commit: Commit,
    /// The size of the records appended since the last commit, counted as if no certificates were replaced by numbers.
    uncommitted_bytes: u64,
    is_stopped: bool,
    pub(super) watch: Watch,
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

/// The writer's open descriptors of its newest completed segments, from which it restores them if their files are
/// deleted.
#[derive(Debug, Default)]
pub(super) struct Watch {
    /// The segment that the writer completed since the last check of the files, with its length.
    pub(super) closed: Option<(Arc<Segment>, u32)>,
    pub(super) held: BTreeMap<u32, (Arc<Segment>, u32)>,
    /// When the last attempt to restore a deleted segment failed, and the pause before the next attempt. There is a
    /// pause because the copies take disk space that other groups may need.
    pub(super) failed: Option<(Instant, Duration)>,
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
        if disk.open(COPY_NAME).is_ok() {
            drop(disk.remove(COPY_NAME));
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

    pub(super) fn guarded<T>(
        &mut self,
        run: impl FnOnce(&mut Self) -> Result<T, JournalError>,
    ) -> Result<T, JournalError> {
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

    pub(super) fn write(&mut self) -> Result<(), DiskError> {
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

    pub(super) fn roll_into(&mut self, file: Arc<dyn DiskFile>, number: u32) -> Result<(), JournalError> {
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

    /// Keeps the newest completed segments open, so that they can be restored if deleted. Those that an earlier run
    /// wrote are opened by name.
    pub(super) fn hold_closed(&mut self) {
        let (held, open) = (&mut self.watch.held, self.segment.number);
        let first = self.shared.index().first().max(open.saturating_sub(SEGMENTS_HELD_MAX));
        held.extend(self.watch.closed.take().map(|closed| (closed.0.number, closed)));
        held.retain(|number, _| *number >= first);
        for number in first..open {
            if let Entry::Vacant(place) = held.entry(number)
                && let Ok(segment) = Segment::open(&*self.disk, number, self.group)
                && let Ok(len) = segment.len()
            {
                place.insert((Arc::new(segment), len));
            }
        }
    }
}

/// The temporary file into which a deleted segment is copied back.
pub(super) const COPY_NAME: &str = "journal.copy.new";
