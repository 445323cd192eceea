//! The configuration file of one node, written as [`crate::config`] reads it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use blockcutter::Level;
use replica_host::settings::GroupSettings;
use serde::Serialize;

use super::data_folder::{Material, NodeFiles, write_whole};
use super::network::NodePlan;
use super::placement::Placement;
use super::plan::VerificationOption;
use crate::config::Config;

/// The content of `node.toml`.
#[derive(Serialize)]
struct NodeToml<'a> {
    listen_address: SocketAddr,
    data_dir: &'a Path,
    verification: VerificationOption,
    channels: Vec<&'a Path>,
    log: &'a str,
    msp: MspToml<'a>,
    tls: TlsToml,
    ordering: OrderingToml<'a>,
    sockets: SocketsToml<'a>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    node: Vec<NodeAddressToml<'a>>,
}

#[derive(Serialize)]
struct OrderingToml<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    level: Option<u16>,
    #[serde(flatten)]
    settings: &'a GroupSettings,
}

#[derive(Serialize)]
pub(super) struct MspToml<'a> {
    pub(super) dir: PathBuf,
    pub(super) id: &'a str,
}

#[derive(Serialize)]
struct TlsToml {
    certificate: PathBuf,
    key: PathBuf,
}

#[derive(Serialize)]
struct SocketsToml<'a> {
    broadcast: &'a Path,
    status: &'a Path,
}

/// The address to dial for a node instead of the one in the channel configuration.
#[derive(Serialize)]
pub(super) struct NodeAddressToml<'a> {
    name: &'a str,
    address: &'a str,
}

impl<'a> NodeAddressToml<'a> {
    /// All overrides of one process.
    pub(super) fn of(placement: &'a Placement) -> Vec<Self> {
        placement.addresses.iter().map(|(name, address)| Self { name, address }).collect()
    }
}

/// Writes the file, and reads it back as the node will.
///
/// # Errors
/// It cannot be written, or a path in it is not text.
pub(super) fn write(
    node: &NodePlan,
    files: &NodeFiles,
    material: &Material,
    settings: &GroupSettings,
    verification: VerificationOption,
    level: Option<Level>,
    log: &str,
) -> anyhow::Result<()> {
    let tls = node.folder.join("tls");
    let content = NodeToml {
        listen_address: node.listen,
        data_dir: &files.data,
        verification,
        channels: material.all_genesis().collect(),
        log,
        msp: MspToml { dir: node.folder.join("msp"), id: &node.msp_id },
        tls: TlsToml { certificate: tls.join("server.crt"), key: tls.join("server.key") },
        ordering: OrderingToml { level: level.map(|level| level.0), settings },
        sockets: SocketsToml { broadcast: &files.broadcast_socket, status: &files.status_socket },
        node: NodeAddressToml::of(&node.placement),
    };
    write_toml(&files.config, &content)?;
    Config::load(&files.config)?;
    Ok(())
}

/// Writes the configuration file of a node or frontend, under a header that says it is generated.
pub(super) fn write_toml(path: &Path, content: &impl Serialize) -> anyhow::Result<()> {
    let text = toml::to_string(content).with_context(|| format!("cannot write {}", path.display()))?;
    write_whole(path, format!("{HEADER}{text}").as_bytes())
}

const HEADER: &str = "# Written by `orderer-node dev` at every start: changes here are lost.\n\n";
