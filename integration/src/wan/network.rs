//! Controls a network of `orderer dev --wan` with a frontend at each site.
//! Its nodes can be killed and started again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::args::SettingArgs;
use super::layout::Layout;
use crate::dev_network;
use crate::dev_network::run::{DevRun, restart_node};
use crate::machine::ports::free_ports;
use crate::process::Process;
use crate::site::{NodeId, Site};

/// A running network. Dropping it stops it.
pub(super) struct WanNetwork {
    /// Nodes that were killed and started again.
    restarted: BTreeMap<NodeId, Process>,
    run: DevRun,
    /// The nodes.
    pub(super) nodes: Site,
    /// The frontends, by their numbers.
    pub(super) frontends: Site,
    /// How it is set up, in a line.
    pub(super) description: String,
}

/// Where the clients of one site connect.
#[derive(Clone, Debug)]
pub(super) struct ClientSite {
    /// The name of the frontend.
    pub(super) name: String,
    pub(super) site: String,
    pub(super) address: String,
    pub(super) tls_ca: PathBuf,
    pub(super) msp_dir: PathBuf,
    pub(super) msp_id: String,
    pub(super) channel: String,
}

/// A regency with its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leadership {
    pub(super) regency: u64,
    /// By its place among the nodes.
    pub(super) leader: usize,
}

impl SettingArgs {
    fn arguments(&self, layout: &Layout, block: u32) -> anyhow::Result<Vec<String>> {
        let sites = layout.names().join(",");
        let clients = if self.clients.is_empty() { sites.clone() } else { self.clients.join(",") };
        let (nodes, frontends) = (layout.sites().len(), clients.split(',').count());
        let port = free_ports((nodes + frontends) as u16)?;
        let mut arguments = Vec::new();
        let mut give = |name: &str, value: &dyn std::fmt::Display| {
            arguments.extend([name.to_owned(), value.to_string()]);
        };
        give("--wan", &self.matrix);
        give("--wan-sites", &sites);
        give("--wan-frontends", &clients);
        give("--wan-jitter", &if self.jitter { "table" } else { "off" });
        give("--nodes", &nodes);
        give("--frontends", &frontends);
        give("--base-port", &port);
        give("--max-message-count", &block);
        give("--batch-timeout", &BLOCK_TIMEOUT);
        give("--verification", &self.verification);
        if let Some(mbps) = self.mbps {
            give("--wan-mbps", &mbps);
        }
        if let Some(window) = self.window {
            give("--window", &window);
        }
        if let Some(delta) = self.delta {
            give("--delta", &delta);
            give("--heavy", &self.heavy.iter().map(u16::to_string).collect::<Vec<_>>().join(","));
        }
        if !self.leaders.is_empty() {
            give("--leaders", &self.leaders.iter().map(u16::to_string).collect::<Vec<_>>().join(","));
        }
        arguments.extend(self.tentative.then(|| "--tentative".to_owned()));
        arguments.extend(self.dev.iter().cloned());
        Ok(arguments)
    }

    /// In a line, with what the nodes share in words.
    fn describe(&self, layout: &Layout, shared: &str) -> String {
        let sites = layout.names();
        let mut text = format!("{} nodes at {}, delays of {}", sites.len(), sites.join(", "), self.matrix);
        text += if self.jitter { " with jitter" } else { " without jitter" };
        let verification = &self.verification;
        text + &format!("; {shared}; client signatures verified by {verification}")
    }
}

impl WanNetwork {
    /// Starts it, with blocks of so many envelopes, and waits until every node and frontend takes envelopes.
    ///
    /// # Errors
    /// It ends, or takes too long.
    pub(super) async fn start(setting: &SettingArgs, layout: &Layout, block: u32) -> anyhow::Result<Self> {
        let run = DevRun::measured("wan-", setting.dir.as_deref(), &setting.arguments(layout, block)?).await?;
        let (nodes, frontends) = (dev_network::site(&run.file)?, dev_network::frontends(&run.file)?);
        let description = setting.describe(layout, &run.file.ordering.to_string());
        Ok(Self { restarted: BTreeMap::new(), run, nodes, frontends, description })
    }

    /// Where files may be put.
    pub(super) fn folder(&self) -> &Path {
        self.run.folder.path()
    }

    /// One for each frontend, in order.
    pub(super) fn clients(&self) -> Vec<ClientSite> {
        let client = |it: &orderer_node::dev::FrontendEntry| ClientSite {
            name: it.name.clone(),
            site: it.site.clone().unwrap_or_default(),
            address: it.address.clone(),
            tls_ca: it.tls_ca.clone(),
            msp_dir: self.run.file.client.msp_dir.clone(),
            msp_id: self.run.file.client.msp_id.clone(),
            channel: self.run.file.channel.clone(),
        };
        self.run.file.frontends.iter().map(client).collect()
    }

    /// The site of a node.
    pub(super) fn site(&self, id: NodeId) -> String {
        let node = self.run.file.nodes.get(id as usize - 1);
        node.and_then(|node| node.site.clone()).unwrap_or_default()
    }

    /// The latest regency that one of these nodes is in.
    ///
    /// # Errors
    /// None of them answers.
    pub(super) async fn leadership(&self, ids: &[NodeId]) -> anyhow::Result<Leadership> {
        let mut latest: Option<Leadership> = None;
        for &id in ids {
            let Ok(ordering) = self.nodes.ordering(id).await else { continue };
            let found = Leadership { regency: ordering.regency, leader: usize::from(ordering.leader) };
            if latest.is_none_or(|latest| latest.regency < found.regency) {
                latest = Some(found);
            }
        }
        latest.context("no node says who leads")
    }

    /// SIGKILL.
    ///
    /// # Errors
    /// It does not run.
    pub(super) fn kill(&mut self, id: NodeId) -> anyhow::Result<()> {
        if let Some(process) = self.restarted.remove(&id) {
            return process.kill();
        }
        let node = self.run.file.nodes.get(id as usize - 1).with_context(|| format!("there is no node {id}"))?;
        kill(Pid::from_raw(node.pid.cast_signed()), Signal::SIGKILL)
            .with_context(|| format!("cannot kill {}", node.name))
    }

    /// Starts a node that was killed, as `dev` had started it.
    ///
    /// # Errors
    /// It cannot be started.
    pub(super) fn restart(&mut self, id: NodeId) -> anyhow::Result<()> {
        let node = self.run.file.nodes.get(id as usize - 1).with_context(|| format!("there is no node {id}"))?;
        self.restarted.insert(id, restart_node(node)?);
        Ok(())
    }
}

const BLOCK_TIMEOUT: &str = "500ms";
