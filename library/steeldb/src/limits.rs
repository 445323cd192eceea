//! The bounds. Those that a verdict depends on are constants, because all replicas must have the same.

use std::time::Duration;

/// Open transactions of all clients, and of one client's key.
pub const OPEN_MAX: usize = 128;
pub const OPEN_PER_CLIENT_MAX: usize = 64;

/// The spare transactions that one operation opens.
pub const SPARES: usize = 4;

/// How long, in agreed time, a transaction stays open unless its proxy renews it, and how often that does.
pub const LEASE_MS: u64 = 30_000;
pub const RENEWAL_PAUSE: Duration = Duration::from_secs(5);

/// How long advisory locks outlast their lease, from the operation that finds it over.
pub const GRACE_MS: u64 = 10_000;

/// The advisory locks of all connections, and of one.
pub const ADVISORY_LOCKS_MAX: usize = 10_000;
pub const ADVISORY_LOCKS_PER_CONNECTION_MAX: usize = 100;

/// The advisory locks of one transaction: about a third of PostgreSQL's table of locks.
pub const TRANSACTION_LOCKS_MAX: usize = 50_000;

/// The statements of one transaction with their input, and its effects.
pub const SCRIPT_BYTES_MAX: usize = 256 << 20;

/// The savepoints of one transaction. PostgreSQL's table of locks has room for about 35 such transactions.
pub const SAVEPOINTS_MAX: usize = 4000;
pub const EFFECTS_BYTES_MAX: usize = 256 << 20;

/// What a replica holds of all transactions before they are ordered, and the effects that are ordered in part.
pub const HELD_BYTES_MAX: usize = 2 << 30;
pub const STAGED_BYTES_MAX: usize = 1 << 30;

/// Longer requests and effects travel in parts.
pub const PART_BYTES: usize = 4 << 20;

/// An answer ends its piece at this length.
pub const PIECE_BYTES: usize = 1 << 20;

/// One row of an answer. With a full piece it fits into a reply of the library.
pub const ROW_BYTES_MAX: usize = 12 << 20;

/// The keys of recent commits, against which later ones are certified.
pub const KEYS_MAX: usize = 1 << 20;

/// A client's key may replace the master a few times at once, and then once in each pause.
pub const DEPOSAL_BURST: u64 = 3;
pub const DEPOSAL_PAUSE_MS: u64 = 10_000;
pub const DEPOSERS_MAX: usize = 1024;

/// The log keeps this much for members that lag, or a quarter of the database if that is more.
pub const LOG_BYTES_MIN: u64 = 256 << 20;

/// How long the master lets a statement take for each piece of its answer, and wait for a lock.
pub const STATEMENT_TIME_MAX: Duration = Duration::from_secs(60);
pub const LOCK_WAIT_MAX: Duration = Duration::from_secs(10);

/// The bounds of release 23865a62, which hold for its [`messages`](crate::messages).
pub mod former {
    /// The age, in agreed time, at which a transaction is aborted.
    pub const AGE_MAX_MS: u64 = 120_000;

    /// The statements of one transaction, and the answer to one statement.
    pub const SCRIPT_BYTES_MAX: usize = 12 << 20;
    pub const ANSWER_BYTES_MAX: usize = 12 << 20;

    /// The verdicts of checks that a replica keeps for clients to ask.
    pub const CHECKS_MAX: usize = 1 << 16;

    /// A shorter log is not worth a new base.
    pub const LOG_BYTES_MIN: u64 = 4 << 20;

    /// The base, and base and log together. They stay below the 4 GiB of a service's state.
    pub const BASE_BYTES_MAX: u64 = 1536 << 20;
    pub const HISTORY_BYTES_MAX: u64 = 3584 << 20;
}
