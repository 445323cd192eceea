//! A test network that `orderer-node dev` runs.

pub(crate) mod launch;

use std::collections::BTreeMap;
use std::fs;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::slice;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use nix::sys::signal::Signal;
use orderer_node::dev::NetworkFile;
use tempfile::TempDir;
use tokio::sync::OwnedMutexGuard;

use crate::binary::orderer_node;
use crate::crypto_folder::CryptoFolder;
use crate::fabric::FabricNetwork;
use crate::network::{alone, temporary_folder};
use crate::process::{Process, tail, wait_until_ready};
use crate::site::{NodeAccess, NodeId, PATIENCE, Site};

/// A running `dev` network. It dereferences to its [`Site`].
#[derive(Debug)]
pub struct DevNetwork {
    site: Site,
    file: NetworkFile,
    process: Option<Process>,
    folder: TempDir,
    _alone: OwnedMutexGuard<()>,
}

impl Deref for DevNetwork {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

impl DevNetwork {
    /// Runs `orderer-node dev` with these arguments and a folder of its own, until every node takes envelopes.
    ///
    /// # Errors
    /// It ends, or takes too long.
    pub async fn start(arguments: &[&str]) -> anyhow::Result<Self> {
        let alone = alone().await;
        let program = tokio::task::spawn_blocking(orderer_node).await??;
        let folder = temporary_folder()?;
        let mut process = launch::start(&program, folder.path(), arguments)?;
        let file = launch::wait_for_file(&mut process, folder.path(), Instant::now() + PATIENCE).await?;
        let file =
            file.with_context(|| format!("no {}\n{}", launch::network_file(folder.path()).display(), process.log()))?;
        let site = site(&file)?;
        let deadline = Instant::now() + PATIENCE;
        for id in site.ids() {
            let is_open = wait_until_ready(slice::from_mut(&mut process), deadline, || site.is_open(id)).await?;
            ensure!(is_open, "node {id} does not open the channel\n{}", process.log());
        }
        Ok(Self { site, file, process: Some(process), folder, _alone: alone })
    }

    /// The content of its `network.json`.
    #[must_use]
    pub const fn file(&self) -> &NetworkFile {
        &self.file
    }

    /// The temporary folder; the network's own is `data` in it.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// What Fabric's programs are told of it.
    #[must_use]
    pub fn for_fabric(&self) -> FabricNetwork {
        let orderers = self.file.nodes.iter().map(|node| node.address.clone()).collect();
        FabricNetwork { crypto: CryptoFolder::at(&self.file.crypto), orderers, folder: self.folder().to_owned() }
    }

    /// Asks it to stop, as Ctrl-C does, and returns its log.
    ///
    /// # Errors
    /// It does not stop, or says that something was wrong.
    pub async fn stop(mut self) -> anyhow::Result<String> {
        let process = self.process.take().context("it runs")?;
        let log = self.folder.path().join("dev.log");
        let stopping = move || process.stop(Signal::SIGINT, Duration::from_secs(20));
        let status = tokio::task::spawn_blocking(stopping).await??;
        let said = crate::process::read_log(&log);
        ensure!(status.success(), "orderer-node dev: {status}\n{said}");
        Ok(said)
    }
}

impl Drop for DevNetwork {
    fn drop(&mut self) {
        // SIGTERM, because a killed `dev` could not stop its nodes.
        if let Some(process) = self.process.take() {
            let said = process.log();
            let ended = process.stop(Signal::SIGTERM, Duration::from_secs(20));
            if std::thread::panicking() || ended.is_err() {
                eprintln!("--- the end of what orderer-node dev said ({ended:?}):\n{}", tail(&said, 20));
            }
        }
        if !std::thread::panicking() {
            return;
        }
        for node in &self.file.nodes {
            let log = fs::read_to_string(&node.log).unwrap_or_default();
            eprintln!("--- the end of what {} said:\n{}", node.name, tail(&log, 30));
        }
        eprintln!("--- everything is in {}", self.folder.path().display());
        self.folder.disable_cleanup(true);
    }
}

/// The nodes as a client sees them.
///
/// # Errors
/// A file that is named cannot be read.
pub(crate) fn site(file: &NetworkFile) -> anyhow::Result<Site> {
    let access = |(node, id)| {
        let orderer_node::dev::NodeEntry { address, status_socket, broadcast_socket, tls_ca, .. } = Clone::clone(node);
        (id, NodeAccess { address, authority: tls_ca, broadcast_socket, status_socket })
    };
    site_of(file, file.nodes.iter().zip(1..).map(access).collect())
}

/// The standalone frontends as a client sees them, by their numbers.
///
/// # Errors
/// A file that is named cannot be read.
pub(crate) fn frontends(file: &NetworkFile) -> anyhow::Result<Site> {
    let access = |(frontend, id)| {
        let orderer_node::dev::FrontendEntry { address, status_socket, tls_ca, .. } = Clone::clone(frontend);
        // They have no socket for clients.
        (id, NodeAccess { address, authority: tls_ca, broadcast_socket: PathBuf::new(), status_socket })
    };
    site_of(file, file.frontends.iter().zip(1..).map(access).collect())
}

fn site_of(file: &NetworkFile, access: BTreeMap<NodeId, NodeAccess>) -> anyhow::Result<Site> {
    let user = launch::user(file)?;
    let genesis = fs::read(&file.genesis).with_context(|| format!("cannot read {}", file.genesis.display()))?;
    Ok(Site { genesis: genesis.into(), user, access })
}
