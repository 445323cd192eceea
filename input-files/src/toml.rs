//! Reads settings in TOML, with errors that never quote a line, which could hold a PIN.

use std::ops::Range;

use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeTable, DeValue};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use crate::{unknown_key, value};

/// Why a text is not the settings that are expected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TomlError {
    /// It is not TOML, lacks a key, or has a value of the wrong kind.
    #[error("line {line}: {why}")]
    Form {
        /// The line, from 1.
        line: usize,
        /// What is wrong there.
        why: String,
    },
    /// A key that means nothing.
    #[error("line {line}: unknown key `{key}`{}", advice(nearest.as_deref(), known))]
    UnknownKey {
        /// The line, from 1.
        line: usize,
        /// The key as written.
        key: String,
        /// The known key that it most resembles, if it resembles one.
        nearest: Option<String>,
        /// All keys of its section.
        known: Vec<String>,
    },
}

fn advice(nearest: Option<&str>, known: &[String]) -> String {
    if nearest.is_some() { unknown_key::hint(nearest) } else { format!("; known here: `{}`", known.join("`, `")) }
}

/// Reads settings that have no fractional numbers.
///
/// A whole number may be written as a float, as templates write it. A key that ends in `_ms` or `_s` may have a
/// duration with a unit instead of its number: `"1.5s"`.
///
/// # Errors
/// See [`TomlError`].
pub fn read<T: DeserializeOwned>(text: &str) -> Result<T, TomlError> {
    check_cost(text)?;
    let table = DeTable::parse(text).map_err(|error| explain(&error, text))?;
    let mut numbers = Vec::new();
    for (key, value) in table.get_ref() {
        find_numbers(key.get_ref(), value, text, &mut numbers);
    }
    drop(table);
    // Replacing them in the text keeps the lines for errors.
    numbers.sort_by_key(|(span, _)| span.start);
    let (mut plain, mut copied) = (String::new(), 0);
    for (span, number) in numbers {
        plain.extend([&text[copied..span.start], &number.to_string()]);
        copied = span.end;
    }
    plain.push_str(&text[copied..]);
    toml::from_str(&plain).map_err(|error| explain(&error, &plain))
}

/// Refuses a text that would take far more memory than its size. The parser lists all tokens before it reads one, and
/// gives each table space for eleven keys.
fn check_cost(text: &str) -> Result<(), TomlError> {
    let mut left = MEMORY_BYTES_BASE + MEMORY_FACTOR * text.len();
    for token in Source::new(text).lex() {
        let bytes = match token.kind() {
            TokenKind::Dot | TokenKind::LeftCurlyBracket => 1200,
            TokenKind::LeftSquareBracket => 600,
            _ => 160,
        };
        left = left.checked_sub(bytes).ok_or_else(|| TomlError::Form {
            line: text[..token.span().end()].lines().count(),
            why: "the file has too many keys, values and lines: shorten its lists".to_owned(),
        })?;
    }
    Ok(())
}

const MEMORY_BYTES_BASE: usize = 14 << 20;
const MEMORY_FACTOR: usize = 10;

/// Collects the whole numbers that are written in another form, with their places.
fn find_numbers(key: &str, written: &Spanned<DeValue<'_>>, text: &str, found: &mut Vec<(Range<usize>, u128)>) {
    let number = match written.get_ref() {
        DeValue::Table(table) => {
            return table.iter().for_each(|(key, value)| find_numbers(key.get_ref(), value, text, found));
        }
        DeValue::Array(items) => return items.iter().for_each(|item| find_numbers(key, item, text, found)),
        DeValue::Float(_) => value::number::<u128>(&text[written.span()]).ok(),
        DeValue::String(duration) => in_unit_of(key, duration),
        _ => None,
    };
    found.extend(number.map(|number| (written.span(), number)));
}

fn in_unit_of(key: &str, duration: &str) -> Option<u128> {
    let unit_nanos = match key.rsplit_once('_')?.1 {
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        _ => return None,
    };
    if let Ok(number) = value::number(duration) {
        return Some(number);
    }
    let nanos = value::duration(duration).ok()?.as_nanos();
    (nanos % unit_nanos == 0).then_some(nanos / unit_nanos)
}

fn explain(error: &toml::de::Error, text: &str) -> TomlError {
    let before = text.get(..error.span().map_or(0, |span| span.start)).unwrap_or_default();
    let line = before.split('\n').count();
    if let Some((key, known)) = unknown_key::find(error.message()) {
        let nearest = unknown_key::nearest(&key, known.iter().map(String::as_str)).map(str::to_owned);
        return TomlError::UnknownKey { line, key, nearest, known };
    }
    let written = text.lines().nth(line - 1).unwrap_or_default().split('#').next().unwrap_or_default();
    let key = before.rsplit('\n').next().and_then(|start| start.split_once('=')).map(|(key, _)| key.trim());
    let place = key.map(|key| format!(", in the value of `{key}`")).unwrap_or_default();
    let value = written.split_once('=').map_or("", |(_, value)| value.trim());
    let advice = if written.contains(['“', '”', '‘', '’', '\u{a0}']) {
        "; the line has typographic quotes or a no-break space, where TOML needs plain ones"
    } else if key.is_some() && value.starts_with(char::is_alphabetic) && value::boolean(value).is_ok() {
        "; TOML has only true and false, in lower case"
    } else if error.message().starts_with("invalid type: string") && !error.message().contains("sequence") {
        "; numbers and booleans stand without quotes"
    } else {
        ""
    };
    TomlError::Form { line, why: format!("{}{place}{advice}", error.message()) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[derive(Debug, Default, PartialEq, serde::Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Sample {
        time_ms: u64,
        window_s: u64,
        ids: Vec<u32>,
        name: String,
        enabled: bool,
        inner: Vec<Sample>,
    }

    #[test]
    fn whole_numbers_may_be_floats_or_durations() {
        let plain = "time_ms = 1500\nids = [1, 1000000]\nname = '2s'\n[[inner]]\nwindow_s = 900\ntime_ms = 7\n";
        let other = "time_ms = '1.5s'\nids = [1.0, 1e+06]\nname = '2s'\n[[inner]]\nwindow_s = \"15m\"\ntime_ms = '7'\n";
        assert_eq!(read::<Sample>(other).unwrap(), toml::from_str(plain).unwrap());
    }

    #[test]
    fn a_refusal_names_line_key_and_cause() {
        for (line, cause) in [
            ("time_ms = 1.5", "in the value of `time_ms`"),
            ("time_ms = 1.000", "in the value of `time_ms`"),
            ("window_s = '1.5s'", "in the value of `window_s`"),
            ("enabled = yes", "only true and false"),
            ("enabled = True", "only true and false"),
            ("enabled = 'true'", "without quotes"),
            ("name = “a”", "typographic quotes"),
            ("enabeld = true", "unknown key `enabeld`; did you mean `enabled`?"),
        ] {
            let error = read::<Sample>(&format!("ids = [1.0]\n{line}\n")).unwrap_err().to_string();
            assert!(error.starts_with("line 2: ") && error.contains(cause), "{line}: {error}");
        }
    }
}
