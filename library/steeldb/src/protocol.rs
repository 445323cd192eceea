//! What proxies and replicas say to each other, as Protocol Buffers.
//!
//! An [`Operation`] is ordered, and a [`Request`] goes to one replica. Both are encoded after a zero byte, with which
//! none of the [`messages`](crate::messages) of release 0.2.0 begins.

mod advisory;
mod fingerprint;
mod report;
mod statement;

pub use advisory::{AdvisoryLock, Holding, LockRefusal};
use bytes::{BufMut, Bytes};
pub use fingerprint::Fingerprint;
use prost::{Enumeration, Message, Oneof};
pub use report::Report;
pub use statement::{Answer, Rows, Step};

pub fn marked(message: &impl Message) -> Bytes {
    let mut bytes = Vec::with_capacity(1 + message.encoded_len());
    bytes.put_u8(0);
    _ = message.encode(&mut bytes);
    bytes.into()
}

/// Strips the leading zero byte that marks a message of the current protocol. `None` for a message of release 0.2.0.
pub fn unmarked(bytes: &Bytes) -> Option<Bytes> {
    (bytes.first() == Some(&0)).then(|| bytes.slice(1..))
}

/// An ordered operation. Its result is a [`Outcome`](crate::messages::Outcome).
#[derive(Clone, PartialEq, Message)]
pub struct Operation {
    #[prost(oneof = "Action", tags = "1, 2, 3, 4, 8")]
    pub action: Option<Action>,
    /// Transactions to abort before the action, and the holder numbers of connections whose advisory locks are to be
    /// released.
    #[prost(uint64, repeated, tag = "5")]
    pub aborted: Vec<u64>,
    /// The transactions, and the connections with advisory locks, that the proxy still uses. Their leases are renewed.
    #[prost(uint64, repeated, tag = "6")]
    pub renewed: Vec<u64>,
    /// Whether to open a few transactions afterwards, for BEGINs that are yet to come.
    #[prost(bool, tag = "7")]
    pub wants_spares: bool,
}

#[derive(Clone, PartialEq, Oneof)]
pub enum Action {
    /// Opens a transaction on a snapshot of the database as it is when this operation is executed.
    #[prost(message, tag = "1")]
    Begin(()),
    /// A part of a transaction's changes that are too long for one operation. Replicas keep it until the last part
    /// commits.
    #[prost(message, tag = "2")]
    Stage(Part),
    /// The last part of a transaction's [`Effects`](crate::effects::Effects). Commits them unless a conflicting
    /// transaction has committed first.
    #[prost(message, tag = "3")]
    Commit(Part),
    /// Replaces the master (the replica that runs statements) of the given term, unless that term has already ended.
    #[prost(uint64, tag = "4")]
    Depose(u64),
    /// Changes the advisory locks of a connection. The outcome has the number that identifies the connection as a lock
    /// holder in its field `transaction`, or else the code of a [`LockRefusal`].
    #[prost(message, tag = "8")]
    Hold(Holding),
}

#[derive(Clone, PartialEq, Message)]
pub struct Part {
    #[prost(uint64, tag = "1")]
    pub transaction: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub bytes: Bytes,
    /// The number under which the transaction's connection holds session-level advisory locks, if it has any. The
    /// transaction commits only if those locks have not expired.
    #[prost(uint64, optional, tag = "3")]
    pub holder: Option<u64>,
}

/// A request to one replica, which is not ordered. The replica answers with a [`Reply`].
#[derive(Clone, PartialEq, Message)]
pub struct Request {
    #[prost(enumeration = "RequestKind", tag = "1")]
    pub kind: i32,
    #[prost(uint64, tag = "2")]
    pub transaction: u64,
    /// The replica first waits a moment for its count of committed writing transactions to reach this number.
    #[prost(uint64, tag = "3")]
    pub commits: u64,
    /// The byte offset of `script` within a script sent by [`RequestKind::Upload`], or the offset at which a
    /// [`RequestKind::Download`] begins.
    #[prost(uint64, tag = "4")]
    pub offset: u64,
    /// An encoded [`Script`] of statements to run, or its last part if the others were uploaded.
    #[prost(bytes = "bytes", tag = "5")]
    pub script: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum RequestKind {
    /// Asks for a sign of life.
    Ping = 0,
    /// Stores a part of a list of statements that is too long for one request at the replica.
    Upload = 1,
    /// Runs one statement, and returns the first piece of its answer.
    Answer = 2,
    /// Returns the next piece of the current answer.
    More = 3,
    /// Runs a transaction's earlier statements again, returns the hashes of their answers, and keeps the transaction
    /// open for further statements.
    Resume = 4,
    /// Runs a transaction's statements again, returns the hashes of their answers, and rolls back.
    Confirm = 5,
    /// Runs a transaction's statements again, and returns the hashes of their answers and an [`Endorsement`] of its
    /// changes. If there are changes, the replica keeps them and their locks until the commit.
    Endorse = 6,
    /// Like [`RequestKind::Endorse`], and also returns the first part of the transaction's encoded changes.
    EndorseAndSend = 7,
    /// Returns a part of the transaction's encoded changes, which the replica has endorsed before.
    Download = 8,
    /// Rolls the transaction back in this replica's PostgreSQL, which frees its locks there.
    Release = 9,
    /// Cancels the statement that runs.
    Cancel = 10,
}

#[derive(Clone, PartialEq, Message)]
pub struct Script {
    /// How many of the transaction's statements the replica must already have run. If 0, the replica begins the
    /// transaction anew.
    #[prost(uint64, tag = "1")]
    pub done: u64,
    /// The connection's settings and sequence values with which the transaction begins. Set only if the replica begins
    /// the transaction anew (`done` is 0).
    #[prost(message, optional, tag = "2")]
    pub session: Option<Session>,
    #[prost(message, repeated, tag = "3")]
    pub steps: Vec<Step>,
}

/// What a transaction inherits from its connection. No replica keeps this between transactions.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Session {
    /// The connection's settings, by their names in lower case.
    #[prost(btree_map = "string, string", tag = "1")]
    pub settings: std::collections::BTreeMap<String, String>,
    /// The `currval` of each sequence, by the sequence's name.
    #[prost(btree_map = "string, sint64", tag = "2")]
    pub currvals: std::collections::BTreeMap<String, i64>,
    #[prost(sint64, optional, tag = "3")]
    pub lastval: Option<i64>,
    #[prost(bool, tag = "4")]
    pub is_read_only: bool,
    /// Below SERIALIZABLE, this flag only affects what SHOW says.
    #[prost(bool, tag = "5")]
    pub is_deferrable: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct Reply {
    #[prost(enumeration = "Status", tag = "1")]
    pub status: i32,
    /// How many commits of writing transactions the replica has executed.
    #[prost(uint64, tag = "2")]
    pub commits: u64,
    #[prost(message, optional, tag = "3")]
    pub answer: Option<Answer>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub fingerprints: Vec<Bytes>,
    /// The statements whose errors may be due to timing, or to a commit since the transaction's snapshot, and so may
    /// rightly differ between replicas. They are given as indices into `fingerprints`.
    #[prost(uint32, repeated, tag = "5")]
    pub outdated: Vec<u32>,
    #[prost(message, optional, tag = "6")]
    pub endorsement: Option<Endorsement>,
    /// A part of the transaction's encoded changes. A part shorter than `PART_BYTES` is the last.
    #[prost(bytes = "bytes", tag = "7")]
    pub effects: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Status {
    /// The replica lags, or the request is malformed. An empty reply, such as one of release 0.2.0, decodes as this
    /// too.
    Unfit = 0,
    Done = 1,
    /// The replica had to roll the transaction back in its PostgreSQL. The proxy can have it run the statements again.
    Lost = 2,
    /// The replica cannot run the transaction: it started after the transaction's snapshot was taken, or lacks the
    /// memory.
    Unable = 3,
    /// The transaction has ended.
    Closed = 4,
    /// The answer to a ping before the group has had its first [`Operation`].
    Waiting = 5,
}

impl From<Status> for Reply {
    fn from(status: Status) -> Self {
        Self { status: status.into(), ..Self::default() }
    }
}

/// One replica's result of running a transaction up to its commit: the digest of its changes, or an error. The proxy
/// orders the changes once a quorum's endorsements agree.
#[derive(Clone, PartialEq, Message)]
pub struct Endorsement {
    /// The error if a deferred constraint is violated or a limit is exceeded.
    #[prost(message, optional, tag = "1")]
    pub error: Option<Report>,
    /// The digest of the transaction's changes. Empty if there are none.
    #[prost(bytes = "bytes", tag = "2")]
    pub effects: Bytes,
    /// The hashes of the values that the transaction's schema changes have computed for existing rows. Replicas must
    /// agree on them, because each runs those statements itself at the commit.
    #[prost(string, tag = "3")]
    pub computed: String,
    /// The settings that outlast the transaction, and the last values that it has taken from SQL sequences.
    #[prost(message, required, tag = "4")]
    pub session: Session,
    /// The encoded length of the transaction's changes, without the hints on the order of rows. The proxy downloads at
    /// most twice this from any replica.
    #[prost(uint64, tag = "5")]
    pub bytes: u64,
    /// The tables that no concurrent commit may have written if this transaction is to commit, as
    /// `postgres/setup/reads.sql` reports them. They need not be equal in agreeing endorsements.
    #[prost(string, repeated, tag = "6")]
    pub unchanged: Vec<String>,
}

impl Endorsement {
    pub fn is_like(&self, other: &Self) -> bool {
        let code = |it: &Self| (it.error.as_ref().map(|error| error.code.clone()), it.bytes);
        (code(self), &self.effects, &self.computed, &self.session)
            == (code(other), &other.effects, &other.computed, &other.session)
    }
}
