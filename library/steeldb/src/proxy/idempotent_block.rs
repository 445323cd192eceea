//! Parses the DO block with which migration tools change the schema unless the change was made before:
//!
//! ```sql
//! DO $$ BEGIN CREATE TYPE mood AS ENUM ('glad'); EXCEPTION WHEN duplicate_object THEN NULL; END $$
//! ```
//!
//! Replicas commit a change of the schema only as a statement of its own, so the proxy takes such a block apart.

use crate::sql::{self, Scope, Token, Tokens};

#[derive(Debug, PartialEq, Eq)]
pub struct IdempotentBlock {
    pub statements: Vec<String>,
    /// The SQLSTATEs that roll all the statements back without failing the block.
    pub tolerated: Vec<&'static str>,
}

/// The errors that show that a change was made before. `WHEN OTHERS` is taken to mean only these, since any other error
/// may be steeldb's own.
const CONDITIONS: [(&str, &str); 10] = [
    ("duplicate_column", "42701"),
    ("duplicate_function", "42723"),
    ("duplicate_object", "42710"),
    ("duplicate_schema", "42P06"),
    ("duplicate_table", "42P07"),
    // Raised when a second primary key is added.
    ("invalid_table_definition", "42P16"),
    ("undefined_column", "42703"),
    ("undefined_function", "42883"),
    ("undefined_object", "42704"),
    ("undefined_table", "42P01"),
];

/// Parses a DO block of the form that this module describes. `None` for any other DO.
pub fn parse(sql: &str) -> Option<IdempotentBlock> {
    let is_plain = |token: &Token| token.is_any(&["do", "language", "plpgsql", "'plpgsql'", ";"]);
    let [body] = Tokens::new(sql).filter(|token| !is_plain(token)).take(2).collect::<Vec<_>>()[..] else { return None };
    let body = body.string().filter(|_| !body.text.starts_with(['e', 'E']))?;
    let begin = Tokens::new(&body).next().filter(|first| first.is("begin"))?;
    let mut parts = sql::split(&body[begin.end()..]);
    parts.pop().filter(|last| sql::first_words(last, 2) == ["end"])?;
    let (statements, handlers) =
        parts.split_at(parts.iter().take_while(|it| Scope::of(it) == Some(Scope::Schema)).count());
    let mut tolerated = Vec::new();
    for (at, handler) in handlers.iter().enumerate() {
        let words = sql::first_words(handler, 4 + 2 * CONDITIONS.len());
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let start = if at == 0 { &["exception", "when"][..] } else { &["when"] };
        for name in words.strip_prefix(start)?.strip_suffix(&["then", "null"])?.split(|word| *word == "or") {
            if name == ["others"] {
                tolerated.extend(CONDITIONS.map(|(_, code)| code));
            } else {
                tolerated.push(CONDITIONS.iter().find(|(known, _)| name == [*known])?.1);
            }
        }
    }
    let statements: Vec<String> = statements.iter().map(|it| (*it).to_owned()).collect();
    (!statements.is_empty()).then_some(IdempotentBlock { statements, tolerated })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_of_the_schema_with_handlers_that_do_nothing_are_taken_apart() {
        let handlers = "EXCEPTION WHEN duplicate_object OR duplicate_table THEN null; WHEN undefined_table THEN NULL;";
        let statements = ["CREATE TYPE t AS ENUM ('a;')", "DROP TABLE u"].map(str::to_owned).into();
        assert_eq!(
            parse(&format!(
                "DO LANGUAGE plpgsql 'BEGIN CREATE TYPE t AS ENUM (''a;''); DROP TABLE u; {handlers} END;';"
            )),
            Some(IdempotentBlock { statements, tolerated: vec!["42710", "42P07", "42P01"] })
        );
        for body in [
            "BEGIN END",
            "BEGIN DROP TABLE t; DELETE FROM u; END",
            "BEGIN DROP TABLE t; EXCEPTION WHEN feature_not_supported THEN NULL; END",
            "BEGIN DROP TABLE t; EXCEPTION WHEN OTHERS THEN RAISE NOTICE 'kept'; END",
            "BEGIN DROP TABLE t; EXCEPTION WHEN undefined_table THEN NULL; DELETE FROM u; END",
            "BEGIN DROP TABLE t; END; DROP TABLE u; END",
            "DECLARE a int; BEGIN DROP TABLE t; END",
        ] {
            assert_eq!(parse(&format!("DO $${body}$$")), None, "{body}");
        }
    }
}
