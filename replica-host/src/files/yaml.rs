//! YAML text as a tree whose values are text, as they were written, with the lines they are on.
//!
//! What a value means depends on its key, so nothing is guessed here: `true`, `7050` and `1 MB` are text. Only null is
//! recognised. Size, depth and the number of values are bounded; an alias counts as a copy of its anchor's value.

use std::collections::BTreeMap;

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError};

/// A YAML value with the number of its line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The line on which the value begins, counted from 1.
    pub line: usize,
    /// The scalar, sequence or mapping itself.
    pub content: Content,
}

/// A YAML value: null, a scalar, a sequence or a mapping.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// No value, `~` or `null`.
    Nothing,
    /// A scalar other than null, as text.
    Text(String),
    /// A sequence.
    List(Vec<Node>),
    /// A mapping, in the order of the file.
    Section(Vec<Entry>),
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key as it was written.
    pub key: String,
    /// The line of the key, from 1.
    pub line: usize,
    /// The value under the key.
    pub value: Node,
}

/// The error for a text that is not valid YAML, or that exceeds a bound.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct NotYaml {
    /// The line of the mistake, counted from 1.
    pub line: usize,
    /// What is wrong in that line.
    pub why: String,
}

/// Reads the first document of a text.
///
/// # Errors
/// The text is not YAML, has a key twice, or exceeds a bound.
pub fn read(text: &str) -> Result<Node, NotYaml> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(NotYaml { line: 1, why: format!("is larger than {TEXT_BYTES_MAX} bytes") });
    }
    check_marks(text)?;
    let text: String = text.split_inclusive('\n').map(with_spaces_after_colons).collect();
    parse(&text).or_else(|error| with_brackets_indented(&text).and_then(|text| parse(&text).ok()).ok_or(error))
}

/// Refuses a text with too many punctuation marks after its first `[` or `{`. The YAML parser buffers everything
/// between brackets before it yields any of it, and needs some hundred bytes for each mark.
fn check_marks(text: &str) -> Result<(), NotYaml> {
    let bracket = text.find(['[', '{']).unwrap_or(text.len());
    match text[bracket..].match_indices(|it| MARKS.contains(it)).nth(MARKS_MAX) {
        None => Ok(()),
        Some((at, _)) => Err(NotYaml {
            line: text[..=bracket + at].lines().count(),
            why: format!("has more than {MARKS_MAX} punctuation marks after its first bracket: shorten its lists"),
        }),
    }
}

fn parse(text: &str) -> Result<Node, NotYaml> {
    let mut parser = Parser::new_from_str(text);
    let mut builder = Builder::default();
    while let Some(event) = parser.next_event() {
        let (event, span) = event.map_err(|error| explain(&error, text))?;
        if let Some(root) = builder.take(event, span.start.line())? {
            return Ok(root);
        }
    }
    Ok(Node { line: 1, content: Content::Nothing })
}

/// Replaces a tab after a key's colon by a space: YAML and Fabric allow the tab, but our parser does not. Text from the
/// first quote on is left alone.
fn with_spaces_after_colons(line: &str) -> String {
    let (plain, rest) = line.split_at(line.find(['"', '\'']).unwrap_or(line.len()));
    plain.replace(":\t", ": ") + rest
}

/// Indents the lines between brackets, for a second attempt at parsing. Fabric ignores their indentation, so people put
/// a closing bracket right below its key, while YAML wants it deeper. `None` if that cannot be the mistake, or the text
/// would grow too much.
fn with_brackets_indented(text: &str) -> Option<String> {
    let (mut indented, mut depth, mut margin) = (String::new(), 0_usize, 0);
    for line in text.split_inclusive('\n') {
        match depth {
            0 => margin = line.len(),
            _ if indented.len() > 2 * TEXT_BYTES_MAX => return None,
            _ => indented.push_str(&" ".repeat(margin)),
        }
        indented.push_str(line);
        let unquoted = line.split(['"', '\'']).step_by(2).flat_map(str::chars);
        for character in unquoted.take_while(|character| *character != '#') {
            match character {
                '[' | '{' => depth += 1,
                ']' | '}' => depth = depth.checked_sub(1)?,
                _ => {}
            }
        }
    }
    (depth == 0 && indented.len() > text.len()).then_some(indented)
}

/// Turns the parser's error into ours. If a nearby line has a mistake that is hard to see in an editor, such as a tab,
/// names that instead, because the parser often stops a line after it.
fn explain(error: &ScanError, text: &str) -> NotYaml {
    let line = error.marker().line();
    let mut near = (1..).zip(text.lines()).skip(line.saturating_sub(2)).take(3);
    let cause = near.find_map(|(line, text)| Some(NotYaml { line, why: hidden_mistake(text)?.to_owned() }));
    cause.unwrap_or_else(|| NotYaml { line, why: error.info().to_owned() })
}

fn lacks_space(line: &str) -> bool {
    let is_key = |key: &str| key.bytes().all(|byte| byte.is_ascii_alphabetic());
    line.split_once(':').is_some_and(|(key, value)| is_key(key) && value.starts_with(|it: char| !it.is_whitespace()))
}

fn hidden_mistake(line: &str) -> Option<&'static str> {
    let content = line.trim_start();
    match line.trim_start_matches(' ').chars().next()? {
        _ if content.is_empty() || content.starts_with('#') => None,
        '\t' => Some("is indented with a tab; YAML needs spaces"),
        first if first.is_whitespace() || content.contains(":\u{a0}") => Some(ODD_SPACE),
        _ if lacks_space(content) => Some("needs a space after the colon of its key"),
        _ => None,
    }
}

/// A sequence or mapping whose end the parser has not reached yet.
#[derive(Debug)]
enum Open {
    List { line: usize, anchor: usize, items: Vec<Node> },
    Section { line: usize, anchor: usize, entries: Vec<Entry>, key: Option<(String, usize)> },
}

#[derive(Debug, Default)]
struct Builder {
    open: Vec<Open>,
    anchors: BTreeMap<usize, Node>,
    values: usize,
}

impl Builder {
    /// Adds the parser's next event to the tree. Returns the whole tree once its last event has come.
    fn take(&mut self, event: Event<'_>, line: usize) -> Result<Option<Node>, NotYaml> {
        match event {
            Event::Scalar(text, style, anchor, _) => {
                let is_nothing = style == ScalarStyle::Plain && NOTHING.contains(&&*text);
                let content = if is_nothing { Content::Nothing } else { Content::Text(text.into_owned()) };
                self.put(Node { line, content }, anchor)
            }
            Event::Alias(anchor) => {
                let Some(node) = self.anchors.get(&anchor) else {
                    return Err(NotYaml { line, why: "an alias of a value that has not ended yet".to_owned() });
                };
                let node = Node { line, content: node.content.clone() };
                self.values += text_bytes(&node) / COPIED_BYTES_PER_VALUE;
                self.put(node, 0)
            }
            Event::SequenceStart(anchor, _) => self.enter(Open::List { line, anchor, items: Vec::new() }, line),
            Event::MappingStart(anchor, _) => {
                self.enter(Open::Section { line, anchor, entries: Vec::new(), key: None }, line)
            }
            Event::SequenceEnd | Event::MappingEnd => match self.open.pop() {
                Some(Open::List { line, anchor, items }) => {
                    self.put(Node { line, content: Content::List(items) }, anchor)
                }
                Some(Open::Section { line, anchor, entries, .. }) => {
                    self.put(Node { line, content: Content::Section(merged(entries)) }, anchor)
                }
                None => Ok(None),
            },
            _ => Ok(None),
        }
    }

    fn enter(&mut self, open: Open, line: usize) -> Result<Option<Node>, NotYaml> {
        if self.open.len() == DEPTH_MAX {
            return Err(NotYaml { line, why: format!("is nested deeper than {DEPTH_MAX} levels") });
        }
        self.open.push(open);
        Ok(None)
    }

    /// Adds a finished value to the enclosing sequence or mapping. Returns the value if it is the root.
    fn put(&mut self, node: Node, anchor: usize) -> Result<Option<Node>, NotYaml> {
        self.values += size(&node) + if anchor == 0 { 0 } else { text_bytes(&node) / COPIED_BYTES_PER_VALUE };
        if self.values > VALUES_MAX {
            return Err(NotYaml { line: node.line, why: format!("has more than {VALUES_MAX} values") });
        }
        if anchor != 0 {
            self.anchors.insert(anchor, node.clone());
        }
        match self.open.last_mut() {
            None => return Ok(Some(node)),
            Some(Open::List { items, .. }) => items.push(node),
            Some(Open::Section { entries, key, .. }) => match key.take() {
                Some((key, line)) => add(entries, Entry { key, line, value: node })?,
                None => *key = Some(key_of(node)?),
            },
        }
        Ok(None)
    }
}

fn key_of(node: Node) -> Result<(String, usize), NotYaml> {
    match node.content {
        // Refuse a key with a no-break space. If that space was meant as indentation, the key would be an unknown one
        // in the wrong mapping, and its setting would be lost.
        Content::Text(text) if text.contains(|it: char| it.is_whitespace() && !it.is_ascii()) => {
            Err(NotYaml { line: node.line, why: ODD_SPACE.to_owned() })
        }
        Content::Text(text) => Ok((text, node.line)),
        _ => Err(NotYaml { line: node.line, why: "a key must be a word".to_owned() }),
    }
}

/// Adds an entry to a mapping. Fails if the mapping has the key already, ignoring case.
fn add(entries: &mut Vec<Entry>, entry: Entry) -> Result<(), NotYaml> {
    match entries.iter().find(|other| other.key.eq_ignore_ascii_case(&entry.key)) {
        Some(other) => {
            let why = format!("`{}` stands in line {} already", entry.key, other.line);
            Err(NotYaml { line: entry.line, why })
        }
        None => {
            entries.push(entry);
            Ok(())
        }
    }
}

/// Resolves YAML's merge key `<<`: adds the entries of the merged mappings whose keys this mapping lacks.
fn merged(entries: Vec<Entry>) -> Vec<Entry> {
    let (merges, mut entries): (Vec<Entry>, Vec<Entry>) = entries.into_iter().partition(|entry| entry.key == MERGE);
    for merge in merges {
        let sources = match merge.value.content {
            Content::List(items) => items,
            _ => vec![merge.value],
        };
        for source in sources {
            if let Content::Section(more) = source.content {
                for entry in more {
                    // Ignore the error for a duplicate key: an entry that the mapping has already wins over a merged
                    // one.
                    let _ = add(&mut entries, entry);
                }
            }
        }
    }
    entries
}

/// The number of values in a tree. The caller counts nested values again for each enclosing sequence or mapping, so it
/// reaches `VALUES_MAX` a little early.
fn size(node: &Node) -> usize {
    match &node.content {
        Content::Nothing | Content::Text(_) => 1,
        Content::List(items) => items.iter().map(size).sum::<usize>() + 1,
        Content::Section(entries) => entries.iter().map(|entry| size(&entry.value)).sum::<usize>() + 1,
    }
}

fn text_bytes(node: &Node) -> usize {
    match &node.content {
        Content::Nothing => 0,
        Content::Text(text) => text.len(),
        Content::List(items) => items.iter().map(text_bytes).sum(),
        Content::Section(entries) => entries.iter().map(|entry| entry.key.len() + text_bytes(&entry.value)).sum(),
    }
}

const NOTHING: [&str; 5] = ["", "~", "null", "Null", "NULL"];
const ODD_SPACE: &str = "has a no-break space, as text from a web page often does; YAML needs plain spaces";
const MERGE: &str = "<<";
const TEXT_BYTES_MAX: usize = 1 << 20;
const DEPTH_MAX: usize = 32;
const VALUES_MAX: usize = 100_000;
/// Each this many bytes of text in an anchor or alias count as one more value towards `VALUES_MAX`. Anchors and aliases
/// are copied, and could otherwise fill the memory.
const COPIED_BYTES_PER_VALUE: usize = 64;
const MARKS: &str = ",[]{}?:!&*\"'|>-#";
const MARKS_MAX: usize = 16_384;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// A tree in short: what is on which line.
    fn short(node: &Node) -> String {
        match &node.content {
            Content::Nothing => "-".to_owned(),
            Content::Text(text) => text.clone(),
            Content::List(items) => format!("[{}]", items.iter().map(short).collect::<Vec<_>>().join(" ")),
            Content::Section(entries) => {
                let entry = |entry: &Entry| format!("{}@{}={}", entry.key, entry.line, short(&entry.value));
                format!("{{{}}}", entries.iter().map(entry).collect::<Vec<_>>().join(" "))
            }
        }
    }

    #[test]
    fn values_stay_text_and_know_their_lines() {
        let text = "---\n# a comment\na: true\nb:\n  c: 1 MB\n  d:\n  e: [x, 'y z']\n  f:\n    - 1\n    - ~\ng: ''\n";
        assert_eq!(short(&read(text).unwrap()), "{a@3=true b@4={c@5=1 MB d@6=- e@7=[x y z] f@8=[1 -]} g@11=}");
        for nothing in ["", "---\n", "# only a comment\n", "~"] {
            assert_eq!(read(nothing).unwrap().content, Content::Nothing, "{nothing:?}");
        }
    }

    #[test]
    fn aliases_and_merges_are_what_they_stand_for() {
        let text = "a: &x\n  k: 1\n  l: 2\nb: *x\nc:\n  <<: *x\n  l: 3\n";
        assert_eq!(short(&read(text).unwrap()), "{a@1={k@2=1 l@3=2} b@4={k@2=1 l@3=2} c@5={l@7=3 k@2=1}}");
    }

    /// Release 0.3.0 has read these, so an operator may first meet the message after an upgrade.
    #[test]
    fn what_yaml_forbids_is_refused_with_its_line_and_cause() {
        for (text, refusal) in [
            ("a: 1\n# the node\u{92}s port\n", "line 2: found unprintable character"),
            ("a:\n  - 'b\n  c'\n", "line 2: invalid indentation in quoted scalar"),
            ("a: [>b]\n", "line 1: unexpected character: `>'"),
        ] {
            assert_eq!(read(text).unwrap_err().to_string(), refusal);
        }
    }

    #[test]
    fn a_tab_may_follow_a_key() {
        assert_eq!(short(&read("a:\tb\nc:\t'd:\te'\n").unwrap()), "{a@1=b c@2=d:\te}");
    }

    #[test]
    fn indentation_does_not_matter_between_brackets() {
        let text = "a:\n  b: [ # ]\n  x,\n    'y]'\n]\n  c: 1\n";
        assert_eq!(short(&read(text).unwrap()), "{a@1={b@2=[x y]] c@6=1}}");
    }

    #[test]
    fn only_the_first_document_is_read() {
        assert_eq!(short(&read("a: 1\n---\nb: 2\n").unwrap()), "{a@1=1}");
    }

    #[test]
    fn what_is_not_yaml_is_refused_with_its_line() {
        for (text, line, why) in [
            ("a: 1\nA: 2\n", 2, "`A` stands in line 1 already"),
            ("a: 1\n? [x]\n: 2\n", 2, "a key must be a word"),
            ("a: &x\n  b: *x\n", 2, "an alias of a value that has not ended"),
            ("a: [1\nb: 2\n", 2, ""),
            ("a: *x\n", 1, ""),
            ("a:\n  b: 1\n\tc: 2\n", 3, "indented with a tab"),
            ("a:\n\u{a0}\u{a0}b: 1\n", 2, "no-break space"),
            ("a:\n  b:\u{a0}1\n  c: 2\n", 2, "no-break space"),
            ("a:\n  b: 1\n  c:2\n  d: 3\n", 3, "a space after the colon"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.why.contains(why), "{text:?}: {error:?}");
            assert_eq!(error.line, line, "{text:?}: {error:?}");
        }
    }

    #[test]
    fn size_depth_and_multiplication_are_bounded() {
        assert!(read(&" ".repeat(TEXT_BYTES_MAX + 1)).is_err());
        assert!(read(&"[".repeat(DEPTH_MAX + 1)).unwrap_err().why.contains("nested deeper"));
        assert!(read(&"[".repeat(100_000)).is_err());
        let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
        for level in 1..9 {
            let below = vec![format!("*a{}", level - 1); 10].join(", ");
            bomb.push_str(&format!("a{level}: &a{level} [{below}]\n"));
        }
        assert!(read(&bomb).unwrap_err().why.contains("more than"));
        let long = format!("a: &a {}\nb: [{}]\n", "x".repeat(100_000), "*a, ".repeat(1000));
        assert!(read(&long).unwrap_err().why.contains("more than"));
    }
}
