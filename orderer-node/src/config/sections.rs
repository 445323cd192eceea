//! The sections that `node.toml` and `frontend.toml` have in common.

use std::collections::BTreeMap;
use std::net::{Ipv6Addr, SocketAddr};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use frontend_shim::audit::AuditSettings;
use frontend_shim::identity::token::{KeyId, Pin, TokenSettings};
use frontend_shim::limits::CONNECTIONS_MAX;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

/// A template with an unset variable leaves an empty one.
pub(crate) fn data_dir<'de, D: Deserializer<'de>>(written: D) -> Result<PathBuf, D::Error> {
    let dir = Some(PathBuf::deserialize(written)?).filter(|dir| !dir.as_os_str().is_empty());
    dir.ok_or_else(|| D::Error::custom("data_dir is empty: name a folder, or \".\" for that of this file"))
}

/// `[msp]` as it was written.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WrittenMsp {
    /// The local MSP folder.
    pub dir: PathBuf,
    /// The MSP ID.
    pub id: String,
    pkcs11: Option<WrittenToken>,
}

impl WrittenMsp {
    /// The token that holds the signing key, if the file in the folder `base` names one.
    #[must_use]
    pub fn token(&self, base: &Path) -> Option<TokenSettings> {
        let written = self.pkcs11.as_ref()?;
        // The system's loader searches for a bare name.
        let is_bare = written.library.parent() == Some(Path::new(""));
        Some(TokenSettings {
            library: if is_bare { written.library.clone() } else { base.join(&written.library) },
            label: written.label.clone(),
            pin: written.pin.clone(),
            alt_id: written.alt_id.clone(),
            key_ids: written.key_ids.iter().map(|key| KeyId { ski: key.ski.clone(), id: key.id.clone() }).collect(),
        })
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenToken {
    library: PathBuf,
    label: String,
    #[serde(deserialize_with = "pin")]
    pin: Pin,
    alt_id: Option<String>,
    #[serde(default)]
    key_ids: Vec<WrittenKeyId>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenKeyId {
    ski: String,
    id: String,
}

/// The usual error for a wrong type would quote the PIN.
fn pin<'de, D: Deserializer<'de>>(written: D) -> Result<Pin, D::Error> {
    String::deserialize(written).map(Pin::new).map_err(|_| D::Error::custom("the PIN must stand in quotes"))
}

/// `[audit]` as it was written.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WrittenAudit {
    dir: PathBuf,
    #[serde(default = "default_audit_bytes_max", deserialize_with = "audit_bytes_max")]
    bytes_max: u32,
}

impl WrittenAudit {
    /// The settings of the configuration file at this path.
    #[must_use]
    pub fn resolve(self, file: &Path) -> AuditSettings {
        let base = file.parent().unwrap_or(Path::new(""));
        AuditSettings { dir: base.join(self.dir), bytes_max: self.bytes_max }
    }
}

const fn default_audit_bytes_max() -> u32 {
    AuditSettings::BYTES_MAX
}

fn audit_bytes_max<'de, D: Deserializer<'de>>(written: D) -> Result<u32, D::Error> {
    AuditSettings::check_size(u32::deserialize(written)?).map_err(|why| D::Error::custom(format!("the size {why}")))
}

/// `[[node]]` as it was written.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WrittenNode {
    /// The `host:port` in the channels' configurations.
    pub name: String,
    /// The address to dial instead.
    #[serde(deserialize_with = "address")]
    pub address: String,
}

/// The address to dial for each name that `key` lists, and a warning for each repetition of a name. The last one counts.
///
/// Two names may share an address: a proxy may stand there, or a node's endpoint beside its consenter address.
pub(crate) fn address_overrides(
    key: &str,
    written: impl IntoIterator<Item = WrittenNode>,
) -> (BTreeMap<String, String>, Vec<String>) {
    let (mut addresses, mut warnings) = (BTreeMap::new(), Vec::new());
    for WrittenNode { name, address } in written {
        if let Some(earlier) = addresses.insert(name.clone(), address) {
            warnings.push(format!(
                "{key} {name:?} is repeated, so its address {earlier:?} is ignored: delete one, or correct its name"
            ));
        }
    }
    (addresses, warnings)
}

/// Only what cannot work is refused: on this machine even `0.0.0.0` can be dialled.
fn address<'de, D: Deserializer<'de>>(written: D) -> Result<String, D::Error> {
    let text = String::deserialize(written)?;
    match input_files::address::host_and_port(&text) {
        Err(why) if !has_ip_address(&text) => Err(D::Error::custom(format!("{text:?} {why}"))),
        _ => Ok(text),
    }
}

fn has_ip_address(text: &str) -> bool {
    text.parse::<SocketAddr>().is_ok()
        || text.rsplit_once(':').is_some_and(|(host, _)| host.parse::<Ipv6Addr>().is_ok())
}

/// The bound on client connections: the one that was written, or the default.
#[must_use]
pub fn connections_max(written: Option<NonZeroU32>) -> usize {
    written.map_or(CONNECTIONS_MAX, |connections| connections.get() as usize)
}
