//! Writes the `orderer.yaml` of each process of a development network.

use std::net::SocketAddr;
use std::path::Path;

use blockcutter::Level;
use replica_host::settings::GroupSettings;

use super::data_folder::{Material, NodeFiles, write_whole};
use super::network::NodePlan;
use super::placement::Placement;
use super::plan::VerificationOption;
use crate::config::{self, Environment, SettingsFile};

/// Writes the settings of a node.
pub(super) fn write(
    node: &NodePlan,
    files: &NodeFiles,
    material: &Material,
    settings: &GroupSettings,
    verification: VerificationOption,
    level: Option<Level>,
) -> anyhow::Result<()> {
    let mut file = common_settings(node.listen, &node.folder, &node.msp_id, &node.placement, material, settings);
    file.set("FileLedger.Location", &files.data)
        .set("BFT.Verification", verification)
        .set("BFT.Ordering.Level", level.map(|level| level.0))
        .set("BFT.Sockets.Broadcast", &files.broadcast_socket)
        .set("BFT.Sockets.Status", &files.status_socket);
    write_checked(&files.config, &file)
}

/// The settings that a node and a frontend both need. `keys` is a folder with `msp` and `tls`.
pub(super) fn common_settings(
    listen: SocketAddr,
    keys: &Path,
    msp_id: &str,
    placement: &Placement,
    material: &Material,
    settings: &GroupSettings,
) -> SettingsFile {
    let mut file = SettingsFile::default();
    file.set("General.ListenAddress", listen.ip())
        .set("General.ListenPort", listen.port())
        .set("General.LocalMSPDir", keys.join("msp"))
        .set("General.LocalMSPID", msp_id)
        .set("General.TLS.Enabled", true)
        .set("General.TLS.Certificate", keys.join("tls/server.crt"))
        .set("General.TLS.PrivateKey", keys.join("tls/server.key"))
        .set("BFT.Channels", material.all_genesis().collect::<Vec<_>>())
        .set_address_overrides(&placement.addresses)
        .set_shared(&settings.clone().into());
    file
}

/// Writes a settings file, after checking that its text parses.
pub(super) fn write_checked(path: &Path, file: &SettingsFile) -> anyhow::Result<()> {
    let text = format!("{HEADER}{}", file.text()?);
    config::parse(&text, path, &Environment::default())?;
    write_whole(path, text.as_bytes())
}

const HEADER: &str = "# Written by `orderer dev` at every start: changes here are lost.\n\n";
