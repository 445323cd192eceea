//! The limits of steeldb. Those on which a verdict depends are constants, because they must be equal at all replicas.

use std::time::Duration;

/// The most open transactions of all clients together.
pub const OPEN_MAX: usize = 128;

/// The most open transactions of one client's key.
pub const OPEN_PER_CLIENT_MAX: usize = 64;

/// The spare transactions that one operation opens.
pub const SPARES: usize = 4;

/// How long, in agreed time, a transaction stays open unless its proxy renews it. Proxies renew every `RENEWAL_PAUSE`.
pub const LEASE_MS: u64 = 30_000;
pub const RENEWAL_PAUSE: Duration = Duration::from_secs(5);

/// How long advisory locks outlast their lease, counted from the operation that finds the lease expired.
pub const GRACE_MS: u64 = 10_000;

/// The most session-level advisory locks of all connections together.
pub const ADVISORY_LOCKS_MAX: usize = 10_000;

/// The most session-level advisory locks of one connection.
pub const ADVISORY_LOCKS_PER_CONNECTION_MAX: usize = 100;

/// The most advisory locks of one transaction: about a third of PostgreSQL's lock table.
pub const TRANSACTION_LOCKS_MAX: usize = 50_000;

/// The size limit of one transaction's statements, with their input.
pub const SCRIPT_BYTES_MAX: usize = 256 << 20;

/// The most savepoints of one transaction. PostgreSQL's lock table has room for about 35 such transactions.
pub const SAVEPOINTS_MAX: usize = 4000;

/// The size limit of one transaction's effects.
pub const EFFECTS_BYTES_MAX: usize = 256 << 20;

/// The memory that a replica spends on all transactions that are not ordered yet.
pub const HELD_BYTES_MAX: usize = 2 << 30;

/// The total size of the effects that are ordered only in part.
pub const STAGED_BYTES_MAX: usize = 1 << 30;

/// Requests and effects longer than this travel in parts.
pub const PART_BYTES: usize = 4 << 20;

/// A long answer is sent in pieces, each of which ends once it reaches this length.
pub const PIECE_BYTES: usize = 1 << 20;

/// The size limit of one row of an answer. Such a row and a full piece together fit into a reply of the library.
pub const ROW_BYTES_MAX: usize = 12 << 20;

/// How many keys of recent commits are kept, against which later commits are certified.
pub const KEYS_MAX: usize = 1 << 20;

/// How many times in a row one client's key may replace the master. After that, once in each `DEPOSAL_PAUSE_MS`.
pub const DEPOSAL_BURST: u64 = 3;
pub const DEPOSAL_PAUSE_MS: u64 = 10_000;
pub const DEPOSERS_MAX: usize = 1024;

/// The log keeps this many bytes for members that lag, or a quarter of the database if that is more.
pub const LOG_BYTES_MIN: u64 = 256 << 20;

/// How long the master lets a statement take for each piece of its answer.
pub const STATEMENT_TIME_MAX: Duration = Duration::from_secs(60);

/// How long the master lets a statement wait for a lock.
pub const LOCK_WAIT_MAX: Duration = Duration::from_secs(10);

/// The limits of release 23865a62, which apply to the [`messages`](crate::messages) of its proxies.
pub mod former {
    /// The age, in agreed time, at which a transaction is aborted.
    pub const AGE_MAX_MS: u64 = 120_000;

    /// The size limit of one transaction's statements.
    pub const SCRIPT_BYTES_MAX: usize = 12 << 20;

    /// The size limit of the answer to one statement.
    pub const ANSWER_BYTES_MAX: usize = 12 << 20;

    /// How many verdicts of checks a replica keeps for clients to ask about.
    pub const CHECKS_MAX: usize = 1 << 16;

    /// A log shorter than this is not worth compacting into a new base.
    pub const LOG_BYTES_MIN: u64 = 4 << 20;

    /// The size limit of the base.
    pub const BASE_BYTES_MAX: u64 = 1536 << 20;

    /// The size limit of base and log together. It stays below the 4 GiB of a service's state.
    pub const HISTORY_BYTES_MAX: u64 = 3584 << 20;
}
