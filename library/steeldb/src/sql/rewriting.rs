//! Rewrites the constructs that PostgreSQL evaluates without calling a replaceable function: the clock keywords, and
//! the row of a sequence.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use super::edits::{Edits, edited};
use super::shapes::Shapes;
use super::tokens::{Class, Token, Tokens, literal};

/// The tables, sequences and aggregates that names in a statement may mean. A table is also listed with its schema only
/// if other tables of the same name have different keys.
#[derive(Default, serde::Deserialize)]
pub struct Names {
    pub tables: HashMap<String, SortColumns>,
    pub sequences: HashSet<String>,
    pub aggregates: HashSet<String>,
    /// Caches the sort keys that are added to give rows a total order, for statements that differ only in their
    /// constants. The cache is kept here because the keys depend on the other fields.
    #[serde(skip)]
    pub(super) ties: Shapes,
}

/// The quoted columns to add to an ORDER BY, so that all replicas return a table's rows in the same order.
#[derive(serde::Deserialize)]
pub struct SortColumns {
    pub columns: Vec<String>,
    /// Whether the columns form a unique key, so that sorting by them gives a total order.
    pub is_key: bool,
}

/// The keywords of the clock, with their types.
const CLOCKS: [(&str, &str); 5] = [
    ("current_timestamp", "timestamptz"),
    ("current_date", "date"),
    ("current_time", "timetz"),
    ("localtimestamp", "timestamp"),
    ("localtime", "time"),
];

/// The words that can end a select list or a FROM clause, also in PL/pgSQL, and those that begin a join.
const CLAUSES: [&str; 18] = [
    "from",
    "into",
    "where",
    "group",
    "having",
    "window",
    "order",
    "limit",
    "offset",
    "fetch",
    "for",
    "union",
    "intersect",
    "except",
    "on",
    "with",
    "returning",
    "loop",
];
const JOINS: [&str; 7] = ["join", "inner", "left", "right", "full", "cross", "natural"];

pub fn in_query<'a>(sql: &'a str, names: &Names) -> Cow<'a, str> {
    if Tokens::new(sql).next().is_some_and(|first| first.is("do")) {
        return in_schema_change(sql);
    }
    let (mut edits, mut tokens, mut previous) = (Edits::new(), Tokens::new(sql).peekable(), None);
    // For each open parenthesis, whether a FROM inside it begins a clause. The FROM of `extract` does not.
    let mut selects = vec![false];
    while let Some(token) = tokens.next() {
        match (token.text, selects.last_mut()) {
            ("(", _) => selects.push(false),
            (")", _) => drop(selects.pop()),
            (_, Some(is_select)) if token.is("select") => *is_select = true,
            _ => {}
        }
        if clock(token, previous).is_some() {
            let call = if tokens.peek().is_some_and(|next| next.is("(")) { "" } else { "()" };
            edits.push((token.start..token.end(), format!(" steeldb.{}{call}", token.text)));
        } else if token.is("from")
            && !names.sequences.is_empty()
            && selects.last() == Some(&true)
            && !previous.is_some_and(|it| it.is("distinct"))
            && let Some(first) = tokens
                .next_if(|next| matches!(next.class, Class::Word | Class::QuotedName) && clock(*next, None).is_none())
        {
            let last = tokens.next_if(|next| next.is(".")).and_then(|_| tokens.next()).unwrap_or(first);
            if names.sequences.contains(&last.name()) && !defines(sql, &first.name()) {
                let range = first.start..last.end();
                let is_alias =
                    |next: &Token| next.class != Class::Sign && !next.is_any(&CLAUSES) && !next.is_any(&JOINS);
                let alias = if tokens.peek().is_some_and(is_alias) { "" } else { last.text };
                edits.push((range.clone(), format!("steeldb.sequence_row({}) {alias}", literal(&sql[range]))));
            }
        }
        previous = Some(token);
    }
    edited(sql, edits)
}

/// Whether the statement may have a WITH query called `name`, which would hide a sequence of that name.
fn defines(sql: &str, name: &str) -> bool {
    let tokens: Vec<Token> = Tokens::new(sql).collect();
    tokens
        .windows(3)
        .any(|it| it[0].is_any(&["with", "recursive", ","]) && it[1].name() == name && it[2].is_any(&["as", "("]))
}

/// Rewrites the clock keywords in a change of the schema, including the bodies of functions, as casts of `now()`.
/// Stored definitions must not name the schema `steeldb`, which a dump leaves out.
pub fn in_schema_change(sql: &str) -> Cow<'_, str> {
    let has_body = Tokens::new(sql).take(4).any(|token| token.is_any(&["do", "function", "procedure"]));
    edited(sql, clocks_as_casts(sql, 0, has_body && !Tokens::new(sql).next().is_some_and(|first| first.is("comment"))))
}

/// Rewrites two changes that release 0.2.0 accepted and current tables cannot have: SET UNLOGGED, and enabling or
/// disabling all triggers, which would include steeldb's own.
pub fn in_former_schema_change(sql: &str) -> Cow<'_, str> {
    let tokens: Vec<Token> = Tokens::new(sql).collect();
    let edit = |words: &[Token]| match words {
        [verb, what, all] if verb.is_any(&["enable", "disable"]) && what.is("trigger") && all.is("all") => {
            Some((all.start..all.end(), "USER".to_owned()))
        }
        [_, set, unlogged] if set.is("set") && unlogged.is("unlogged") => {
            Some((unlogged.start..unlogged.end(), "LOGGED".to_owned()))
        }
        _ => None,
    };
    edited(sql, tokens.windows(3).filter_map(edit).collect())
}

fn clocks_as_casts(sql: &str, offset: usize, has_body: bool) -> Edits {
    let (mut edits, mut tokens, mut previous) = (Edits::new(), Tokens::new(sql).peekable(), None);
    // For each open bracket, whether a comma there separates the columns of a result.
    let mut lists = vec![false];
    let ends_list = |token: &Token| token.is(";") || token.is_any(&CLAUSES);
    while let Some(token) = tokens.next() {
        match (token.text, lists.last_mut()) {
            ("(" | "[", _) => lists.push(false),
            (")" | "]", _) => drop(lists.pop()),
            (_, Some(is_list)) if token.is_any(&["select", "returning"]) => *is_list = true,
            (_, Some(is_list)) if ends_list(&token) => *is_list = false,
            _ => {}
        }
        if let Some(kind) = clock(token, previous) {
            let end =
                tokens.next_if(|next| next.is("(")).and_then(|_| tokens.nth(1)).map_or(token.end(), |it| it.end());
            let digits = &sql[token.end()..end];
            let is_plain = kind == "timestamptz" && digits.is_empty();
            let cast = if is_plain { " now()".to_owned() } else { format!(" CAST(now() AS {kind}{digits})") };
            let is_column = lists.last() == Some(&true)
                && previous.is_some_and(|it| it.is_any(&["select", "returning", "distinct", ","]))
                && tokens.peek().is_none_or(|next| next.is_any(&[",", ")"]) || ends_list(next));
            let alias = if is_column { format!(" AS \"{}\"", token.name()) } else { String::new() };
            edits.push((offset + token.start..offset + end, cast + &alias));
        } else if let Some(end) = end_of_old_clock(sql, token) {
            edits.push((offset + token.start..offset + end, "now()".to_owned()));
        } else if has_body && let Some((start, body)) = token.dollar_quoted() {
            edits.extend(clocks_as_casts(body, offset + start, false));
        } else if has_body
            && previous.is_some_and(|it| it.is_any(&["as", "do"]))
            && let Some(quoted) = token.text.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''))
        {
            let body = quoted.replace("''", "'");
            let body = edited(&body, clocks_as_casts(&body, 0, false)).replace('\'', "''");
            edits.push((offset + token.start..offset + token.end(), format!("'{body}'")));
        }
        previous = Some(token);
    }
    edits
}

/// If the token is the `'now'` of `('now'::text)::date` or the like, returns the end of the word `text`. PostgreSQL
/// once wrote the clock keywords in that form, and some tools still do.
pub(super) fn end_of_old_clock(sql: &str, token: Token) -> Option<usize> {
    let next: Vec<Token> = token.is("'now'").then(|| Tokens::new(&sql[token.end()..]).take(7).collect())?;
    let (kind, casts) = next.split_last()?;
    let is_cast = casts.iter().map(|it| it.text.to_ascii_lowercase()).eq([":", ":", "text", ")", ":", ":"]);
    // Rule out a parenthesis that follows a word, as that of an operand or of a function's argument does.
    let before = sql[..token.start].trim_end().strip_suffix('(')?.trim_end();
    let word = before.rsplit(|it: char| !(it.is_alphanumeric() || "_$\"".contains(it))).next()?;
    let is_whole = word.is_empty() || word.eq_ignore_ascii_case("default");
    (is_whole && is_cast && CLOCKS.iter().any(|(_, clock)| kind.is(clock))).then(|| token.end() + casts[2].end())
}

/// The keyword's type, if the token is a clock keyword.
fn clock(token: Token, previous: Option<Token>) -> Option<&'static str> {
    let is_keyword = token.class == Class::Word && !previous.is_some_and(|it| it.is_any(&[".", "as"]));
    CLOCKS.iter().find(|(keyword, _)| is_keyword && token.is(keyword)).map(|(_, kind)| *kind)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::{Scope, kind};

    #[test]
    fn only_keywords_of_the_clock_and_sequences_are_replaced() {
        let names = Names { sequences: ["S".to_owned()].into(), ..Names::default() };
        assert_eq!(
            in_query(
                "select current_date, localtime(0), 'localtime', t.localtime, 1 as localtime from a.\"S\", s",
                &names
            ),
            "select  steeldb.current_date(),  steeldb.localtime(0), 'localtime', t.localtime, 1 as localtime \
             from steeldb.sequence_row(E'a.\"S\"') \"S\", s"
        );
        assert_eq!(
            in_schema_change(
                "create function f(a date = current_date) as $b$ select current_timestamp, localtime (2), $$localtime$$ $b$"
            ),
            "create function f(a date =  CAST(now() AS date)) as $b$ select  now() AS \"current_timestamp\",  \
             CAST(now() AS time (2)) AS \"localtime\", $$localtime$$ $b$"
        );
    }

    #[test]
    fn the_old_spelling_of_the_clock_is_replaced_only_where_it_is_a_time() {
        let default = |value| format!("alter table t alter a set default {value}");
        assert_eq!(in_schema_change(&default("('now'::text)::time(2)")), default("(now())::time(2)"));
        for allowed in ["('now'::text)::date", "'today'::text", "(ARRAY['now'::character varying])::text[]"] {
            assert!(kind(&default(allowed)).is_ok(), "{allowed}");
        }
        for other in [
            "('now'::text)::varchar::date",
            "'today 0:00 CET'",
            "date('today'::text)",
            "CAST('today'::text AS date)",
            "'today'::varchar(9)::date",
            "('1' || 'now'::text)::date",
            "f('now'::text)::date",
            "'now'::date",
        ] {
            assert!(in_schema_change(&default(other)) == default(other) && kind(&default(other)).is_err(), "{other}");
        }
    }

    #[test]
    fn a_body_in_single_quotes_is_rewritten_apart_from_its_own_strings() {
        assert_eq!(
            in_schema_change("do 'begin a := ''current_date'' || current_timestamp; end'"),
            "do 'begin a := ''current_date'' ||  now(); end'"
        );
    }

    #[test]
    fn only_a_whole_column_without_a_name_is_given_that_of_its_keyword() {
        for (query, aliases) in [
            ("select current_date, (select distinct localtime) from t order by a, current_date", 2),
            ("select array[1, current_date], f(1, current_date), current_date + 1, current_date d", 0),
            ("select 1; raise notice '%', current_date; delete from t returning current_date into d", 1),
        ] {
            assert_eq!(in_schema_change(query).matches(" AS \"").count(), aliases, "{query}");
        }
    }

    #[test]
    fn a_column_or_a_query_with_the_name_of_a_sequence_stays() {
        let names = Names { sequences: ["s".to_owned()].into(), ..Names::default() };
        for sql in ["select extract(year from s), a is distinct from s from t", "with s as (select 1) select * from s"]
        {
            assert_eq!(in_query(sql, &names), sql);
        }
    }

    #[test]
    fn a_table_from_a_query_is_committed_without_its_rows() {
        for end in ["", " with data;", " WITH NO DATA", " -- with data"] {
            assert_eq!(
                Scope::TableAs.committed(&format!("create table t as table u{end}")),
                "create table t as table u WITH NO DATA"
            );
        }
    }
}
