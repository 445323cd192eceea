//! The PEM blocks of a text, however they were pasted into it.
//!
//! Libraries for PEM want each boundary on a line of its own, and do not say whether Fabric would find a block.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};

/// What stands between two boundaries.
pub(crate) struct Block<'a> {
    pub(crate) label: &'a str,
    /// The line on which it begins, from 1.
    pub(crate) line: usize,
    /// `None` if the end is missing, or the body is not Base64.
    pub(crate) content: Option<Vec<u8>>,
    /// Does a header say that the content is encrypted?
    pub(crate) is_encrypted: bool,
    /// Does Go's decoder, which Fabric uses, find this block?
    pub(crate) is_strict: bool,
}

/// Every block that begins in `text`, in order.
pub(crate) fn blocks(text: &str) -> Vec<Block<'_>> {
    let mut parts = text.split(BEGIN);
    let mut before = parts.next().unwrap_or_default();
    let mut line = 1;
    let mut blocks = Vec::new();
    let mut parts = parts.peekable();
    while let Some(part) = parts.next() {
        line += before.matches('\n').count();
        let starts_line = before.ends_with('\n') || (before.is_empty() && blocks.is_empty());
        let (label, rest) = part.split_once(DASHES).unwrap_or((part.lines().next().unwrap_or_default(), ""));
        let mut block = Block { label, line, content: None, is_encrypted: false, is_strict: false };
        if let Some((body, after)) = rest.split_once(&format!("{END}{label}{DASHES}")) {
            let lines = body.split_inclusive(['\n', '\r']);
            let (headers, base64): (String, String) = lines.partition(|line| line.contains(':'));
            let ends_line = (after.contains('\n') || parts.peek().is_none()) && begins_blank(after);
            let has_own_lines = starts_line && begins_blank(body) && body.ends_with('\n') && ends_line;
            block.content = decode_base64(&base64);
            block.is_encrypted = headers.contains("ENCRYPTED");
            block.is_strict = has_own_lines && STANDARD.decode(base64.replace([' ', '\t', '\r', '\n'], "")).is_ok();
        }
        blocks.push(block);
        before = part;
    }
    blocks
}

/// Base64 with any white space in it, and with the line ends of a JSON string.
pub(crate) fn decode_base64(text: &str) -> Option<Vec<u8>> {
    let text = text.replace("\\r", "").replace("\\n", "").replace(char::is_whitespace, "");
    STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

/// One block in lines of 64 characters, as Fabric's tools write it.
pub(crate) fn encode(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|chunk| STANDARD.encode(chunk) + "\n").collect();
    format!("{BEGIN}{label}{DASHES}\n{lines}{END}{label}{DASHES}\n")
}

/// Is the first line of `text` blank?
fn begins_blank(text: &str) -> bool {
    text.lines().next().unwrap_or_default().chars().all(|it| it == ' ' || it == '\t')
}

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
