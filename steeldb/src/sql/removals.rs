//! Finds the tables that a transaction reads and then removes, as a migration does that moves rows elsewhere.
//!
//! It reads its snapshot, and removes the present. So a row that was committed in between would be lost.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use super::{Class, Kind, Scope, Token, first_words, kind, outer_tokens};
use crate::protocol::Step;

/// The words of a transaction's queries. They are collected only when a statement removes something.
#[derive(Default)]
pub struct Mentions {
    /// How many steps are included.
    steps: usize,
    hashes: HashSet<u64>,
    hasher: RandomState,
}

impl Mentions {
    /// The tables, as this statement names them, which it removes and one of the steps before it may have read.
    pub fn removed_after_reading(&mut self, sql: &str, before: &[Step]) -> Vec<String> {
        let tables = removed_tables(sql);
        if tables.is_empty() {
            return Vec::new();
        }
        let new = before.iter().skip(std::mem::replace(&mut self.steps, before.len()));
        let texts = new.filter(|step| may_read(step)).flat_map(|step| [&step.statement.sql, &step.prepare]);
        self.hashes.extend(texts.flat_map(|text| words(text)).map(|word| self.hasher.hash_one(word)));
        let is_mentioned =
            |name: &Token| words(name.text).all(|word| self.hashes.contains(&self.hasher.hash_one(word)));
        let mentioned = tables.iter().filter(|parts| parts.last().is_some_and(is_mentioned));
        mentioned.map(|parts| parts.iter().map(|part| part.text).collect::<Vec<_>>().join(".")).collect()
    }
}

fn may_read(step: &Step) -> bool {
    let sql = &step.statement.sql;
    let is_query = matches!(kind(sql), Ok(Kind::Query | Kind::Replicated(Scope::TableAs)));
    (is_query && !step.reads_catalogs) || first_words(sql, 1) == ["declare"]
}

/// Also those in strings, since the body of a DO is one.
fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|word| !word.is_empty()).map(str::to_lowercase)
}

/// The tables that lose rows, a column or their name, or are rewritten, each as the parts of its name.
fn removed_tables(sql: &str) -> Vec<Vec<Token<'_>>> {
    let mut tokens = outer_tokens(sql).peekable();
    let Some(verb) = tokens.next_if(|verb| verb.is_any(&["truncate", "drop", "alter"])) else { return Vec::new() };
    if tokens.next_if(|object| object.is("table")).is_none() && !verb.is("truncate") {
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

    #[test]
    fn only_what_was_read_and_then_loses_values_or_its_name_is_found() {
        let step = |sql: &str| Step { statement: messages::Step::run(sql), ..Step::default() };
        for (before, sql, found) in [
            ("CREATE TABLE n AS TABLE T", "DROP TABLE IF EXISTS u, app.t CASCADE", "app.t"),
            ("SELECT * FROM u, \"My t\"", "TRUNCATE ONLY \"My t\", u * RESTART IDENTITY", "\"My t\" u"),
            ("DO 'BEGIN UPDATE t SET b = a; END'", "ALTER TABLE t ALTER b DROP DEFAULT, DROP a", "t"),
            ("DECLARE c CURSOR FOR TABLE t", "alter table t rename to old", "t"),
            ("UPDATE t SET b = a", "ALTER TABLE t ALTER b DROP NOT NULL, DROP CONSTRAINT c", ""),
            ("UPDATE t SET b = a", "ALTER TABLE t RENAME a TO c", ""),
            ("TABLE t", "DROP VIEW t", ""),
            ("TABLE t_2", "DROP TABLE t", ""),
            ("LOCK t", "DROP TABLE t", ""),
            ("ALTER TABLE t ADD b int", "ALTER TABLE t DROP COLUMN a", ""),
        ] {
            assert_eq!(Mentions::default().removed_after_reading(sql, &[step(before)]).join(" "), found, "{sql}");
        }
    }
}
