//! Resolves relative paths in the settings, which may start at the settings file's folder or at the working directory.

use std::path::Path;

use replica_host::files::{FileError, value};

use super::error::ConfigError;
use super::journals;
use super::keys::{KEY_STORE, SNAP_DIR, WAL_DIR};
use super::notice::Notice;
use super::settings::{Settings, Written};

/// Rewrites the paths in the settings whose meaning depends on which files exist, and drops a keystore folder that does
/// not exist.
pub(super) fn locate(settings: &mut Settings, working_dir: &Path, notices: &mut Vec<Notice>) {
    let keys: Vec<&'static str> = settings.values.keys().copied().collect();
    for key in keys {
        let mut found = |written: &str| locate_one(settings, key, written, working_dir, notices);
        let written = match &settings.values[key].written {
            _ if key.ends_with("ClientRootCAs") || key == "BFT.Channels" => {
                let items = settings.items(key);
                let items = items.iter().flat_map(|item| split_unless_there(settings, item, working_dir));
                Written::List(items.map(found).collect())
            }
            Written::Text(text) => Written::Text(found(text)),
            Written::List(_) | Written::Sections(_) => continue,
        };
        settings.values.entry(key).and_modify(|setting| setting.written = written);
    }
    // Fabric's orderer ignores `FileKeyStore.KeyStore`, so a settings file that worked with Fabric may name a folder
    // there that does not exist.
    if let Some(folder) = settings.file(KEY_STORE).ok().flatten().filter(|folder| !folder.exists()) {
        let text = format!(
            "{}: {KEY_STORE} names {}, which does not exist: keystore/ of the local MSP is used, as in Fabric",
            settings.origin(KEY_STORE),
            folder.display()
        );
        notices.push(Notice::warning(text));
        settings.values.remove(KEY_STORE);
    }
}

/// The error for an unreadable file that `key` names, explicitly or by default.
pub(super) fn unreadable(settings: &Settings, key: &str, error: &FileError) -> ConfigError {
    let names = if settings.is_set(key) { "names" } else { "is not set, and its default is" };
    let is_written_relative = settings.items(key).iter().any(|item| Path::new(item).is_relative());
    let also =
        if is_written_relative && starts_at_working_dir(key) { "; the working directory was tried too" } else { "" };
    settings.wrong(key, format!("{names} {:?}, which cannot be read: {}{also}", error.path, error.cause))
}

/// Splits a list item at commas, unless a file of that whole name exists. Fabric reads a list without brackets as one
/// file name.
fn split_unless_there<'a>(settings: &Settings, item: &'a str, working_dir: &Path) -> Vec<&'a str> {
    if settings.beside(item).exists() || working_dir.join(item).exists() {
        return vec![item];
    }
    value::unquoted(item).split(',').map(value::unquoted).filter(|part| !part.is_empty()).collect()
}

/// Returns the path as written, or joined to the working directory if the file exists only there. Earlier releases
/// looked only beside the settings file, so a file in that place takes precedence.
fn locate_one(settings: &Settings, key: &str, written: &str, working_dir: &Path, notices: &mut Vec<Notice>) -> String {
    if !starts_at_working_dir(key) {
        return written.to_owned();
    }
    let (beside, there) = (settings.beside(written), working_dir.join(written));
    let holds = |folder| journals::holds_journals(folder).ok();
    let takes_there = match (beside.canonicalize(), there.canonicalize()) {
        (Err(_), Ok(_)) => true,
        (Ok(one), Ok(other)) if one == other => false,
        (Ok(_), Ok(_)) if key == WAL_DIR && holds(&there) == Some(true) && holds(&beside) == Some(false) => true,
        (Ok(_), Ok(_)) => {
            let (origin, ours, fabrics) = (settings.origin(key), beside.display(), there.display());
            let text = format!("{origin}: {key}: {ours} is used, where Fabric uses {fabrics}; write an absolute path");
            notices.push(Notice::warning(text));
            false
        }
        (_, Err(_)) => false,
    };
    if takes_there { there.to_string_lossy().into_owned() } else { written.to_owned() }
}

/// Whether Fabric passes this key's path to the system unchanged, which makes it relative to the working directory.
fn starts_at_working_dir(key: &str) -> bool {
    let is_file = ["Certificate", "PrivateKey", "ClientRootCAs"].iter().any(|end| key.ends_with(end));
    let sections = ["Admin.TLS.", "Operations.TLS.", "General.Cluster.Server"];
    (is_file && sections.iter().any(|start| key.starts_with(start)))
        || [WAL_DIR, SNAP_DIR].contains(&key)
        || key.starts_with(KEY_STORE)
}
