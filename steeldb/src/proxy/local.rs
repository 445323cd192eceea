//! The statements that the proxy answers itself: those about transactions and settings.

use crate::messages::Failure;
use crate::sql::{self, Token, Tokens};

/// What every connection is told, and what a SET may repeat.
pub const SETTINGS: [(&str, &str); 9] = [
    ("server_version", "15.0 (steeldb)"),
    ("server_encoding", "UTF8"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("integer_datetimes", "on"),
    ("standard_conforming_strings", "on"),
    ("search_path", "public"),
];

/// Drivers set these, and no answer depends on them.
const IGNORED: [&str; 3] = ["application_name", "extra_float_digits", "client_min_messages"];

pub enum Local {
    Begin(Option<Access>),
    Commit,
    Rollback,
    SetTransaction(Option<Access>),
    SetSession(Option<Access>),
    /// DEALLOCATE of one prepared statement, or of all.
    Deallocate(Option<String>),
    /// Nothing but this tag.
    Nothing(&'static str),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    ReadWrite,
    ReadOnly,
}

/// `None` for a statement that goes to the replicas.
pub fn parse(sql: &str) -> Result<Option<Local>, Failure> {
    if Tokens::new(sql).next().is_some_and(|first| first.is_any(&["select", "insert", "update", "delete"])) {
        return Ok(None);
    }
    let words = sql::first_words(sql, 16);
    let words: Vec<&str> = words.iter().map(String::as_str).filter(|word| *word != ";").collect();
    Ok(Some(match words[..] {
        [] => Local::Nothing(""),
        ["begin", ref modes @ ..] | ["start", "transaction", ref modes @ ..] => Local::Begin(access(modes)?),
        ["commit" | "end"] | ["commit" | "end", "work" | "transaction"] => Local::Commit,
        ["rollback" | "abort"] | ["rollback" | "abort", "work" | "transaction"] => Local::Rollback,
        ["commit" | "end", ..] => return Err(Failure::unsupported("only a plain COMMIT is supported")),
        ["set", "transaction", ref modes @ ..] => Local::SetTransaction(access(modes)?),
        ["set", "session", "characteristics", "as", ref modes @ ..] => Local::SetSession(access(modes)?),
        ["set", ..] => set(sql)?,
        ["deallocate", .., "all"] => Local::Deallocate(None),
        ["deallocate", .., name] => Local::Deallocate(Some(name.trim_matches('"').to_owned())),
        // Each replica vacuums on its own.
        ["vacuum", ..] => Local::Nothing("VACUUM"),
        _ => return Ok(None),
    }))
}

/// The weaker levels of isolation get snapshot isolation, as the standard allows.
fn access(mut modes: &[&str]) -> Result<Option<Access>, Failure> {
    let mut access = None;
    loop {
        (access, modes) = match modes {
            [] => return Ok(access),
            ["read", "only", rest @ ..] => (Some(Access::ReadOnly), rest),
            ["read", "write", rest @ ..] => (Some(Access::ReadWrite), rest),
            ["isolation", "level", "repeatable", "read", rest @ ..]
            | ["isolation", "level", "read", "committed" | "uncommitted", rest @ ..]
            | ["work" | "transaction" | "," | "not" | "deferrable", rest @ ..] => (access, rest),
            _ => {
                let modes = modes.join(" ").to_uppercase();
                return Err(Failure::unsupported(format!("{modes} is not supported; use REPEATABLE READ")));
            }
        };
    }
}

fn set(sql: &str) -> Result<Local, Failure> {
    let is_filler = |token: &Token| token.is_any(&["set", "session", "local", "to", "=", ";"]);
    let tokens: Vec<Token> = Tokens::new(sql).filter(|token| !is_filler(token)).take(8).collect();
    let (name, value) = match &tokens[..] {
        [time, zone, value] if time.is("time") && zone.is("zone") => ("timezone", value.unquoted()),
        [name, value] => (name.unquoted(), value.unquoted()),
        _ => ("", ""),
    };
    let is_same = |(known, fixed): &(&str, &str)| {
        known.eq_ignore_ascii_case(name)
            && fixed.split(", ").take(1).chain([*fixed]).any(|fixed| fixed.eq_ignore_ascii_case(value))
    };
    if SETTINGS.iter().any(is_same) || IGNORED.iter().any(|ignored| ignored.eq_ignore_ascii_case(name)) {
        return Ok(Local::Nothing("SET"));
    }
    Err(Failure::unsupported("settings are the same for all connections and cannot be changed; leave this SET out"))
}
