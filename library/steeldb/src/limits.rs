//! The limits of steeldb. Those on which the result of an ordered operation depends are constants, because they must be
//! equal at all replicas.

use std::time::Duration;

/// The most open transactions of all clients together.
pub const OPEN_MAX: usize = 128;

/// The most open transactions of one client's key.
pub const OPEN_PER_CLIENT_MAX: usize = 64;

/// How many transactions one ordered operation opens in advance, so that later BEGINs need no consensus round.
pub const SPARES: usize = 4;

/// How long, by the replicas' agreed clock, a transaction stays open unless its proxy renews it. Proxies renew every
/// `RENEWAL_PAUSE`.
pub const LEASE_MS: u64 = 30_000;
pub const RENEWAL_PAUSE: Duration = Duration::from_secs(5);

/// How long a connection's advisory locks survive after its proxy has stopped renewing them. The time counts from the
/// ordered operation that finds their lease expired.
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

/// The size limit of one transaction's effects: the rows, sequence values and schema changes that it commits.
pub const EFFECTS_BYTES_MAX: usize = 256 << 20;

/// The memory that a replica spends on all transactions that are not ordered yet.
pub const HELD_BYTES_MAX: usize = 2 << 30;

/// Large commits are ordered in several parts. This limits the total size of the parts whose last part is still to
/// come.
pub const STAGED_BYTES_MAX: usize = 1 << 30;

/// Requests to a replica, and the changes that a transaction commits, are sent in parts if they are longer than this.
pub const PART_BYTES: usize = 4 << 20;

/// A long answer is sent in pieces, each of which ends once it reaches this length.
pub const PIECE_BYTES: usize = 1 << 20;

/// The size limit of one row of an answer. Such a row and `PIECE_BYTES` of other rows together fit into one reply of
/// `replicated-service`.
pub const ROW_BYTES_MAX: usize = 12 << 20;

/// How many hashes of the rows that recent commits have changed are kept, to detect write conflicts with later commits.
pub const KEYS_MAX: usize = 1 << 20;

/// How many times in a row one client's key may replace the master, the replica that runs statements. After that, once
/// in each `DEPOSAL_PAUSE_MS`.
pub const DEPOSAL_BURST: u64 = 3;
pub const DEPOSAL_PAUSE_MS: u64 = 10_000;
pub const DEPOSERS_MAX: usize = 1024;

/// A replica's log of commits keeps this many bytes for members that lag, or a quarter of the database's size if that
/// is more.
pub const LOG_BYTES_MIN: u64 = 256 << 20;

/// How long the replica that runs a statement lets it take for each `PIECE_BYTES` of its answer.
pub const STATEMENT_TIME_MAX: Duration = Duration::from_secs(60);

/// How long the replica that runs a statement lets it wait for a lock.
pub const LOCK_WAIT_MAX: Duration = Duration::from_secs(10);

/// The limits of release 0.2.0, which apply to the [`messages`](crate::messages) of its proxies.
pub mod former {
    /// The age, in agreed time, at which a transaction is aborted.
    pub const AGE_MAX_MS: u64 = 120_000;

    /// The size limit of one transaction's statements.
    pub const SCRIPT_BYTES_MAX: usize = 12 << 20;

    /// The size limit of the answer to one statement.
    pub const ANSWER_BYTES_MAX: usize = 12 << 20;

    /// A replica re-runs a transaction that commits nothing to check its answers. It keeps this many of those verdicts
    /// for proxies to ask about.
    pub const CHECKS_MAX: usize = 1 << 16;

    /// The checkpoints of release 0.2.0 hold a dump of all rows and a log of later commits. A log shorter than this is
    /// not worth compacting into a new dump.
    pub const LOG_BYTES_MIN: u64 = 4 << 20;

    /// The size limit of the dump of all rows in a checkpoint of release 0.2.0.
    pub const BASE_BYTES_MAX: u64 = 1536 << 20;

    /// The size limit of the dump of all rows and the log of later commits together. It stays below the 4 GiB of a
    /// service's state.
    pub const HISTORY_BYTES_MAX: u64 = 3584 << 20;
}
