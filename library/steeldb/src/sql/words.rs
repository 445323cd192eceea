//! Reads the leading words and the outermost tokens of a statement, which tell what it is without parsing it.

use super::tokens::{Token, Tokens};

/// The first tokens, in lower case.
pub fn first_words(sql: &str, count: usize) -> Vec<String> {
    Tokens::new(sql).take(count).map(|token| token.text.to_ascii_lowercase()).collect()
}

/// The tokens outside all parentheses.
pub fn outer_tokens(sql: &str) -> impl Iterator<Item = Token<'_>> {
    let mut depth = 0_i64;
    Tokens::new(sql).filter(move |token| {
        depth += i64::from(token.text == "(") - i64::from(token.text == ")");
        depth == 0
    })
}

/// The kind of object, such as `table`, that the `words` after CREATE, ALTER or DROP name.
pub(super) fn object<'a>(words: &[&'a str]) -> Option<&'a str> {
    words.iter().copied().find(|word| !["or", "replace", "unique", "constraint", "recursive"].contains(word))
}

/// The name of the setting in a SET or a RESET, and whether it is LOCAL.
pub fn setting(sql: &str) -> Option<(String, bool)> {
    let mut tokens = Tokens::new(sql).skip(1).peekable();
    let is_local = tokens.next_if(|token| token.is_any(&["local", "session"])).is_some_and(|token| token.is("local"));
    let mut name = tokens.next()?.unquoted().to_ascii_lowercase();
    while tokens.next_if(|token| token.is(".")).is_some() {
        name = format!("{name}.{}", tokens.next()?.unquoted().to_ascii_lowercase());
    }
    let name = match &name[..] {
        "time" => "timezone",
        "schema" => "search_path",
        "names" => "client_encoding",
        "xml" => "xmloption",
        "authorization" | "characteristics" | "transaction" => return None,
        name => name,
    };
    Some((name.to_owned(), is_local))
}
