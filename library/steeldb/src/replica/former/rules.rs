//! Which statements release 0.2.0 runs, and what it knows about them beforehand. That release's verdicts depend on
//! these rules, so they must not change.

use std::borrow::Cow;

use crate::messages::{Failure, RowOrder};
use crate::sql::{Class, Token, Tokens, first_words};

/// A statement that replicas accept.
pub struct Statement<'a> {
    /// The statement's text, with the clock's functions and keywords rewritten to give the time of the BEGIN.
    pub sql: Cow<'a, str>,
    pub kind: Kind,
    pub order: RowOrder,
    /// Whether the statement's locks keep its answer true until the COMMIT, whatever else commits meanwhile.
    pub is_stable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Read,
    Write,
    /// SAVEPOINT, RELEASE and ROLLBACK TO.
    Savepoint,
    /// TRUNCATE and ANALYZE. Like a change of the schema, they are visible to older snapshots.
    Maintenance,
    Schema,
}

impl Kind {
    pub fn writes(self) -> bool {
        !matches!(self, Self::Read | Self::Savepoint)
    }
}

/// The keywords that read the clock. `CLOCK_FUNCTIONS` lists the functions that do. The schema `steeldb` has a
/// replacement for each.
const CLOCK_KEYWORDS: [&str; 5] = ["current_timestamp", "current_date", "current_time", "localtimestamp", "localtime"];
const CLOCK_FUNCTIONS: [&str; 4] = ["now", "transaction_timestamp", "statement_timestamp", "clock_timestamp"];

/// Words that show that an answer can depend on the connection, or on something that no lock protects, as a query of
/// the catalogs can.
const UNSTABLE: [&str; 4] = ["conflict", "show", "current_setting", "information_schema"];

/// Words that reveal where and when a replica stored a row.
const PHYSICAL: [&str; 7] = ["ctid", "xmin", "xmax", "cmin", "cmax", "tableoid", "tablesample"];

pub fn inspect(sql: &str) -> Result<Statement<'_>, Failure> {
    if sql.contains('\0') {
        return Err(Failure::new("22021", "a statement cannot contain a zero byte"));
    }
    let mut kind = kind(sql)?;
    let mut is_stable = kind == Kind::Read;
    let (mut order, mut depth) = (RowOrder::Any, 0_i64);
    let (mut rewritten, mut copied) = (String::new(), 0);
    let mut tokens = Tokens::new(sql).peekable();
    let mut previous = Token { class: Class::Sign, text: "", start: 0 };
    while let Some(token) = tokens.next() {
        match token.class {
            Class::Literal => {}
            Class::Sign => depth += i64::from(token.text == "(") - i64::from(token.text == ")"),
            Class::QuotedName if sql[..token.start].ends_with("u&") || sql[..token.start].ends_with("U&") => {
                return Err(Failure::unsupported("names with Unicode escapes are not supported; write the letters"));
            }
            _ if PHYSICAL.iter().any(|name| name.eq_ignore_ascii_case(token.unquoted())) => {
                return Err(Failure::unsupported(format!("{} differs between replicas; use a key", token.text)));
            }
            _ if is_unstable(token.unquoted()) => is_stable = false,
            Class::QuotedName => {}
            // Refuse NOWAIT and SKIP LOCKED. They would see the locks of unordered transactions, which only the replica
            // that runs those has, even at the COMMIT.
            Class::Word if token.is("nowait") || (token.is("locked") && previous.is("skip")) => {
                return Err(Failure::unsupported("NOWAIT and SKIP LOCKED differ between replicas; wait for the lock"));
            }
            Class::Word => {
                let is_called = tokens.peek().is_some_and(|next| next.text == "(");
                if token.is("by") && previous.is("order") && depth == 0 {
                    order = RowOrder::Stated;
                } else if kind == Kind::Read && token.is_any(&["insert", "update", "delete", "merge"]) {
                    kind = if previous.is_any(&["for", "key"]) && token.is("update") { kind } else { Kind::Write };
                } else if (token.is_any(&CLOCK_KEYWORDS) || (is_called && token.is_any(&CLOCK_FUNCTIONS)))
                    && !previous.is_any(&[".", "as"])
                {
                    let call = if is_called { "" } else { "()" };
                    rewritten.extend([&sql[copied..token.start], " steeldb.", token.text, call]);
                    copied = token.start + token.text.len();
                }
            }
        }
        previous = token;
    }
    let sql = if copied == 0 { Cow::Borrowed(sql) } else { Cow::Owned(rewritten + &sql[copied..]) };
    Ok(Statement { sql, kind, order, is_stable })
}

fn is_unstable(name: &str) -> bool {
    UNSTABLE.iter().any(|unstable| unstable.eq_ignore_ascii_case(name))
        || name.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("pg_"))
}

/// Classifies a statement by its first words. Whether a query writes is determined later.
fn kind(sql: &str) -> Result<Kind, Failure> {
    let words = first_words(sql, 4);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        ["select" | "with" | "values" | "table" | "(" | "insert" | "update" | "delete" | "merge", ..]
        | ["show" | "lock", ..] => Ok(Kind::Read),
        ["savepoint" | "release", ..] | ["rollback", "to", ..] | ["rollback", "work" | "transaction", "to", ..] => {
            Ok(Kind::Savepoint)
        }
        ["truncate" | "analyze", ..] => Ok(Kind::Maintenance),
        ["create" | "alter" | "drop", "table" | "index" | "view", ..]
        | ["create", "unique", "index", ..]
        | ["create", "or", "replace", "view"] => Ok(Kind::Schema),
        _ => {
            let count = if matches!(words[..], ["create" | "alter" | "drop", _, ..]) { 2 } else { words.len().min(1) };
            let name = words[..count].join(" ").to_uppercase();
            Err(Failure::unsupported(format!(
                "{name} is not supported; steeldb's README lists the statements that are"
            )))
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_ends_a_transaction_or_changes_a_session_is_run() {
        for sql in [
            "/* select */ COMMIT",
            "-- select\rend",
            "; commit",
            "rollback",
            "rollback and chain",
            "prepare transaction 'x'",
            "call p()",
            "do $$ begin commit; end $$",
            "set role owner",
            "alter role client set timezone = 'CET'",
            "create function f() returns int return 1",
            "copy t to program 'true'",
            "select \"ctid\" from t",
            "select U&\"ct\\0069d\" from t",
            "select 1\0",
        ] {
            assert!(inspect(sql).is_err(), "{sql}");
        }
    }

    #[test]
    fn no_answer_depends_on_the_locks_of_other_transactions() {
        for sql in ["table t for update nowait", "lock t nowait", "create view v as table t for share skip /**/ locked"]
        {
            assert!(inspect(sql).is_err(), "{sql}");
        }
        assert!(inspect("select locked, skip, \"nowait\" from t for update").is_ok());
    }

    #[test]
    fn only_the_clock_is_rewritten() {
        let sql = inspect("select NOW (), current_date, localtime(0), 'now()', now, t.localtime, 1 as localtime")
            .unwrap()
            .sql;
        let expected = "select  steeldb.NOW (),  steeldb.current_date(),  steeldb.localtime(0), 'now()', now, t.localtime, 1 as localtime";
        assert_eq!(sql, expected);
    }

    #[test]
    fn writes_order_and_stability_are_told_from_the_words() {
        for (sql, kind, order, is_stable) in [
            ("select * from t order by 1 for update", Kind::Read, RowOrder::Stated, true),
            ("select rank() over (order by a) from t", Kind::Read, RowOrder::Any, true),
            ("with d as (delete from t returning *) table d", Kind::Write, RowOrder::Any, true),
            ("insert into t values (1) on conflict do nothing", Kind::Write, RowOrder::Any, false),
            ("delete from t returning \"current_setting\"('lock_timeout')", Kind::Write, RowOrder::Any, false),
            ("table \"pg_class\"", Kind::Read, RowOrder::Any, false),
            ("table information_schema.tables", Kind::Read, RowOrder::Any, false),
            ("rollback work to s", Kind::Savepoint, RowOrder::Any, false),
            ("create table t (a int references u on delete cascade)", Kind::Schema, RowOrder::Any, false),
        ] {
            let statement = inspect(sql).unwrap();
            assert_eq!((statement.kind, statement.order, statement.is_stable), (kind, order, is_stable), "{sql}");
        }
    }
}
