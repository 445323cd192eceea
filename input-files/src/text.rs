//! Decodes text from the encodings that editors and shells write.

/// Why bytes are not text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// Zero bytes that no encoding explains.
    #[error("not text in UTF-8, UTF-16 or UTF-32: line {line} has a zero byte; save the file as UTF-8")]
    Binary {
        /// The first line with one, from 1.
        line: usize,
    },
    /// A byte-order mark names an encoding that the rest is not in.
    #[error("begins as {0} but is cut short or goes on in another encoding; save the file as UTF-8")]
    Damaged(&'static str),
    /// An encoding with one byte a character that cannot be told from others, or a mix of encodings.
    #[error("line {line} is not UTF-8 (byte {byte:#04x}), and its encoding cannot be told; save the file as UTF-8")]
    UnknownEncoding {
        /// The first line that is not UTF-8, from 1.
        line: usize,
        /// The first byte that is not.
        byte: u8,
    },
}

/// The text of `bytes`, without byte-order marks, with `\n` for every line end.
///
/// UTF-8, UTF-16 and UTF-32 are read with or without a mark. Other bytes are read as Windows-1252 if they look like
/// Western European text.
///
/// # Errors
/// The bytes are not text, or their encoding is ambiguous.
pub fn decode(bytes: &[u8]) -> Result<String, TextError> {
    let text = match decode_wide(bytes)? {
        Some(text) => text,
        None => decode_narrow(bytes)?,
    };
    let text = text.trim_end_matches(DOS_END_OF_FILE).replace("\r\r\n", "\n").replace("\r\n", "\n").replace('\r', "\n");
    // Files that were joined have a mark wherever one of them began.
    Ok(text.split_inclusive('\n').map(|line| line.trim_start_matches(MARK)).collect())
}

/// The text if it is in UTF-16 or UTF-32.
pub(crate) fn decode_wide(bytes: &[u8]) -> Result<Option<String>, TextError> {
    if let Some(encoding) = WIDE.iter().find(|encoding| bytes.starts_with(encoding.mark)) {
        return encoding.decode(bytes).map(Some).ok_or(TextError::Damaged(encoding.name));
    }
    if !bytes.contains(&0) {
        return Ok(None);
    }
    // Settings are mostly ASCII, and a wrong width or byte order turns ASCII into something else.
    let ascii = |text: &String| text.bytes().filter(|byte| byte.is_ascii_graphic() || *byte == b'\n').count();
    let best = WIDE.iter().filter_map(|encoding| encoding.decode(bytes)).max_by_key(ascii);
    Ok(best.filter(|text| 2 * ascii(text) >= text.chars().filter(|it| *it != ' ').count()))
}

fn decode_narrow(bytes: &[u8]) -> Result<String, TextError> {
    let line_at = |at: usize| bytes[..at].split(|byte| *byte == b'\n').count();
    if let Some(at) = bytes.iter().position(|byte| *byte == 0) {
        return Err(TextError::Binary { line: line_at(at) });
    }
    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(text.to_owned()),
        Err(error) => {
            let at = error.valid_up_to();
            decode_western(bytes).ok_or_else(|| TextError::UnknownEncoding { line: line_at(at), byte: bytes[at] })
        }
    }
}

/// Western text has its accented letters among plain ones, where other scripts have whole words beyond ASCII.
fn decode_western(bytes: &[u8]) -> Option<String> {
    let has_utf8 = bytes.utf8_chunks().any(|chunk| !chunk.valid().is_ascii());
    let is_short = |run: &[u8]| run.iter().filter(|byte| **byte >= 0xc0).count() <= 2;
    if has_utf8 || !bytes.split(u8::is_ascii).all(is_short) {
        return None;
    }
    bytes.iter().copied().map(usual_in_windows_1252).collect()
}

/// The code pages of DOS and of the Macintosh have letters from 0x80 to 0x9f, so of those only the punctuation counts.
fn usual_in_windows_1252(byte: u8) -> Option<char> {
    match byte {
        0x80 => Some('€'),
        0x85 => Some('…'),
        0x91..=0x97 => Some(['‘', '’', '“', '”', '•', '–', '—'][usize::from(byte - 0x91)]),
        0x99 => Some('™'),
        ..0x80 | 0xa0.. => Some(char::from(byte)),
        _ => None,
    }
}

/// An encoding with more than one byte in a code unit.
struct Wide {
    name: &'static str,
    /// The byte-order mark, which is one code unit long.
    mark: &'static [u8],
}

impl Wide {
    fn decode(&self, bytes: &[u8]) -> Option<String> {
        let units = bytes.chunks_exact(self.mark.len());
        if !units.remainder().is_empty() {
            return None;
        }
        let push = |value: u32, byte: &u8| (value << 8) | u32::from(*byte);
        let is_little_endian = self.mark[0] == 0xff;
        let units = units
            .map(|unit| if is_little_endian { unit.iter().rev().fold(0, push) } else { unit.iter().fold(0, push) });
        let text: Option<String> = match self.mark.len() {
            2 => char::decode_utf16(units.map(|unit| unit as u16)).map(Result::ok).collect(),
            _ => units.map(char::from_u32).collect(),
        };
        text.filter(|text| !text.contains('\0'))
    }
}

/// UTF-32 comes first, because its little-endian mark begins with that of UTF-16.
const WIDE: [Wide; 4] = [
    Wide { name: "UTF-32", mark: b"\xff\xfe\0\0" },
    Wide { name: "UTF-32", mark: b"\0\0\xfe\xff" },
    Wide { name: "UTF-16", mark: b"\xff\xfe" },
    Wide { name: "UTF-16", mark: b"\xfe\xff" },
];

const MARK: char = '\u{feff}';
const DOS_END_OF_FILE: char = '\u{1a}';

#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(crate) mod tests {
    use super::*;

    /// `text` in every encoding of Unicode, with and without a mark, with every line end.
    pub(crate) fn saved_forms(text: &str) -> Vec<Vec<u8>> {
        let mut forms = Vec::new();
        for mark in ["", "\u{feff}"] {
            for line_end in ["\n", "\r\n", "\r", "\r\r\n"] {
                let text = format!("{mark}{}", text.replace('\n', line_end));
                forms.push(text.encode_utf16().flat_map(u16::to_le_bytes).collect());
                forms.push(text.encode_utf16().flat_map(u16::to_be_bytes).collect());
                forms.push(text.chars().map(u32::from).flat_map(u32::to_le_bytes).collect());
                forms.push(text.chars().map(u32::from).flat_map(u32::to_be_bytes).collect());
                forms.push(text.into_bytes());
            }
        }
        forms
    }

    #[test]
    fn every_form_of_unicode_gives_the_same_text() {
        for text in ["", "a\n", "site: São Paulo\n\n# 東京 🗼\nport:\t7050"] {
            for form in saved_forms(text) {
                assert_eq!(decode(&form).as_deref(), Ok(text), "{form:x?}");
            }
        }
    }

    #[test]
    fn marks_of_joined_files_are_dropped() {
        assert_eq!(decode("\u{feff}\u{feff}a\r\n\u{feff}b\r\n\u{1a}".as_bytes()).unwrap(), "a\nb\n");
    }

    #[test]
    fn western_text_is_read_as_windows_1252() {
        assert_eq!(decode(b"Z\xfcrich \x96 \x93Gr\xf6\xdfe\x94\r\n").unwrap(), "Zürich – “Größe”\n");
    }

    #[test]
    fn each_usual_byte_is_read_as_a_library_of_encodings_reads_it() {
        let usual = Vec::from_iter((0..=u8::MAX).filter(|byte| usual_in_windows_1252(*byte).is_some()));
        let ours = String::from_iter(usual.iter().copied().filter_map(usual_in_windows_1252));
        assert_eq!(usual.len(), 256 - 22);
        assert_eq!(ours, encoding_rs::WINDOWS_1252.decode_without_bom_handling(&usual).0);
    }

    #[test]
    fn an_ambiguous_encoding_is_refused_with_its_line() {
        let cyrillic: &[u8] = b"a\n\xcc\xee\xf1\xea\xe2\xe0";
        for (bytes, byte) in [(cyrillic, 0xcc), (b"a\nZ\x9frich", 0x9f), (b"Z\xc3\xbcrich\nZ\xfcrich", 0xfc)] {
            assert_eq!(decode(bytes), Err(TextError::UnknownEncoding { line: 2, byte }));
        }
    }

    #[test]
    fn what_is_not_text_is_refused() {
        assert_eq!(decode(b"\xff\xfea\0b"), Err(TextError::Damaged("UTF-16")));
        assert_eq!(decode(b"\xff\xfe\0\xd8a\0"), Err(TextError::Damaged("UTF-16")));
        assert_eq!(decode(b"port = 7050\nb\0"), Err(TextError::Binary { line: 2 }));
    }
}
