//! Collects the changes that PostgreSQL reports of a transaction, as `postgres/setup/changes.sql` describes.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::budget::Charge;
use crate::effects::{Change, Sequence, Statement};
use crate::limits::EFFECTS_BYTES_MAX;
use crate::protocol::{AdvisoryLock, Report, Session};
use crate::wire;

/// The bytes that one reported change counts against the size limit of a transaction's changes, besides its texts.
const OVERHEAD_BYTES: usize = 24;

pub struct Capture {
    pub changes: Vec<Change>,
    /// For each change of the schema, its index in `changes` and the hash of the values that it has computed.
    computed: Vec<(usize, String)>,
    pub charge: Charge,
    /// The error once a size limit is exceeded. From then on `changes` is incomplete.
    pub overflow: Option<Report>,
    /// How many of the transaction's statements have had their answers read to the end.
    pub steps: u64,
}

/// What a notice from PostgreSQL has reported: a change, a value taken from an SQL sequence, an advisory lock, or
/// something else.
pub enum Noticed {
    Change,
    Draw(i64),
    Lock(AdvisoryLock),
    Other,
}

impl Capture {
    pub const fn new(charge: Charge) -> Self {
        Self { changes: Vec::new(), computed: Vec::new(), charge, overflow: None, steps: 0 }
    }

    /// Reads a notice, and records the change that it reports, if any. `statement` is the change of the schema that is
    /// running, if one is.
    pub fn on_notice(&mut self, body: &[u8], statement: Option<&Statement>) -> Noticed {
        let bytes = |letter| wire::field(body, letter).filter(|value| !value.is_empty());
        let text = |letter| std::str::from_utf8(bytes(letter)?).ok();
        let row = |letter| bytes(letter).map(Bytes::copy_from_slice);
        let change = match (bytes(b'C'), text(b't'), statement) {
            (Some(b"SD001"), Some(table), _) => {
                Some(Change::Row { table: table.to_owned(), old: row(b'D'), new: row(b'H'), step: self.steps })
            }
            (Some(b"SD002"), Some(name), _) => text(b'D')
                .and_then(|state| sequence(name, state))
                .map(|state| Change::Sequence { state, is_drawn: bytes(b'H').is_some() }),
            (Some(b"SD003"), _, Some(statement)) => text(b'D').map(|settings| {
                Change::Statement(Box::new(Statement { settings: settings.to_owned(), ..statement.clone() }))
            }),
            (Some(b"SD004"), Some(table), _) => Some(Change::Unchanged(table.to_owned())),
            (Some(b"SD005"), _, _) => {
                return text(b'M').and_then(|key| lock(key, bytes(b'H'))).map_or(Noticed::Other, Noticed::Lock);
            }
            _ => None,
        };
        let (Some(change), Some(number)) = (change, text(b'M').and_then(|number| number.parse::<usize>().ok())) else {
            return Noticed::Other;
        };
        self.keep(number.saturating_sub(1));
        let (noticed, size) = match &change {
            Change::Row { old, new, .. } => (Noticed::Change, old.iter().chain(new).map(Bytes::len).sum()),
            Change::Sequence { state, is_drawn: true } => (Noticed::Draw(state.value), 0),
            Change::Sequence { .. } => (Noticed::Change, 0),
            Change::Unchanged(table) => (Noticed::Change, table.len()),
            Change::Statement(statement) => {
                self.computed.push((self.changes.len(), text(b'H').unwrap_or_default().to_owned()));
                (Noticed::Change, prost::Message::encoded_len(statement))
            }
        };
        self.push(change, size + OVERHEAD_BYTES);
        noticed
    }

    fn push(&mut self, change: Change, bytes: usize) {
        if self.overflow.is_some() {
        } else if self.charge.bytes() + bytes > EFFECTS_BYTES_MAX {
            let message =
                format!("the old and new rows of a transaction have at most {} MiB as text", EFFECTS_BYTES_MAX >> 20);
            self.overflow =
                Some(Report::new("54000", message).with_hint("Change fewer rows at a time, or use TRUNCATE."));
        } else if self.charge.add(bytes) {
            self.changes.push(change);
        } else {
            self.overflow =
                Some(Report::new("53200", "the open transactions hold too many rows; try again when some have ended"));
        }
    }

    /// Discards all changes after the first `count`.
    pub fn keep(&mut self, count: usize) {
        self.changes.truncate(count);
        self.computed.truncate(self.computed.partition_point(|(place, _)| *place < count));
    }

    pub fn computed(&self) -> String {
        self.computed.iter().map(|(_, hash)| &hash[..]).collect::<Vec<_>>().join(" ")
    }

    pub fn unchanged(&self) -> Vec<String> {
        let table = |change: &Change| if let Change::Unchanged(table) = change { Some(table.clone()) } else { None };
        self.changes.iter().filter_map(table).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Updates the session's `currvals` and `lastval` from the changes of sequences.
    pub fn note_currvals(&self, session: &mut Session) {
        for change in &self.changes {
            if let Change::Sequence { state: Sequence { name, value, is_called: true, .. }, is_drawn } = change {
                session.currvals.insert(name.clone(), *value);
                session.lastval = is_drawn.then_some(*value).or(session.lastval);
            }
        }
    }
}

/// Parses an advisory lock from its key, or the key's two halves. `mode` is present only for a shared lock.
fn lock(key: &str, mode: Option<&[u8]>) -> Option<AdvisoryLock> {
    let (key, is_pair) = match key.split_once(' ') {
        Some((high, low)) => ((high.parse::<i64>().ok()? << 32) | (low.parse::<i64>().ok()? & 0xffff_ffff), true),
        None => (key.parse::<i64>().ok()?, false),
    };
    Some(AdvisoryLock { key, is_pair, is_shared: mode.is_some() })
}

/// Parses a sequence's state from a text such as `{7,t,f}`: the value, `is_called` and `is_set`.
fn sequence(name: &str, state: &str) -> Option<Sequence> {
    let mut parts = state.trim_matches(['{', '}']).split(',');
    let (value, is_called, is_set) = (parts.next()?.parse().ok()?, parts.next()? == "t", parts.next()? == "t");
    Some(Sequence { name: name.to_owned(), value, is_called, is_set })
}
