//! Configures the standalone frontends of a network.
//!
//! Each frontend uses the certificates of one of the nodes. Which node does not matter: nodes accept any certificate of
//! an orderer organisation, and identify frontends by keys that the frontends generate.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::Context as _;
use replica_host::settings::GroupSettings;

use super::data_folder::{FrontendFiles, Material};
use super::network::NodePlan;
use super::node_config::{common_settings, write_checked};
use super::placement::Placement;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FrontendPlan {
    /// `f1`, `f2` and so on.
    pub(super) name: String,
    pub(super) listen: SocketAddr,
    msp_id: String,
    /// The folder with `msp` and `tls` of the node whose certificates the frontend uses.
    folder: PathBuf,
    /// The site at which `--wan` places the frontend in this run.
    pub(super) placement: Placement,
}

impl FrontendPlan {
    /// The CA of the frontend's server certificate.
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

/// Writes the settings of a frontend.
pub(super) fn write(
    frontend: &FrontendPlan,
    files: &FrontendFiles,
    material: &Material,
    settings: &GroupSettings,
) -> anyhow::Result<()> {
    let FrontendPlan { listen, folder, msp_id, placement, .. } = frontend;
    let mut file = common_settings(*listen, folder, msp_id, placement, material, settings);
    file.set("FileLedger.Location", &files.data).set("BFT.Sockets.Status", &files.status_socket);
    write_checked(&files.config, &file)
}
