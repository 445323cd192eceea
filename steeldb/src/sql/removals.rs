//! Finds the tables that a transaction reads and then removes, as a migration does that moves rows elsewhere.
//!
//! It reads its snapshot, and removes the present. So a row that was committed in between would be lost.

use std::collections::BTreeSet;

use super::{Class, Kind, Scope, Token, first_words, kind, outer_tokens};
use crate::protocol::{Removal, Step};

/// Beyond so many, every table counts as read.
const WORDS_MAX: usize = 1000;

/// PostgreSQL cuts a longer name.
const NAME_BYTES_MAX: usize = 63;

/// The words of a transaction's queries. They are collected only when a statement removes something.
#[derive(Default)]
pub struct Mentions {
    /// How many steps are included.
    steps: usize,
    words: BTreeSet<String>,
}

impl Mentions {
    /// What this statement removes, if a step before it may have read something.
    pub fn removal(&mut self, sql: &str, before: &[Step]) -> Option<Removal> {
        let name = |parts: Vec<Token>| parts.iter().map(|part| part.text).collect::<Vec<_>>().join(".");
        let names = Some(Vec::from_iter(removed(sql).into_iter().map(name))).filter(|names| !names.is_empty())?;
        let new = before.iter().skip(std::mem::replace(&mut self.steps, before.len()));
        let texts = new.filter(|step| may_read(step)).flat_map(|step| [&step.statement.sql, &step.prepare]);
        for word in texts.flat_map(|text| words(text)) {
            if self.words.len() > WORDS_MAX {
                break;
            }
            self.words.insert(word);
        }
        let words = if self.words.len() > WORDS_MAX { Vec::new() } else { self.words.iter().cloned().collect() };
        (!self.words.is_empty()).then_some(Removal { names, words })
    }
}

fn may_read(step: &Step) -> bool {
    let sql = &step.statement.sql;
    let is_query = matches!(kind(sql), Ok(Kind::Query | Kind::Replicated(Scope::TableAs)));
    (is_query && !step.reads_catalogs) || first_words(sql, 1) == ["declare"]
}

/// Also those in strings, since the body of a DO is one. `steeldb.is_mentioned` cuts a name alike.
fn words(text: &str) -> impl Iterator<Item = String> {
    let words = text.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    let names = words.filter(|word| word.starts_with(|first: char| !first.is_ascii_digit()));
    names.map(|word| word[..word.len().min(NAME_BYTES_MAX)].to_ascii_lowercase())
}

/// The schemas that are dropped, or the tables that lose rows, a column or their name, or are rewritten. Each is given
/// as the parts of its name.
fn removed(sql: &str) -> Vec<Vec<Token<'_>>> {
    let mut tokens = outer_tokens(sql).peekable();
    let Some(verb) = tokens.next_if(|verb| verb.is_any(&["truncate", "drop", "alter"])) else { return Vec::new() };
    let is_meant = |object: &Token| object.is("table") || (verb.is("drop") && object.is("schema"));
    if tokens.next_if(is_meant).is_none() && !verb.is("truncate") {
        return Vec::new();
    }
    let mut tables = Vec::new();
    loop {
        while tokens.next_if(|word| word.is_any(&["if", "exists", "only"])).is_some() {}
        let mut parts = Vec::from_iter(tokens.next());
        while tokens.next_if(|sign| sign.is(".")).is_some() {
            parts.extend(tokens.next());
        }
        let is_name = parts.iter().all(|part| matches!(part.class, Class::Word | Class::QuotedName));
        tables.extend(is_name.then_some(parts));
        tokens.next_if(|sign| sign.is("*"));
        if tokens.next_if(|sign| sign.is(",")).is_none() {
            break;
        }
    }
    let removes = |pair: &[Token]| {
        let keeps_values = pair[1].is_any(&["constraint", "default", "not", "identity", "expression"]);
        // A table that is rewritten shows the rows of later commits, and they would then count as seen.
        let rewrites = pair[0].is("type") || pair[1].is("stored");
        (pair[0].is("drop") && !keeps_values) || (pair[0].is("rename") && pair[1].is("to")) || rewrites
    };
    if verb.is("alter") && !tokens.collect::<Vec<_>>().windows(2).any(removes) { Vec::new() } else { tables }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages;

    fn removal(before: &str, sql: &str) -> Option<Removal> {
        Mentions::default().removal(sql, &[Step { statement: messages::Step::run(before), ..Step::default() }])
    }

    #[test]
    fn only_what_loses_values_or_its_name_after_a_query_is_found() {
        for (before, sql, found) in [
            ("CREATE TABLE n AS TABLE T", "DROP TABLE IF EXISTS u, app.t CASCADE", "u app.t"),
            ("TABLE t", "TRUNCATE ONLY \"My t\", u * RESTART IDENTITY", "\"My t\" u"),
            ("DO 'BEGIN UPDATE t SET b = a; END'", "ALTER TABLE t ALTER b DROP DEFAULT, DROP a", "t"),
            ("DECLARE c CURSOR FOR TABLE t", "alter table t rename to old", "t"),
            ("TABLE t", "DROP SCHEMA app CASCADE", "app"),
            ("UPDATE t SET b = a", "ALTER TABLE t ALTER b DROP NOT NULL, DROP CONSTRAINT c", ""),
            ("UPDATE t SET b = a", "ALTER TABLE t RENAME a TO c", ""),
            ("TABLE t", "DROP VIEW t", ""),
            ("LOCK t", "DROP TABLE t", ""),
            ("ALTER TABLE t ADD b int", "ALTER TABLE t DROP COLUMN a", ""),
        ] {
            assert_eq!(removal(before, sql).unwrap_or_default().names.join(" "), found, "{sql}");
        }
    }

    #[test]
    fn the_words_of_queries_are_bounded() {
        let words = |before: &str| removal(before, "DROP TABLE t").map(|removal| removal.words.join(" "));
        assert_eq!(words("SELECT 1, 'T_2' FROM \"Größe\"").as_deref(), Some("e from gr select t_2"));
        let columns: String = (0..WORDS_MAX).map(|number| format!(" c{number},")).collect();
        assert_eq!(words(&format!("SELECT{columns} 1")).as_deref(), Some(""));
    }
}
