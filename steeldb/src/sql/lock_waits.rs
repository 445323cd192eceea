//! Finds NOWAIT and SKIP LOCKED in the body of a function or DO.
//!
//! They are no part of [`kind`](super::kind), which also judges what was committed before, in a copy or an upgrade.

use super::{Token, Tokens, first_words, object};

/// Whether it is a DO, or makes a function, whose text shows that it does not wait for a lock.
pub fn body_skips_locks(sql: &str) -> bool {
    let words = first_words(sql, 4);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let is_do = match &words[..] {
        ["do", ..] => true,
        ["create", rest @ ..] if matches!(object(rest), Some("function" | "procedure")) => false,
        _ => return false,
    };
    let pairs = Tokens::new(sql).zip(Tokens::new(sql).skip(1));
    let mut bodies = pairs.filter(|(previous, _)| is_do || previous.is("as")).filter_map(|(_, token)| token.string());
    bodies.any(|body| skips_locks(&body) || executed(&body).any(|text| skips_locks(&text)))
}

/// A variable may have the name `nowait`, so it counts only in a statement that locks.
fn skips_locks(text: &str) -> bool {
    let mut is_locking = false;
    Tokens::new(text).zip(Tokens::new(text).skip(1)).any(|(token, next)| {
        is_locking &= !token.is(";");
        is_locking |= token.is("lock") || (token.is_any(&["for", "key"]) && next.is_any(&["update", "share"]));
        (token.is("skip") && next.is("locked")) || (is_locking && next.is("nowait"))
    })
}

/// The strings from which an EXECUTE makes its statement.
fn executed(body: &str) -> impl Iterator<Item = String> {
    let mut is_executed = false;
    Tokens::new(body).filter_map(move |token: Token| {
        is_executed = token.is("execute") || (is_executed && !token.is_any(&[";", "using", "loop"]));
        if is_executed { token.string() } else { None }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clause_counts_and_no_string_comment_or_variable() {
        for (body, skips) in [
            ("perform from t for no key update of t nowait", true),
            ("lock t nowait", true),
            ("perform from t for share skip /**/ locked", true),
            ("execute 'select from ' || t || ' for update skip locked'", true),
            ("execute 'select $1' using 'skip locked'", false),
            ("execute s; raise 'for update nowait'; -- skip locked", false),
            ("perform from t for update; nowait := true", false),
        ] {
            let quoted = body.replace('\'', "''");
            for sql in [format!("do $${body}$$"), format!("create or replace procedure p() as '{quoted}'")] {
                assert_eq!(body_skips_locks(&sql), skips, "{sql}");
            }
        }
        assert!(!body_skips_locks("create function f(a text = 'skip locked') as 'select 1'"));
        assert!(!body_skips_locks("comment on function f is 'skip locked'"));
    }
}
