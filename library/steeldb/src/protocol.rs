//! What proxies and replicas say to each other, as Protocol Buffers.
//!
//! An [`Operation`] is ordered, and a [`Request`] goes to one replica. Both are encoded after a zero byte, with which
//! none of the [`messages`] of release 0.2.0 begins.

mod advisory;
mod fingerprint;
mod report;

pub use advisory::{AdvisoryLock, Holding, LockRefusal};
use bytes::{BufMut, Bytes};
pub use fingerprint::Fingerprint;
use prost::{Enumeration, Message, Oneof};
pub use report::Report;

use crate::messages;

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

/// An ordered operation. Its result is a [`messages::Outcome`].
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

/// One statement, with everything that a replica needs to run it.
#[derive(Clone, PartialEq, Message)]
pub struct Step {
    #[prost(message, required, tag = "1")]
    pub statement: messages::Step,
    /// The statement's position in the transaction, from 0.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The data of COPY FROM.
    #[prost(bytes = "bytes", tag = "3")]
    pub input: Bytes,
    /// The PREPARE that an EXECUTE needs.
    #[prost(string, tag = "4")]
    pub prepare: String,
    /// Whether the replica gives rows a total order where the statement leaves a choice.
    #[prost(bool, tag = "5")]
    pub breaks_ties: bool,
    /// Whether the statement reads PostgreSQL's catalogs, so that object identifiers must be translated between the
    /// replica's own and those that clients see.
    #[prost(bool, tag = "6")]
    pub reads_catalogs: bool,
    #[prost(enumeration = "Rows", tag = "7")]
    pub rows: i32,
    /// The random key for the hash ([`Fingerprint`]) of the statement's answer. No replica learns the key before the
    /// statement is answered, so none can forge rows with the same hash.
    #[prost(bytes = "bytes", tag = "8")]
    pub key: Bytes,
    /// The values that the statement took from SQL sequences at the replica that first ran it. Replicas that run it
    /// again use the same values.
    #[prost(sint64, repeated, tag = "9")]
    pub draws: Vec<i64>,
}

/// What is compared of the rows of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Rows {
    Multiset = 0,
    Sequence = 1,
    /// The first row is a heading, and the others are a multiset.
    Headed = 2,
    /// The rows are not compared, because they describe the answering replica's own database, as a query plan does.
    Nothing = 3,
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

/// A piece of PostgreSQL's answer to one statement. A long answer is sent in several pieces.
#[derive(Clone, PartialEq, Message)]
pub struct Answer {
    /// The bodies of ParameterDescription, RowDescription and CopyOutResponse.
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub parameters: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub columns: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub copy: Option<Bytes>,
    /// The columns that describe how this replica stores a table. Their values are not compared.
    #[prost(uint32, repeated, tag = "4")]
    pub local_columns: Vec<u32>,
    /// The body of each DataRow or CopyData.
    #[prost(bytes = "bytes", repeated, tag = "5")]
    pub rows: Vec<Bytes>,
    #[prost(bool, tag = "6")]
    pub has_more: bool,
    /// The command tag, such as `UPDATE 1`.
    #[prost(string, tag = "7")]
    pub tag: String,
    /// An error, which voids all earlier pieces of the answer.
    #[prost(message, optional, tag = "8")]
    pub error: Option<Report>,
    /// PostgreSQL's notices, which are not compared between replicas.
    #[prost(message, repeated, tag = "9")]
    pub notices: Vec<Report>,
    #[prost(sint64, repeated, tag = "10")]
    pub draws: Vec<i64>,
    /// Whether the transaction seems to have changed anything so far. If so, the proxy asks a quorum at once to endorse
    /// the commit.
    #[prost(bool, tag = "11")]
    pub has_written: bool,
    /// In the last piece: the settings that PostgreSQL reports to drivers, as far as the transaction has changed them.
    #[prost(btree_map = "string, string", tag = "12")]
    pub settings: std::collections::BTreeMap<String, String>,
    /// The transaction-level advisory locks that the statement has requested. They are not compared between replicas.
    #[prost(message, repeated, tag = "13")]
    pub locks: Vec<AdvisoryLock>,
}

impl Answer {
    pub fn tagged(tag: &str) -> Self {
        Self { tag: tag.to_owned(), ..Self::default() }
    }

    pub fn has_head(&self) -> bool {
        self.parameters.is_some() || self.columns.is_some() || self.copy.is_some() || !self.local_columns.is_empty()
    }

    /// The memory that the piece's rows take.
    pub fn bytes(&self) -> usize {
        self.rows.iter().map(|row| row.len() + size_of::<Bytes>()).sum()
    }

    /// Adds the next piece.
    pub fn append(&mut self, mut piece: Self) {
        self.rows.append(&mut piece.rows);
        self.notices.append(&mut piece.notices);
        (self.parameters, self.columns) =
            (self.parameters.take().or(piece.parameters), self.columns.take().or(piece.columns));
        (self.has_more, self.tag, self.error) = (piece.has_more, piece.tag, piece.error);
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
