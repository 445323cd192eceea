//! The bounds. Those that a verdict depends on are constants, because all replicas must have the same.

use std::time::Duration;

/// Open transactions of all clients, and of one client's key.
pub const OPEN_MAX: usize = 128;
pub const OPEN_PER_CLIENT_MAX: usize = 64;

/// The spare transactions that one operation opens.
pub const SPARES: usize = 4;

/// The age, in agreed time, at which a transaction is aborted.
pub const AGE_MAX_MS: u64 = 120_000;

/// The statements of one transaction, and the answer to one statement.
pub const SCRIPT_BYTES_MAX: usize = 12 << 20;
pub const ANSWER_BYTES_MAX: usize = 12 << 20;

/// A client's key may replace the master a few times at once, and then once in each pause.
pub const DEPOSAL_BURST: u64 = 3;
pub const DEPOSAL_PAUSE_MS: u64 = 10_000;
pub const DEPOSERS_MAX: usize = 1024;

/// The verdicts of checks that a replica keeps for clients to ask.
pub const CHECKS_MAX: usize = 1 << 16;

/// A shorter log is not worth a new base.
pub const LOG_BYTES_MIN: u64 = 4 << 20;

/// The base, and base and log together. They stay below the 4 GiB of a service's state.
pub const BASE_BYTES_MAX: u64 = 1536 << 20;
pub const HISTORY_BYTES_MAX: u64 = 3584 << 20;

/// How long the master lets a statement run, and wait for a lock.
pub const STATEMENT_TIME_MAX: Duration = Duration::from_secs(60);
pub const LOCK_WAIT_MAX: Duration = Duration::from_secs(10);
