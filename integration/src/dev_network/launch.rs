//! Launches `orderer-node dev` as a child process.

use std::ffi::OsStr;
use std::future::ready;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::slice;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use fabric_proto::ChannelId;
use frontend_shim::process::status;
use nix::sys::signal::Signal;
use orderer_node::client::EnvelopeFactory;
use orderer_node::dev::NetworkFile;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::process::{Process, wait_until_ready};

/// A temporary folder for a measured network, in `parent` if `--dir` names one.
pub(crate) fn temporary_folder(prefix: &str, parent: Option<&Path>) -> anyhow::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    builder.prefix(prefix);
    let made = parent.map_or_else(|| builder.tempdir(), |parent| builder.tempdir_in(parent));
    made.context("cannot make a folder for a network; --dir names another place")
}

/// Starts `dev` with its data and its log in `folder`.
pub(crate) fn start(program: &Path, folder: &Path, arguments: &[impl AsRef<OsStr>]) -> anyhow::Result<Process> {
    let mut command = Command::new(program);
    command.arg("dev").arg("--data").arg(folder.join("data")).args(arguments);
    Process::start("orderer-node dev", &mut command, &folder.join("dev.log"))
}

/// Where a `dev` that was started in `folder` writes its [`NetworkFile`].
pub(crate) fn network_file(folder: &Path) -> PathBuf {
    folder.join("data/network.json")
}

/// Waits until `dev` has written its [`NetworkFile`]. Returns `None` if the deadline passes first.
///
/// # Errors
/// `dev` exits, or the file does not parse.
pub(crate) async fn wait_for_file(
    dev: &mut Process,
    folder: &Path,
    deadline: Instant,
) -> anyhow::Result<Option<NetworkFile>> {
    let path = network_file(folder);
    let exists = wait_until_ready(slice::from_mut(dev), deadline, || ready(path.exists())).await?;
    exists.then(|| NetworkFile::read(&path)).transpose()
}

/// The status sockets of the nodes, then those of the frontends.
pub(crate) fn status_sockets(file: &NetworkFile) -> Vec<PathBuf> {
    let of_nodes = file.nodes.iter().map(|node| node.status_socket.clone());
    of_nodes.chain(file.frontends.iter().map(|frontend| frontend.status_socket.clone())).collect()
}

/// How many channels the process at a status socket has, if it answers and all of them are open.
pub(crate) async fn open_channels(socket: &Path) -> Option<usize> {
    let report = timeout(STATUS_TIMEOUT, status::fetch(socket)).await.ok()?.ok()?;
    report.channels.iter().all(|channel| channel.state == "open").then_some(report.channels.len())
}

/// Signs as the network's client, for its first channel.
pub(crate) fn user(file: &NetworkFile) -> anyhow::Result<EnvelopeFactory> {
    Ok(EnvelopeFactory::load(ChannelId::new(&file.channel)?, &file.client.msp_dir, &file.client.msp_id)?)
}

/// Stops a process of a measured network, and prints a failure under the name of the `tool`.
///
/// It sends SIGTERM, because a killed `dev` could not stop its nodes.
pub(crate) fn stop(process: Process, tool: &str) {
    if let Err(error) = process.stop(Signal::SIGTERM, STOP_TIMEOUT) {
        eprintln!("{tool}: {error:#}");
    }
}

/// How long a measured network may take to open. Many channels or nodes take long on few processors.
pub(crate) const OPEN_TIMEOUT: Duration = Duration::from_secs(120);
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
