//! The file that says with which segment the journal begins.
//!
//! ```text
//! magic 8 | version u32 | group 32 | first u32 | aside u32 | checksum u32
//! ```
//!
//! The file `journal.start` is replaced as a whole, durably, *before* any segment is deleted or renamed. So whatever
//! part of a truncation survives a loss of power, every reader agrees on what the journal is: the segments from `first`
//! on. If one of those is not there, it was lost. Segments with smaller numbers are cleared away when the journal is
//! opened: segments from `aside` up to `first` are a damaged journal on its way aside, all before them were truncated.
//! Without the file the journal begins with segment 0.

use mod_smart::GroupId;

use crate::disk::{Disk, DiskError};
use crate::journal::error::JournalError;
use crate::journal::limits::DAMAGED_KEPT_MAX;
use crate::journal::{segment, segment_name};

/// The content of `journal.start`: the segment with which the journal begins, and what becomes of earlier segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Start {
    /// Number of the first segment.
    pub(crate) first: u32,
    /// The segments from this number up to `first` belong to a damaged journal. They are renamed and kept for
    /// inspection, instead of deleted.
    pub(crate) aside: u32,
}

impl Start {
    /// The start of a journal that begins with segment `first`, after all earlier ones were truncated.
    pub(crate) const fn at(first: u32) -> Self {
        Self { first, aside: first }
    }

    /// Reads `journal.start`. Without that file the journal begins with segment 0.
    ///
    /// # Errors
    /// The disk fails, or the file is damaged or another group's or version's.
    pub(crate) fn read(disk: &dyn Disk, group: GroupId) -> Result<Self, JournalError> {
        if !disk.list()?.iter().any(|name| name == START_NAME) {
            return Ok(Self::default());
        }
        let file = disk.open(START_NAME)?;
        let damaged = |reason: &str| JournalError::StartDamaged { reason: reason.to_owned() };
        // A later release's start file may have another length. In every version, magic and version come first and the
        // checksum last.
        let length @ 16..=4096 = file.len()? as usize else { return Err(damaged("it has a wrong length")) };
        let mut bytes = vec![0; length];
        file.read_at(0, &mut bytes)?;
        let field = |at: usize| u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        if bytes[..8] != *MAGIC {
            return Err(damaged("it does not begin as the start of a journal"));
        }
        if crc32c::crc32c(&bytes[..length - 4]) != field(length - 4) {
            return Err(damaged("its checksum does not match"));
        }
        if field(8) != VERSION {
            return Err(JournalError::StartVersion { found: field(8), expected: VERSION });
        }
        if length != START_BYTES {
            return Err(damaged("it has a wrong length"));
        }
        if bytes[12..44] != group.0 {
            return Err(JournalError::StartOfOtherGroup { expected: group });
        }
        let start = Self { first: field(44), aside: field(48) };
        if start.aside > start.first {
            return Err(damaged("it contradicts itself"));
        }
        Ok(start)
    }

    /// Replaces `journal.start` with this content, durably and atomically.
    ///
    /// # Errors
    /// The disk fails. The file then has either the old content or the new.
    pub(crate) fn write(self, disk: &dyn Disk, group: GroupId) -> Result<(), DiskError> {
        let mut bytes = Vec::with_capacity(START_BYTES);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&VERSION.to_be_bytes());
        bytes.extend_from_slice(&group.0);
        bytes.extend_from_slice(&self.first.to_be_bytes());
        bytes.extend_from_slice(&self.aside.to_be_bytes());
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_be_bytes());
        disk.replace(START_NAME, TEMPORARY_NAME, &bytes)
    }

    /// Deletes the segment files before the journal's first segment, or renames them if they belong to a damaged
    /// journal that is set aside. Safe to interrupt and to repeat.
    pub(crate) fn clear(self, disk: &dyn Disk) -> Result<(), DiskError> {
        let mut is_changed = false;
        for number in segment::numbers(disk)?.into_iter().filter(|number| *number < self.first) {
            let name = segment::name(number);
            if number < self.aside {
                disk.remove(&name)?;
            } else {
                disk.rename(&name, &format!("{}{name}", prefix(self.first)))?;
            }
            is_changed = true;
        }
        is_changed |= forget_damaged(disk)?;
        if is_changed { disk.sync_names() } else { Ok(()) }
    }
}

/// Renames all segments of a damaged journal, so that the next opening begins an empty one. Only the newest
/// [`DAMAGED_KEPT_MAX`] such journals are kept. Returns the prefix of the segments' new names.
///
/// # Errors
/// The disk fails. The damaged journal is then still in its place, or not part of the journal any more.
pub fn set_aside(disk: &dyn Disk, group: GroupId) -> Result<String, JournalError> {
    let begin = Start::read(disk, group).map_or(0, |start| start.first);
    let numbers: Vec<u32> = segment::numbers(disk)?.into_iter().filter(|number| *number >= begin).collect();
    let aside = numbers.first().copied().unwrap_or(begin);
    let first = numbers.last().map_or(Some(begin), |last| last.checked_add(1)).ok_or(JournalError::Full)?;
    let start = Start { first, aside };
    start.write(disk, group)?;
    start.clear(disk)?;
    Ok(prefix(first))
}

/// Deletes the files of damaged journals that were set aside, except for the newest [`DAMAGED_KEPT_MAX`] journals.
/// Returns whether it deleted any.
fn forget_damaged(disk: &dyn Disk) -> Result<bool, DiskError> {
    let names = disk.list()?;
    let mut kept: Vec<u32> = names.iter().filter_map(|name| set_aside_number(name)).collect();
    kept.sort_unstable();
    kept.dedup();
    let surplus = kept.len().saturating_sub(DAMAGED_KEPT_MAX);
    let old = &kept[..surplus];
    for name in names.iter().filter(|name| set_aside_number(name).is_some_and(|number| old.contains(&number))) {
        disk.remove(name)?;
    }
    Ok(surplus > 0)
}

fn prefix(number: u32) -> String {
    format!("damaged-{number:06}-")
}

/// Parses the number in the name of a set-aside segment, `damaged-NUMBER-…`. It identifies the damaged journal, and is
/// the number of the segment with which the next journal began.
fn set_aside_number(name: &str) -> Option<u32> {
    let (number, rest) = name.strip_prefix("damaged-")?.split_once('-')?;
    segment_name::parse(rest).and(number.parse().ok())
}

pub(super) const START_NAME: &str = "journal.start";
const TEMPORARY_NAME: &str = "journal.start.new";
const MAGIC: &[u8; 8] = b"bftjrns\n";
const VERSION: u32 = 1;
const START_BYTES: usize = 8 + 4 + 32 + 4 + 4 + 4;
