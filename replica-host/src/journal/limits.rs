//! The limits of the journal.

use std::time::Duration;

/// The size from which the writer begins a new segment file for the next commit. So a segment exceeds it by at most one
/// commit. Truncation deletes whole segments, so this is also how much of the journal is kept beyond what is needed.
pub const SEGMENT_BYTES: u32 = 16 << 20;

/// The size limit of one record: a request of 100 MiB with its signature, and a margin.
pub const RECORD_BYTES_MAX: usize = 128 << 20;

/// The most bytes of appended records that are buffered in memory. Beyond that they are written to the file at once,
/// and synced with their commit.
pub const BUFFER_BYTES_MAX: usize = 4 << 20;

/// Bytes read at once when a segment is read from end to end.
pub const SCAN_BYTES: usize = 1 << 20;

/// The most undecided bodies whose journal positions are in memory. The oldest beyond are forgotten, and found by
/// reading the journal if they are decided after all.
pub const BODIES_WAITING_MAX: usize = 1 << 20;

/// How many decided request bodies keep their journal positions in memory, in case another decision names them: at
/// least this many, at most twice as many. Older ones are found by reading the journal.
pub const BODIES_RECENT_MAX: usize = 1 << 13;

/// The most decisions whose journal positions are in memory. Older ones are found by reading their segment.
pub const DECISIONS_INDEXED_MAX: usize = 1 << 20;

/// The most checkpoints for which the index remembers the segment of their `Record::Mark`. Older ones are forgotten, so
/// the journal cannot be truncated at them.
pub const MARKS_MAX: usize = 4096;

/// How many damaged journals stay on the disk, under other names, for inspection.
pub const DAMAGED_KEPT_MAX: usize = 2;

/// The most segment files that the readers of one journal keep open.
pub const SEGMENTS_OPEN_MAX: usize = 16;

/// The most cached results of searching the journal for a request body.
pub const LOCATED_MAX: usize = 4096;

/// How long the disk thread delays a commit that holds only client requests, so that later records can share its sync.
/// This delays a client's acknowledgement by at most as much, and no decision, because a vote ends the wait.
pub const BODIES_WAIT_MAX: Duration = Duration::from_millis(2);

/// How often the disk thread checks that nobody has deleted or replaced the journal's files.
pub(crate) const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// How many completed segments the writer keeps open, so that it can restore them from their descriptors if somebody
/// deletes the files.
pub(crate) const SEGMENTS_HELD_MAX: u32 = 16;

/// The longest pause between attempts to restore a deleted segment file.
pub(crate) const RESTORE_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The most batches of records that the disk thread writes in one commit.
pub const COMMIT_BATCHES_MAX: usize = 1024;

/// The size of the waiting request bodies at which the disk thread takes no further batch into a commit.
pub const COMMIT_BYTES_MAX: u64 = 32 << 20;

/// The most bytes of client requests that a commit takes along although none of its votes or decisions needs them,
/// unless a single request is larger. This bounds the delay of a vote, which waits for the commit in progress and for
/// its own.
pub(crate) const COMMIT_REQUESTS_BYTES_MAX: usize = 1 << 20;
