//! The limits on the memory, files and record sizes of ledgers.

use std::time::Duration;

/// Bytes of blocks, of all ledgers, that only Deliver streams keep in memory because their clients have not read them.
/// Above this limit, blocks are read and sent piece by piece.
pub const HELD_BLOCKS_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The most bytes of blocks that one channel's ledger caches in memory.
pub const LEDGER_CACHE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The memory budget, in bytes, for the block caches of all ledgers in the process. Each ledger may use an equal part
/// even while the budget is exceeded, so together they may come to twice as much.
pub const LEDGERS_BYTES_MAX: usize = 512 * 1024 * 1024;

/// How often what was appended to ledgers is made durable.
pub const LEDGER_SYNC_INTERVAL: Duration = Duration::from_millis(200);

/// Size at which a ledger begins a new segment file. A single record may be larger.
pub const LEDGER_SEGMENT_BYTES: u64 = 64 * 1024 * 1024;

/// The size limit of a ledger record. It suffices for any block that a group can cut, with its signatures: a node that
/// could not store such a block would stop again at every start.
pub const LEDGER_RECORD_BYTES_MAX: usize = 107 * 1024 * 1024;

/// The most bytes of blocks, queued behind a gap, that are appended to a ledger without releasing its lock.
pub const LEDGER_BACKLOG_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The most blocks, queued behind a gap, that are appended to a ledger without releasing its lock.
pub const LEDGER_BACKLOG_BLOCKS_MAX: usize = 2048;

/// Segment files a ledger keeps open for reading.
pub const LEDGER_OPEN_FILES_MAX: usize = 64;

/// Segment files that all ledgers of the process keep open for reading. Shared among them like [`LEDGERS_BYTES_MAX`].
pub const LEDGERS_OPEN_FILES_MAX: usize = 256;

// A segment file must stay below 4 GiB, because the index stores offsets in four bytes.
const _: () = assert!(LEDGER_SEGMENT_BYTES + LEDGER_RECORD_BYTES_MAX as u64 <= u32::MAX as u64);

/// The usual pace at which the ledgers of a process are read to find damage: a terabyte in six days.
pub const SCRUB_BYTES_PER_SECOND: u64 = 2 << 20;
