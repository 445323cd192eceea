//! Typed access, by key, to the collected settings.
//!
//! The section below becomes a part of docs/reference/settings.md.
//!
//! # Forms of values
//!
//! The keys of `orderer.yaml` ignore case. The file and the variables take these forms:
//!
//! | value | forms |
//! |---|---|
//! | number | `7050`, `7_050`, `7050.0`, `1.048576e+08`, `0x1b8a` |
//! | size | a number, `10 KB`, `1.5 MB`, `100Mi`. All units are powers of 1,024 |
//! | duration | `500ms`, `5 s`, `1h2m`, or a number of nanoseconds from 1 ms up |
//! | boolean | `true`, `yes`, `on`, `y` and their opposites, in any case |
//! | list | `[a, b]`, `["a", "b"]`, `a, b` or one value |
//! | name, path, PIN | as written. Quotes or spaces around a variable's value are part of it; around the other kinds they are dropped |
//!
//! A relative path starts at the folder of the file. Fabric starts those of `Admin.TLS`, `Operations.TLS`,
//! `General.Cluster.Server*`, `Consensus.WALDir` and the keystore at the working directory. The programs look there if
//! nothing is beside the file, and warn if both exist.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use replica_host::files::value;
use replica_host::files::yaml::Node;

use super::error::{ConfigError, SettingSource};
use super::keys;
use super::listen_address::{ListenAddress, NotAnAddress};

/// A value and where it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Setting {
    pub written: Written,
    pub origin: SettingSource,
}

/// A value as it was written; never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Written {
    Text(String),
    List(Vec<String>),
    Sections(Vec<Node>),
}

/// All settings by key. Keys that are unset or empty are absent.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) path: PathBuf,
    pub(super) values: BTreeMap<&'static str, Setting>,
}

type Reading<T> = Result<T, ConfigError>;

impl Settings {
    fn setting(&self, key: &str) -> Option<&Setting> {
        // Catch a misspelt key in our own code. It panics at every start, so any test finds it.
        assert!(keys::is_read(key), "{key} is not in the table of keys");
        self.values.get(key)
    }

    pub(super) fn is_set(&self, key: &str) -> bool {
        self.setting(key).is_some()
    }

    /// Where a key was written; the file as a whole if it was not.
    pub(super) fn origin(&self, key: &str) -> SettingSource {
        self.setting(key).map_or_else(|| SettingSource::File(self.path.clone()), |setting| setting.origin.clone())
    }

    /// Builds an error about a key, which names the line or variable in which the key was written.
    pub(super) fn wrong(&self, key: &str, why: impl Into<String>) -> ConfigError {
        ConfigError::Value { origin: self.origin(key), key: key.to_owned(), why: why.into() }
    }

    pub(super) fn text(&self, key: &str) -> Reading<Option<&str>> {
        match self.setting(key).map(|setting| &setting.written) {
            None => Ok(None),
            Some(Written::Text(text)) => Ok(Some(text)),
            Some(Written::List(_) | Written::Sections(_)) => Err(self.wrong(key, "is a list, one value is expected")),
        }
    }

    /// The value without surrounding quotes and white space, for keys in which those cannot be meant.
    pub(super) fn word(&self, key: &str) -> Reading<Option<&str>> {
        Ok(self.text(key)?.map(value::unquoted).filter(|word| !word.is_empty()))
    }

    /// Parses a key's value, without surrounding quotes. The error of `parse` must say what was expected.
    pub(super) fn parsed<T, E: ToString>(&self, key: &str, parse: impl Fn(&str) -> Result<T, E>) -> Reading<Option<T>> {
        let explain = |text: &str, why: E| self.wrong(key, format!("= {text:?} {}", why.to_string()));
        self.word(key)?.map(|text| parse(text).map_err(|why| explain(text, why))).transpose()
    }

    /// Whether a boolean key is true. An unset key is false.
    pub(super) fn is_on(&self, key: &str) -> Reading<bool> {
        self.flag(key, false)
    }

    pub(super) fn flag(&self, key: &str, default: bool) -> Reading<bool> {
        Ok(self.written_flag(key)?.unwrap_or(default))
    }

    pub(super) fn written_flag(&self, key: &str) -> Reading<Option<bool>> {
        self.parsed(key, value::boolean)
    }

    /// Reads a duration. Zero means the default, as it does in Fabric.
    pub(super) fn duration(&self, key: &str, default: Duration) -> Reading<Duration> {
        Ok(self.written_duration(key)?.unwrap_or(default))
    }

    pub(super) fn written_duration(&self, key: &str) -> Reading<Option<Duration>> {
        Ok(self.parsed(key, value::duration)?.filter(|duration| !duration.is_zero()))
    }

    /// Reads a timeout. `None` if it is unset, zero or negative, which switches it off.
    pub(super) fn timeout(&self, key: &str) -> Reading<Option<Duration>> {
        let timeout = self.parsed(key, |text| match text.strip_prefix('-') {
            Some("1") => Ok(Duration::ZERO),
            Some(magnitude) => value::duration(magnitude).map(|_| Duration::ZERO),
            None => value::duration(text),
        })?;
        Ok(timeout.filter(|timeout| !timeout.is_zero()))
    }

    /// Reads a limit. `None` if it is unset, 0 or -1, which switches it off.
    pub(super) fn limit(&self, key: &str) -> Reading<Option<NonZeroU32>> {
        let limit = self.parsed(key, |text| match text {
            "-1" => Ok(0),
            _ => value::number::<u32>(text)
                .map_err(|_| "is not a limit: a number from 1 to 4294967295, or 0 or -1 for none"),
        })?;
        Ok(limit.and_then(NonZeroU32::new))
    }

    /// Reads a size in bytes, up to `max`. Zero means the default, as it does in Fabric.
    pub(super) fn bytes(&self, key: &str, default: usize, max: u32) -> Reading<usize> {
        let bytes = self.parsed(key, value::bytes)?.filter(|&bytes| bytes != 0);
        match bytes.map(u32::try_from) {
            None => Ok(default),
            Some(Ok(bytes)) if bytes <= max => Ok(bytes as usize),
            Some(_) => Err(self.wrong(key, format!("is more than {max} bytes"))),
        }
    }

    pub(super) fn number<N: TryFrom<u64>>(&self, key: &str) -> Reading<Option<N>> {
        // In Fabric's keys a leading zero means octal, as in Go. In our own section `BFT` it does not.
        let is_ours = key.starts_with("BFT.");
        self.parsed(key, |text| value::number(if is_ours { value::unpadded(text) } else { text }))
    }

    pub(super) fn port(&self, key: &str) -> Reading<Option<u16>> {
        self.parsed(key, |text| match value::number::<u16>(text) {
            Err(value::NOT_A_NUMBER) => Err("is not a port, a number from 0 to 65535"),
            other => other,
        })
    }

    /// Reads a value of the form `host:port`.
    pub(super) fn address(&self, key: &str) -> Reading<Option<ListenAddress>> {
        self.parsed(key, str::parse::<ListenAddress>)
    }

    /// Combines a host and a port that come from separate keys. An error names `host_key`.
    pub(super) fn host_and_port(&self, host_key: &str, host: &str, port: u16) -> Reading<ListenAddress> {
        let explain = |_: NotAnAddress| self.wrong(host_key, format!("= {host:?} is neither an IP address nor a name"));
        // Fabric appends the port to the host's text, so its settings files write IPv6 addresses in brackets.
        let bare = host.strip_prefix('[').and_then(|it| it.strip_suffix(']')).filter(|it| it.contains(':'));
        ListenAddress::new(bare.unwrap_or(host), port).map_err(explain)
    }

    /// The path that a key names. A relative path starts at the folder of the settings file.
    pub(super) fn file(&self, key: &str) -> Reading<Option<PathBuf>> {
        let text = self.text(key)?;
        if text.is_some_and(replica_host::files::is_pem_text) {
            return Err(self.wrong(key, "is the content of a file: save it in a file, and give the path of that file"));
        }
        Ok(text.map(|text| self.beside(text)))
    }

    /// The paths that a key lists. Relative paths start at the folder of the settings file.
    pub(super) fn files(&self, key: &str) -> Reading<Vec<PathBuf>> {
        Ok(self.items(key).iter().map(|item| self.beside(item)).collect())
    }

    /// Reads a list of consenter ids.
    pub(super) fn numbers(&self, key: &str) -> Reading<Vec<u32>> {
        let wrong = |item: &str| self.wrong(key, format!("= {item:?} is not the number of a consenter"));
        let items = self.items(key);
        let items =
            items.iter().flat_map(|item| value::unquoted(item).split([',', ' '])).filter(|item| !item.is_empty());
        items.map(|item| value::number(value::unpadded(item)).map_err(|_| wrong(item))).collect()
    }

    /// The entries of a list of sections; `None` if something else was written.
    pub(super) fn sections(&self, key: &str) -> Option<&[Node]> {
        match self.setting(key).map(|setting| &setting.written) {
            None => Some(&[]),
            Some(Written::Sections(sections)) => Some(sections),
            Some(Written::Text(_) | Written::List(_)) => None,
        }
    }

    pub(super) fn items(&self, key: &str) -> Vec<String> {
        match self.setting(key).map(|setting| &setting.written) {
            None | Some(Written::Sections(_)) => Vec::new(),
            Some(Written::Text(text)) => value::list(text),
            Some(Written::List(items)) => items.clone(),
        }
    }

    /// Resolves `path` against the folder of the settings file.
    pub(super) fn beside(&self, path: &str) -> PathBuf {
        // If `path` is absolute, `join` returns it unchanged.
        self.path.parent().map_or_else(|| PathBuf::from(path), |folder| folder.join(path))
    }

    /// Reads a key whose value must be one of `words`, ignoring case, and returns the value that is paired with that
    /// word.
    pub(super) fn choice<T: Copy>(&self, key: &str, words: &[(&str, T)]) -> Reading<Option<T>> {
        let expected = || words.iter().map(|(word, _)| *word).collect::<Vec<_>>().join(" or ");
        self.parsed(key, |text| {
            let found = words.iter().find(|(word, _)| word.eq_ignore_ascii_case(text));
            found.map(|&(_, meaning)| meaning).ok_or_else(|| format!("is not {}", expected()))
        })
    }
}
