//! Generates docs/reference/settings.md from `configs/orderer.yaml`, and checks it against the table of keys.
//!
//! In `configs/orderer.yaml`, a comment explains the keys that follow it in its section. Their values are the defaults,
//! which another test checks, unless the comment ends with `Default:` and others.

use std::collections::{BTreeMap, BTreeSet};

use skips::reference::{check, module_section, quoted, table};

use crate::config::keys;
use crate::config::keys::{KEY_STORE, KEY_STORE_PATH, Place, Reason};
use crate::operations::logging::names::{LOGGERS, logger_of};

#[test]
fn the_reference_of_settings_is_current() {
    let (mut read, ignored) = keys_of_orderer_yaml();
    let mut body = INTRODUCTION.to_owned();
    for Section { name, remark, settings } in sample() {
        for key in settings.iter().flat_map(|setting| &setting.keys) {
            assert!(read.remove(key), "the sample has {key}, which is not read");
        }
        let rows = table(COLUMNS, settings.iter().map(Setting::row));
        body += &format!("## {name}\n\n{remark}{}{rows}", if remark.is_empty() { "" } else { "\n\n" });
    }
    assert!(read.is_empty(), "the reference of settings lacks {read:?}");
    body += &module_section(include_str!("../settings.rs"), "Forms of values");
    body += &logging();
    body += &traces();
    body += "## Ignored keys\n\nThese keys of Fabric, and everything below them, are accepted without effect. \
             The start logs those that are set.\n\n";
    body += &table(["keys", "they are"], ignored.into_iter().map(|(why, keys)| [quoted(keys), why.text().to_owned()]));
    check("settings", "Settings", "the sample file and the table of keys", "--lib reference", &body);
}

/// The keys that are read, and those that are ignored.
fn keys_of_orderer_yaml() -> (BTreeSet<String>, BTreeMap<Reason, BTreeSet<String>>) {
    let (mut read, mut ignored, mut sections) = (BTreeSet::new(), BTreeMap::<_, BTreeSet<_>>::new(), vec![""]);
    while let Some(section) = sections.pop() {
        for name in keys::names_in(section) {
            match keys::within(section, name).unwrap() {
                Place::Key(key) => assert!(read.insert(key.to_owned())),
                Place::Ignored(why) => assert!(ignored.entry(why).or_default().insert(keys::join(section, name))),
                Place::Section(inner) => sections.push(inner),
            }
        }
    }
    (read, ignored)
}

/// A section at the top of the sample.
struct Section {
    name: &'static str,
    remark: String,
    settings: Vec<Setting>,
}

/// Keys that share a comment.
struct Setting {
    keys: Vec<String>,
    values: Vec<&'static str>,
    comment: String,
}

fn sample() -> Vec<Section> {
    let lines: Vec<_> = include_str!("../../../../configs/orderer.yaml").lines().collect();
    let (mut sections, mut path) = (Vec::<Section>::new(), Vec::new());
    for (at, line) in lines.iter().enumerate().filter(|(_, line)| !line.trim().starts_with('#')) {
        let Some((name, value)) = line.trim().split_once(':') else { continue };
        let depth = (line.len() - line.trim_start().len()) / 2;
        let follows_a_sibling = path.len() == depth + 1;
        path.truncate(depth);
        path.push(name);
        let (key, comment) = (path.join("."), comment_above(&lines[..at]));
        if depth == 0 {
            sections.push(Section { name, remark: comment, settings: Vec::new() });
        } else if keys::names_in(&key).is_empty() {
            let settings = &mut sections.last_mut().unwrap().settings;
            assert!(follows_a_sibling || !comment.is_empty(), "no comment explains {key}");
            if !comment.is_empty() {
                settings.push(Setting { keys: Vec::new(), values: Vec::new(), comment });
            }
            let setting = settings.last_mut().unwrap();
            let alias = ALIASES.iter().find(|(of, _)| *of == key).map(|(_, alias)| (*alias).to_owned());
            setting.keys.extend([key].into_iter().chain(alias));
            setting.values.push(value.trim());
        }
    }
    sections
}

/// The comment that ends these lines, in one line, with its citations of pages as links.
fn comment_above(lines: &[&str]) -> String {
    let is_comment = |line: &&str| *line == "#" || line.starts_with("# ");
    let comment: Vec<_> = lines.iter().rev().map(|line| line.trim()).take_while(is_comment).collect();
    let word = |word: &str| match word.strip_prefix("(docs/").and_then(|rest| rest.split_once(')')) {
        Some((page, rest)) => format!("([more](docs/{page})){rest}"),
        None => word.to_owned(),
    };
    comment.into_iter().rev().flat_map(|line| line[1..].split_whitespace()).map(word).collect::<Vec<_>>().join(" ")
}

impl Setting {
    fn row(&self) -> [String; 4] {
        let shown = |value: &&str| if value.is_empty() { "none".to_owned() } else { quoted([value]) };
        let mut values: Vec<_> = self.values.iter().map(shown).collect();
        if values.iter().all(|value| *value == values[0]) {
            values.truncate(1);
        }
        let values = values.join(", ");
        let (meaning, default) = self.comment.split_once(" Default: ").unwrap_or((&self.comment, &values));
        let variables = self
            .keys
            .iter()
            .filter(|key| !keys::LISTS_OF_SECTIONS.contains(&key.as_str()))
            .map(|key| keys::variable_of(key));
        let default = default.trim_end_matches('.').to_owned();
        [quoted(&self.keys), default, meaning.to_owned(), quoted(variables)]
    }
}

/// The names in the first column of a section's table.
fn first_column(section: &str) -> BTreeSet<&str> {
    let cells = section.lines().filter_map(|line| line.strip_prefix("| ")?.split('|').next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

fn logging() -> String {
    let section = module_section(include_str!("../../operations/logging/names.rs"), "Logging");
    // This logger has no entry of its own in the table of loggers.
    let refusals = logger_of("frontend_shim::api::refusals");
    for logger in first_column(&section) {
        assert!(logger == refusals || LOGGERS.iter().any(|(_, it)| *it == logger), "there is no logger {logger}");
    }
    section
}

fn traces() -> String {
    let source = include_str!("../../../../frontend-shim/src/traces/settings.rs");
    let section = module_section(source, "Traces");
    let mut read = BTreeSet::new();
    for (call, prefix) in [(".variable(\"", ""), (".of_exporter(\"", "OTEL_EXPORTER_OTLP_")] {
        read.extend(source.split(call).skip(1).map(|rest| format!("{prefix}{}", rest.split('"').next().unwrap())));
    }
    assert_eq!(first_column(&section), read.iter().map(String::as_str).collect::<BTreeSet<_>>());
    section
}

const COLUMNS: [&str; 4] = ["key", "default", "meaning", "variable"];

/// Keys in the sample, each with another name that is not there.
const ALIASES: [(&str, &str); 2] = [("General.BootstrapMethod", "General.GenesisMethod"), (KEY_STORE, KEY_STORE_PATH)];

const INTRODUCTION: &str = "\
`orderer` and `frontend-shim` read [orderer.yaml](configs/orderer.yaml) and the variables. \
[Configuration](docs/configuration.md) says how the file is found, and `orderer config` prints the result. Nodes may \
differ in every setting unless its meaning says otherwise.

";
