//! Cursors WITH HOLD. They outlast their transaction, so the proxy keeps their rows. Other cursors live at the
//! replicas.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;

use crate::messages::{Mode, Step};
use crate::protocol::{Answer, Report};
use crate::sql::{self, Token, Tokens};
use crate::wire;

#[derive(Default)]
pub struct Cursors(HashMap<String, Cursor>);

struct Cursor {
    columns: Option<Bytes>,
    rows: VecDeque<Bytes>,
    /// Whether the transaction that declared the cursor has committed.
    is_confirmed: bool,
    /// Until the declaring transaction commits: the number of the transaction's savepoints that are older than the
    /// cursor.
    savepoints: usize,
}

/// The name and the query of a DECLARE WITH HOLD.
pub fn declaration(sql: &str) -> Result<Option<(String, &str)>, Report> {
    let mut tokens = Tokens::new(sql);
    let Some(name) = tokens.next().filter(|first| first.is("declare")).and_then(|_| tokens.next()) else {
        return Ok(None);
    };
    let options: Vec<String> =
        tokens.by_ref().take_while(|token| !token.is("for")).take(8).map(|token| token.name()).collect();
    let has = |pair: [&str; 2]| options.windows(2).any(|words| words == pair);
    let Some(query) = tokens.next().filter(|_| has(["with", "hold"])) else { return Ok(None) };
    if options.iter().any(|word| word == "binary" || (word == "scroll" && !has(["no", "scroll"]))) {
        return Err(Report::unsupported("a cursor WITH HOLD can be neither BINARY nor SCROLL"));
    }
    if !query.is_any(&["select", "with", "values", "table", "("]) {
        return Err(Report::new("42601", "a cursor needs a query"));
    }
    Ok(Some((name.name(), &sql[query.start..])))
}

impl Cursors {
    pub fn declare(
        &mut self,
        name: String,
        Answer { columns, rows, .. }: Answer,
        savepoints: usize,
    ) -> Result<(), Report> {
        if self.0.contains_key(&name) {
            return Err(Report::new("42P03", format!("cursor \"{name}\" already exists")));
        }
        self.0.insert(name, Cursor { columns, rows: rows.into(), is_confirmed: false, savepoints });
        Ok(())
    }

    pub fn bytes(&self) -> usize {
        self.0
            .iter()
            .map(|(name, cursor)| name.len() + 256 + cursor.rows.iter().map(|row| row.len() + 32).sum::<usize>())
            .sum()
    }

    /// At the end of a transaction, keeps its cursors if it has committed, and drops them otherwise.
    pub fn on_end(&mut self, has_committed: bool) {
        self.0.retain(|_, cursor| {
            cursor.is_confirmed |= has_committed;
            cursor.is_confirmed
        });
    }

    /// Updates the cursors after a RELEASE or a ROLLBACK TO that has left `left` savepoints.
    pub fn on_savepoints(&mut self, left: usize, is_rollback: bool) {
        self.0.retain(|_, cursor| cursor.is_confirmed || !is_rollback || cursor.savepoints < left);
        self.0.values_mut().for_each(|cursor| cursor.savepoints = cursor.savepoints.min(left));
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Answers a FETCH, MOVE or CLOSE of a cursor WITH HOLD. `None` for any other statement.
    pub fn answer(&mut self, statement: &Step) -> Option<Result<Answer, Report>> {
        let (sql, is_run) = (&statement.sql, statement.mode() == Mode::Run);
        let verb = Tokens::new(sql).next().filter(|first| first.is_any(&["fetch", "move", "close"]))?;
        let tokens: Vec<Token> =
            sql::outer_tokens(sql).skip(1).filter(|token| !token.is_any(&[";", "from", "in", "forward"])).collect();
        let (name, direction) = tokens.split_last()?;
        let cursor = self.0.get_mut(&name.name())?;
        let columns = cursor.columns.clone().filter(|_| verb.is("fetch"));
        if !is_run {
            return Some(Ok(Answer { columns, ..Answer::default() }));
        }
        let is_binary = wire::result_formats(&statement.binding)?;
        let stored = columns.as_deref().unwrap_or_default();
        if wire::columns(stored).enumerate().any(|(place, column)| column.is_binary != is_binary(place)) {
            let message = "a cursor WITH HOLD gives its rows only in the format, text or binary, of its DECLARE";
            return Some(Err(
                Report::unsupported(message).with_hint("Fetch it as it was declared, or leave WITH HOLD out.")
            ));
        }
        if verb.is("close") {
            self.0.remove(&name.name());
            return Some(Ok(Answer::tagged("CLOSE CURSOR")));
        }
        let count = match direction {
            [] => Some(1),
            [word] if word.is("next") => Some(1),
            [word] if word.is("all") => Some(usize::MAX),
            [number] => number.text.parse().ok().filter(|count| *count > 0),
            _ => None,
        };
        let Some(count) = count else {
            return Some(Err(Report::new("55000", "a cursor WITH HOLD can only scan forward")));
        };
        let rows: Vec<Bytes> = cursor.rows.drain(..count.min(cursor.rows.len())).collect();
        let tag = format!("{} {}", verb.text.to_ascii_uppercase(), rows.len());
        Some(Ok(Answer { rows: if columns.is_some() { rows } else { Vec::new() }, columns, tag, ..Answer::default() }))
    }
}
