//! Four nodes as four processes, each of which can be killed, stopped or restarted.
//!
//! All files are in a temporary folder. Two networks run at a time, because tests share two processors. When a test
//! fails, its error and the ends of all logs are printed, and the folder is kept. Node 1 is the first leader.

pub mod long_chain;
pub mod pruning;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{fs, slice};

use anyhow::{Context as _, bail, ensure};
use fabric_channel::GenesisProfile;
use replica_host::settings::WrittenSettings;
use serde::Serialize;
use tempfile::TempDir;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::binary::orderer;
use crate::client::serving;
use crate::crypto_folder::CryptoFolder;
use crate::folder::{keep_for_inspection, temporary_folder};
use crate::machine::ports::free_ports;
use crate::material::{self, Cutting, ORDERERS};
use crate::process::{Process, Variables, assert_no_panic, read_log, wait_until_ready};
use crate::settings::{self, SETTINGS_FILE};
use crate::site::{NodeAccess, NodeId, STEP_TIMEOUT, Site};

/// A network on loopback with one channel. What its clients see of it is its [`Site`].
#[derive(Debug)]
pub struct Network {
    site: Site,
    folder: TempDir,
    keys: CryptoFolder,
    nodes: BTreeMap<NodeId, Process>,
    variables: BTreeMap<NodeId, Variables>,
    /// The nodes that must be reachable whenever they say that they serve.
    reachable_nodes: Vec<NodeId>,
    /// The error that [`Network::keep_on_error`] has passed on.
    failure: Option<String>,
    _turn: SemaphorePermit<'static>,
}

impl Deref for Network {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

impl Network {
    /// Writes everything that four nodes need and starts none of them. Waits while two other networks run.
    ///
    /// # Errors
    /// The program cannot be built, or files cannot be written.
    pub async fn prepare(cutting: &Cutting) -> anyhow::Result<Self> {
        Self::prepare_with(cutting, &WrittenSettings::default()).await
    }

    pub(crate) async fn prepare_with(cutting: &Cutting, settings: &WrittenSettings) -> anyhow::Result<Self> {
        let all: Vec<_> = (1..=ORDERERS).collect();
        let profile = |port| material::profile_of(CHANNEL, port, cutting, &all);
        Self::prepare_of(&material::crypto(), settings, profile).await
    }

    /// The same with the keys in this folder, laid out as cryptogen does, and the channel that `profile` describes for
    /// nodes at and behind a port. Its users are those of the test data.
    ///
    /// # Errors
    /// As [`Network::prepare`].
    pub async fn prepare_of(
        keys: &Path,
        shared: &WrittenSettings,
        profile: impl FnOnce(u16) -> anyhow::Result<GenesisProfile>,
    ) -> anyhow::Result<Self> {
        static AT_ONCE: Semaphore = Semaphore::const_new(2);
        let (turn, keys) = (AT_ONCE.acquire().await?, CryptoFolder::at(keys));
        // It may take as long as a build.
        tokio::task::spawn_blocking(orderer).await??;
        let folder = temporary_folder()?;
        let port = free_ports(ORDERERS)?;
        let genesis = material::genesis_block(&profile(port)?)?;
        fs::write(folder.path().join("genesis.block"), &genesis)?;
        let mut accesses = BTreeMap::new();
        for at in 0..ORDERERS {
            let id = NodeId::from(at) + 1;
            let of_node = folder.path().join(format!("o{id}"));
            let access = NodeAccess {
                address: format!("127.0.0.1:{}", port + at),
                authority: keys.tls_authority(),
                broadcast_socket: of_node.join("broadcast.sock"),
                status_socket: of_node.join("status.sock"),
            };
            let mut file = settings::on_loopback(port + at, &keys.orderer(id));
            file.set("BFT.Channels", ["../genesis.block"])
                .set("BFT.Sockets.Broadcast", &access.broadcast_socket)
                .set("BFT.Sockets.Status", &access.status_socket)
                .set_shared(shared);
            settings::write(&of_node.join(SETTINGS_FILE), &file)?;
            accesses.insert(id, access);
        }
        let site = Site { genesis, user: material::user(CHANNEL)?, access: accesses };
        let (nodes, variables, reachable_nodes) = (BTreeMap::new(), BTreeMap::new(), site.ids());
        Ok(Self { site, folder, keys, nodes, variables, reachable_nodes, failure: None, _turn: turn })
    }

    /// A network whose nodes all run and take envelopes.
    ///
    /// # Errors
    /// It does not come to that in time.
    pub async fn start(cutting: &Cutting) -> anyhow::Result<Self> {
        Self::start_with(cutting, &WrittenSettings::default()).await
    }

    /// The same with these settings of the group.
    ///
    /// # Errors
    /// As [`Network::start`].
    pub async fn start_with(cutting: &Cutting, settings: &WrittenSettings) -> anyhow::Result<Self> {
        let mut network = Self::prepare_with(cutting, settings).await?;
        network.start_all()?;
        network.wait_until_open().await?;
        Ok(network)
    }

    /// Writes a setting into the configuration of every node. A node that runs has it after its next start.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn set(&self, key: &str, value: impl Serialize) -> anyhow::Result<()> {
        self.ids().into_iter().try_for_each(|id| self.set_at(id, key, &value))
    }

    /// Writes a setting into the configuration of one node.
    pub fn set_at(&self, id: NodeId, key: &str, value: impl Serialize) -> anyhow::Result<()> {
        settings::set(&self.file(id, SETTINGS_FILE), key, value)
    }

    /// From its next start on, a node has these variables too.
    pub fn set_variables(&mut self, id: NodeId, variables: &[(&str, &str)]) {
        self.variables.entry(id).or_default().set(variables);
    }

    /// From now on a node may say that it serves while its address lets no ordinary client in.
    pub fn expect_unreachable(&mut self, id: NodeId) {
        self.reachable_nodes.retain(|open| *open != id);
    }

    /// Starts a node, for the first time or again.
    ///
    /// # Errors
    /// It runs, or cannot be started.
    pub fn start_node(&mut self, id: NodeId) -> anyhow::Result<()> {
        self.start_node_by(&orderer()?, id)
    }

    /// The same with another `orderer`.
    ///
    /// # Errors
    /// As [`Network::start_node`].
    pub fn start_node_by(&mut self, program: &Path, id: NodeId) -> anyhow::Result<()> {
        if self.nodes.contains_key(&id) {
            bail!("node {id} runs");
        }
        self.before_step();
        let (config, log) = (self.file(id, SETTINGS_FILE), self.file(id, "node.log"));
        let variables = self.variables.entry(id).or_default();
        self.nodes.insert(
            id,
            Process::start_with_settings(&format!("node {id}"), variables.command(program), &config, &log)?,
        );
        Ok(())
    }

    /// Starts every node that does not run.
    ///
    /// # Errors
    /// One cannot be started.
    pub fn start_all(&mut self) -> anyhow::Result<()> {
        for id in self.ids() {
            if !self.nodes.contains_key(&id) {
                self.start_node(id)?;
            }
        }
        Ok(())
    }

    /// SIGKILL.
    ///
    /// # Errors
    /// The node had ended by itself.
    pub fn kill(&mut self, id: NodeId) -> anyhow::Result<()> {
        self.take(id)?.kill()
    }

    /// SIGKILL for all of them, one right after the other.
    ///
    /// # Errors
    /// One had ended by itself.
    pub fn kill_all(&mut self) -> anyhow::Result<()> {
        self.before_step();
        std::mem::take(&mut self.nodes).into_values().try_for_each(Process::kill)
    }

    /// Removes everything that a node has stored. Its configuration, keys and genesis block stay, as they do when an
    /// operator replaces a disk.
    ///
    /// # Errors
    /// It runs, or its data cannot be removed.
    pub fn wipe(&self, id: NodeId) -> anyhow::Result<()> {
        if self.nodes.contains_key(&id) {
            bail!("node {id} runs");
        }
        let data = self.file(id, DATA);
        fs::remove_dir_all(&data).with_context(|| format!("cannot remove {}", data.display()))
    }

    /// Has every node store below this folder, which may be on another disk. Before they are started.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub(crate) fn store_on(&self, folder: &Path) -> anyhow::Result<()> {
        for id in self.ids() {
            let there = folder.join(id.to_string());
            fs::create_dir_all(&there)?;
            std::os::unix::fs::symlink(there, self.file(id, DATA))?;
        }
        Ok(())
    }

    /// Lets go of nodes that have ended by themselves, so that they can be started again.
    ///
    /// # Errors
    /// The system does not say which.
    pub(crate) fn forget_ended(&mut self) -> anyhow::Result<()> {
        for id in self.running() {
            if self.nodes.get_mut(&id).map(Process::ended).transpose()?.flatten().is_some() {
                self.nodes.remove(&id);
            }
        }
        Ok(())
    }

    /// The nodes that run.
    #[must_use]
    pub fn running(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// Passes on what came of something done with this network. After an error the network is kept for a closer look,
    /// as it is after a panic.
    ///
    /// # Errors
    /// The error that is passed on.
    pub fn keep_on_error<T>(&mut self, outcome: anyhow::Result<T>) -> anyhow::Result<T> {
        outcome.inspect_err(|error| self.failure = Some(format!("{error:#}")))
    }

    /// The process of a node, out of the hands of the network.
    ///
    /// # Errors
    /// It does not run.
    pub fn take(&mut self, id: NodeId) -> anyhow::Result<Process> {
        self.before_step();
        self.nodes.remove(&id).with_context(|| format!("node {id} does not run"))
    }

    /// The process of a node.
    ///
    /// # Errors
    /// It does not run.
    pub fn node(&self, id: NodeId) -> anyhow::Result<&Process> {
        self.before_step();
        self.nodes.get(&id).with_context(|| format!("node {id} does not run"))
    }

    /// Everything a node has printed since the network was prepared.
    #[must_use]
    pub fn log(&self, id: NodeId) -> String {
        read_log(&self.file(id, "node.log"))
    }

    /// Waits until every running node takes envelopes.
    ///
    /// # Errors
    /// A node ends, or it takes too long.
    pub async fn wait_until_open(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        for (&id, process) in &mut self.nodes {
            let is_open = wait_until_ready(slice::from_mut(process), deadline, || self.site.is_open(id)).await?;
            ensure!(is_open, "node {id} does not open the channel\n{}", process.log_tail());
        }
        Ok(())
    }

    fn before_step(&self) {
        if serving::is_checked_at_every_step() {
            self.site.assert_serving_is_true(&self.reachable_nodes);
        }
    }

    /// A path in the folder of a node, which has its `orderer.yaml`, and its data folder `data`.
    #[must_use]
    pub fn file(&self, id: NodeId, name: &str) -> PathBuf {
        self.folder.path().join(format!("o{id}")).join(name)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        if self.failure.is_none() {
            self.ids().into_iter().for_each(|id| assert_no_panic(&format!("node {id}"), &self.log(id)));
            self.site.assert_serving_is_true(&self.reachable_nodes);
        }
        // Like the text of a panic, it stands before the logs, where an excerpt of the output still has it.
        if let Some(failure) = &self.failure {
            eprintln!("--- failed: {failure}");
        }
        if std::thread::panicking() || self.failure.is_some() {
            let logs: Vec<_> = self.ids().into_iter().map(|id| (format!("node {id}"), self.log(id))).collect();
            keep_for_inspection(&mut self.folder, &logs);
        }
    }
}

/// The channel of every such network.
pub const CHANNEL: &str = "testchannel";

/// The folder in which a node stores everything.
const DATA: &str = "data";
