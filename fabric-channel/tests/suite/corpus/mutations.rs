//! Reads the corpora of structured mutations: one JSON object a line, bytes in hex.
//!
//! The packed files hold the very lines that are published. Files of the first corpora can have the same names in a
//! folder (`identities-2.jsonl` may be a second part of `identities`), so a line is told by what it has.

use std::io::Read as _;
use std::path::Path;

use serde_json::Value;

use super::folder;
use super::tally::{Outcome, Tally};

/// Checks a corpus line by line, with the published ones if there are any, and otherwise with the packed copy.
pub fn run(name: &str, check: impl Fn(&[Value], &mut Tally)) {
    let (origin, lines) = lines(name, &format!("{name}-2"));
    let mut tally = Tally::new(&format!("{name}-2"), &origin);
    let mut cases = Vec::new();
    for (place, line) in lines {
        match serde_json::from_str(&line) {
            Ok(case) => cases.push(case),
            Err(why) => tally.unreadable(&format!("{place}: {why}")),
        }
    }
    check(&cases, &mut tally);
    tally.finish();
}

/// The origin of a corpus, and its lines. Falls back on the packed copy if the folder holds only other corpora.
pub fn lines(published_as: &str, packed_as: &str) -> (String, Vec<(String, String)>) {
    let published = folder::folder().map(|folder| {
        let lines = folder::lines(&folder, published_as).into_iter().filter(|(_, line)| is_mutation(line));
        (folder.display().to_string(), lines.collect::<Vec<_>>())
    });
    let published = published.filter(|(_, lines)| !lines.is_empty());
    published.unwrap_or_else(|| ("the packed copy".to_owned(), packed(packed_as)))
}

/// Is this a line of the second corpora? Those name the family of their mutation, and configurations have a channel.
pub fn is_mutation(line: &str) -> bool {
    line.contains("\"family\"") || line.contains("\"channel\"") && !line.contains("\"channel_id\"")
}

/// The lines of a packed file.
pub fn packed(name: &str) -> Vec<(String, String)> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/data/corpus/{name}.jsonl.zst"));
    let compressed = std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let mut text = String::new();
    ruzstd::decoding::StreamingDecoder::new(&compressed[..]).unwrap().read_to_string(&mut text).unwrap();
    (1..).zip(text.lines()).map(|(number, line)| (format!("{name}:{number}"), line.to_owned())).collect()
}

pub fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap_or_default()
}

pub fn bytes(value: &Value, field: &str) -> Vec<u8> {
    hex::decode(text(value, field)).unwrap_or_else(|error| panic!("{field}: {error}"))
}

pub fn elements<'a>(value: &'a Value, field: &str) -> impl Iterator<Item = &'a Value> {
    value[field].as_array().into_iter().flatten()
}

/// The outcome of a case on which we differ from Fabric. Only a refusal can be deliberate, and it is recognised by
/// words in our error or in the kind of the case.
pub fn explain(difference: String, kind: &str) -> Result<Outcome, String> {
    let known = STRICTER.iter().find(|(sign, _)| difference.contains(sign) || kind.contains(sign));
    known.filter(|_| difference.contains(REFUSED)).map(|(_, why)| Outcome::Stricter(why)).ok_or(difference)
}

/// Marks a difference in which Fabric takes more than we do.
pub const REFUSED: &str = "refused here alone";

/// Deliberate refusals: the words that identify each, and its reason. The crate's documentation has the details.
const STRICTER: [(&str, &str); 10] = [
    ("nested deeper", "nesting is bounded"),
    ("recursion limit", "nesting is bounded"),
    ("R-depth", "nesting is bounded"),
    ("duration \"-", "no setting takes a negative duration"),
    ("new definitions of Idemix MSPs", "whether peers can set up an Idemix MSP is not known here"),
    ("public key algorithm 0.", KEY_KIND),
    ("public key algorithm 1.", KEY_KIND),
    ("public key algorithm 2.", KEY_KIND),
    ("cannot be checked", UNVERIFIABLE),
    ("R-rsa-1024", UNVERIFIABLE),
];
const KEY_KIND: &str = "a certificate needs a key of a kind that is known";
const UNVERIFIABLE: &str = "the library does not verify with every RSA and Ed25519 key";
