//! The statements that the proxy answers itself, wholly or in part: those about transactions and about a connection's
//! state.

use crate::protocol::Report;
use crate::sql::{self, Token, Tokens};

pub enum Local {
    /// BEGIN or START TRANSACTION, with its command tag.
    Begin(&'static str, Modes),
    End {
        commits: bool,
        is_chained: bool,
    },
    SetTransaction(Modes),
    SetSession(Modes),
    /// RESET of one setting, or of all, with its command tag.
    Reset(&'static str, Option<String>),
    /// DEALLOCATE of one prepared statement, or of all.
    Deallocate(Option<String>),
    DiscardAll,
    DiscardSequences,
    /// VACUUM, with the ANALYZE statement that it includes, if any.
    Vacuum(Option<String>),
    /// A statement that does nothing here, and is answered with this command tag.
    Nothing(&'static str),
}

/// The modes of a transaction, as far as the application has named them.
#[derive(Clone, Copy, Default)]
pub struct Modes {
    pub is_read_only: Option<bool>,
    pub is_deferrable: Option<bool>,
}

/// Recognises a statement that the proxy handles itself. `None` if the statement goes to the replicas unchanged.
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
        ["begin", ref modes @ ..] => Local::Begin("BEGIN", Modes::parse(modes)?),
        ["start", "transaction", ref modes @ ..] => Local::Begin("START TRANSACTION", Modes::parse(modes)?),
        [verb @ ("commit" | "end" | "rollback" | "abort"), ref rest @ ..] if !rest.contains(&"to") => {
            let is_chained = match rest.strip_prefix(&["work"]).or(rest.strip_prefix(&["transaction"])).unwrap_or(rest)
            {
                [] | ["and", "no", "chain"] => false,
                ["and", "chain"] => true,
                _ => return Err(Report::unsupported("prepared transactions are not supported")),
            };
            Local::End { commits: matches!(verb, "commit" | "end"), is_chained }
        }
        ["set", "transaction", ref modes @ ..] => Local::SetTransaction(Modes::parse(modes)?),
        ["set", "session", "characteristics", "as", ref modes @ ..] => Local::SetSession(Modes::parse(modes)?),
        ["set", "session", "authorization", "default"] => Local::Nothing("SET"),
        // Setting the role `client` changes nothing, since clients have no other. Flyway sets it again after each step.
        ["set", "role", ref role @ ..] | ["set", "session" | "local", "role", ref role @ ..] if is_own_role(role) => {
            Local::Nothing("SET")
        }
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
        // The extension always exists. Rails writes this statement into every dump of a schema.
        ["create", "extension", "if", "not", "exists", "plpgsql" | "\"plpgsql\"", ..] => {
            Local::Nothing("CREATE EXTENSION")
        }
        // LISTEN is refused, so UNLISTEN has nothing to end.
        ["unlisten", _] => Local::Nothing("UNLISTEN"),
        // Each replica vacuums on its own.
        ["vacuum", ..] => Local::Vacuum(analysis(sql)),
        _ => return Ok(None),
    }))
}

/// The ANALYZE statement that a VACUUM includes, if any. The word ANALYZE is the last before the tables, or is among
/// the options in parentheses.
fn analysis(vacuum: &str) -> Option<String> {
    let mut tokens = Tokens::new(vacuum).skip(1).peekable();
    let has_list = tokens.next_if(|token| token.is("(")).is_some();
    let mut last = tokens.find(|token| token.is_any(&["analyze", "analyse"]))?;
    if has_list {
        if ["false", "off", "0"].contains(&tokens.peek()?.unquoted().to_ascii_lowercase().as_str()) {
            return None;
        }
        last = tokens.find(|token| token.is(")"))?;
    }
    Some(format!("ANALYZE {}", vacuum[last.end()..].trim_start()))
}

/// Whether the statement asks for `READ COMMITTED` or `READ UNCOMMITTED`, as a mode or as a setting.
pub fn names_weaker_level(sql: &str) -> bool {
    let is_level =
        |token: Token| token.is_any(&["isolation", "transaction_isolation", "default_transaction_isolation"]);
    let is_weaker = |token: Token| token.unquoted().to_ascii_lowercase().ends_with("committed");
    let mut tokens = Tokens::new(sql);
    tokens.next().is_some_and(|first| first.is_any(&["begin", "start", "set"]))
        && tokens.any(is_level)
        && tokens.any(is_weaker)
}

fn is_own_role(words: &[&str]) -> bool {
    let ([role] | ["to" | "=", role]) = words else { return false };
    matches!(role.trim_matches(['\'', '"']), "client" | "none")
}

impl Modes {
    /// Parses a list of transaction modes. The weaker isolation levels get snapshot isolation, as the SQL standard
    /// allows.
    fn parse(mut words: &[&str]) -> Result<Self, Report> {
        let mut modes = Self::default();
        loop {
            match words {
                [] => return Ok(modes),
                ["read", "only", rest @ ..] => (modes.is_read_only, words) = (Some(true), rest),
                ["read", "write", rest @ ..] => (modes.is_read_only, words) = (Some(false), rest),
                ["deferrable", rest @ ..] => (modes.is_deferrable, words) = (Some(true), rest),
                ["not", "deferrable", rest @ ..] => (modes.is_deferrable, words) = (Some(false), rest),
                ["isolation", "level", "repeatable", "read", rest @ ..]
                | ["isolation", "level", "read", "committed" | "uncommitted", rest @ ..]
                | ["work" | "transaction" | ",", rest @ ..] => words = rest,
                _ => {
                    let words = words.join(" ").to_uppercase();
                    return Err(Report::unsupported(format!("{words} is not supported; use REPEATABLE READ")));
                }
            }
        }
    }

    /// These modes, with each unset one taken from `earlier`.
    pub fn or(self, earlier: Self) -> Self {
        let is_read_only = self.is_read_only.or(earlier.is_read_only);
        Self { is_read_only, is_deferrable: self.is_deferrable.or(earlier.is_deferrable) }
    }

    /// The statement that makes these modes the defaults of a connection.
    pub fn as_defaults(self) -> Option<String> {
        let set = |(name, is_on): (&str, Option<bool>)| {
            Some(format!("pg_catalog.set_config('default_transaction_{name}', '{}', false)", is_on?))
        };
        let modes = [("read_only", self.is_read_only), ("deferrable", self.is_deferrable)];
        let calls: Vec<String> = modes.into_iter().filter_map(set).collect();
        (!calls.is_empty()).then(|| format!("SELECT {}", calls.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vacuum_analyzes_however_it_is_asked_to() {
        for (sql, expected) in [
            ("VACUUM ANALYZE", Some("ANALYZE ")),
            ("vacuum full verbose analyse t (a), u", Some("ANALYZE t (a), u")),
            ("VACUUM (ANALYZE) public.t;", Some("ANALYZE public.t;")),
            ("VACUUM (VERBOSE off, ANALYZE true, PARALLEL 0)t (a)", Some("ANALYZE t (a)")),
            ("VACUUM (ANALYZE 'OFF') t", None),
            ("VACUUM (FULL) \"analyze\"", None),
            ("VACUUM", None),
        ] {
            assert!(matches!(parse(sql), Ok(Some(Local::Vacuum(found))) if found.as_deref() == expected), "{sql}");
        }
    }
}
