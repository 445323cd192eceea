//! Generates docs/reference/settings.md from the sample files, and checks it against the keys of all three readers.
//!
//! In `configs/orderer.yaml`, a comment explains the keys that follow it in its section. Their values are the defaults,
//! which another test checks, unless the comment ends with `Default:` and others.

use std::collections::{BTreeMap, BTreeSet};

use skips::reference::{check, module_section, quoted, table};

use crate::config::orderer_yaml::keys::{self, KEY_IDS, KEY_STORE, KEY_STORE_PATH, Place, Reason};
use crate::config::toml_file::tests::{keys_of_a_frontend, keys_of_a_node};
use crate::operations::logging::names::{LOGGERS, logger_of};

#[test]
fn the_reference_of_settings_is_current() {
    let (mut read, ignored) = keys_of_orderer_yaml();
    // Each key is taken out when it gets its row.
    let mut toml = [keys_of_a_node(), keys_of_a_frontend()];
    let mut body = INTRODUCTION.to_owned();
    for Section { name, remark, settings } in sample() {
        for key in settings.iter().flat_map(|setting| &setting.keys) {
            assert!(read.remove(key), "the sample has {key}, which is not read");
        }
        let rows = table(COLUMNS, settings.iter().map(|setting| setting.row(&mut toml)));
        body += &format!("## {name}\n\n{remark}{}{rows}", if remark.is_empty() { "" } else { "\n\n" });
    }
    body += &only_in_toml(&mut toml);
    let unexplained: Vec<_> = read.iter().chain(toml.iter().flatten()).collect();
    assert!(unexplained.is_empty(), "the reference of settings lacks {unexplained:?}");
    body += &module_section(include_str!("../settings.rs"), "Forms of values");
    body += &logging();
    body += &traces();
    body += "## Ignored keys\n\n`orderer` accepts these keys of Fabric, and everything below them, without effect. \
             At the start it logs those that are set.\n\n";
    body += &table(["keys", "they are"], ignored.into_iter().map(|(why, keys)| [quoted(keys), why.text().to_owned()]));
    check("settings", "Settings", "the sample files and their readers", "--lib reference", &body);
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
    let lines: Vec<_> = include_str!("../../../../../configs/orderer.yaml").lines().collect();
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

/// The comment that ends these lines of YAML or TOML, in one line, with its citations of pages as links.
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
    fn row(&self, toml: &mut [BTreeSet<String>; 2]) -> [String; 6] {
        let shown = |value: &&str| if value.is_empty() { "none".to_owned() } else { quoted([value]) };
        let mut values: Vec<_> = self.values.iter().map(shown).collect();
        if values.iter().all(|value| *value == values[0]) {
            values.truncate(1);
        }
        let values = values.join(", ");
        let (meaning, default) = self.comment.split_once(" Default: ").unwrap_or((&self.comment, &values));
        let [node, frontend] = take(toml, &self.keys.iter().flat_map(|key| toml_names(key)).collect::<Vec<_>>());
        let variables = self.keys.iter().filter(|key| *key != KEY_IDS).map(|key| keys::variable_of(key));
        let default = default.trim_end_matches('.').to_owned();
        [quoted(&self.keys), default, meaning.to_owned(), node, frontend, quoted(variables)]
    }
}

/// Takes these names out of the keys of each file, and lists those that it had.
fn take(toml: &mut [BTreeSet<String>; 2], names: &[impl AsRef<str>]) -> [String; 2] {
    toml.each_mut().map(|known| quoted(names.iter().filter(|name| known.remove(name.as_ref()))))
}

/// What a key may be called in the TOML files. Most names follow from the key.
fn toml_names(key: &str) -> Vec<String> {
    if let Some((_, names)) = TOML_NAMES.iter().find(|(of, _)| *of == key) {
        return names.split(' ').map(str::to_owned).collect();
    }
    let mut name = String::new();
    let mut previous = '.';
    for letter in key.trim_start_matches("General.").trim_start_matches("BFT.").chars() {
        if letter.is_uppercase() && previous.is_lowercase() {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
        previous = letter;
    }
    ["", "_ms", "_s"].map(|unit| format!("{name}{unit}")).into()
}

fn only_in_toml(toml: &mut [BTreeSet<String>; 2]) -> String {
    let node = include_str!("../../../../../configs/node.toml");
    let frontend = include_str!("../../../../../configs/frontend.toml");
    let settings: [(&[&str], _, _); 2] = [(&["log"], node, "log ="), (&["listen.mode"], frontend, "#mode =")];
    let rows = settings.map(|(names, sample, start)| {
        let above: Vec<_> = sample.lines().take_while(|line| !line.starts_with(start)).collect();
        assert!(above.len() < sample.lines().count(), "the sample has no line {start}");
        let [node, frontend] = take(toml, names);
        [node, frontend, comment_above(&above)]
    });
    format!("## Only in the TOML files\n\n{}", table(["`node.toml`", "`frontend.toml`", "meaning"], rows))
}

/// The names in the first column of a section's table.
fn first_column(section: &str) -> BTreeSet<&str> {
    let cells = section.lines().filter_map(|line| line.strip_prefix("| ")?.split('|').next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

fn logging() -> String {
    let section = module_section(include_str!("../../../operations/logging/names.rs"), "Logging");
    // This one has no entry of its own in the table of loggers.
    let refusals = logger_of("ordering_frontend::api::refusals");
    for logger in first_column(&section) {
        assert!(logger == refusals || LOGGERS.iter().any(|(_, it)| *it == logger), "there is no logger {logger}");
    }
    section
}

fn traces() -> String {
    let source = include_str!("../../../../../frontend-shim/src/traces/settings.rs");
    let section = module_section(source, "Traces");
    let mut read = BTreeSet::new();
    for (call, prefix) in [(".variable(\"", ""), (".of_exporter(\"", "OTEL_EXPORTER_OTLP_")] {
        read.extend(source.split(call).skip(1).map(|rest| format!("{prefix}{}", rest.split('"').next().unwrap())));
    }
    assert_eq!(first_column(&section), read.iter().map(String::as_str).collect::<BTreeSet<_>>());
    section
}

const COLUMNS: [&str; 6] = ["`orderer.yaml`", "default", "meaning", "`node.toml`", "`frontend.toml`", "variable"];

/// Keys in the sample, each with another name that is not there.
const ALIASES: [(&str, &str); 2] = [("General.BootstrapMethod", "General.GenesisMethod"), (KEY_STORE, KEY_STORE_PATH)];

/// The names in either TOML file that do not follow from the key.
const TOML_NAMES: &[(&str, &str)] = &[
    ("General.ListenAddress", "listen_address listen.tcp"),
    ("General.TLS.Certificate", "tls.certificate listen.tls.certificate"),
    ("General.TLS.PrivateKey", "tls.key listen.tls.private_key"),
    ("General.TLS.ClientAuthRequired", "tls.client_auth_required listen.tls.client_certificates"),
    ("General.TLS.ClientRootCAs", "tls.client_root_cas listen.tls.client_authorities"),
    ("General.Cluster.ServerCertificate", "cluster.certificate"),
    ("General.Cluster.ServerPrivateKey", "cluster.key"),
    ("General.Cluster.ClientCertificate", "identity.certificate"),
    ("General.Cluster.ClientPrivateKey", "identity.private_key"),
    ("General.LocalMSPDir", "msp.dir"),
    ("General.LocalMSPID", "msp.id"),
    ("General.BCCSP.PKCS11.Library", "msp.pkcs11.library"),
    ("General.BCCSP.PKCS11.Label", "msp.pkcs11.label"),
    ("General.BCCSP.PKCS11.Pin", "msp.pkcs11.pin"),
    ("General.BCCSP.PKCS11.AltID", "msp.pkcs11.alt_id"),
    (KEY_IDS, "msp.pkcs11.key_ids.ski msp.pkcs11.key_ids.id"),
    ("FileLedger.Location", "data_dir"),
    ("Operations.TLS.Certificate", "operations.certificate"),
    ("Operations.TLS.PrivateKey", "operations.key"),
    ("Operations.TLS.ClientRootCAs", "operations.client_root_cas"),
    ("Metrics.Provider", "metrics"),
    ("Admin.TLS.Certificate", "admin.certificate"),
    ("Admin.TLS.PrivateKey", "admin.key"),
    ("Admin.TLS.ClientRootCAs", "admin.client_root_cas"),
    ("BFT.Channels", "channels channel.genesis"),
    ("BFT.AddressOverrides", "node.name node.address"),
    ("BFT.Audit.MaxSize", "audit.bytes_max"),
    ("BFT.Ordering.LedgerMiBMax", "ordering.ledger_mib_max ledger_mib_max"),
    ("BFT.Ordering.ScrubMiBPerSecond", "ordering.scrub_mib_per_second scrub_mib_per_second"),
    ("BFT.Sockets.Broadcast", "sockets.broadcast listen.unix"),
    ("BFT.Sockets.Status", "sockets.status status_socket"),
];

const INTRODUCTION: &str = "\
`orderer` reads [orderer.yaml](configs/orderer.yaml) and the variables, `orderer-node node` reads \
[node.toml](configs/node.toml), and `frontend-shim` reads [frontend.toml](configs/frontend.toml). \
[Configuration](docs/configuration.md) says how the files are read. Nodes may differ in every setting unless its \
meaning says otherwise.

An empty cell means that the file has no such key, and the default applies. The TOML files differ in these points:

- `tls.key` stands for `key` in the section `[tls]`. The sections `[[node]]`, `[[listen]]` and `[[channel]]` may be \
repeated, and each `[[listen]]` has either `tcp` or `unix`.
- The listener and the data folder have no default. A node also needs `[msp]`. A frontend needs `[identity]`, and a \
`[[channel]]` unless it has `[admin]`.
- A certificate turns TLS on, and `[msp.pkcs11]` selects a token. With TLS, `[admin]` always requires client \
certificates.
- `listen.tls.client_certificates` is `\"requested\"` or `\"required\"` instead of `false` or `true`.

";
