//! Finds NOWAIT and SKIP LOCKED. Those clauses would see the locks of unordered transactions, which exist only at the
//! replica that runs them.

use super::tokens::{Class, Token, Tokens};
use super::words::{first_words, object};

/// Whether the statement is a DO, or creates a function, whose body has NOWAIT or SKIP LOCKED.
///
/// This check is not part of [`kind`](super::kind), which is also applied to statements that were committed earlier, in
/// a copy or an upgrade.
pub fn body_skips_locks(sql: &str) -> bool {
    let words = first_words(sql, 4);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let is_do = match &words[..] {
        ["do", ..] => true,
        ["create", rest @ ..] if matches!(object(rest), Some("function" | "procedure")) => false,
        _ => return false,
    };
    let pairs = Tokens::new(sql).zip(Tokens::new(sql).skip(1));
    let mut bodies = pairs.filter(|(previous, _)| is_do || previous.is("as")).filter_map(|(_, token)| unescaped(token));
    bodies.any(|body| skips_locks(&body) || skips_locks(&executed(&body)))
}

/// Whether the statements in `text` have a NOWAIT or SKIP LOCKED clause. `%` stands for a part that is known only at
/// run time.
///
/// These words are not reserved. A column named `nowait` must be allowed, since a dump names it. The pair `skip locked`
/// is never needed as names.
pub(super) fn skips_locks(text: &str) -> bool {
    let start = Token { class: Class::Sign, text: ";", start: 0 };
    // LOCK, also within PL/pgSQL, and a move to another tablespace can end with NOWAIT.
    let (mut previous, mut takes_nowait, mut name_is_next) = (start, false, false);
    Tokens::new(text).any(|token| {
        let mut rest = Tokens::new(&text[token.end()..]);
        let before = std::mem::replace(&mut previous, token);
        if before.is("skip") && token.is("locked") {
            return true;
        }
        if before.is_any(&["for", "key"]) && token.is_any(&["update", "share"]) {
            return has_nowait(rest);
        }
        // In `THEN lock`, the word was a column and not a LOCK statement if an END follows, which closes its CASE.
        takes_nowait &= !token.is_any(&[";", "end"]);
        let begins_lock = token.is("lock") && before.is_any(&[";", "begin", "then", "else", "loop"]);
        takes_nowait |= begins_lock || (token.is("tablespace") && before.is("in"));
        let precedes_name = begins_lock || (takes_nowait && token.is_any(&["table", "only", ",", ".", "="]));
        let is_name = std::mem::replace(&mut name_is_next, precedes_name);
        takes_nowait && token.is("nowait") && !is_name && rest.next().is_none_or(|next| next.is_any(&[";", "%"]))
    })
}

/// Whether the locking clause after FOR UPDATE or the like has NOWAIT. Reads up to where that clause has surely ended.
fn has_nowait(rest: Tokens) -> bool {
    const ENDS: &[&str] = &[";", "(", ")", "into", "loop", "on", "returning", "set", "share", "update", "using"];
    let mut is_name = false;
    for token in rest {
        if !is_name && (token.is("nowait") || token.is_any(ENDS)) {
            return token.is("nowait");
        }
        is_name = !is_name && token.is_any(&["of", ",", "."]);
    }
    false
}

/// The statements that the body's EXECUTE commands run, as far as their string literals show them.
fn executed(body: &str) -> String {
    let (mut text, mut is_executed) = (String::new(), false);
    for token in Tokens::new(body) {
        if token.is_any(&["execute", ";", "using", "loop"]) {
            is_executed = token.is("execute");
            text.push_str("\n;");
        } else if let Some(part) = is_executed.then(|| unescaped(token)).flatten() {
            text.push_str(if text.ends_with(';') { "" } else { " % " });
            text.push_str(&part);
        }
    }
    text
}

/// The content of a string literal, with the escapes for white space resolved so that they separate words.
fn unescaped(token: Token) -> Option<String> {
    let text = token.string()?;
    let has_escapes = token.text.starts_with(['e', 'E']);
    Some(if has_escapes { text.replace("\\n", "\n").replace("\\r", "\r").replace("\\t", "\t") } else { text })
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
            ("execute 'lock table ' || quote_ident(t) || ' in exclusive mode nowait'", true),
            ("execute 'select from t for update of ' || t || ' nowait'", true),
            ("execute format('select from t for update of %I %s', t, 'skip locked')", true),
            ("if a then lock table only s.t, u in share mode nowait; end if", true),
            ("execute format('select from %1$I for update of %1$I skip locked', t)", true),
            ("execute format('select from %1$I for update of %1$I nowait', t)", true),
            ("execute format('select from t for %s skip locked', strength)", true),
            ("execute q || ' skip locked'", true),
            ("execute format('select from t for update %s limit 1', 'skip locked')", true),
            ("execute format('lock table %I in exclusive mode nowait', 't')", true),
            ("update t set lock = 1, nowait = true", false),
            ("for r in select from t for update loop if nowait then exit; end if; end loop", false),
        ] {
            let quoted = body.replace('\'', "''");
            for sql in [format!("do $${body}$$"), format!("create or replace procedure p() as '{quoted}'")] {
                assert_eq!(body_skips_locks(&sql), skips, "{sql}");
            }
        }
        assert!(body_skips_locks(r"create function f() as E'select from t\nfor update\nskip locked'"));
        assert!(!body_skips_locks("create function f(a text = 'skip locked') as 'select 1'"));
        assert!(!body_skips_locks("comment on function f is 'skip locked'"));
    }

    #[test]
    fn a_statement_may_have_the_words_as_names() {
        for (sql, is_refused) in [
            ("COPY public.j (id, nowait, lock) TO stdout", false),
            ("select skip as locked, lock, nowait from j for update", false),
            ("select lock nowait", false),
            ("select from nowait for update of nowait", false),
            ("lock nowait", false),
            ("LOCK TABLE public.nowait IN ACCESS SHARE MODE", false),
            ("lock t, nowait", false),
            ("select case when a then lock else 0 end from t order by nowait", false),
            ("insert into u select a from t for update returning nowait", false),
            ("table t for update of U&\"t\" nowait", true),
            ("lock t * nowait", true),
            ("lock table lock nowait", true),
            ("table t for update of of nowait", true),
            ("table t for key share nowait limit 1", true),
            ("select from t, u for share of t for no key update of u, \"v\" skip locked", true),
            ("with j as (select from t for update skip locked) table j", true),
            ("alter table all in tablespace a set tablespace b nowait", true),
        ] {
            assert_eq!(crate::sql::kind(sql).is_err(), is_refused, "{sql}");
        }
    }
}
