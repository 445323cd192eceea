//! Decides which statements a replica runs, and finds out what it must know about them beforehand.
//!
//! A text with a semicolon goes to PostgreSQL in a Parse message, which takes only one statement. So the first words
//! determine the statement's kind, and no COMMIT can hide behind them. What the words cannot show, the SQL in
//! `postgres/setup` refuses in the database.

mod catalogs;
mod edits;
mod lock_waits;
mod rewriting;
mod set_commands;
mod shapes;
mod target;
mod ties;
mod tokens;
mod tree;

pub use catalogs::{cast_columns, reads_catalogs};
pub use lock_waits::body_skips_locks;
use postgresql_cst_parser::{ParserError, ResolvedNode};
pub use rewriting::{Names, in_former_schema_change, in_query, in_schema_change};
pub use set_commands::SetCommands;
pub use target::target;
pub use ties::{break_ties, may_have_ties};
pub use tokens::{Class, Token, Tokens};

use crate::protocol::{Report, Rows};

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

/// The most tokens in a statement that is given to the parser. The parser recurses once for each element of a list, and
/// must not exhaust the stack.
const TOKENS_MAX: usize = 2000;

/// The longest run of operator characters with a `/*` in it that is given to the parser. At each `/*` the parser reads
/// to the end of the run and then goes back, which takes quadratic time.
const COMMENT_SIGNS_MAX: usize = 200;

/// Functions whose results depend on how one replica stores a table.
const SIZES: [&str; 4] = ["pg_table_size", "pg_indexes_size", "pg_relation_size", "pg_total_relation_size"];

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
    if lock_waits::skips_locks(sql) {
        return Err(Report::unsupported("NOWAIT and SKIP LOCKED differ between replicas; wait for the lock"));
    }
    for token in Tokens::new(sql) {
        if kind == Kind::Replicated(Scope::Schema)
            && is_relative_time(token)
            && rewriting::end_of_old_clock(sql, token).is_none()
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

/// The syntax tree by PostgreSQL's grammar, or an error. `None` if the parser cannot tell.
fn parse(sql: &str) -> Option<Result<ResolvedNode, ParserError>> {
    fits_parser(sql).then(|| std::panic::catch_unwind(|| postgresql_cst_parser::parse(sql)).ok())?
}

/// The syntax error in `sql`, worded as PostgreSQL would. No replica may be asked, since its grammar might accept the
/// text and run it.
fn syntax_error(sql: &str) -> Option<Report> {
    let (start, end) = match parse(sql)?.err()? {
        ParserError::ParseError { start_byte_pos, end_byte_pos, .. } => (start_byte_pos, end_byte_pos),
        ParserError::ScanError { message } => return Some(Report::new("42601", message)),
        ParserError::ScanReport(report) => return Some(Report::new("42601", report.message)),
    };
    let message = match sql.get(start..end)? {
        "" => "syntax error at end of input".to_owned(),
        token => format!("syntax error at or near \"{token}\""),
    };
    Some(Report::new("42601", message).with_position(1).behind(sql.get(..start)?))
}

fn fits_parser(sql: &str) -> bool {
    let mut signs = sql.split(|it: char| !"~!@#^&|`?+-*/%<>=".contains(it));
    if signs.any(|run| run.len() > COMMENT_SIGNS_MAX && run.contains("/*")) {
        return false;
    }
    let mut follows_literal = false;
    Tokens::new(sql).enumerate().all(|(count, token)| {
        // Keep a literal with a backslash that follows another literal away from the parser. The parser may read a
        // continued string as a separate one without escapes, and find tokens where this lexer counts none.
        let is_doubtful = follows_literal && token.text.contains('\\');
        follows_literal = token.class == Class::Literal;
        count < TOKENS_MAX && !is_doubtful
    })
}

fn object<'a>(words: &[&'a str]) -> Option<&'a str> {
    words.iter().copied().find(|word| !["or", "replace", "unique", "constraint", "recursive"].contains(word))
}

fn refusal(words: &[&str]) -> Report {
    let count = if matches!(words, ["create" | "alter" | "drop" | "set", _, ..]) { 2 } else { words.len().min(1) };
    let name = words[..count].join(" ").to_uppercase();
    Report::unsupported(format!("{name} is not supported; steeldb's README lists the statements that are"))
}

/// The name of the setting in a SET or a RESET, and whether it is LOCAL.
pub fn setting(sql: &str) -> Option<(String, bool)> {
    let mut tokens = Tokens::new(sql).skip(1).peekable();
    let is_local = tokens.next_if(|token| token.is_any(&["local", "session"])).is_some_and(|token| token.is("local"));
    let mut name = tokens.next()?.unquoted().to_ascii_lowercase();
    while tokens.next_if(|token| token.is(".")).is_some() {
        name = format!("{name}.{}", tokens.next()?.unquoted().to_ascii_lowercase());
    }
    let name = match &name[..] {
        "time" => "timezone",
        "schema" => "search_path",
        "names" => "client_encoding",
        "xml" => "xmloption",
        "authorization" | "characteristics" | "transaction" => return None,
        name => name,
    };
    Some((name.to_owned(), is_local))
}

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

/// The tokens outside all parentheses.
pub fn outer_tokens(sql: &str) -> impl Iterator<Item = Token<'_>> {
    let mut depth = 0_i64;
    Tokens::new(sql).filter(move |token| {
        depth += i64::from(token.text == "(") - i64::from(token.text == ")");
        depth == 0
    })
}

/// The text as an SQL string literal.
pub fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\0', "").replace('\\', "\\\\").replace('\'', "''"))
}

/// The first tokens, in lower case.
pub fn first_words(sql: &str, count: usize) -> Vec<String> {
    Tokens::new(sql).take(count).map(|token| token.text.to_ascii_lowercase()).collect()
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
