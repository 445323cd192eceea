//! The statements that the proxy answers itself, or in part: those about transactions and about what a connection
//! keeps.

use crate::protocol::Report;
use crate::sql::{self, Token, Tokens};

pub enum Local {
    /// With its tag.
    Begin(&'static str, Option<Access>),
    End {
        commits: bool,
        is_chained: bool,
    },
    SetTransaction(Option<Access>),
    SetSession(Option<Access>),
    /// RESET of one setting, or of all, with its tag.
    Reset(&'static str, Option<String>),
    /// DEALLOCATE of one prepared statement, or of all.
    Deallocate(Option<String>),
    DiscardAll,
    DiscardSequences,
    /// With the ANALYZE that it includes.
    Vacuum(Option<String>),
    /// Nothing but this tag.
    Nothing(&'static str),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    ReadWrite,
    ReadOnly,
}

/// `None` for a statement that goes to the replicas as it is.
pub fn parse(sql: &str) -> Result<Option<Local>, Report> {
    if Tokens::new(sql).next().is_some_and(|first| first.is_any(&["select", "insert", "update", "delete"])) {
        return Ok(None);
    }
    let tokens: Vec<Token> = Tokens::new(sql).filter(|token| !token.is(";")).take(16).collect();
    let words: Vec<String> = tokens.iter().map(|token| token.text.to_ascii_lowercase()).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let setting =
        || sql::setting(sql).map(|(name, _)| name).ok_or_else(|| Report::unsupported("this setting cannot be reset"));
    Ok(Some(match words[..] {
        [] => Local::Nothing(""),
        ["begin", ref modes @ ..] => Local::Begin("BEGIN", access(modes)?),
        ["start", "transaction", ref modes @ ..] => Local::Begin("START TRANSACTION", access(modes)?),
        [verb @ ("commit" | "end" | "rollback" | "abort"), ref rest @ ..] if !rest.contains(&"to") => {
            let is_chained = match rest.strip_prefix(&["work"]).or(rest.strip_prefix(&["transaction"])).unwrap_or(rest)
            {
                [] | ["and", "no", "chain"] => false,
                ["and", "chain"] => true,
                _ => return Err(Report::unsupported("prepared transactions are not supported")),
            };
            Local::End { commits: matches!(verb, "commit" | "end"), is_chained }
        }
        ["set", "transaction", ref modes @ ..] => Local::SetTransaction(access(modes)?),
        ["set", "session", "characteristics", "as", ref modes @ ..] => Local::SetSession(access(modes)?),
        ["set", "session", "authorization", "default"] => Local::Nothing("SET"),
        ["set", first, .., "default"] if first != "local" => Local::Reset("SET", Some(setting()?)),
        ["reset", "all"] => Local::Reset("RESET", None),
        ["reset", "role"] | ["reset", "session", "authorization"] => Local::Nothing("RESET"),
        ["reset", ..] => Local::Reset("RESET", Some(setting()?)),
        ["deallocate", .., "all"] => Local::Deallocate(None),
        ["deallocate", _, ..] => Local::Deallocate(tokens.last().map(Token::name)),
        ["discard", "all"] => Local::DiscardAll,
        ["discard", "sequences"] => Local::DiscardSequences,
        ["discard", "plans"] => Local::Nothing("DISCARD PLANS"),
        ["discard", "temp" | "temporary"] => Local::Nothing("DISCARD TEMP"),
        // LISTEN is refused, so there is nothing to end.
        ["unlisten", _] => Local::Nothing("UNLISTEN"),
        // Each replica vacuums on its own.
        ["vacuum", "analyze", ..] => Local::Vacuum(Some(sql[tokens[1].start..].to_owned())),
        ["vacuum", ..] => Local::Vacuum(None),
        _ => return Ok(None),
    }))
}

/// The weaker levels of isolation get snapshot isolation, as the standard allows.
fn access(mut modes: &[&str]) -> Result<Option<Access>, Report> {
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
                return Err(Report::unsupported(format!("{modes} is not supported; use REPEATABLE READ")));
            }
        };
    }
}
