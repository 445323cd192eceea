//! What the proxies of release 0.2.0 and replicas say to each other, as Protocol Buffers.
//!
//! Replicas still serve these messages. A [`Finish`] makes every replica run the statements and commit on its own
//! verdict, so the statements must be deterministic. The current [`Proxy`](crate::Proxy) orders their effects instead.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};
use sha2::{Digest, Sha256};

/// An ordered operation. Its result is an [`Outcome`].
#[derive(Clone, PartialEq, Message)]
pub struct Operation {
    #[prost(oneof = "Action", tags = "1, 2, 4")]
    pub action: Option<Action>,
    /// Transactions to abort before the action. Their answers are not checked, and they commit nothing.
    #[prost(uint64, repeated, tag = "3")]
    pub aborted: Vec<u64>,
    /// Whether to open a few transactions afterwards, for BEGINs that are yet to come.
    #[prost(bool, tag = "5")]
    pub wants_spares: bool,
}

/// The kinds of [`Operation`].
#[derive(Clone, PartialEq, Oneof)]
pub enum Action {
    /// Opens a transaction on a snapshot of the database as it is when this operation is executed.
    #[prost(message, tag = "1")]
    Begin(()),
    /// Has every replica run a transaction's statements again and compare the answers, and then commits or rolls back.
    #[prost(message, tag = "2")]
    Finish(Finish),
    /// Replaces the master (the replica that runs statements) of this term, unless that term has already ended.
    #[prost(uint64, tag = "4")]
    Depose(u64),
}

impl Action {
    /// Encodes the action as an [`Operation`], ready to be invoked.
    pub fn into_operation(self) -> Bytes {
        Operation { action: Some(self), ..Operation::default() }.encode_to_vec().into()
    }
}

/// A transaction as its client saw it.
#[derive(Clone, PartialEq, Message)]
pub struct Finish {
    /// The transaction's number, from the [`Outcome`] of its BEGIN.
    #[prost(uint64, tag = "1")]
    pub transaction: u64,
    /// The transaction's statements.
    #[prost(message, repeated, tag = "2")]
    pub script: Vec<Step>,
    /// The hash of the answers that the client received, computed by a [`Transcript`].
    #[prost(bytes = "bytes", tag = "3")]
    pub digest: Bytes,
    /// False for a ROLLBACK, whose answers are checked all the same.
    #[prost(bool, tag = "4")]
    pub commit: bool,
}

/// The result of an [`Operation`], equal at all correct replicas.
#[derive(Clone, PartialEq, Message)]
pub struct Outcome {
    #[prost(enumeration = "Verdict", tag = "1")]
    pub verdict: i32,
    /// The SQLSTATE of [`Verdict::Failed`].
    #[prost(string, tag = "2")]
    pub code: String,
    /// After a BEGIN: the number of the transaction.
    #[prost(uint64, tag = "3")]
    pub transaction: u64,
    /// The id of the member that is master, and so runs statements, after the operation.
    #[prost(uint32, tag = "4")]
    pub master: u32,
    /// How often the master (the replica that runs statements) has been replaced.
    #[prost(uint64, tag = "5")]
    pub term: u64,
    /// The number of committed transactions that have written.
    #[prost(uint64, tag = "6")]
    pub commits: u64,
    /// The transactions that were opened in advance, for BEGINs that are yet to come.
    #[prost(uint64, repeated, tag = "7")]
    pub spares: Vec<u64>,
    /// After [`Verdict::Checked`]: the number, counted from 1, under which a [`Question`] gets each replica's verdict
    /// on the transaction's answers.
    #[prost(uint64, tag = "8")]
    pub check: u64,
}

/// Asks whether a transaction that was opened in advance is as good as one that begins now: it is still open, nothing
/// has committed since, and the master is the same. The result is a `bool`.
#[derive(Clone, PartialEq, Message)]
pub struct IsFresh {
    /// The number of the transaction that was opened in advance, from the [`Outcome`] that opened it.
    #[prost(uint64, tag = "1")]
    pub transaction: u64,
    /// The master's term, from the [`Outcome`] that opened the transaction.
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

impl Outcome {
    /// The SQLSTATE for a commit that the replicas could not apply although nothing else has committed, so that another
    /// attempt would fail too.
    pub(crate) const NEVER_APPLIES: &str = "0A000";

    pub(crate) fn of(verdict: Verdict) -> Self {
        Self { verdict: verdict.into(), ..Self::default() }
    }

    pub(crate) fn failed(code: &str) -> Self {
        Self { code: code.to_owned(), ..Self::of(Verdict::Failed) }
    }
}

/// How an operation went. Only `Done` has an effect on the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Verdict {
    /// The operation is malformed or over a limit, or a deferred constraint is violated.
    Failed = 0,
    /// The operation was carried out.
    Done = 1,
    /// Another transaction committed first, or this transaction has already ended.
    Conflict = 2,
    /// The statements give different answers than the client claims.
    Refuted = 3,
    /// The transaction commits nothing. Each replica gives its own verdict on the answers in reply to a [`Question`].
    ///
    /// The verdict is not part of the result, because the library keeps results in its checkpoints and stops a replica
    /// whose checkpoint differs. A non-deterministic query must not cause that.
    Checked = 4,
}

/// A request to the master (the replica that runs statements), whose reply is an [`Answer`]. Without a statement it is
/// a ping.
#[derive(Clone, PartialEq, Message)]
pub struct Question {
    /// The transaction's number, from the [`Outcome`] of its BEGIN.
    #[prost(uint64, tag = "1")]
    pub transaction: u64,
    /// The next statement.
    #[prost(message, optional, tag = "2")]
    pub step: Option<Step>,
    /// The replica first waits until it has executed this many commits of writing transactions.
    #[prost(uint64, tag = "3")]
    pub commits: u64,
    /// If not zero, no statement is run. The question then asks for this replica's verdict on the answers of a
    /// transaction that committed nothing, by the number in [`Outcome::check`]. The reply is empty if the replica has
    /// no such verdict.
    #[prost(uint64, tag = "4")]
    pub check: u64,
}

/// One self-contained statement. No prepared statement or setting outlives it at a replica.
#[derive(Clone, PartialEq, Message)]
pub struct Step {
    /// The statement's text.
    #[prost(string, tag = "1")]
    pub sql: String,
    /// The end of PostgreSQL's message Parse: the types of the parameters. Empty for none.
    #[prost(bytes = "vec", tag = "2")]
    pub types: Vec<u8>,
    /// The end of PostgreSQL's message Bind: formats and values. Empty for none.
    #[prost(bytes = "vec", tag = "3")]
    pub binding: Vec<u8>,
    /// Whether the statement is run or only described.
    #[prost(enumeration = "Mode", tag = "4")]
    pub mode: i32,
}

impl Step {
    /// Runs a statement without parameters.
    pub fn run(sql: &str) -> Self {
        Self { sql: sql.to_owned(), ..Self::default() }
    }

    /// Whether the statement is run, not just described, and has no parameters.
    pub(crate) fn is_plain(&self) -> bool {
        self.mode() == Mode::Run && self.types.is_empty() && self.binding.is_empty()
    }
}

/// What a [`Step`] does with its statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Mode {
    /// Runs the statement.
    Run = 0,
    /// Describes the statement's parameters and columns.
    DescribeStatement = 1,
    /// Describes the statement's columns, in the formats of the binding.
    DescribePortal = 2,
}

/// What PostgreSQL said to a [`Step`], without object identifiers that differ between replicas.
#[derive(Clone, PartialEq, Message)]
pub struct Answer {
    /// The body of ParameterDescription.
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub parameters: Option<Bytes>,
    /// The body of RowDescription.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub columns: Option<Bytes>,
    /// The body of each DataRow.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub rows: Vec<Bytes>,
    /// The command tag, such as `UPDATE 1`.
    #[prost(string, tag = "4")]
    pub tag: String,
    /// The error. If it is set, all other fields are empty.
    #[prost(message, optional, tag = "5")]
    pub failure: Option<Failure>,
}

impl From<Failure> for Answer {
    fn from(failure: Failure) -> Self {
        Self { failure: Some(failure), ..Self::default() }
    }
}

/// An error of SQL.
#[derive(Clone, PartialEq, Message)]
pub struct Failure {
    /// The SQLSTATE. Only this is compared: texts can name whichever row a replica met first.
    #[prost(string, tag = "1")]
    pub code: String,
    /// The primary text.
    #[prost(string, tag = "2")]
    pub message: String,
    /// The secondary text, or nothing.
    #[prost(string, tag = "3")]
    pub detail: String,
}

impl Failure {
    /// The SQLSTATE of an answer that is over the size limit. PostgreSQL itself has seen no error, so it goes on with
    /// the next statement.
    pub(crate) const OVERSIZED: &str = "54S01";

    pub(crate) fn new(code: &str, message: impl Into<String>) -> Self {
        Self { code: code.to_owned(), message: message.into(), detail: String::new() }
    }

    pub(crate) fn unsupported(message: impl Into<String>) -> Self {
        Self::new("0A000", message)
    }
}

/// The hash of the answers in a transaction.
#[derive(Clone, Default)]
pub struct Transcript(Sha256);

/// Whether the order of an answer's rows counts when answers are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowOrder {
    /// The statement ends in ORDER BY.
    Stated,
    /// The rows are a multiset.
    Any,
}

impl Transcript {
    /// Adds the next answer.
    pub fn add(&mut self, answer: &Answer, order: RowOrder) {
        let mut canonical = answer.clone();
        if order == RowOrder::Any {
            canonical.rows.sort_unstable();
        }
        canonical.failure = canonical.failure.map(|failure| Failure::new(&failure.code, ""));
        self.0.update(canonical.encode_length_delimited_to_vec());
    }

    /// The hash so far.
    pub fn digest(&self) -> Bytes {
        Bytes::copy_from_slice(&self.0.clone().finalize())
    }
}
