//! Reads TOML with a bound on its cost, and with errors of one line.

use serde::de::DeserializeOwned;
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// The text is not TOML, or not the settings that are expected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct TomlError {
    /// The number of the line with the mistake, counted from 1.
    pub line: usize,
    pub why: String,
}

pub fn read<T: DeserializeOwned>(text: &str) -> Result<T, TomlError> {
    check_cost(text)?;
    toml::from_str(text).map_err(|error| {
        let before = text.get(..error.span().map_or(0, |span| span.start)).unwrap_or_default();
        TomlError { line: before.split('\n').count(), why: error.message().to_owned() }
    })
}

/// Refuses a TOML text whose parsing would take far more memory than the text's size. The parser collects all tokens
/// before it reads one, and allocates space for eleven keys in each table.
fn check_cost(text: &str) -> Result<(), TomlError> {
    let mut left = MEMORY_BYTES_BASE + MEMORY_FACTOR * text.len();
    for token in Source::new(text).lex() {
        let bytes = match token.kind() {
            TokenKind::Dot | TokenKind::LeftCurlyBracket => 1200,
            TokenKind::LeftSquareBracket => 600,
            _ => 160,
        };
        left = left.checked_sub(bytes).ok_or_else(|| TomlError {
            line: text[..token.span().end()].lines().count(),
            why: "the file has too many keys, values and lines: shorten its lists".to_owned(),
        })?;
    }
    Ok(())
}

const MEMORY_BYTES_BASE: usize = 14 << 20;
const MEMORY_FACTOR: usize = 10;
