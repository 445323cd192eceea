//! Escapes and truncates untrusted text.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Makes untrusted text safe to print: escapes line breaks and invisible characters, and truncates it if it is long.
#[must_use]
pub fn printable(text: &str) -> Cow<'_, str> {
    in_one_line(bounded(text))
}

/// Escapes line breaks and invisible characters in untrusted text, without limiting its length.
#[must_use]
pub fn in_one_line(text: Cow<'_, str>) -> Cow<'_, str> {
    escaped(text, |out, unfit| out.extend(unfit.escape_default()))
}

/// Escapes control and invisible characters, but keeps line feeds. Pass each untrusted part of the text through
/// [`in_one_line`] first, or it could forge a line.
#[must_use]
pub fn in_lines(text: &str) -> Cow<'_, str> {
    escaped(text.into(), |out, unfit| if unfit == '\n' { out.push(unfit) } else { out.extend(unfit.escape_default()) })
}

/// Escapes the invisible characters in serialised JSON, or a part of it, with JSON's own escapes. The result decodes to
/// the same value.
#[must_use]
pub fn in_json(json: &str) -> Cow<'_, str> {
    escaped(json.into(), |out, unfit| {
        // Leave control characters alone: in valid JSON they occur only as white space between values.
        if unfit < ' ' {
            return out.push(unfit);
        }
        for unit in unfit.encode_utf16(&mut [0; 2]) {
            let _ = write!(out, "\\u{unit:04x}");
        }
    })
}

/// Copies the text, and lets `write` put an escape in the place of each character that is unsafe to print.
fn escaped(text: Cow<'_, str>, write: impl Fn(&mut String, char)) -> Cow<'_, str> {
    if !text.contains(is_unfit) {
        return text;
    }
    let mut out = String::with_capacity(text.len() + 16);
    for character in text.chars() {
        if is_unfit(character) { write(&mut out, character) } else { out.push(character) }
    }
    out.into()
}

/// Truncates a text that is longer than [`TEXT_BYTES_MAX`], and appends its original length.
#[must_use]
pub fn bounded(text: &str) -> Cow<'_, str> {
    if text.len() <= TEXT_BYTES_MAX {
        return text.into();
    }
    format!("{}... ({} bytes)", truncated(text, TEXT_BYTES_MAX), text.len()).into()
}

/// Must this character be escaped? True for controls, white space other than the plain space, Unicode's format
/// characters (category Cf, which has the controls of direction), its default-ignorable code points, and the blank
/// Braille pattern.
fn is_unfit(character: char) -> bool {
    if character.is_ascii() {
        return character.is_ascii_control();
    }
    character.is_control()
        || character.is_whitespace()
        || matches!(
            u32::from(character),
            0xad | 0x34f | 0x600..=0x605 | 0x61c | 0x6dd | 0x70f | 0x890..=0x891 | 0x8e2 | 0x115f..=0x1160
                | 0x17b4..=0x17b5 | 0x180b..=0x180f | 0x200b..=0x200f | 0x202a..=0x202e | 0x2060..=0x206f | 0x2800
                | 0x3164 | 0xfe00..=0xfe0f | 0xfeff | 0xffa0 | 0xfff0..=0xfffb | 0x110bd | 0x110cd
                | 0x13430..=0x1343f | 0x1bca0..=0x1bca3 | 0x1d173..=0x1d17a | 0xe0000..=0xe0fff
        )
}

/// Most bytes of one message or value in a log line. Container runtimes break lines at 16 KiB.
pub const TEXT_BYTES_MAX: usize = 8 << 10;

/// The longest prefix of `text` that has at most `bytes_max` bytes and ends at a character boundary.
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
        for text in ["", "a \"b\" = c\\d", "größer, 数据, ✓", "हिन्दी, e\u{301}, 🙂"] {
            assert_matches!(printable(text), Cow::Borrowed(same) if same == text);
        }
    }

    #[test]
    fn nothing_breaks_a_line_moves_the_cursor_or_turns_the_text_around() {
        assert_eq!(printable("a\r\nb\t\u{1b}[2J\u{9b}\u{7f}"), r"a\r\nb\t\u{1b}[2J\u{9b}\u{7f}");
        assert_eq!(printable("a\u{2028}b\u{202e}c\u{2066}"), r"a\u{2028}b\u{202e}c\u{2066}");
    }

    #[test]
    fn nothing_is_invisible() {
        for hidden in "\u{ad}\u{a0}\u{200b}\u{200d}\u{2060}\u{3164}\u{fe0f}\u{feff}\u{e0041}".chars() {
            assert_eq!(printable(&format!("Org{hidden}1")), format!("Org\\u{{{:x}}}1", u32::from(hidden)));
        }
    }

    #[test]
    fn text_of_several_lines_keeps_only_its_line_feeds() {
        assert_eq!(in_lines("a\r\n\u{2028}b\n"), "a\\r\n\\u{2028}b\n");
    }

    #[test]
    fn json_with_every_character_is_printable_and_decodes_to_the_same_value() {
        let value = serde_json::json!({ "a\u{202e}": ('\0'..=char::MAX).collect::<String>() });
        let json = serde_json::to_string_pretty(&value).unwrap();
        let shown = in_json(&json);
        assert_eq!(shown.lines().count(), 3);
        assert!(!shown.lines().any(|line| line.contains(is_unfit)));
        assert!(serde_json::from_str::<serde_json::Value>(&shown).unwrap() == value);
    }

    #[test]
    fn a_long_text_is_cut_between_two_characters() {
        let long = "é".repeat(TEXT_BYTES_MAX);
        let cut = printable(&long);
        assert_eq!(cut.chars().filter(|character| *character == 'é').count(), TEXT_BYTES_MAX / 2);
        assert!(cut.ends_with(&format!("... ({} bytes)", 2 * TEXT_BYTES_MAX)));
    }
}
