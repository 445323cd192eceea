//! A segment: one file of the journal.
//!
//! ```text
//! magic 8 | version u32 | group 32 | number u32 | mark 4 | chain u32 | checksum u32 | frames
//! ```
//!
//! `chain` is the checksum of the last frame of the segment before, so that the chain of records runs through all
//! segments. A segment is durable with its name before the first frame is written to it. `version` is its
//! [`Format`].

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use mod_smart::GroupId;
use mod_smart::codec::CodecError;

use crate::dictionary::{DEFINITION_BYTES_MAX, UnpackError, Unpacker};
use crate::disk::{Disk, DiskError, DiskFile};
use crate::journal::entry::{self, Entry};
use crate::journal::error::JournalError;
use crate::journal::frame::{HEAD_BYTES, Position, Stamp};
use crate::journal::limits::RECORD_BYTES_MAX;
pub(crate) use crate::journal::segment_name::name;
use crate::journal::segment_name::parse;

/// The format of a segment file. One journal may have segments of both formats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// Records are stored as they are. `replicated-service` writes this format, and the journals of orderers up to
    /// release 0.3.0 begin in it.
    #[default]
    Plain = 1,
    /// In request bodies, an X.509 certificate that occurs earlier in the same segment may be [replaced by a
    /// number](crate::dictionary).
    Packed = 2,
}

/// Why the payload of a frame cannot be decoded into a record, although its checksum is right.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EntryError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Unpack(#[from] UnpackError),
    #[error(transparent)]
    Record(#[from] CodecError),
}

/// An open segment.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) number: u32,
    pub(crate) stamp: Stamp,
    /// The checksum that the first frame names as its predecessor: that of the previous segment's last frame.
    pub(crate) chain: u32,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) format: Format,
    unpacker: Mutex<Unpacker>,
}

impl Segment {
    /// Creates a segment file and writes its head, without syncing.
    pub(crate) fn create(
        disk: &dyn Disk,
        number: u32,
        group: GroupId,
        chain: u32,
        format: Format,
    ) -> Result<Self, DiskError> {
        Self::begin(disk.create(&name(number))?, number, group, chain, format)
    }

    /// Writes a segment's head into an empty file.
    pub(crate) fn begin(
        file: Arc<dyn DiskFile>,
        number: u32,
        group: GroupId,
        chain: u32,
        format: Format,
    ) -> Result<Self, DiskError> {
        let mark = random_mark();
        let mut head = Vec::with_capacity(SEGMENT_HEAD_BYTES);
        head.extend_from_slice(MAGIC);
        head.extend_from_slice(&(format as u32).to_be_bytes());
        head.extend_from_slice(&group.0);
        head.extend_from_slice(&number.to_be_bytes());
        head.extend_from_slice(&mark);
        head.extend_from_slice(&chain.to_be_bytes());
        let seed = crc32c::crc32c(&head);
        head.extend_from_slice(&seed.to_be_bytes());
        file.write_at(0, &head)?;
        Ok(Self { number, stamp: Stamp { mark, seed }, chain, file, format, unpacker: Mutex::default() })
    }

    /// Opens a segment and checks its head.
    ///
    /// # Errors
    /// The disk fails, or the head is damaged or belongs to another segment, group or version.
    pub(crate) fn open(disk: &dyn Disk, number: u32, group: GroupId) -> Result<Self, JournalError> {
        let file = disk.open(&name(number))?;
        let damaged = |reason: &str| JournalError::Damaged { segment: number, offset: 0, reason: reason.to_owned() };
        if file.len()? < SEGMENT_HEAD_BYTES as u64 {
            return Err(damaged("the head of the segment is cut short"));
        }
        let mut head = [0; SEGMENT_HEAD_BYTES];
        file.read_at(0, &mut head)?;
        let field = |at: usize| u32::from_be_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
        if head[..8] != *MAGIC {
            return Err(damaged("it does not begin as a segment of a journal"));
        }
        let seed = crc32c::crc32c(&head[..SEGMENT_HEAD_BYTES - 4]);
        if seed != field(SEGMENT_HEAD_BYTES - 4) {
            return Err(damaged("the checksum of the head of the segment does not match"));
        }
        // Checked after the checksum, so that a flipped bit is not taken for another version.
        let Some(format) = [Format::Plain, Format::Packed].into_iter().find(|format| *format as u32 == field(8)) else {
            return Err(JournalError::Version { segment: number, found: field(8), expected: Format::Packed as u32 });
        };
        let mut found = GroupId([0; 32]);
        found.0.copy_from_slice(&head[12..44]);
        if found != group {
            return Err(JournalError::OtherGroup { segment: number, found, expected: group });
        }
        if field(44) != number {
            return Err(damaged("it is another segment under a wrong name"));
        }
        Ok(Self { number, stamp: stamp_of(&head), chain: field(52), file, format, unpacker: Mutex::default() })
    }

    /// Reads one record whose position is known.
    ///
    /// # Errors
    /// The disk fails, or the bytes there are not that record.
    pub(crate) fn read(&self, position: Position) -> Result<Bytes, JournalError> {
        let damaged = |reason| self.damaged(position.offset, reason);
        // Positions come from records too, so the length is checked against the file before allocating.
        let end = u64::from(position.offset) + HEAD_BYTES as u64 + u64::from(position.length);
        if position.length as usize > RECORD_BYTES_MAX || end > self.file.len()? {
            return Err(damaged("the length of a record is out of range"));
        }
        let mut frame = vec![0; HEAD_BYTES + position.length as usize];
        self.file.read_at(u64::from(position.offset), &mut frame)?;
        let head = self.stamp.head(&frame, u64::from(position.length)).map_err(damaged)?;
        if !self.stamp.is_intact(position.offset, head, &frame[HEAD_BYTES..]) {
            return Err(damaged("the checksum of a record does not match"));
        }
        Ok(Bytes::from(frame).slice(HEAD_BYTES..))
    }

    /// Decodes the record in a frame's payload. The record was decodable when the journal was opened or written, so a
    /// failure counts as damage and not as an unknown format.
    ///
    /// # Errors
    /// The disk fails, or the payload or a certificate that it names is damaged.
    pub(crate) fn entry(&self, position: Position, payload: Bytes) -> Result<Entry, JournalError> {
        self.decode(position, payload).map_err(|error| match error {
            EntryError::Disk(error) => error.into(),
            error => self.damaged(position.offset, error),
        })
    }

    /// The record in the payload of an intact frame.
    pub(crate) fn decode(&self, position: Position, payload: Bytes) -> Result<Entry, EntryError> {
        let Some((mut plain, packed)) = entry::split_packed(&payload).filter(|_| self.format == Format::Packed) else {
            return Ok(Entry::decode(payload)?);
        };
        let end = u64::from(position.offset) + (HEAD_BYTES + payload.len()) as u64;
        let read = |at: u64| {
            // Read a certificate's definition no further than to the end of this record. A definition precedes its use,
            // and later bytes may be uncommitted.
            let mut bytes = vec![0; end.saturating_sub(at).min(DEFINITION_BYTES_MAX as u64) as usize];
            self.file.read_at(at.min(end), &mut bytes)?;
            Ok::<_, EntryError>(bytes)
        };
        let mut unpacker = self.unpacker.lock().unwrap_or_else(PoisonError::into_inner);
        unpacker.unpack_from_file(packed, end - packed.len() as u64, &mut plain, read)?;
        drop(unpacker);
        Ok(Entry::decode(plain.into())?)
    }

    /// The length of the segment file. A length beyond `u32` is reported as damage, because the writer's offsets have
    /// 32 bits.
    pub(crate) fn len(&self) -> Result<u32, JournalError> {
        let bytes = self.file.len()?;
        u32::try_from(bytes).map_err(|_| self.damaged(u32::MAX, "the segment is longer than any that was written"))
    }

    pub(crate) fn damaged(&self, offset: u32, reason: impl ToString) -> JournalError {
        JournalError::Damaged { segment: self.number, offset: u64::from(offset), reason: reason.to_string() }
    }
}

/// The numbers of the segments on a disk, whether they belong to the journal or not, in order.
pub(crate) fn numbers(disk: &dyn Disk) -> Result<Vec<u32>, DiskError> {
    let mut numbers: Vec<u32> = disk.list()?.iter().filter_map(|file| parse(file)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Reads from a segment's head the two values that frames are checked against: the random marker and the head's
/// checksum.
pub(super) fn stamp_of(head: &[u8; SEGMENT_HEAD_BYTES]) -> Stamp {
    let field = |at: usize| [head[at], head[at + 1], head[at + 2], head[at + 3]];
    Stamp { mark: field(48), seed: u32::from_be_bytes(field(SEGMENT_HEAD_BYTES - 4)) }
}

/// The segment numbers of a journal that begins with segment `first`. `None` if it has no segment.
///
/// # Errors
/// A segment in the range is missing, or the disk fails.
pub(crate) fn range(disk: &dyn Disk, first: u32) -> Result<Option<RangeInclusive<u32>>, JournalError> {
    let numbers = numbers(disk)?.into_iter().filter(|number| *number >= first);
    let mut last = None;
    for (expected, found) in (first..=u32::MAX).zip(numbers) {
        if expected != found {
            return Err(JournalError::SegmentMissing { segment: expected });
        }
        last = Some(found);
    }
    Ok(last.map(|last| first..=last))
}

/// The marker that begins each frame of a new segment. It only has to be unknown to clients, and the keys of the
/// standard hasher come from the system's randomness.
fn random_mark() -> [u8; 4] {
    let random = RandomState::new().build_hasher().finish();
    ((random >> 32) as u32 ^ random as u32).to_be_bytes()
}

/// The size of a segment's head, which precedes its first frame.
pub(crate) const SEGMENT_HEAD_BYTES: usize = 60;

/// The reason that is reported if a segment's head does not name the checksum of the previous segment's last frame.
pub(crate) const NOT_FOLLOWED: &str = "the next segment does not follow the last record of this one";

const MAGIC: &[u8; 8] = b"bftjrnl\n";
