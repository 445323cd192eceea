//! Configures the standalone frontends of a network.
//!
//! Each uses the certificates of one of the nodes. Which node does not matter: nodes accept any certificate of an
//! orderer organisation, and identify frontends by keys that the frontends generate.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use replica_host::settings::GroupSettings;
use serde::Serialize;

use super::data_folder::{FrontendFiles, Material};
use super::network::NodePlan;
use super::node_config::{MspToml, NodeAddressToml, write_toml};
use super::placement::Placement;
use crate::standalone::config::Settings;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FrontendPlan {
    /// `f` and its number, from 1.
    pub(super) name: String,
    pub(super) listen: SocketAddr,
    msp_id: String,
    /// The folder with `msp` and `tls` of the node whose certificates it uses.
    folder: PathBuf,
    /// Its emulated site for this run.
    pub(super) placement: Placement,
}

impl FrontendPlan {
    /// The CA of its server certificate.
    pub(super) fn tls_ca(&self) -> PathBuf {
        self.folder.join("tls/ca.crt")
    }
}

/// Plans `count` frontends on the ports after the highest port of the nodes.
///
/// # Errors
/// There are no ports left.
pub(super) fn plan(count: u16, nodes: &[NodePlan]) -> anyhow::Result<Vec<FrontendPlan>> {
    let last = nodes.iter().max_by_key(|node| node.listen.port()).context("a network without nodes")?;
    let frontend = |(number, node): (u16, &NodePlan)| {
        let port = last.listen.port().checked_add(number);
        let port = port.with_context(|| format!("--frontends {count}: not so many ports behind {}", last.address))?;
        Ok(FrontendPlan {
            name: format!("f{number}"),
            listen: SocketAddr::new(node.listen.ip(), port),
            msp_id: node.msp_id.clone(),
            folder: node.folder.clone(),
            placement: Placement::default(),
        })
    };
    (1..=count).zip(nodes.iter().cycle()).map(frontend).collect()
}

/// The content of `frontend.toml`.
#[derive(Serialize)]
struct FrontendToml<'a> {
    data_dir: &'a Path,
    status_socket: &'a Path,
    identity: CertificateToml,
    msp: MspToml<'a>,
    ordering: &'a GroupSettings,
    listen: [ListenToml; 1],
    channel: Vec<ChannelToml<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    node: Vec<NodeAddressToml<'a>>,
}

#[derive(Clone, Serialize)]
struct CertificateToml {
    certificate: PathBuf,
    private_key: PathBuf,
}

#[derive(Serialize)]
struct ListenToml {
    tcp: SocketAddr,
    tls: CertificateToml,
}

#[derive(Serialize)]
struct ChannelToml<'a> {
    genesis: &'a Path,
}

/// Writes the configuration file, and reads it back as the frontend will.
///
/// # Errors
/// It cannot be written, or a path in it is not text.
pub(super) fn write(
    frontend: &FrontendPlan,
    files: &FrontendFiles,
    material: &Material,
    settings: &GroupSettings,
) -> anyhow::Result<()> {
    let tls = frontend.folder.join("tls");
    let identity = CertificateToml { certificate: tls.join("server.crt"), private_key: tls.join("server.key") };
    let content = FrontendToml {
        data_dir: &files.data,
        status_socket: &files.status_socket,
        identity: identity.clone(),
        msp: MspToml { dir: frontend.folder.join("msp"), id: &frontend.msp_id },
        ordering: settings,
        listen: [ListenToml { tcp: frontend.listen, tls: identity }],
        channel: material.all_genesis().map(|genesis| ChannelToml { genesis }).collect(),
        node: NodeAddressToml::of(&frontend.placement),
    };
    write_toml(&files.config, &content)?;
    Settings::load(&files.config)?;
    Ok(())
}
