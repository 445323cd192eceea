//! The limits of the journal.

use std::time::Duration;

/// Bytes after which a segment takes no further commit. A segment is longer by at most one commit. Truncation deletes
/// whole segments, so this is also how much of the journal is kept beyond what is needed.
pub const SEGMENT_BYTES: u32 = 16 << 20;

/// Most bytes of one record: a request of 100 MiB with its seal, and a margin.
pub const RECORD_BYTES_MAX: usize = 128 << 20;

/// Bytes of records that wait in memory for the commit; more of them are written before it, and synced with it.
pub const BUFFER_BYTES_MAX: usize = 4 << 20;

/// Bytes read at once when a segment is read from end to end.
pub const SCAN_BYTES: usize = 1 << 20;

/// The most undecided bodies whose journal positions are in memory. The oldest beyond are forgotten, and found by
/// reading the journal if they are decided after all.
pub const BODIES_WAITING_MAX: usize = 1 << 20;

/// How many decided bodies keep their positions in memory, in case another decision names them: at least this many, at
/// most twice as many. Older ones are found by reading the journal.
pub const BODIES_RECENT_MAX: usize = 1 << 13;

/// Decisions whose positions are in memory. Older ones are found by reading their segment.
pub const DECISIONS_INDEXED_MAX: usize = 1 << 20;

/// Marks of checkpoints whose places are in memory. The oldest beyond are forgotten: truncation skips them.
pub const MARKS_MAX: usize = 4096;

/// Damaged journals that are kept for inspection.
pub const DAMAGED_KEPT_MAX: usize = 2;

/// Segments that readers keep open.
pub const SEGMENTS_OPEN_MAX: usize = 16;

/// Positions of bodies that are remembered after a search through the journal.
pub const LOCATED_MAX: usize = 4096;

/// How long request bodies wait for others to share a sync, while no other record waits. This delays a client's
/// acknowledgement by at most as much, and no decision, because votes do not wait.
pub const BODIES_WAIT_MAX: Duration = Duration::from_millis(2);

/// How often the disk thread looks whether the files of the journal are still there.
pub(crate) const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// The closed segments that the writer keeps open, so that it can restore them.
pub(crate) const SEGMENTS_HELD_MAX: u32 = 16;

/// The longest pause between attempts to restore a segment.
pub(crate) const RESTORE_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Batches that the disk thread takes into one commit.
pub const COMMIT_BATCHES_MAX: usize = 1024;

/// Bytes of records after which the disk thread takes no further batch into a commit.
pub const COMMIT_BYTES_MAX: u64 = 32 << 20;

/// Bytes of requests that share a commit without being named in it, unless a single one is larger. A vote waits for the
/// commit in progress and for its own.
pub(crate) const COMMIT_REQUESTS_BYTES_MAX: usize = 1 << 20;
