//! Collects [`Settings`] from their sources, with notices about unknown or ignored keys.

use std::collections::BTreeMap;
use std::path::Path;

use replica_host::files::value;
use replica_host::files::yaml::{Content, Entry, Node};

use super::environment::Environment;
use super::error::{ConfigError, SettingSource};
use super::keys::{self, Place, Reason};
use super::notice::Notice;
use super::settings::{Setting, Settings, Written};

/// The settings collected so far, with the unknown and ignored keys that were met.
#[derive(Debug)]
pub(super) struct Collection {
    settings: Settings,
    unknown: Vec<Notice>,
    unknown_variables: Vec<String>,
    ignored: BTreeMap<Reason, Vec<String>>,
}

impl Collection {
    /// Starts an empty collection for the settings file at `path`, which need not exist.
    pub(super) fn new(path: &Path) -> Self {
        let settings = Settings { path: path.to_owned(), values: BTreeMap::new() };
        Self { settings, unknown: Vec::new(), unknown_variables: Vec::new(), ignored: BTreeMap::new() }
    }

    /// Adds all settings of the parsed file.
    ///
    /// # Errors
    /// A value where a section belongs, or a section where a value belongs.
    pub(super) fn add_file(&mut self, root: Node) -> Result<(), ConfigError> {
        match root.content {
            Content::Nothing => Ok(()),
            Content::Section(entries) => self.add_section("", entries),
            Content::Text(_) | Content::List(_) => Err(self.form(root.line, "the file is not a list of sections")),
        }
    }

    /// Collects the settings in one entry of `BFT.Listeners`. An unknown key is an error here, because a listener whose
    /// TLS or file mode is lost to a misspelling would be open to more clients than its operator thinks.
    pub(super) fn of_listener(path: &Path, entry: Node) -> Result<Settings, ConfigError> {
        let mut collection = Self::new(path);
        collection.add_listener_section(keys::LISTENERS, entry)?;
        Ok(collection.settings)
    }

    fn add_listener_section(&mut self, section: &str, node: Node) -> Result<(), ConfigError> {
        let Content::Section(entries) = node.content else {
            return Err(self.form(node.line, &format!("{section} needs a section of keys here")));
        };
        for entry in entries {
            let path = keys::join(section, &entry.key);
            match keys::LISTENER_KEYS.into_iter().find(|key| key.eq_ignore_ascii_case(&path)) {
                Some(key) => self.add_value(key, entry.line, entry.value)?,
                None if entry.key.eq_ignore_ascii_case("TLS") => self.add_listener_section(&path, entry.value)?,
                None => {
                    let known = keys::LISTENER_KEYS.map(|key| &key[keys::LISTENERS.len() + 1..]).join(", ");
                    return Err(self.form(entry.line, &format!("unknown key `{path}`: a listener has {known}")));
                }
            }
        }
        Ok(())
    }

    fn add_section(&mut self, section: &str, entries: Vec<Entry>) -> Result<(), ConfigError> {
        for entry in entries {
            match keys::within(section, &entry.key) {
                None => self.note_unknown(section, &entry),
                Some(Place::Ignored(reason)) => {
                    if has_a_value(&entry.value) {
                        self.ignored.entry(reason).or_default().push(keys::join(section, &entry.key));
                    }
                }
                Some(Place::Key(key)) => self.add_value(key, entry.line, entry.value)?,
                Some(Place::Section(section)) => match entry.value.content {
                    Content::Nothing => {}
                    Content::Section(entries) => self.add_section(section, entries)?,
                    Content::Text(_) | Content::List(_) => {
                        let why = format!("{section} is a section of keys, not a value");
                        return Err(self.form(entry.line, &why));
                    }
                },
            }
        }
        Ok(())
    }

    fn add_value(&mut self, key: &'static str, line: usize, value: Node) -> Result<(), ConfigError> {
        let written = match value.content {
            Content::Nothing => return Ok(()),
            Content::Text(text) if text.is_empty() => return Ok(()),
            Content::Text(text) => Written::Text(text),
            Content::List(items) if keys::LISTS_OF_SECTIONS.contains(&key) => Written::Sections(items),
            Content::List(items) => {
                let mut texts = Vec::new();
                for item in items {
                    match item.content {
                        Content::Text(text) => texts.push(text),
                        Content::Nothing => {}
                        _ => return Err(self.form(item.line, &format!("{key} is a list of values only"))),
                    }
                }
                Written::List(texts)
            }
            Content::Section(_) => return Err(self.form(line, &format!("{key} is a value, not a section of keys"))),
        };
        let origin = SettingSource::Line(self.settings.path.clone(), line);
        self.settings.values.insert(key, Setting { written, origin });
        Ok(())
    }

    /// Adds the environment's variables, which override the file.
    pub(super) fn add_environment(&mut self, environment: &Environment) {
        for (name, text) in environment.beginning_with(keys::PREFIX) {
            match keys::overridden_by(name) {
                // Treat a variable that holds only quotes or white space, such as a carriage return, as unset.
                // Otherwise it would replace the file's value by the default.
                Some(Place::Key(key)) if value::unquoted(text).is_empty() && !keys::LITERAL_KEYS.contains(&key) => {}
                Some(Place::Key(key)) => {
                    let origin = SettingSource::Variable(name.to_owned());
                    self.settings.values.insert(key, Setting { written: Written::Text(text.to_owned()), origin });
                }
                Some(Place::Ignored(reason)) => self.ignored.entry(reason).or_default().push(name.to_owned()),
                Some(Place::Section(_)) | None => self.unknown_variables.push(with_hint(name)),
            }
        }
    }

    /// Returns the settings, and the notices about unknown and ignored keys.
    pub(super) fn finish(self) -> (Settings, Vec<Notice>) {
        let mut notices = self.unknown;
        if !self.unknown_variables.is_empty() {
            let names = self.unknown_variables.join(", ");
            notices.push(Notice::warning(format!("these environment variables mean nothing to this node: {names}")));
        }
        for (reason, names) in self.ignored {
            notices.push(Notice::information(format!("{}: {}", names.join(", "), reason.text())));
        }
        (self.settings, notices)
    }

    fn note_unknown(&mut self, section: &str, entry: &Entry) {
        let names = keys::names_in(section);
        let lower = entry.key.to_ascii_lowercase();
        // Suggest a known name only if at most half of its letters differ.
        let distances = names.iter().map(|name| (strsim::levenshtein(&lower, &name.to_ascii_lowercase()), name));
        let nearest = distances.filter(|(edits, name)| edits * 2 <= name.len()).min().map(|(_, name)| name);
        // Fabric's sample file describes the key `Security` as the security level, so suggest it for `SecurityLevel`.
        // Fabric ignores that misspelling too.
        let nearest = nearest.or_else(|| names.iter().find(|name| lower == name.to_ascii_lowercase() + "level"));
        // Keep PINs out of the log. If a colon or the space after it is missing, or braces surround the value, YAML
        // reads a PIN or a part of it as a key.
        let shown = match entry.value.content {
            Content::Nothing if section.starts_with("General.BCCSP") => "...",
            _ => entry.key.split_inclusive([':', '=', ' ']).next().unwrap_or_default(),
        };
        let text = format!(
            "{}:{}: unknown key `{}`, which is ignored{}",
            self.settings.path.display(),
            entry.line,
            keys::join(section, shown),
            nearest.map(|name| format!("; did you mean `{name}`?")).unwrap_or_default()
        );
        self.unknown.push(Notice::warning(text));
    }

    fn form(&self, line: usize, why: &str) -> ConfigError {
        ConfigError::Form { path: self.settings.path.clone(), line, why: why.to_owned() }
    }
}

fn has_a_value(node: &Node) -> bool {
    match &node.content {
        Content::Nothing => false,
        Content::Text(text) => !text.is_empty(),
        Content::List(items) => !items.is_empty(),
        Content::Section(entries) => entries.iter().any(|entry| has_a_value(&entry.value)),
    }
}

/// The name of an unknown variable, with a suggestion if a known one differs in only a letter or two.
fn with_hint(name: &str) -> String {
    let meant = keys::variables().find(|known| strsim::levenshtein(name, known) <= EDITS_MAX);
    meant.map_or_else(|| name.to_owned(), |meant| format!("{name} (did you mean {meant}?)"))
}

const EDITS_MAX: usize = 2;
