//! What proxies and replicas say to each other, as Protocol Buffers.
//!
//! An [`Operation`] is ordered, and a [`Request`] goes to one replica. Both are encoded after a zero byte, with which
//! none of the [`messages`] of release 23865a62 begins.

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

/// Strips the zero byte that marks a message of the current protocol. `None` for a message of release 23865a62.
pub fn unmarked(bytes: &Bytes) -> Option<Bytes> {
    (bytes.first() == Some(&0)).then(|| bytes.slice(1..))
}

/// An ordered operation. Its result is a [`messages::Outcome`].
#[derive(Clone, PartialEq, Message)]
pub struct Operation {
    #[prost(oneof = "Action", tags = "1, 2, 3, 4, 8")]
    pub action: Option<Action>,
    /// Transactions to abort first, and holders of advisory locks to release.
    #[prost(uint64, repeated, tag = "5")]
    pub aborted: Vec<u64>,
    /// Transactions and holders of advisory locks that are still in use, whose leases are renewed.
    #[prost(uint64, repeated, tag = "6")]
    pub renewed: Vec<u64>,
    /// Whether to open a few transactions afterwards, for BEGINs that are yet to come.
    #[prost(bool, tag = "7")]
    pub wants_spares: bool,
}

#[derive(Clone, PartialEq, Oneof)]
pub enum Action {
    /// Opens a transaction on the snapshot of this moment.
    #[prost(message, tag = "1")]
    Begin(()),
    /// A part of effects that are too long for one operation.
    #[prost(message, tag = "2")]
    Stage(Part),
    /// The last part of a transaction's [`Effects`](crate::effects::Effects). Commits them unless a conflicting
    /// transaction has committed first.
    #[prost(message, tag = "3")]
    Commit(Part),
    /// Replaces the master of the given term, unless that term has already ended.
    #[prost(uint64, tag = "4")]
    Depose(u64),
    /// Changes the advisory locks of a connection. The outcome has the holder's number in its field `transaction`, or
    /// else the code of a [`LockRefusal`].
    #[prost(message, tag = "8")]
    Hold(Holding),
}

#[derive(Clone, PartialEq, Message)]
pub struct Part {
    #[prost(uint64, tag = "1")]
    pub transaction: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub bytes: Bytes,
    /// The holder of the connection's advisory locks. The transaction commits only if those locks have not expired.
    #[prost(uint64, optional, tag = "3")]
    pub holder: Option<u64>,
}

/// A request to one replica, outside the order. The replica answers with a [`Reply`].
#[derive(Clone, PartialEq, Message)]
pub struct Request {
    #[prost(enumeration = "RequestKind", tag = "1")]
    pub kind: i32,
    #[prost(uint64, tag = "2")]
    pub transaction: u64,
    /// The replica first waits a moment until it has seen this many transactions write.
    #[prost(uint64, tag = "3")]
    pub commits: u64,
    /// The byte offset of `script` within a script sent by [`RequestKind::Upload`], or the offset at which a
    /// [`RequestKind::Download`] begins.
    #[prost(uint64, tag = "4")]
    pub offset: u64,
    /// An encoded [`Script`], or its last part if the others were uploaded.
    #[prost(bytes = "bytes", tag = "5")]
    pub script: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum RequestKind {
    /// Asks for a sign of life.
    Ping = 0,
    /// Stores a part of a long script at the replica.
    Upload = 1,
    /// Runs one step, and returns the first piece of its answer.
    Answer = 2,
    /// Returns the next piece of the current answer.
    More = 3,
    /// Runs steps that were answered before, returns their fingerprints, and keeps the transaction for further steps.
    Resume = 4,
    /// Runs steps that were answered before, returns their fingerprints, and rolls back.
    Confirm = 5,
    /// Runs steps that were answered before, and returns their fingerprints and an [`Endorsement`]. If there are
    /// effects, the replica keeps them and their locks until the commit.
    Endorse = 6,
    /// Like [`RequestKind::Endorse`], and also returns the first part of the effects.
    EndorseAndSend = 7,
    /// Returns a part of the endorsed effects.
    Download = 8,
    /// Rolls back the replica's run of the transaction, which frees its locks.
    Release = 9,
    /// Cancels the statement that runs.
    Cancel = 10,
}

#[derive(Clone, PartialEq, Message)]
pub struct Script {
    /// How many steps the replica must already have run. If 0, the replica begins the transaction anew.
    #[prost(uint64, tag = "1")]
    pub done: u64,
    /// The session with which the transaction begins. Set only if `done` is 0.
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
    /// The step's position in the transaction, from 0.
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
    /// Whether object identifiers are translated.
    #[prost(bool, tag = "6")]
    pub reads_catalogs: bool,
    #[prost(enumeration = "Rows", tag = "7")]
    pub rows: i32,
    /// The key of the step's [`Fingerprint`]. No replica learns the key before the step is answered.
    #[prost(bytes = "bytes", tag = "8")]
    pub key: Bytes,
    /// The values that the master has drawn from sequences.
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
    /// The rows are not compared, because they describe the master's own database, as a query plan does.
    Nothing = 3,
}

#[derive(Clone, PartialEq, Message)]
pub struct Reply {
    #[prost(enumeration = "Status", tag = "1")]
    pub status: i32,
    /// How many transactions the replica has seen write.
    #[prost(uint64, tag = "2")]
    pub commits: u64,
    #[prost(message, optional, tag = "3")]
    pub answer: Option<Answer>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub fingerprints: Vec<Bytes>,
    /// The steps whose answers may be due to a commit since the snapshot, as indices into `fingerprints`.
    #[prost(uint32, repeated, tag = "5")]
    pub outdated: Vec<u32>,
    #[prost(message, optional, tag = "6")]
    pub endorsement: Option<Endorsement>,
    /// A part of the encoded effects. A part shorter than a full one is the last.
    #[prost(bytes = "bytes", tag = "7")]
    pub effects: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Status {
    /// The replica lags, or the request is malformed. An empty reply, such as one of release 23865a62, decodes as this
    /// too.
    Unfit = 0,
    Done = 1,
    /// The replica had to roll back its run of the transaction. The proxy can have the run begin anew.
    Lost = 2,
    /// The replica lacks the snapshot, because it started later, or lacks the memory.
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

/// A piece of what PostgreSQL said to a step.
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
    /// Whether the transaction seems to have effects.
    #[prost(bool, tag = "11")]
    pub has_written: bool,
    /// In the last piece: the settings that PostgreSQL reports to drivers, as far as the transaction has changed them.
    #[prost(btree_map = "string, string", tag = "12")]
    pub settings: std::collections::BTreeMap<String, String>,
    /// The transaction-level advisory locks that the step has requested. They are not compared between replicas.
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

/// How a transaction would end at one replica.
#[derive(Clone, PartialEq, Message)]
pub struct Endorsement {
    /// The error if a deferred constraint is violated or a limit is exceeded.
    #[prost(message, optional, tag = "1")]
    pub error: Option<Report>,
    /// The digest of the effects. Empty if there are none.
    #[prost(bytes = "bytes", tag = "2")]
    pub effects: Bytes,
    /// The hashes of what changes of the schema have computed for rows.
    #[prost(string, tag = "3")]
    pub computed: String,
    /// The settings that outlast the transaction, and the last values that it has drawn from sequences.
    #[prost(message, required, tag = "4")]
    pub session: Session,
    /// The encoded length of the effects without their advice. The proxy downloads at most twice this from any replica.
    #[prost(uint64, tag = "5")]
    pub bytes: u64,
    /// The tables that `postgres/setup/reads.sql` has reported, which no concurrent commit may have written. They are
    /// not compared between endorsements.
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
