//! As much of PostgreSQL's lexical rules as it takes to tell words from strings and comments.

/// A token, and where it starts in the text.
#[derive(Clone, Copy)]
pub struct Token<'a> {
    pub class: Class,
    pub text: &'a str,
    pub start: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Class {
    Word,
    QuotedName,
    Literal,
    Sign,
}

impl<'a> Token<'a> {
    /// Whether the token is the keyword or sign `text`, ignoring case.
    pub fn is(&self, text: &str) -> bool {
        self.text.eq_ignore_ascii_case(text)
    }

    pub fn is_any(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.is(text))
    }

    pub fn unquoted(&self) -> &str {
        self.text.trim_matches(['"', '\''])
    }

    /// The identifier that the token stands for: unquoted, or else folded to lower case.
    pub fn name(&self) -> String {
        match self.text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(quoted) => quoted.replace("\"\"", "\""),
            None => self.text.to_ascii_lowercase(),
        }
    }

    /// The text between two `$tag$`, and where it starts.
    pub fn dollar_quoted(&self) -> Option<(usize, &'a str)> {
        let tag = &self.text[..self.text.strip_prefix('$')?.find('$')? + 2];
        Some((self.start + tag.len(), self.text[tag.len()..].strip_suffix(tag)?))
    }

    /// The content of a string literal. The backslash escapes of an `E'..'` are not resolved.
    pub fn string(&self) -> Option<String> {
        let quoted =
            self.text.trim_start_matches(['e', 'E']).strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
        quoted.map(|text| text.replace("''", "'")).or_else(|| self.dollar_quoted().map(|(_, text)| text.to_owned()))
    }

    pub const fn end(&self) -> usize {
        self.start + self.text.len()
    }
}

pub struct Tokens<'a> {
    sql: &'a str,
    at: usize,
    /// Whether the current string has backslash escapes. A string that follows an `E'..'` continues it, and has them
    /// too.
    has_escapes: bool,
}

impl<'a> Tokens<'a> {
    pub fn new(sql: &'a str) -> Self {
        Self { sql, at: 0, has_escapes: false }
    }

    fn rest(&self) -> &'a [u8] {
        &self.sql.as_bytes()[self.at..]
    }

    fn skip_while(&mut self, is_skipped: fn(u8) -> bool) {
        let bytes = self.sql.as_bytes();
        while self.at < bytes.len() && is_skipped(bytes[self.at]) {
            self.at += 1;
        }
    }

    fn skip_blanks(&mut self) {
        let mut depth = 0_usize;
        loop {
            match self.rest() {
                [b'/', b'*', ..] => (depth, self.at) = (depth + 1, self.at + 2),
                [b'*', b'/', ..] if depth > 0 => (depth, self.at) = (depth - 1, self.at + 2),
                [_, ..] if depth > 0 => self.at += 1,
                [b'-', b'-', ..] => self.skip_while(|byte| byte != b'\n' && byte != b'\r'),
                [b' ' | b'\t'..=b'\r', ..] => self.at += 1,
                _ => return,
            }
        }
    }

    fn skip_quoted(&mut self, quote: u8) {
        let bytes = self.sql.as_bytes();
        self.at += 1;
        while self.at < bytes.len() {
            let byte = bytes[self.at];
            self.at += 1;
            if (byte == b'\\' && self.has_escapes) || (byte == quote && bytes.get(self.at) == Some(&quote)) {
                self.at = bytes.len().min(self.at + 1);
            } else if byte == quote {
                return;
            }
        }
    }

    /// Skips a parameter such as `$1`, or a string between two `$tag$`.
    fn skip_dollar(&mut self) {
        let start = self.at;
        self.at += 1;
        if self.rest().first().is_some_and(u8::is_ascii_digit) {
            return self.skip_while(|byte| byte.is_ascii_digit());
        }
        self.skip_while(is_letter_or_digit);
        if self.rest().first() == Some(&b'$') {
            let (tag, rest) = self.sql[start..].split_at(self.at + 1 - start);
            self.at += 1 + rest.find(tag).map_or(rest.len(), |end| end + tag.len());
        }
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        self.skip_blanks();
        let start = self.at;
        self.has_escapes &= *self.rest().first()? == b'\'';
        if let [b'e' | b'E', b'\'', ..] = self.rest() {
            (self.has_escapes, self.at) = (true, start + 1);
        }
        let mut class = Class::Literal;
        match self.rest()[0] {
            b'\'' => self.skip_quoted(b'\''),
            b'$' => self.skip_dollar(),
            b'0'..=b'9' => self.skip_while(|byte| byte.is_ascii_digit() || byte == b'.'),
            b'"' => {
                class = Class::QuotedName;
                self.skip_quoted(b'"');
            }
            byte if is_letter_or_digit(byte) => {
                class = Class::Word;
                self.skip_while(|byte| is_letter_or_digit(byte) || byte == b'$');
            }
            _ => (class, self.at) = (Class::Sign, start + 1),
        }
        Some(Token { class, text: &self.sql[start..self.at], start })
    }
}

fn is_letter_or_digit(byte: u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | 0x80..)
}

/// The text as an SQL string literal.
pub fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\0', "").replace('\\', "\\\\").replace('\'', "''"))
}
