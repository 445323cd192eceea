//! The limits on fetching missing blocks from other nodes, which are called *sources* here.

use std::time::Duration;

/// Timeouts of block catch-up. The defaults are for production; tests shorten them.
#[derive(Clone, Debug)]
pub struct CatchUpLimits {
    /// The initial timeout for a source's answer to one request. The timeout doubles when it expires, because blocks
    /// may be large, and shrinks again after good answers.
    pub answer_timeout_min: Duration,
    /// The longest timeout of one answer, and how long refusals may last before the blocks count as unavailable.
    pub answer_timeout_max: Duration,
    /// The backoff after misbehaviour: a faulty source is not asked for this long.
    pub backoff_after_misbehaviour: Duration,
    /// A source that was silent or slow, or could not be reached, is not asked for this long.
    pub backoff_after_silence: Duration,
    /// A source that lacks a block is not asked for this long.
    pub backoff_after_missing_block: Duration,
    /// How many channels of a group may fetch blocks at the same time.
    pub channels_at_once: usize,
}

impl Default for CatchUpLimits {
    fn default() -> Self {
        Self {
            answer_timeout_min: Duration::from_secs(2),
            answer_timeout_max: Duration::from_secs(120),
            backoff_after_misbehaviour: Duration::from_secs(60),
            backoff_after_silence: Duration::from_secs(5),
            backoff_after_missing_block: Duration::from_millis(200),
            channels_at_once: 4,
        }
    }
}

/// Missing blocks are fetched in sections of this many blocks. Only one section's header hashes are in memory at a time
/// (16 KiB), and one hash for each higher section.
pub(super) const SECTION_BLOCKS: u64 = 512;

/// The most unanswered requests to one source. Several are pipelined, so that a distant or busy source is not idle
/// between them.
pub(super) const ASKS_AHEAD_MAX: usize = 4;

/// How many bytes of blocks one request aims at. This is far below the size at which a source truncates its answer,
/// because a truncated answer wastes the requests that are pipelined behind it.
pub(super) const ASKED_AT_ONCE_BYTES: usize = 1 << 20;

/// The most bytes of blocks that may be requested and not yet received, estimated from earlier blocks. They wait at the
/// source, and take no memory here.
pub(super) const ASKED_BYTES_MAX: usize = 4 << 20;

/// The assumed size of a block until the first one has arrived.
pub(super) const FIRST_BLOCK_BYTES: usize = 64 << 10;

/// How many blocks may be in verification at once. Reading from the source pauses at this limit.
pub(super) const VERIFYING_BLOCKS_MAX: usize = 32;
/// The bytes of bodies in verification at which reading from the source pauses. A single body may be larger. Each body
/// is held twice: as received and as stored.
pub(super) const VERIFYING_BYTES_MAX: usize = 4 << 20;

/// The most verified blocks that are stored in one call.
pub(super) const STORED_AT_ONCE_MAX: usize = 16;

/// How long a channel may go on fetching while `channels_at_once` channels fetch. It then lets a waiting channel take
/// its turn.
pub(super) const TURN: Duration = Duration::from_secs(10);

/// How long closing a connection may take.
pub(super) const CLOSING_MAX: Duration = Duration::from_secs(1);

/// The least time between log lines about a channel for which no source has blocks.
pub(super) const STUCK_LOG_INTERVAL: Duration = Duration::from_secs(10);

// Requests must stay far below the size at which a source truncates its answer, so that this happens only where blocks
// suddenly become much larger.
const _: () = assert!(ASKED_AT_ONCE_BYTES * 4 <= block_store::fetch::ANSWER_BYTES_MAX);
const _: () = assert!(STORED_AT_ONCE_MAX <= VERIFYING_BLOCKS_MAX);
