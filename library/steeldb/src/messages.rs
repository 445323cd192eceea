//! What the proxies of release 23865a62 and replicas say to each other, as Protocol Buffers.
//!
//! Replicas go on serving it. A [`Finish`] has every replica run the statements and commit on its own verdict, so they
//! must be deterministic. Today's [`Proxy`](crate::Proxy) orders their effects instead.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};
use sha2::{Digest, Sha256};

/// An ordered operation. Its result is an [`Outcome`].
#[derive(Clone, PartialEq, Message)]
pub struct Operation {
    /// What is to be done.
    #[prost(oneof = "Action", tags = "1, 2, 4")]
    pub action: Option<Action>,
    /// Transactions to end first, unchecked and without effect.
    #[prost(uint64, repeated, tag = "3")]
    pub aborted: Vec<u64>,
    /// Whether to open a few transactions afterwards, for BEGINs that are yet to come.
    #[prost(bool, tag = "5")]
    pub wants_spares: bool,
}

/// The kinds of [`Operation`].
#[derive(Clone, PartialEq, Oneof)]
pub enum Action {
    /// Opens a transaction on the snapshot of this moment.
    #[prost(message, tag = "1")]
    Begin(()),
    /// Checks the answers of a transaction, and ends it.
    #[prost(message, tag = "2")]
    Finish(Finish),
    /// Replaces the master of this term, unless that has happened.
    #[prost(uint64, tag = "4")]
    Depose(u64),
}

impl Action {
    /// The bytes to invoke.
    pub fn into_operation(self) -> Bytes {
        Operation { action: Some(self), ..Operation::default() }.encode_to_vec().into()
    }
}

/// A transaction as its client saw it.
#[derive(Clone, PartialEq, Message)]
pub struct Finish {
    /// From the [`Outcome`] of its BEGIN.
    #[prost(uint64, tag = "1")]
    pub transaction: u64,
    /// Its statements.
    #[prost(message, repeated, tag = "2")]
    pub script: Vec<Step>,
    /// The [`Transcript`] of their answers.
    #[prost(bytes = "bytes", tag = "3")]
    pub digest: Bytes,
    /// False for a ROLLBACK, whose answers are checked all the same.
    #[prost(bool, tag = "4")]
    pub commit: bool,
}

/// The result of an [`Operation`], equal at all correct replicas.
#[derive(Clone, PartialEq, Message)]
pub struct Outcome {
    /// How it went.
    #[prost(enumeration = "Verdict", tag = "1")]
    pub verdict: i32,
    /// The SQLSTATE of [`Verdict::Failed`].
    #[prost(string, tag = "2")]
    pub code: String,
    /// After a BEGIN: the number of the transaction.
    #[prost(uint64, tag = "3")]
    pub transaction: u64,
    /// The member that is master afterwards.
    #[prost(uint32, tag = "4")]
    pub master: u32,
    /// How often the master has been replaced.
    #[prost(uint64, tag = "5")]
    pub term: u64,
    /// How many transactions have written.
    #[prost(uint64, tag = "6")]
    pub commits: u64,
    /// The spare transactions that were opened.
    #[prost(uint64, repeated, tag = "7")]
    pub spares: Vec<u64>,
    /// The number of [`Verdict::Checked`], from 1.
    #[prost(uint64, tag = "8")]
    pub check: u64,
}

/// The query whether a spare transaction is as good as one that begins now. Its result is a `bool`.
#[derive(Clone, PartialEq, Message)]
pub struct IsFresh {
    /// From the [`Outcome`] that opened it.
    #[prost(uint64, tag = "1")]
    pub transaction: u64,
    /// From the same.
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

impl Outcome {
    /// The code of a conflict although nothing else has committed: another attempt would end alike.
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
    /// As asked.
    Done = 1,
    /// Another transaction was first, or this one is no longer open.
    Conflict = 2,
    /// The statements have other answers than the client names.
    Refuted = 3,
    /// It keeps nothing, and each replica tells its own verdict on a [`Question`].
    ///
    /// The library keeps results in its checkpoints, and stops a replica whose checkpoint differs. A query that is not
    /// deterministic must not cause that.
    Checked = 4,
}

/// A question to the master, whose reply is an [`Answer`]. Without a step it asks for a sign of life.
#[derive(Clone, PartialEq, Message)]
pub struct Question {
    /// From the [`Outcome`] of the BEGIN.
    #[prost(uint64, tag = "1")]
    pub transaction: u64,
    /// The next statement.
    #[prost(message, optional, tag = "2")]
    pub step: Option<Step>,
    /// The master first waits until it has seen this many transactions write.
    #[prost(uint64, tag = "3")]
    pub commits: u64,
    /// Unless zero, it asks any replica for the [`Outcome`] of this check instead. The reply is empty if it has none.
    #[prost(uint64, tag = "4")]
    pub check: u64,
}

/// One statement with all that it needs: no prepared statement or setting outlives it at a replica.
#[derive(Clone, PartialEq, Message)]
pub struct Step {
    /// The text.
    #[prost(string, tag = "1")]
    pub sql: String,
    /// The end of PostgreSQL's message Parse: the types of the parameters. Empty for none.
    #[prost(bytes = "vec", tag = "2")]
    pub types: Vec<u8>,
    /// The end of PostgreSQL's message Bind: formats and values. Empty for none.
    #[prost(bytes = "vec", tag = "3")]
    pub binding: Vec<u8>,
    /// Whether it is run or only described.
    #[prost(enumeration = "Mode", tag = "4")]
    pub mode: i32,
}

impl Step {
    /// Runs a statement without parameters.
    pub fn run(sql: &str) -> Self {
        Self { sql: sql.to_owned(), ..Self::default() }
    }

    /// Whether it is run, and has no parameters.
    pub(crate) fn is_plain(&self) -> bool {
        self.mode() == Mode::Run && self.types.is_empty() && self.binding.is_empty()
    }
}

/// What a [`Step`] does with its statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Mode {
    /// Runs it.
    Run = 0,
    /// Describes its parameters and columns.
    DescribeStatement = 1,
    /// Describes its columns in the formats of the binding.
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
    /// The error, in which case there is nothing else.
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
    /// An answer is over the limit. Unlike after an error of its own, PostgreSQL goes on with the next statement.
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

/// Whether the order of an answer's rows is part of it.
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
