//! A statement as a proxy sends it to a replica, and the answer that comes back.

use bytes::Bytes;
use prost::{Enumeration, Message};

use super::advisory::AdvisoryLock;
use super::report::Report;
use crate::messages;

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
    /// The random key for the hash (`Fingerprint`) of the statement's answer. No replica learns the key before the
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
