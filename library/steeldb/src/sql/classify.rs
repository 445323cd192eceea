//! Tells the kind of a statement, and refuses those that a replica does not run.
//!
//! A text with a semicolon goes to PostgreSQL in a Parse message, which takes only one statement. So the first words
//! determine the statement's kind, and no COMMIT can hide behind them. What the words cannot show, the SQL in
//! `postgres/setup` refuses in the database.

use super::lock_waits::skips_locks;
use super::parser::syntax_error;
use super::rewriting::end_of_old_clock;
use super::tokens::{Token, Tokens};
use super::words::{first_words, object, outer_tokens, setting};
use crate::protocol::Report;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A statement that can read and write rows.
    Query,
    CopyFrom,
    /// A statement that later ones depend on, although it writes no row: SAVEPOINT, those of cursors, and the like.
    Control,
    /// A LOCK that may keep writers out.
    Lock,
    RollbackTo,
    Prepare,
    /// SET of this setting.
    Set {
        name: String,
        is_local: bool,
    },
    /// A statement that is committed as its text, and run again at every replica.
    Replicated(Scope),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Schema,
    /// CREATE TABLE AS. The statement is committed WITH NO DATA, and its rows are committed like inserted rows.
    TableAs,
    Truncate,
    Analyze,
}

impl Scope {
    /// The text that is committed for a statement of this scope.
    pub fn committed(self, sql: &str) -> String {
        if self != Self::TableAs {
            return sql.to_owned();
        }
        let tokens: Vec<Token> = Tokens::new(sql).filter(|token| !token.is(";")).collect();
        let kept = match &tokens[..] {
            [kept @ .., with, no, data] if with.is("with") && no.is("no") && data.is("data") => kept,
            [kept @ .., with, data] if with.is("with") && data.is("data") => kept,
            all => all,
        };
        format!("{} WITH NO DATA", &sql[..kept.last().map_or(0, Token::end)])
    }

    /// The scope of a statement that is committed as its text. `None` for any other statement.
    pub fn of(sql: &str) -> Option<Self> {
        if let Ok(Kind::Replicated(scope)) = kind(sql) { Some(scope) } else { None }
    }
}

/// What CREATE, ALTER and DROP may name.
const OBJECTS: [&str; 15] = [
    "table",
    "index",
    "view",
    "sequence",
    "schema",
    "type",
    "domain",
    "function",
    "procedure",
    "routine",
    "trigger",
    "rule",
    "aggregate",
    "operator",
    "statistics",
];

pub fn kind(sql: &str) -> Result<Kind, Report> {
    if sql.contains('\0') {
        return Err(Report::new("22021", "a statement cannot contain a zero byte"));
    }
    let words = first_words(sql, 6);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let has = |word| outer_tokens(sql).any(|token| token.is(word));
    let kind = match words[..] {
        ["select" | "with" | "values" | "table" | "(" | "insert" | "update" | "delete" | "merge", ..]
        | ["show" | "do" | "call" | "execute", ..] => Kind::Query,
        // Refuse EXPLAIN of a statement that makes a table, because it would do so without firing the event triggers.
        ["explain", ..] if !has("create") && (!has("into") || has("insert") || has("merge")) => Kind::Query,
        ["explain", ..] => return Err(refusal(&["explain of a statement that makes a table"])),
        ["copy", ..] if has("from") => Kind::CopyFrom,
        ["copy", ..] => Kind::Query,
        ["prepare", _, "as" | "(", ..] => Kind::Prepare,
        ["rollback", "to", ..] | ["rollback", "work" | "transaction", "to", ..] => Kind::RollbackTo,
        // ACCESS SHARE, the only mode with both words, keeps no writers out. `pg_dump` takes it for every table.
        ["lock", ..] if !(has("access") && has("share")) => Kind::Lock,
        ["savepoint" | "release" | "lock" | "declare" | "fetch" | "move" | "close", ..]
        | ["set", "constraints", ..]
        | ["set", "transaction", "read", "only" | "write"] => Kind::Control,
        ["set", ..] => {
            setting(sql).map(|(name, is_local)| Kind::Set { name, is_local }).ok_or_else(|| refusal(&words))?
        }
        ["truncate", ..] => Kind::Replicated(Scope::Truncate),
        ["analyze" | "analyse", ..] => Kind::Replicated(Scope::Analyze),
        ["comment", "on", ..] => Kind::Replicated(Scope::Schema),
        ["create", "table", ..] if has("as") && has("execute") => return Err(refusal(&["create table as execute"])),
        ["create", "table", ..] if has("as") => Kind::Replicated(Scope::TableAs),
        ["create" | "alter" | "drop", ref rest @ ..]
            if object(rest).is_some_and(|object| OBJECTS.contains(&object)) =>
        {
            Kind::Replicated(Scope::Schema)
        }
        _ => return Err(syntax_error(sql).unwrap_or_else(|| refusal(&words))),
    };
    let stores_text = || words[0] == "comment" || matches!(object(&words[1..]), Some("function" | "procedure"));
    if skips_locks(sql) {
        return Err(Report::unsupported("NOWAIT and SKIP LOCKED differ between replicas; wait for the lock"));
    }
    for token in Tokens::new(sql) {
        if kind == Kind::Replicated(Scope::Schema)
            && is_relative_time(token)
            && end_of_old_clock(sql, token).is_none()
            && !stays_text(sql, token)
            && !has("enum")
            && !stores_text()
        {
            let message =
                format!("{} in a change of the schema can be the time of each replica's own clock", token.text);
            return Err(Report::unsupported(message).with_hint("Write now() for a time, and '..'::text for a text."));
        }
    }
    Ok(kind)
}

/// Whether PostgreSQL would read the literal as a time of its own clock, as it does `'now'` and
/// `'[today 10:00,infinity)'`.
fn is_relative_time(token: Token) -> bool {
    let words = || token.text.split(|it: char| !it.is_alphabetic()).filter(|word| !word.is_empty());
    let is_among = |word: &str, known: &[&str]| known.iter().any(|it| it.eq_ignore_ascii_case(word));
    let is_time = |word| is_among(word, &["now", "today", "tomorrow", "yesterday"]);
    let is_usual =
        |word| is_time(word) || is_among(word, &["infinity", "epoch", "allballs", "am", "pm", "z", "utc", "gmt"]);
    // A literal with a time of day may also name a time zone, which has up to four words, as in
    // `America/North_Dakota/Center`.
    let has_hour = token.text.as_bytes().windows(3).any(|it| matches!(it, [b'0'..=b'9', b':', b'0'..=b'9']));
    let others_max = if has_hour { 4 } else { 0 };
    token.text.starts_with('\'') && words().any(is_time) && words().filter(|word| !is_usual(word)).count() <= others_max
}

/// Whether a literal is cast to a text type, and not on to a time type. `pg_dump` writes every text with such a cast.
fn stays_text(sql: &str, literal: Token) -> bool {
    const TIMES: [&str; 5] = ["date", "time", "timetz", "timestamp", "timestamptz"];
    let callee = sql[..literal.start].trim_end().strip_suffix('(').map(|it| it.trim_end_matches([' ', '(', '"']));
    let callee = callee.and_then(|it| it.rsplit(|it: char| !it.is_alphanumeric() && it != '_').next());
    let is_padding =
        |token: &Token| token.is_any(&["(", ")", "[", "]", "varying"]) || token.text.parse::<u32>().is_ok();
    let mut tokens = Tokens::new(&sql[literal.end()..]).filter(|token| !is_padding(token));
    let mut is_text = false;
    while let Some(token) = tokens.next() {
        if !token.is(":") {
            is_text &= !(token.is("as") && tokens.next().is_some_and(|kind| kind.is_any(&TIMES)));
            break;
        }
        is_text = tokens.nth(1).is_some_and(|kind| kind.is_any(&["text", "varchar", "character", "bpchar"]));
        if !is_text {
            break;
        }
    }
    is_text && callee.is_none_or(|name| !TIMES.iter().any(|it| it.eq_ignore_ascii_case(name)))
}

fn refusal(words: &[&str]) -> Report {
    let count = if matches!(words, ["create" | "alter" | "drop" | "set", _, ..]) { 2 } else { words.len().min(1) };
    let name = words[..count].join(" ").to_uppercase();
    Report::unsupported(format!("{name} is not supported; steeldb's README lists the statements that are"))
}
