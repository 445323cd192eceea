//! A network of `orderer dev` that lives for one measurement.

use std::path::Path;

use anyhow::Context as _;
use blockcutter::Level;
use frontend_shim::status;
use orderer_node::client::{Endpoint, EnvelopeFactory};
use orderer_node::dev::{ProcessEntry, VerificationOption};
use tempfile::NamedTempFile;

use super::args::{Place, WINDOW_USUAL};
use super::load::Target;
use super::restart;
use crate::dev_network::run::DevRun;
use crate::machine::ports::free_ports;
use crate::site::{section, wait_until};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NetworkPlan {
    pub(super) nodes: u16,
    pub(super) channels: u16,
    /// Standalone frontends; zero means those embedded in the nodes.
    pub(super) frontends: u16,
    pub(super) block_envelopes_max: u32,
    /// Consensus instances that may be open at once.
    pub(super) window: u64,
    /// None for the nodes' default.
    pub(super) level: Option<Level>,
    pub(super) verification: VerificationOption,
    /// Nodes serve no clients. The load generator is a frontend, or sends to one.
    pub(super) is_bare: bool,
    /// Nodes time every visit to a stage, which takes some of their throughput.
    pub(super) is_timed: bool,
    /// The emulated round trip between any two nodes.
    pub(super) round_trip_ms: Option<u32>,
}

/// A running network. Dropping it stops it.
pub(super) struct DevProcess(DevRun);

impl NetworkPlan {
    /// Four nodes with embedded frontends, which alone check signatures; one channel with blocks of 100.
    pub(super) const USUAL: Self = Self {
        nodes: 4,
        channels: 1,
        frontends: 0,
        block_envelopes_max: 100,
        window: WINDOW_USUAL,
        level: None,
        verification: VerificationOption::Frontends,
        is_bare: false,
        is_timed: false,
        round_trip_ms: None,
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
        let level = self.level.map(|level| ("--level", level.to_string()));
        options.into_iter().chain(level).flat_map(|(name, value)| [name.to_owned(), value]).collect()
    }
}

impl DevProcess {
    /// Starts it and waits until every node and frontend takes envelopes for every channel.
    ///
    /// # Errors
    /// It ends, or takes too long.
    pub(super) async fn start(plan: &NetworkPlan, place: &Place) -> anyhow::Result<Self> {
        let mut arguments = plan.arguments(free_ports(plan.nodes + plan.frontends)?);
        let matrix = plan.round_trip_ms.map(|round_trip_ms| matrix_file(plan.nodes, round_trip_ms)).transpose()?;
        arguments.extend(matrix.iter().flat_map(|file| ["--wan".to_owned(), file.path().display().to_string()]));
        let mut run = DevRun::measured(FOLDER_PREFIX, place.dir.as_deref(), &arguments).await?;
        if plan.is_bare {
            restart::without_frontends(&mut run).await?;
        } else if plan.is_timed {
            restart::timing_every_visit(&mut run).await?;
        }
        let network = Self(run);
        let level = plan.level.unwrap_or(Level::HIGHEST);
        wait_until(&format!("every node is at level {level}"), async || Ok(network.is_at(level).await)).await?;
        Ok(network)
    }

    async fn is_at(&self, level: Level) -> bool {
        for node in &self.0.file.nodes {
            // A node that was just restarted does not answer yet.
            let Ok(report) = status::fetch(&node.status_socket).await else { return false };
            if !section(&report, "levels").is_ok_and(|levels| levels[0]["level"] == level.0) {
                return false;
            }
        }
        true
    }

    /// The bytes that each node has hashed since its start, if it answers.
    pub(super) async fn hashed_bytes(&self) -> Vec<Option<u64>> {
        let mut hashed = Vec::new();
        for node in &self.0.file.nodes {
            let report = status::fetch(&node.status_socket).await.ok();
            hashed.push(report.and_then(|report| section(&report, "hashed_bytes").ok()?.as_u64()));
        }
        hashed
    }

    /// Where files of a measurement may be put.
    pub(super) fn folder(&self) -> &Path {
        self.0.folder.path()
    }

    /// For a load: the standalone frontends if there are any, otherwise the nodes.
    pub(super) fn target(&self) -> anyhow::Result<Target> {
        let file = &self.0.file;
        Ok(Target {
            network_file: Some(self.0.network_file()),
            endpoints: file.entry_points().map(|process| process.address.to_owned()).collect(),
            tls_ca: file.nodes.first().context("a network without nodes")?.tls_ca.clone(),
            crypto: file.crypto.clone(),
            msp_dir: file.client.msp_dir.clone(),
            msp_id: file.client.msp_id.clone(),
            channels: file.channels.iter().map(|channel| channel.name.clone()).collect(),
            processes: file.processes().map(|process| (process.name.to_owned(), process.pid)).collect(),
        })
    }

    /// The nodes, as Deliver clients connect to them.
    pub(super) fn node_endpoints(&self) -> anyhow::Result<Vec<Endpoint>> {
        Ok(self.0.file.nodes.iter().map(|node| ProcessEntry::from(node).endpoint()).collect::<Result<_, _>>()?)
    }

    /// A client of the first channel.
    pub(super) fn user(&self) -> anyhow::Result<EnvelopeFactory> {
        self.0.file.user(&self.0.file.channel)
    }

    /// How many blocks the first channel has at the first node.
    pub(super) async fn height(&self) -> anyhow::Result<u64> {
        let node = self.0.file.nodes.first().context("a network without nodes")?;
        let report = status::fetch(&node.status_socket).await?;
        let channel = report.channels.iter().find(|channel| channel.id == self.0.file.channel);
        Ok(channel.context("the node does not know its channel")?.certified_height)
    }
}

/// Round trips between so many sites, all equal.
fn matrix_file(sites: u16, round_trip_ms: u32) -> anyhow::Result<NamedTempFile> {
    let line = |head: &str, cell: &dyn Fn(u16) -> String| {
        format!("{head},{}\n", (1..=sites).map(cell).collect::<Vec<_>>().join(","))
    };
    let row = |from| line(&format!("s{from}"), &|to| (u32::from(from != to) * round_trip_ms).to_string());
    let file = NamedTempFile::new()?;
    std::fs::write(&file, line("site", &|to| format!("s{to}")) + &(1..=sites).map(row).collect::<String>())?;
    Ok(file)
}

const fn word(verification: VerificationOption) -> &'static str {
    match verification {
        VerificationOption::Full => "full",
        VerificationOption::Frontends => "frontends",
    }
}

pub(super) const FOLDER_PREFIX: &str = "bench-";
/// Fabric's own samples take 2 s; in a measurement blocks are to be full, or the wait to be no part of it.
pub(super) const BLOCK_TIMEOUT_MS: u64 = 500;
