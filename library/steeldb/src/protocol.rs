//! What proxies and replicas say to each other, as Protocol Buffers.
//!
//! An [`Operation`] is ordered, and a [`Request`] goes to one replica. Both begin with a zero byte, which none of the
//! released [`messages`] does.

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

/// `None` for a message of release 23865a62.
pub fn unmarked(bytes: &Bytes) -> Option<Bytes> {
    (bytes.first() == Some(&0)).then(|| bytes.slice(1..))
}

/// Its result is a [`messages::Outcome`].
#[derive(Clone, PartialEq, Message)]
pub struct Operation {
    #[prost(oneof = "Action", tags = "1, 2, 3, 4, 8")]
    pub action: Option<Action>,
    /// Transactions to end first, without effect, and holders of advisory locks.
    #[prost(uint64, repeated, tag = "5")]
    pub aborted: Vec<u64>,
    /// Those that are still in use.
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
    /// The last part of a transaction's [`Effects`](crate::effects::Effects). Commits them unless another was first.
    #[prost(message, tag = "3")]
    Commit(Part),
    /// Replaces the master of this term, unless that has happened.
    #[prost(uint64, tag = "4")]
    Depose(u64),
    /// Changes the advisory locks of a connection. The outcome has their holder in the place of a transaction, or the code
    /// of a [`LockRefusal`].
    #[prost(message, tag = "8")]
    Hold(Holding),
}

#[derive(Clone, PartialEq, Message)]
pub struct Part {
    #[prost(uint64, tag = "1")]
    pub transaction: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub bytes: Bytes,
    /// Of the connection's advisory locks. It commits only while they last.
    #[prost(uint64, optional, tag = "3")]
    pub holder: Option<u64>,
}

/// Its answer is a [`Reply`].
#[derive(Clone, PartialEq, Message)]
pub struct Request {
    #[prost(enumeration = "Wish", tag = "1")]
    pub wish: i32,
    #[prost(uint64, tag = "2")]
    pub transaction: u64,
    /// The replica first waits a moment until it has seen this many transactions write.
    #[prost(uint64, tag = "3")]
    pub commits: u64,
    /// Where `script` stands among the bytes of [`Wish::Upload`], or where [`Wish::Download`] begins.
    #[prost(uint64, tag = "4")]
    pub offset: u64,
    /// An encoded [`Script`], or its rest.
    #[prost(bytes = "bytes", tag = "5")]
    pub script: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Wish {
    /// A sign of life.
    Ping = 0,
    /// Keeps a part of a script.
    Upload = 1,
    /// Runs one step, and gives the first piece of its answer.
    Answer = 2,
    /// The next piece.
    More = 3,
    /// Runs steps that were answered before, gives their fingerprints, and keeps the transaction for further ones.
    Resume = 4,
    /// The same, and rolls back.
    Confirm = 5,
    /// The same, and gives an [`Endorsement`]. If there are effects, it keeps them and their locks until the commit.
    Endorse = 6,
    /// The same, with the first part of the effects.
    EndorseAndSend = 7,
    /// A part of the effects.
    Download = 8,
    /// Rolls back.
    Release = 9,
    /// Cancels the statement that runs.
    Cancel = 10,
}

#[derive(Clone, PartialEq, Message)]
pub struct Script {
    /// How many steps the replica must have run. With none, it begins the transaction anew.
    #[prost(uint64, tag = "1")]
    pub done: u64,
    /// For that beginning.
    #[prost(message, optional, tag = "2")]
    pub session: Option<Session>,
    #[prost(message, repeated, tag = "3")]
    pub steps: Vec<Step>,
}

/// What a transaction inherits from its connection. No replica keeps it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Session {
    /// By their names in lower case.
    #[prost(btree_map = "string, string", tag = "1")]
    pub settings: std::collections::BTreeMap<String, String>,
    /// By the names of sequences.
    #[prost(btree_map = "string, sint64", tag = "2")]
    pub currvals: std::collections::BTreeMap<String, i64>,
    #[prost(sint64, optional, tag = "3")]
    pub lastval: Option<i64>,
    #[prost(bool, tag = "4")]
    pub is_read_only: bool,
    /// It changes nothing below SERIALIZABLE but what SHOW says.
    #[prost(bool, tag = "5")]
    pub is_deferrable: bool,
}

/// One statement with all that it needs.
#[derive(Clone, PartialEq, Message)]
pub struct Step {
    #[prost(message, required, tag = "1")]
    pub statement: messages::Step,
    /// Its place in the transaction, from 0.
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
    /// The key of its [`Fingerprint`]. No replica learns it before the step is answered.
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
    /// They are the master's own, as a plan is.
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
    /// The steps whose answers a commit since the snapshot can have caused, by their places among the fingerprints.
    #[prost(uint32, repeated, tag = "5")]
    pub outdated: Vec<u32>,
    #[prost(message, optional, tag = "6")]
    pub endorsement: Option<Endorsement>,
    /// The last part is shorter than a full one.
    #[prost(bytes = "bytes", tag = "7")]
    pub effects: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Status {
    /// It lags, or the request is malformed. An empty reply, such as one of release 23865a62, says the same.
    Unfit = 0,
    Done = 1,
    /// It had to give up what it ran of the transaction, which can begin anew.
    Lost = 2,
    /// It lacks the snapshot, since it has started later, or the memory.
    Unable = 3,
    /// The transaction is no longer open.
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
    /// The columns that tell how this replica stores a table. They are not compared.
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
    /// It voids all pieces before it.
    #[prost(message, optional, tag = "8")]
    pub error: Option<Report>,
    /// They are not compared.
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
    /// The advisory locks that the step has asked for, for its transaction. They are not compared.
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

    /// What its rows take in memory.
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
    /// Of a deferred constraint or a bound.
    #[prost(message, optional, tag = "1")]
    pub error: Option<Report>,
    /// The digest of the effects. Empty if there are none.
    #[prost(bytes = "bytes", tag = "2")]
    pub effects: Bytes,
    /// The hashes of what changes of the schema have computed for rows.
    #[prost(string, tag = "3")]
    pub computed: String,
    /// The settings that outlast it, and the last values that it has drawn.
    #[prost(message, required, tag = "4")]
    pub session: Session,
    /// The length of the effects without their advice. The proxy takes little more from any replica.
    #[prost(uint64, tag = "5")]
    pub bytes: u64,
    /// The tables that `postgres/setup/reads.sql` has reported. They are not compared.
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
