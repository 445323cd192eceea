//! Parses a statement by PostgreSQL's grammar, unless that could exhaust the stack or take too long.

use postgresql_cst_parser::{ParserError, ResolvedNode};

use super::tokens::{Class, Tokens};
use crate::protocol::Report;

/// The most tokens in a statement that is given to the parser. The parser recurses once for each element of a list, and
/// must not exhaust the stack.
pub(super) const TOKENS_MAX: usize = 2000;

/// The longest run of operator characters with a `/*` in it that is given to the parser. At each `/*` the parser reads
/// to the end of the run and then goes back, which takes quadratic time.
const COMMENT_SIGNS_MAX: usize = 200;

/// The syntax tree by PostgreSQL's grammar, or an error. `None` if the parser cannot tell.
pub(super) fn parse(sql: &str) -> Option<Result<ResolvedNode, ParserError>> {
    fits_parser(sql).then(|| std::panic::catch_unwind(|| postgresql_cst_parser::parse(sql)).ok())?
}

/// The syntax error in `sql`, worded as PostgreSQL would. No replica may be asked, since its grammar might accept the
/// text and run it.
pub(super) fn syntax_error(sql: &str) -> Option<Report> {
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

pub(super) fn fits_parser(sql: &str) -> bool {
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
