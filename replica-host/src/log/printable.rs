//! Makes untrusted text safe for one line of a log or a terminal.
//!
//! Text from nodes, clients and certificates ends up in log lines. A control character in it could forge a new line or
//! command the terminal, and a few other characters reverse the direction of reading. They are escaped here. Text that
//! is too long is cut, with a note of its full length.

#[cfg(feature = "subscriber")]
mod one_line;

use std::borrow::Cow;

#[cfg(feature = "subscriber")]
pub use self::one_line::OneLine;

/// The text in one line and of bounded length.
#[must_use]
pub fn printable(text: &str) -> Cow<'_, str> {
    in_one_line(bounded(text))
}

/// The text in one line, however long.
#[must_use]
pub fn in_one_line(text: Cow<'_, str>) -> Cow<'_, str> {
    escaped(text, |out, unfit| out.extend(unfit.escape_default()))
}

/// The text, with `write` in the place of each character that does not belong in a line.
pub fn escaped(text: Cow<'_, str>, write: impl Fn(&mut String, char)) -> Cow<'_, str> {
    if !text.contains(is_unfit) {
        return text;
    }
    let mut out = String::with_capacity(text.len() + 16);
    for character in text.chars() {
        if is_unfit(character) { write(&mut out, character) } else { out.push(character) }
    }
    out.into()
}

/// The beginning of a text that is longer than [`TEXT_BYTES_MAX`], and how long it was.
#[must_use]
pub fn bounded(text: &str) -> Cow<'_, str> {
    if text.len() <= TEXT_BYTES_MAX {
        return text.into();
    }
    format!("{}... ({} bytes)", truncated(text, TEXT_BYTES_MAX), text.len()).into()
}

/// Controls, line and paragraph separators, and what changes the direction of reading.
fn is_unfit(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Most bytes of one message or value in a log line. Container runtimes break lines at 16 KiB.
pub const TEXT_BYTES_MAX: usize = 8 << 10;

/// The longest beginning of a text that has at most so many bytes.
#[must_use]
pub fn truncated(text: &str, bytes_max: usize) -> &str {
    let mut end = text.len().min(bytes_max);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn what_is_fit_for_a_line_stays_as_it_is() {
        for text in ["", "a \"b\" = c\\d", "größer, 数据, ✓"] {
            assert_matches!(printable(text), Cow::Borrowed(same) if same == text);
        }
    }

    #[test]
    fn nothing_breaks_a_line_moves_the_cursor_or_turns_the_text_around() {
        assert_eq!(printable("a\r\nb\t\u{1b}[2J\u{9b}\u{7f}"), r"a\r\nb\t\u{1b}[2J\u{9b}\u{7f}");
        assert_eq!(printable("a\u{2028}b\u{202e}c\u{2066}"), r"a\u{2028}b\u{202e}c\u{2066}");
    }

    #[test]
    fn a_long_text_is_cut_between_two_characters() {
        let long = "é".repeat(TEXT_BYTES_MAX);
        let cut = printable(&long);
        assert_eq!(cut.chars().filter(|character| *character == 'é').count(), TEXT_BYTES_MAX / 2);
        assert!(cut.ends_with(&format!("... ({} bytes)", 2 * TEXT_BYTES_MAX)));
    }
}
