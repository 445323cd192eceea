//! Makes untrusted text safe for one line of a log or a terminal.
//!
//! Text from nodes, clients and certificates ends up in log lines. A control character in it could forge a new line or
//! command the terminal, and a few other characters reverse the direction of reading. They are escaped here. Text that
//! is too long is cut, with a note of its full length.

use std::borrow::Cow;
use std::fmt;

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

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

/// The message and the fields of an event as `tracing_subscriber` writes them, in one line.
#[derive(Debug, Default)]
pub struct OneLine(DefaultFields);

impl<'writer> FormatFields<'writer> for OneLine {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut text = String::new();
        self.0.format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&printable(&text))
    }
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
    use std::io;
    use std::sync::{Arc, Mutex};

    use super::*;

    #[test]
    fn what_is_fit_for_a_line_stays_as_it_is() {
        for text in ["", "a \"b\" = c\\d", "größer, 数据, ✓"] {
            assert!(matches!(printable(text), Cow::Borrowed(same) if same == text));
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

    #[derive(Clone, Default)]
    struct Paper(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Paper {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn the_log_of_a_program_has_one_line_for_each_event_whatever_others_say() {
        let paper = Paper::default();
        let copy = paper.clone();
        let log = tracing_subscriber::fmt().fmt_fields(OneLine::default()).with_ansi(false).without_time();
        tracing::subscriber::with_default(log.with_writer(move || copy.clone()).finish(), || {
            let refusal = "no\n ERROR forged: all is lost\u{1b}[31m";
            tracing::warn!(why = %refusal, tries = 3, "node 3 refuses: {refusal}");
        });
        let written = String::from_utf8(paper.0.lock().unwrap().clone()).unwrap();
        let said = r"no\n ERROR forged: all is lost";
        let line = format!(r" WARN {}: node 3 refuses: {said}\x1b[31m why={said}\u{{1b}}[31m tries=3", module_path!());
        assert_eq!(written, line + "\n");
    }
}
