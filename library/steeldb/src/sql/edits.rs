//! Replaces parts of a statement's text.

use std::borrow::Cow;
use std::ops::Range;

/// Ranges of a text in rising order, and what takes their place.
pub type Edits = Vec<(Range<usize>, String)>;

pub fn edited(sql: &str, edits: Edits) -> Cow<'_, str> {
    let (mut text, mut copied) = (String::new(), 0);
    for (range, replacement) in edits {
        text.extend([&sql[copied..range.start], &replacement]);
        copied = range.end;
    }
    if text.is_empty() { Cow::Borrowed(sql) } else { Cow::Owned(text + &sql[copied..]) }
}
