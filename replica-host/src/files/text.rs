//! Turns the bytes of a file into text.

/// A file is neither UTF-8 nor UTF-16 with a byte-order mark.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not text in UTF-8, nor in UTF-16 with a byte-order mark; save the file as UTF-8")]
pub struct TextError {
    /// The number of the first line that cannot be decoded, counted from 1.
    pub line: usize,
}

/// Decodes UTF-8, or the encoding that a byte-order mark names.
pub fn decode(bytes: &[u8]) -> Result<String, TextError> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // Refuse zero characters too: UTF-16 without a byte-order mark, and UTF-32, decode without an error but leave zeros
    // between the letters.
    match text.find(|it| it == '\0' || (is_malformed && it == char::REPLACEMENT_CHARACTER)) {
        Some(at) => Err(TextError { line: text[..at].split('\n').count() }),
        None => Ok(text.into_owned()),
    }
}

#[cfg(test)]
pub(super) mod tests;
