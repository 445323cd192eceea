//! The portals of a connection, with the rows that the application has not fetched yet.
//!
//! PostgreSQL fixes the rows of a query at its Bind. Here a portal runs at its first Execute, which usually follows at
//! once. The portal cannot run earlier, because a function in its query may write, and the Execute may never come.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message;

use crate::messages::Step;
use crate::protocol::Answer;

pub struct Portal {
    /// The name of the prepared statement that the portal was bound from.
    pub statement: String,
    pub step: Step,
    /// The columns that the application was told of for the statement. `None` once the portal itself is described.
    pub told: Option<Bytes>,
    /// The number of savepoints that are older than the portal.
    pub savepoints: usize,
    /// The unfetched part of the answer. `None` until the portal has run.
    pub rest: Option<Unfetched>,
}

/// What the application has not fetched of an answer.
pub struct Unfetched {
    pub columns: Option<Bytes>,
    pub tag: String,
    rows: VecDeque<Bytes>,
    /// The total size of `rows`. Cached, because it is needed at each Execute, which may fetch only one of millions of
    /// rows.
    bytes: usize,
    is_executed: bool,
}

impl From<Answer> for Unfetched {
    fn from(Answer { columns, tag, rows, .. }: Answer) -> Self {
        Self { columns, tag, bytes: rows.iter().map(Bytes::len).sum(), rows: rows.into(), is_executed: false }
    }
}

impl Unfetched {
    /// Records an Execute, and returns whether it is allowed. A statement without rows allows only one, since a second
    /// command tag would claim that the statement has run again.
    pub fn may_execute(&mut self) -> bool {
        !std::mem::replace(&mut self.is_executed, true) || self.columns.is_some() || self.tag.is_empty()
    }

    pub fn fetch(&mut self, count: usize) -> Vec<Bytes> {
        let rows: Vec<Bytes> = self.rows.drain(..count.min(self.rows.len())).collect();
        self.bytes -= rows.iter().map(Bytes::len).sum::<usize>();
        rows
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }
}

impl Portal {
    pub fn bytes(&self) -> usize {
        let result = self.rest.as_ref().map_or(0, |rest| rest.bytes + rest.columns.as_ref().map_or(0, Bytes::len));
        self.statement.len() + self.step.encoded_len() + result
    }
}
