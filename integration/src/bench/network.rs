//! A network of `orderer-node dev` that lives for one measurement.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, ensure};
use frontend_shim::process::status;
use orderer_node::client::{Endpoint, EnvelopeFactory};
use orderer_node::dev::{NetworkFile, VerificationOption};
use tempfile::TempDir;

use super::args::{Place, WINDOW_USUAL};
use super::bare;
use super::load::Target;
use crate::binary;
use crate::dev_network::launch::{self, OPEN_TIMEOUT};
use crate::ports::free_ports;
use crate::process::{Process, wait_until_ready};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NetworkPlan {
    pub(super) nodes: u16,
    pub(super) channels: u16,
    /// Standalone frontends; zero means those embedded in the nodes.
    pub(super) frontends: u16,
    pub(super) block_envelopes_max: u32,
    /// Consensus instances that may be open at once.
    pub(super) window: u64,
    pub(super) verification: VerificationOption,
    /// Nodes serve no clients. The load generator is a frontend, or sends to one.
    pub(super) is_bare: bool,
}

/// A running network. Dropping it stops it.
pub(super) struct DevProcess {
    /// `dev`, or the nodes and frontends.
    processes: Vec<Process>,
    file: NetworkFile,
    folder: TempDir,
}

impl NetworkPlan {
    /// Four nodes with embedded frontends, which alone check signatures; one channel with blocks of 100.
    pub(super) const USUAL: Self = Self {
        nodes: 4,
        channels: 1,
        frontends: 0,
        block_envelopes_max: 100,
        window: WINDOW_USUAL,
        verification: VerificationOption::Frontends,
        is_bare: false,
    };

    /// The same with one frontend, a process of its own, that serves all clients.
    pub(super) const ONE_FRONTEND: Self = Self { frontends: 1, is_bare: true, ..Self::USUAL };

    /// The options of `dev` for this network.
    fn arguments(&self, port: u16) -> Vec<String> {
        let options = [
            ("--log", "warn".to_owned()),
            ("--base-port", port.to_string()),
            ("--nodes", self.nodes.to_string()),
            ("--channels", self.channels.to_string()),
            ("--frontends", self.frontends.to_string()),
            ("--max-message-count", self.block_envelopes_max.to_string()),
            ("--window", self.window.to_string()),
            ("--batch-timeout", format!("{BLOCK_TIMEOUT_MS}ms")),
            ("--verification", word(self.verification).to_owned()),
        ];
        options.into_iter().flat_map(|(name, value)| [name.to_owned(), value]).collect()
    }
}

impl DevProcess {
    /// Starts it and waits until every node and frontend takes envelopes for every channel.
    ///
    /// # Errors
    /// It ends, or takes too long.
    pub(super) async fn start(plan: &NetworkPlan, place: &Place) -> anyhow::Result<Self> {
        let folder = temporary_folder(place)?;
        let port = free_ports(plan.nodes + plan.frontends)?;
        let program = binary::beside("orderer-node")?;
        let mut process = launch::start(&program, folder.path(), &plan.arguments(port))?;
        let deadline = Instant::now() + OPEN_TIMEOUT;
        let file = launch::wait_for_file(&mut process, folder.path(), deadline).await?;
        let file = file.with_context(|| format!("no network yet\n{}", process.log_tail()))?;
        let (sockets, nodes) = (launch::status_sockets(&file), file.nodes.len());
        let mut started = Self { processes: vec![process], file, folder };
        started.wait_until_open(&sockets, deadline).await?;
        if plan.is_bare {
            started.stop();
            started.processes = bare::start(&launch::network_file(started.folder.path()), &mut started.file)?;
            started.wait_until_open(&sockets[nodes..], Instant::now() + OPEN_TIMEOUT).await?;
        }
        Ok(started)
    }

    async fn wait_until_open(&mut self, sockets: &[PathBuf], deadline: Instant) -> anyhow::Result<()> {
        let channels = self.file.channels.len();
        for socket in sockets {
            let is_open = || async move { launch::open_channels(socket).await == Some(channels) };
            let is_open = wait_until_ready(&mut self.processes, deadline, is_open).await?;
            ensure!(is_open, "{} does not open its channels", socket.display());
        }
        Ok(())
    }

    fn stop(&mut self) {
        self.processes.drain(..).for_each(|process| launch::stop(process, "bench"));
    }

    /// Where files of a measurement may be put.
    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// For a load: the standalone frontends if there are any, otherwise the nodes.
    pub(super) fn target(&self) -> anyhow::Result<Target> {
        let NetworkFile { nodes, frontends, client, channels, .. } = &self.file;
        let first = nodes.first().context("a network without nodes")?;
        let endpoints: Vec<String> = match &frontends[..] {
            [] => nodes.iter().map(|node| node.address.clone()).collect(),
            some => some.iter().map(|frontend| frontend.address.clone()).collect(),
        };
        let of_nodes = nodes.iter().map(|node| (node.name.clone(), node.pid));
        Ok(Target {
            network_file: Some(launch::network_file(self.folder.path())),
            endpoints,
            tls_ca: first.tls_ca.clone(),
            msp_dir: client.msp_dir.clone(),
            msp_id: client.msp_id.clone(),
            channels: channels.iter().map(|channel| channel.name.clone()).collect(),
            processes: of_nodes.chain(frontends.iter().map(|it| (it.name.clone(), it.pid))).collect(),
        })
    }

    /// The nodes, as Deliver clients connect to them.
    pub(super) fn node_endpoints(&self) -> anyhow::Result<Vec<Endpoint>> {
        let endpoint = |node: &orderer_node::dev::NodeEntry| Endpoint::tls(&node.address, &node.tls_ca, None);
        Ok(self.file.nodes.iter().map(endpoint).collect::<Result<_, _>>()?)
    }

    /// A client of the first channel.
    pub(super) fn user(&self) -> anyhow::Result<EnvelopeFactory> {
        launch::user(&self.file)
    }

    /// How many blocks the first channel has at the first node.
    pub(super) async fn height(&self) -> anyhow::Result<u64> {
        let node = self.file.nodes.first().context("a network without nodes")?;
        let report = status::fetch(&node.status_socket).await?;
        let channel = report.channels.iter().find(|channel| channel.id == self.file.channel);
        Ok(channel.context("the node does not know its channel")?.certified_height)
    }
}

impl Drop for DevProcess {
    fn drop(&mut self) {
        self.stop();
    }
}

/// A folder that is removed when it is dropped.
///
/// # Errors
/// It cannot be made.
pub(super) fn temporary_folder(place: &Place) -> anyhow::Result<TempDir> {
    launch::temporary_folder("bench-", place.dir.as_deref())
}

const fn word(verification: VerificationOption) -> &'static str {
    match verification {
        VerificationOption::Full => "full",
        VerificationOption::Frontends => "frontends",
    }
}

/// Fabric's own samples take 2 s; in a measurement blocks are to be full, or the wait to be no part of it.
pub(super) const BLOCK_TIMEOUT_MS: u64 = 500;
