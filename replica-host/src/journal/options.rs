//! The settings of a journal.

use crate::journal::limits;
use crate::journal::segment::Format;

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
