//! Decides which statements a replica runs, and finds out what it must know about them beforehand.

mod catalogs;
mod classify;
mod edits;
mod lock_waits;
mod parser;
mod rewriting;
mod set_commands;
mod shapes;
mod target;
mod ties;
mod tokens;
mod tree;
mod words;

pub use catalogs::{cast_columns, reads_catalogs};
pub use classify::{Kind, Scope, kind};
pub use lock_waits::body_skips_locks;
pub use rewriting::{Names, in_former_schema_change, in_query, in_schema_change};
pub use set_commands::SetCommands;
pub use target::target;
pub use ties::{break_ties, may_have_ties};
pub use tokens::{Class, Token, Tokens, literal};
pub use words::{first_words, outer_tokens, setting};

use crate::protocol::Rows;

/// Functions whose results depend on how one replica stores a table.
const SIZES: [&str; 4] = ["pg_table_size", "pg_indexes_size", "pg_relation_size", "pg_total_relation_size"];

/// The functions that a change of the schema would call for rows that exist, or for a constant.
pub fn evaluated_calls(sql: &str) -> Vec<String> {
    let has = |word| outer_tokens(sql).any(|token| token.is(word));
    let first = first_words(sql, 2);
    if !((has("partition") && has("values"))
        || (first.last().is_some_and(|object| object == "domain") && has("default"))
        || (first == ["alter", "table"] && (has("using") || (has("add") && has("default")))))
    {
        return Vec::new();
    }
    let pairs = Tokens::new(sql).zip(Tokens::new(sql).skip(1));
    let calls = pairs.filter(|(name, next)| name.class != Class::Sign && next.is("(")).map(|(name, _)| name);
    calls.chain(Tokens::new(sql).filter(|word| word.is("session_user"))).map(|name| name.name()).collect()
}

/// The system column, if any, by which the statement reads which transaction has written a row. A replica writes all
/// rows of a commit in a transaction of its own, and all rows of a copy anew. So replicas can agree on an answer that
/// plain PostgreSQL would not give.
///
/// After RETURNING, `xmax` tells an insertion from an update, as it does in PostgreSQL. A name that the statement
/// defines as an alias, as in `min(x) AS xmin`, counts as that alias everywhere. Changes of the schema are exempt,
/// because parameters and fields have such names too. So are catalog queries, in which tools read these columns to
/// notice a change.
pub fn writer_column(sql: &str) -> Option<&'static str> {
    const COLUMNS: [&str; 4] = ["xmin", "xmax", "cmin", "cmax"];
    let (mut is_used, mut is_defined) = ([false; COLUMNS.len()], [false; COLUMNS.len()]);
    let (mut is_returned, mut is_label, mut before_as) = (false, false, None);
    for token in Tokens::new(sql) {
        // A quoted name must match the system column exactly, because case counts within quotes.
        let names = |column: &str| token.is(column) || (token.class == Class::QuotedName && token.unquoted() == column);
        let named = COLUMNS.into_iter().position(names);
        if let Some(index) = named {
            is_defined[index] |= is_label && before_as != named;
            is_used[index] |= !(is_returned && COLUMNS[index] == "xmax");
        }
        (is_returned, is_label) = (is_returned || token.is("returning"), token.is("as"));
        if !is_label {
            before_as = named;
        }
    }
    let index = (0..COLUMNS.len()).find(|index| is_used[*index] && !is_defined[*index])?;
    let cursor_head = Tokens::new(sql).find(|token| token.is("for")).filter(|_| first_words(sql, 1) == ["declare"]);
    let query = cursor_head.map_or(sql, |last| &sql[last.end()..]);
    (!reads_catalogs(query) && Scope::of(sql) != Some(Scope::Schema)).then_some(COLUMNS[index])
}

/// Whether the statement may set bounds on a sequence, and so fail depending on the sequence's current value.
pub fn may_bound_sequence(sql: &str) -> bool {
    first_words(sql, 1) == ["alter"]
        && Tokens::new(sql).any(|token| token.is_any(&["minvalue", "maxvalue", "as", "type"]))
}

/// Whether the statement's answer can depend on rows that were committed after its snapshot, even without an error.
pub fn sees_later_commits(sql: &str) -> bool {
    Tokens::new(sql).any(|token| token.is_any(&["conflict", "alter", "create", "do", "call"]))
}

/// Whether no later statement can depend on this one, because it copies a table or only reads the catalogs.
pub fn is_self_contained(sql: &str, reads_catalogs: bool) -> bool {
    let copies_table = matches!(&first_words(sql, 2)[..], [verb, next] if verb == "copy" && next != "(");
    copies_table || (reads_catalogs && !Tokens::new(sql).any(|token| token.is("set_config")))
}

/// How replicas compare the rows of the statement's answer.
pub fn rows(sql: &str) -> Rows {
    let has = |word| Tokens::new(sql).any(|token| token.is(word));
    match Tokens::new(sql).next() {
        Some(first) if first.is("explain") => Rows::Nothing,
        _ if Tokens::new(sql).any(|token| token.is_any(&SIZES)) && reads_catalogs(sql) => Rows::Nothing,
        Some(first) if first.is("fetch") => Rows::Sequence,
        Some(first) if first.is("copy") && has("order") => Rows::Sequence,
        Some(first) if first.is("copy") && has("header") && !has("false") => Rows::Headed,
        // Compare catalog queries without order: the catalogs are stored in a different order at each replica, and
        // tools leave ties in their queries.
        _ if outer_tokens(sql).any(|token| token.is("order")) && !reads_catalogs(sql) => Rows::Sequence,
        _ => Rows::Multiset,
    }
}

/// The statements in the text of a simple query, without the empty ones.
pub fn split(sql: &str) -> Vec<&str> {
    if !sql.contains(';') {
        return Tokens::new(sql).take(1).map(|first| &sql[first.start..]).collect();
    }
    let (mut statements, mut start) = (Vec::new(), None);
    // A rule has statements between parentheses, and a function between BEGIN ATOMIC and END.
    let (mut depth, mut blocks, mut is_after_begin) = (0_usize, 0_usize, false);
    for token in Tokens::new(sql) {
        depth = (depth + usize::from(token.text == "(")).saturating_sub(usize::from(token.text == ")"));
        let opens = if blocks == 0 { is_after_begin && token.is("atomic") } else { token.is("case") };
        blocks = (blocks + usize::from(opens)).saturating_sub(usize::from(token.is("end")));
        is_after_begin = token.is("begin");
        if token.text != ";" || depth + blocks > 0 {
            start.get_or_insert(token.start);
        } else if let Some(start) = start.take() {
            statements.push(&sql[start..token.start]);
        }
    }
    statements.extend(start.map(|start| &sql[start..]));
    statements
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::parser::fits_parser;
    use super::*;

    #[test]
    fn a_semicolon_in_a_string_name_or_comment_ends_no_statement() {
        for one in [
            "select ';', 'it''s;', \"a;\"\"b\"",
            "select e'\\';' \n '\\';'",
            "select $$;$$, $é$ $$; $é$, a$b$, $1",
            "select 1 /* ; /* ; */ ; */ -- ;\n",
            "select '\\'",
            "create rule r as on insert to t do (select 1; select 2)",
            "create function f() returns int begin atomic select case when true then 1 end; select 2; end",
        ] {
            assert_eq!(split(&format!(";{one}; commit;")), [one, "commit"]);
        }
    }

    #[test]
    fn comments_that_would_cost_the_parser_quadratic_time_are_kept_from_it() {
        let select = |comments: String| fits_parser(&format!("select {comments} 1"));
        assert!(!select("/*".repeat(500) + &"*/".repeat(500)));
        assert!(!select("/**/".repeat(500)));
        assert!(select("/* ".repeat(500) + &"*/ ".repeat(500)));
        assert!(select(format!("/{}/ '{}',", "*".repeat(120), "=".repeat(500))));
    }

    #[test]
    fn no_text_that_is_cut_short_causes_a_panic() {
        let query = "select é, E'\\é' 'é', $é$é$é$, $1, \"é\", current_time(1) /* é */ from é.s order by 1 -- é";
        for sql in [
            query,
            "set local é.\"é\" = 1",
            "create function é() as $é$ localtime(é $é$",
            "create table é as table é with data",
        ] {
            for (end, _) in sql.char_indices() {
                let (sql, names) = (&sql[..end], &Names::default());
                let _ = (
                    kind(sql),
                    split(sql),
                    rows(sql),
                    in_query(sql, names),
                    in_schema_change(sql),
                    break_ties(sql, names),
                );
            }
        }
    }

    #[test]
    fn nothing_that_ends_a_transaction_or_escapes_its_effects_is_run() {
        for sql in [
            "/* select */ COMMIT",
            "-- select\rend",
            "; commit",
            "rollback",
            "rollback and chain",
            "prepare transaction 'x'",
            "set transaction snapshot 'x'",
            "set session authorization owner",
            "alter role client set timezone = 'CET'",
            "explain analyze create table t as select 1",
            "explain (analyze) select 1 into t",
            "create table t (a timestamp default 'Today 10:00')",
            "create table t (a daterange default '[today,infinity)')",
            "table t for share skip /**/ locked",
            "select 1\0",
        ] {
            assert!(kind(sql).is_err(), "{sql}");
        }
    }

    #[test]
    fn only_a_use_of_a_writers_column_is_found() {
        for (sql, expected) in [
            ("select t.XMIN as xmin from t", Some("xmin")),
            ("create table u as select \"cmax\" from t", Some("cmax")),
            ("insert into t values (1) returning xmax = 0, xmin", Some("xmin")),
            ("delete from t where xmax = 0 returning k", Some("xmax")),
            ("with i as (insert into t values (1) returning xmax) select xmax = 0 from i", None),
            ("select 1 as xmin, 'xmin', \"xMin\", backend_xmin -- xmin", None),
            ("create function f(xmin int) returns int return xmin", None),
            ("select min(x) as xmin from t group by g order by xmin", None),
            ("select xmax - b.xmin from (select min(x) as xmin, max(x) as \"xmax\" from t) b", None),
            ("select min(x) as xmin from t where xmax = 0 order by xmin", Some("xmax")),
            ("select \"xmin\" as xmin from t order by xmin", Some("xmin")),
            ("select xmin as version from t", Some("xmin")),
            ("select xmin from pg_class", None),
            ("declare c cursor for select xmin from pg_class", None),
            ("declare c cursor for select xmin from t", Some("xmin")),
        ] {
            assert_eq!(writer_column(sql), expected, "{sql}");
        }
    }

    #[test]
    fn the_kind_is_told_from_the_words() {
        for (sql, expected) in [
            ("copy (select 1 from t) to stdout", Kind::Query),
            ("copy t (a) from stdin", Kind::CopyFrom),
            ("explain insert into t values (1)", Kind::Query),
            ("create table t (a int generated always as identity)", Kind::Replicated(Scope::Schema)),
            ("create table t (a) as select 1", Kind::Replicated(Scope::TableAs)),
            ("create or replace constraint trigger t", Kind::Replicated(Scope::Schema)),
            ("set local App.\"User\" to 1", Kind::Set { name: "app.user".into(), is_local: true }),
            ("set session time zone 'CET'", Kind::Set { name: "timezone".into(), is_local: false }),
        ] {
            assert_eq!(kind(sql).unwrap(), expected, "{sql}");
        }
    }
}
