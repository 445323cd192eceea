//! `network.json`, which describes a running network to other programs.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use replica_host::settings::GroupSettings;
use serde::{Deserialize, Serialize};

use super::data_folder::write_whole;

/// The content of `network.json`. All paths are absolute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkFile {
    /// The name of the first channel.
    pub channel: String,
    /// The genesis block of the first channel.
    pub genesis: PathBuf,
    /// All channels, starting with `channel`.
    #[serde(default)]
    pub channels: Vec<ChannelEntry>,
    /// The folder of keys and certificates.
    pub crypto: PathBuf,
    /// The process that started the nodes.
    pub pid: u32,
    /// The settings of the ordering group; [`GroupSettings::plain`] if an older version wrote the file without them.
    #[serde(default = "GroupSettings::plain")]
    pub ordering: GroupSettings,
    /// The nodes, sorted by consenter id.
    pub nodes: Vec<NodeEntry>,
    /// The standalone frontends, each connected to all nodes.
    #[serde(default)]
    pub frontends: Vec<FrontendEntry>,
    /// A client identity that the channel accepts.
    pub client: ClientEntry,
}

/// A channel that all nodes order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelEntry {
    /// The channel id.
    pub name: String,
    /// The file of its genesis block.
    pub genesis: PathBuf,
}

/// A standalone frontend.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrontendEntry {
    /// `f` and its number, from 1.
    pub name: String,
    /// Where it serves Broadcast and Deliver over TLS, `host:port`.
    pub address: String,
    /// Its process id.
    pub pid: u32,
    /// The Unix socket that serves `/status` over HTTP.
    pub status_socket: PathBuf,
    /// The CA of its server certificate, a PEM file.
    pub tls_ca: PathBuf,
    /// Its configuration file.
    pub config: PathBuf,
    /// Its log file.
    pub log: PathBuf,
    /// Its emulated site, with `--wan`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
}

/// An ordering node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEntry {
    /// `o` and its consenter id.
    pub name: String,
    /// Where it serves Broadcast and Deliver over TLS, `host:port`.
    pub address: String,
    /// Its process id.
    pub pid: u32,
    /// The Unix socket that serves `/status` over HTTP.
    pub status_socket: PathBuf,
    /// The Unix socket that serves Broadcast and Deliver without TLS.
    pub broadcast_socket: PathBuf,
    /// The CA of its server certificate, a PEM file.
    pub tls_ca: PathBuf,
    /// Its MSP folder.
    pub msp_dir: PathBuf,
    /// The MSP ID of its organisation.
    pub msp_id: String,
    /// Its configuration file.
    pub config: PathBuf,
    /// Its log file.
    pub log: PathBuf,
    /// The folder of its journal and ledgers.
    pub data_dir: PathBuf,
    /// Its emulated site, with `--wan`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
}

/// A client identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientEntry {
    /// Its MSP folder.
    pub msp_dir: PathBuf,
    /// The MSP ID of its organisation.
    pub msp_id: String,
}

impl NetworkFile {
    /// Reads the file.
    ///
    /// # Errors
    /// It cannot be read or does not parse.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let text = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        serde_json::from_slice(&text).with_context(|| format!("{} does not describe a network", path.display()))
    }

    pub(super) fn write(&self, path: &Path) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self).context("the network cannot be described")?;
        write_whole(path, format!("{text}\n").as_bytes())
    }
}
