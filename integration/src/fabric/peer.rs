//! One peer of Org1 on loopback.

mod builder;
mod commands;
mod core_yaml;

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use fabric_proto::ChannelId;
use nix::sys::signal::Signal;
use orderer_node::client::Endpoint;

use self::builder::write_builder;
use self::core_yaml::configuration;
use super::chaincode::Chaincode;
use super::gateway::Gateway;
use super::network::FabricNetwork;
use crate::process::{Process, read_log};
use crate::site::{STEP_TIMEOUT, wait_until};

/// A peer that runs, or has been stopped.
#[derive(Debug)]
pub struct Peer {
    /// None while it is stopped.
    process: Option<Process>,
    program: PathBuf,
    network: FabricNetwork,
    /// With `core.yaml` in it.
    folder: PathBuf,
    address: String,
    /// The node that the commands are sent to, by its place in the network.
    node: usize,
}

impl Peer {
    /// Starts peer0 of the network's Org1, with its ports from `port` on.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn start(programs: &Path, network: FabricNetwork, port: u16) -> anyhow::Result<Self> {
        let folder = network.folder.join("peer");
        fs::create_dir_all(&folder)?;
        write_builder(&folder.join("builder"))?;
        fs::write(folder.join("core.yaml"), configuration(&folder, &network.crypto.peer(), port))?;
        let (program, address) = (programs.join("peer"), format!("127.0.0.1:{port}"));
        let mut peer = Self { process: None, program, network, folder, address, node: 0 };
        peer.start_again()?;
        Ok(peer)
    }

    /// Asks it to end, and waits until it has.
    ///
    /// # Errors
    /// It does not end in time.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        self.process.take().context("it runs")?.stop(Signal::SIGTERM, STEP_TIMEOUT).map(drop)
    }

    /// Starts it after it was stopped.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn start_again(&mut self) -> anyhow::Result<()> {
        let mut command = Command::new(&self.program);
        command.args(["node", "start"]).env("FABRIC_CFG_PATH", &self.folder).env("FABRIC_LOGGING_FORMAT", LOG_FORMAT);
        self.process = Some(Process::start("peer", &mut command, &self.log_file())?);
        Ok(())
    }

    /// Where it serves.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Its gateway, for the chaincode of [`Peer::deploy`], as a user.
    ///
    /// # Errors
    /// It cannot be reached.
    pub async fn gateway(&self, channel: &str) -> anyhow::Result<Gateway> {
        let crypto = &self.network.crypto;
        let endpoint = Endpoint::tls(&self.address, &crypto.peer().join("tls/ca.crt"), None)?;
        Gateway::connect(&endpoint, &crypto.user(), ChannelId::new(channel)?, Chaincode::NAME).await
    }

    /// The node that it has its blocks from now, by its place in the network.
    ///
    /// # Errors
    /// It has none yet.
    pub fn block_source(&self) -> anyhow::Result<usize> {
        let log = self.log();
        let line = log.lines().rfind(|line| says_source(line)).context("it has no block source")?;
        let address = line.split_once("orderer-address=").and_then(|(_, it)| it.split_whitespace().next());
        let address = address.with_context(|| format!("no address: {line}"))?;
        let nodes = &self.network.orderers;
        nodes.iter().position(|node| node == address).with_context(|| format!("no node at {address}"))
    }

    /// How often it has turned to a node for its blocks.
    #[must_use]
    pub fn block_source_changes(&self) -> usize {
        self.log().lines().filter(|line| says_source(line)).count()
    }

    /// Waits until it says of each of these blocks that it has committed it.
    ///
    /// # Errors
    /// That takes too long, or it says of a block that it does not believe it.
    pub async fn commits(&self, numbers: RangeInclusive<u64>) -> anyhow::Result<()> {
        for number in numbers {
            let line = format!("Committed block [{number}]");
            wait_until(&line, async || Ok(self.log().contains(&line))).await?;
        }
        for line in self.log().lines() {
            // A header that the peer has seen already is refused too; it says so, and it is no trouble.
            let is_trouble = line.contains("verification failed") && !line.contains("expected block number is");
            ensure!(!is_trouble && !line.contains("could not be verified"), "{line}");
        }
        Ok(())
    }

    /// What it has said.
    #[must_use]
    pub fn log(&self) -> String {
        read_log(&self.log_file())
    }

    fn log_file(&self) -> PathBuf {
        self.folder.join("log")
    }
}

fn says_source(line: &str) -> bool {
    BLOCK_SOURCE.iter().any(|beginning| line.contains(beginning))
}

/// How the lines begin with which v3 and v2.5 say from whom blocks come from now on.
const BLOCK_SOURCE: [&str; 2] = ["BlockReceiver starting", "Pulling next blocks from ordering service"];
/// Without colours.
const LOG_FORMAT: &str = "%{time:15:04:05.000} [%{module}] %{shortfunc} -> %{level:.4s} %{message}";
