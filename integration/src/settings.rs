//! Writes and changes the `orderer.yaml` of a node or frontend under test.

use std::fs;
use std::path::Path;

use orderer_node::config::SettingsFile;
use replica_host::files::yaml;
use replica_host::files::yaml::{Content, Node};
use serde::Serialize;
use serde_json::Value;

use crate::material::ORDERER_MSP_ID;

/// The name of the settings file in the folder of a process.
pub const SETTINGS_FILE: &str = "orderer.yaml";

/// The settings of a process on loopback that stores in `data`. `keys` is an orderer's folder, with `msp` and `tls`.
#[must_use]
pub fn on_loopback(port: u16, keys: &Path) -> SettingsFile {
    let mut file = SettingsFile::default();
    file.set("General.ListenPort", port)
        .set("General.LocalMSPDir", keys.join("msp"))
        .set("General.LocalMSPID", ORDERER_MSP_ID)
        .set("General.TLS", tls_of(keys))
        .set("General.TLS.Enabled", true)
        .set("FileLedger.Location", "data");
    file
}

/// A section `TLS` with the server certificate and key in an orderer's folder.
#[must_use]
pub fn tls_of(keys: &Path) -> Value {
    serde_json::json!({"Certificate": keys.join("tls/server.crt"), "PrivateKey": keys.join("tls/server.key")})
}

pub fn write(path: &Path, file: &SettingsFile) -> anyhow::Result<()> {
    fs::create_dir_all(path.with_file_name(""))?;
    Ok(fs::write(path, file.text()?)?)
}

/// The sections of a settings file, with every scalar as text.
pub fn read(path: &Path) -> anyhow::Result<Value> {
    Ok(value_of(yaml::read(&fs::read_to_string(path)?)?))
}

/// Changes one key, such as `BFT.Ordering.Level`, in a settings file. `()` unsets the key.
pub fn set(path: &Path, key: &str, value: impl Serialize) -> anyhow::Result<()> {
    let mut file = SettingsFile::default();
    for (name, section) in read(path)?.as_object().into_iter().flatten() {
        file.set(name, section);
    }
    write(path, file.set(key, value))
}

fn value_of(node: Node) -> Value {
    match node.content {
        Content::Nothing => Value::Null,
        Content::Text(text) => text.into(),
        Content::List(items) => items.into_iter().map(value_of).collect(),
        Content::Section(entries) => entries.into_iter().map(|entry| (entry.key, value_of(entry.value))).collect(),
    }
}
