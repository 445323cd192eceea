//! Caches the text that is added to statements of one shape, which differ only in their constants. Parsing a statement
//! takes milliseconds.
//!
//! The shape is what gets parsed, so a replica adds the same text whether it has met the shape before or not.

use std::sync::{Arc, OnceLock};

use quick_cache::Weighter;
use quick_cache::sync::Cache;

use super::edits::{Edits, edited};
use super::tokens::{Token, Tokens};

const BYTES_MAX: u64 = 16 << 20;

/// The placeholders for each number and each string in a statement's shape, the form without constants under which it
/// is cached.
const BLANKS: [&str; 2] = ["0", "''"];

/// Texts to insert, by their byte offsets in rising order. `None` if the statement cannot be parsed.
pub type Additions = Option<Arc<[(usize, String)]>>;

#[derive(Default)]
pub struct Shapes(OnceLock<Cache<String, Additions, Size>>);

impl Shapes {
    /// The insertions for `sql`, from the cache or else from `find`, which must be the same function in every call.
    pub fn edits(&self, sql: &str, find: impl Fn(&str) -> Additions) -> Edits {
        let cache = self.0.get_or_init(|| Cache::with_weighter(1024, BYTES_MAX, Size));
        let recall = |sql: &str| {
            cache.get(sql).unwrap_or_else(|| {
                let additions = find(sql);
                cache.insert(sql.to_owned(), additions.clone());
                additions
            })
        };
        let blank = |token: Token| Some((token.start..token.end(), blank(token)?.to_owned()));
        let blanks: Edits = Tokens::new(sql).filter_map(blank).collect();
        let copies_constant = |(_, text): &(usize, String)| Tokens::new(text).any(|token| token.is_any(&BLANKS));
        let (additions, blanks) = match recall(&edited(sql, blanks.clone())) {
            Some(additions) if !additions.iter().any(copies_constant) => (additions, &blanks[..]),
            _ => (recall(sql).unwrap_or_default(), &[][..]),
        };
        let (mut blanks, mut shift) = (blanks.iter().peekable(), 0);
        let place = |(at, text): &(usize, String)| {
            while let Some((range, blank)) = blanks.next_if(|(range, _)| range.start < at + shift) {
                shift += range.len() - blank.len();
            }
            (at + shift..at + shift, text.clone())
        };
        additions.iter().map(place).collect()
    }
}

/// The placeholder for a number or string token. It is never longer than the token.
fn blank(token: Token) -> Option<&'static str> {
    match token.text.as_bytes() {
        [b'0'..=b'9', ..] => Some(BLANKS[0]),
        [b'\'', .., b'\''] | [b'e' | b'E', b'\'', .., b'\''] => Some(BLANKS[1]),
        _ => None,
    }
}

#[derive(Clone)]
struct Size;

impl Weighter<String, Additions> for Size {
    fn weight(&self, sql: &String, additions: &Additions) -> u64 {
        let added = additions.iter().flat_map(|all| all.iter()).map(|it| size_of_val(it) + it.1.len());
        (128 + sql.len() + added.sum::<usize>()) as u64
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn statements_of_one_shape_are_parsed_once_unless_a_constant_is_copied() {
        let (shapes, parsed) = (Shapes::default(), RefCell::new(Vec::new()));
        // Repeats what is between the parentheses.
        let find = |sql: &str| {
            parsed.borrow_mut().push(sql.to_owned());
            let (start, end) = (sql.find('(')? + 1, sql.find(')')?);
            Some([(end, format!(",{}", &sql[start..end])), (sql.len(), "!".to_owned())].into())
        };
        for (sql, expected) in [
            ("12.5 'é''s' (a) 77", "12.5 'é''s' (a,a) 77!"),
            ("3 e'\\'' (a) 1", "3 e'\\'' (a,a) 1!"),
            ("(45)", "(45,45)!"),
            ("(6)", "(6,6)!"),
            ("(45)", "(45,45)!"),
            ("'", "'"),
        ] {
            assert_eq!(edited(sql, shapes.edits(sql, find)), expected);
        }
        assert_eq!(parsed.into_inner(), ["0 '' (a) 0", "(0)", "(45)", "(6)", "'"]);
    }
}
