//! `network.json`, which describes a running network to other programs.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fabric_proto::ChannelId;
use replica_host::settings::GroupSettings;
use serde::{Deserialize, Serialize};

use super::data_folder::write_whole;
use crate::client::{ClientError, Endpoint, EnvelopeFactory};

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
    /// The settings that all members of the ordering group share. [`GroupSettings::plain`] if an older release wrote
    /// the file without them.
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
    pub name: String,
    /// The file of the channel's genesis block.
    pub genesis: PathBuf,
}

/// A standalone frontend.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrontendEntry {
    /// `f1`, `f2` and so on.
    pub name: String,
    /// The `host:port` at which the frontend serves Broadcast and Deliver over TLS.
    pub address: String,
    pub pid: u32,
    /// The Unix socket that serves `/status` over HTTP.
    pub status_socket: PathBuf,
    /// The CA of the frontend's server certificate, a PEM file.
    pub tls_ca: PathBuf,
    pub config: PathBuf,
    pub log: PathBuf,
    /// The site at which `dev --wan` has placed the frontend, to emulate wide-area delays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
}

/// An ordering node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEntry {
    /// `o` followed by the consenter id, such as `o1`.
    pub name: String,
    /// The `host:port` at which the node serves Broadcast and Deliver over TLS.
    pub address: String,
    pub pid: u32,
    /// The Unix socket that serves `/status` over HTTP.
    pub status_socket: PathBuf,
    /// The Unix socket that serves Broadcast and Deliver without TLS.
    pub broadcast_socket: PathBuf,
    /// The CA of the node's server certificate, a PEM file.
    pub tls_ca: PathBuf,
    pub msp_dir: PathBuf,
    pub msp_id: String,
    pub config: PathBuf,
    pub log: PathBuf,
    /// The folder of the node's journal and ledgers.
    pub data_dir: PathBuf,
    /// The site at which `dev --wan` has placed the node, to emulate wide-area delays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
}

/// A client identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientEntry {
    pub msp_dir: PathBuf,
    pub msp_id: String,
}

/// What the entries of nodes have in common with those of standalone frontends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessEntry<'a> {
    /// Such as `o1` or `f1`.
    pub name: &'a str,
    /// The `host:port` at which the process serves Broadcast and Deliver over TLS.
    pub address: &'a str,
    pub pid: u32,
    /// The Unix socket that serves `/status` over HTTP.
    pub status_socket: &'a Path,
    /// The CA of the process's server certificate, a PEM file.
    pub tls_ca: &'a Path,
}

impl ProcessEntry<'_> {
    /// The endpoint at which clients reach the process.
    ///
    /// # Errors
    /// The certificate in `tls_ca` cannot be used.
    pub fn endpoint(self) -> Result<Endpoint, ClientError> {
        Endpoint::tls(self.address, self.tls_ca, None)
    }
}

impl<'a> From<&'a NodeEntry> for ProcessEntry<'a> {
    fn from(NodeEntry { name, address, pid, status_socket, tls_ca, .. }: &'a NodeEntry) -> Self {
        Self { name, address, pid: *pid, status_socket, tls_ca }
    }
}

impl<'a> From<&'a FrontendEntry> for ProcessEntry<'a> {
    fn from(FrontendEntry { name, address, pid, status_socket, tls_ca, .. }: &'a FrontendEntry) -> Self {
        Self { name, address, pid: *pid, status_socket, tls_ca }
    }
}

impl NetworkFile {
    /// Reads a `network.json`.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let text = replica_host::files::read_text(path).map_err(|error| anyhow::anyhow!("cannot read {error}"))?;
        serde_json::from_str(&text).with_context(|| format!("{} does not describe a network", path.display()))
    }

    /// The nodes, then the standalone frontends.
    pub fn processes(&self) -> impl Iterator<Item = ProcessEntry<'_>> {
        self.nodes.iter().map(ProcessEntry::from).chain(self.frontends.iter().map(ProcessEntry::from))
    }

    /// The processes to which a load is sent: the standalone frontends if there are any, otherwise the nodes.
    pub fn entry_points(&self) -> impl Iterator<Item = ProcessEntry<'_>> {
        self.processes().skip(if self.frontends.is_empty() { 0 } else { self.nodes.len() })
    }

    /// A factory that signs envelopes for `channel` with the network's client identity.
    ///
    /// # Errors
    /// The name is no channel id, or the client's keys cannot be used.
    pub fn user(&self, channel: &str) -> anyhow::Result<EnvelopeFactory> {
        Ok(EnvelopeFactory::load(ChannelId::new(channel)?, &self.client.msp_dir, &self.client.msp_id)?)
    }

    pub(super) fn write(&self, path: &Path) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self).context("the network cannot be described")?;
        write_whole(path, format!("{text}\n").as_bytes())
    }
}
