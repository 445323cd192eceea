//! A standalone frontend process in front of the nodes of a network.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use frontend_shim::links::counters::{FrontendCounters, NodeCounters};
use frontend_shim::status::StatusReport;
use orderer_node::client::Endpoint;
use serde::Serialize;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::binary::frontend_shim;
use crate::folder::temporary_folder;
use crate::machine::ports::free_ports;
use crate::material;
use crate::process::{Process, Variables, assert_no_panic};
use crate::settings::{self, SETTINGS_FILE};
use crate::site::{NodeAccess, Site};

/// The frontend; it is killed when this is dropped.
#[derive(Debug)]
pub struct StandaloneFrontend {
    process: Option<Process>,
    folder: TempDir,
    /// The folder of the orderer whose identities the frontend uses.
    keys: PathBuf,
    port: u16,
    variables: Variables,
}

impl StandaloneFrontend {
    /// Starts one with an empty folder. It listens in the clear, with TLS and on a Unix socket.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn start(site: &Site) -> anyhow::Result<Self> {
        Self::for_channel(site.genesis())
    }

    /// The same in front of the nodes that this genesis block names.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn for_channel(genesis: &[u8]) -> anyhow::Result<Self> {
        Self::start_by(&frontend_shim()?, genesis)
    }

    pub(crate) fn start_by(program: &Path, genesis: &[u8]) -> anyhow::Result<Self> {
        Self::start_with(program, &material::orderer(1), genesis)
    }

    /// Starts this program with the keys in the folder of an orderer.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn start_with(program: &Path, orderer: &Path, genesis: &[u8]) -> anyhow::Result<Self> {
        let (folder, port) = (temporary_folder()?, free_ports(2)?);
        fs::write(folder.path().join("genesis.block"), genesis)?;
        let listeners = [
            json!({"Address": format!("127.0.0.1:{port}")}),
            json!({"Address": format!("127.0.0.1:{}", port + 1), "TLS": settings::tls_of(orderer)}),
        ];
        let mut file = settings::on_loopback(port, orderer);
        // With `General.TLS`, the first listener would have TLS too.
        file.set("General.TLS.Enabled", false)
            .set("General.Cluster.ClientCertificate", orderer.join("tls/server.crt"))
            .set("General.Cluster.ClientPrivateKey", orderer.join("tls/server.key"))
            .set("BFT.Listeners", listeners)
            .set("BFT.Sockets.Broadcast", "frontend.sock")
            .set("BFT.Sockets.Status", "status.sock")
            .set("BFT.Channels", ["genesis.block"]);
        settings::write(&folder.path().join(SETTINGS_FILE), &file)?;
        let mut frontend =
            Self { process: None, folder, keys: orderer.to_owned(), port, variables: Variables::default() };
        frontend.restart_by(program)?;
        Ok(frontend)
    }

    /// Changes a key in the settings file, for the next start.
    pub fn set(&self, key: &str, value: impl Serialize) -> anyhow::Result<()> {
        settings::set(&self.file(SETTINGS_FILE), key, value)
    }

    /// Adds an entry to `BFT.Listeners`, for the next start.
    pub fn add_listener(&self, listener: Value) -> anyhow::Result<()> {
        let mut listeners = settings::read(&self.file(SETTINGS_FILE))?["BFT"]["Listeners"].take();
        listeners.as_array_mut().context("the settings have no listeners")?.push(listener);
        self.set("BFT.Listeners", listeners)
    }

    /// From its next start on, it has these variables too.
    pub fn set_variables(&mut self, variables: &[(&str, &str)]) {
        self.variables.set(variables);
    }

    /// SIGKILL if it runs, and a new start in the same folder.
    ///
    /// # Errors
    /// It had ended by itself, or cannot be started.
    pub fn restart(&mut self) -> anyhow::Result<()> {
        self.restart_by(&frontend_shim()?)
    }

    /// SIGKILL if it runs.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.process.take().map(Process::kill).transpose().map(drop)
    }

    pub(crate) fn restart_by(&mut self, program: &Path) -> anyhow::Result<()> {
        self.kill()?;
        let (mut command, log) = (self.variables.command(program), self.file("frontend.log"));
        self.process = Some(if program == frontend_shim()? {
            Process::start_with_settings("frontend-shim", command, &self.file(SETTINGS_FILE), &log)?
        } else {
            fs::write(self.file("frontend.toml"), settings_of_last_release(&self.keys, self.port))?;
            Process::start("frontend-shim", command.arg("--config").arg(self.file("frontend.toml")), &log)?
        });
        Ok(())
    }

    /// The same service in the clear, with TLS and on a Unix socket.
    ///
    /// # Errors
    /// The authority's certificate cannot be read.
    pub fn endpoints(&self) -> anyhow::Result<[Endpoint; 3]> {
        Ok([
            Endpoint::tcp(&format!("127.0.0.1:{}", self.port)),
            Endpoint::tls(&self.tls_address(), &material::tls_authority(), None)?,
            Endpoint::unix(&self.file("frontend.sock")),
        ])
    }

    /// Clients reach it as they reach a node.
    pub(crate) fn access(&self) -> NodeAccess {
        let (broadcast_socket, status_socket) = (self.file("frontend.sock"), self.file("status.sock"));
        NodeAccess {
            address: self.tls_address(),
            authority: material::tls_authority(),
            broadcast_socket,
            status_socket,
        }
    }

    /// Where it listens with TLS.
    #[must_use]
    pub fn tls_address(&self) -> String {
        format!("127.0.0.1:{}", self.port + 1)
    }

    /// What it says about itself.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn status(&self) -> anyhow::Result<StatusReport> {
        Ok(frontend_shim::status::fetch(&self.file("status.sock")).await?)
    }

    /// Does it take envelopes, under a configuration of at least this sequence?
    pub async fn is_open(&self, config_sequence: u64) -> bool {
        let Ok(report) = self.status().await else { return false };
        let mut channels = report.channels.iter();
        channels.any(|channel| channel.state == "open" && channel.config_sequence >= config_sequence)
    }

    /// How many blocks its clients see; none while it does not answer.
    pub async fn height(&self) -> u64 {
        let Ok(report) = self.status().await else { return 0 };
        report.channels.first().map_or(0, |channel| channel.certified_height)
    }

    /// What it has seen of one node, by its number as a replica.
    ///
    /// # Errors
    /// It does not answer, or says nothing of that node.
    pub async fn seen_of(&self, replica: u16) -> anyhow::Result<NodeCounters> {
        let report = self.status().await?;
        let seen = report.sections.get("frontends").and_then(|section| {
            serde_json::from_value::<Vec<FrontendCounters>>(section.clone()).ok()?.into_iter().next()
        });
        let nodes = seen.context("no counters of a frontend")?.nodes;
        nodes.into_iter().find(|node| node.replica == replica).context("no counters of that node")
    }

    /// Everything it has printed.
    #[must_use]
    pub fn log(&self) -> String {
        crate::process::read_log(&self.file("frontend.log"))
    }

    /// A path in its folder, which has its `orderer.yaml`.
    #[must_use]
    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}

impl Drop for StandaloneFrontend {
    fn drop(&mut self) {
        assert_no_panic("the standalone frontend", &self.log());
    }
}

/// The same settings for a frontend of release 0.3.0, from which the upgrade is tested.
fn settings_of_last_release(orderer: &Path, port: u16) -> String {
    let (tls, msp) = (orderer.join("tls"), orderer.join("msp"));
    let (tls, msp, msp_id) = (tls.display(), msp.display(), material::ORDERER_MSP_ID);
    let with_tls = port + 1;
    format!(
        "data_dir = \"data\"
status_socket = \"status.sock\"
[identity]
certificate = \"{tls}/server.crt\"
private_key = \"{tls}/server.key\"
[msp]
dir = \"{msp}\"
id = \"{msp_id}\"
[[listen]]
tcp = \"127.0.0.1:{port}\"
[[listen]]
tcp = \"127.0.0.1:{with_tls}\"
[listen.tls]
certificate = \"{tls}/server.crt\"
private_key = \"{tls}/server.key\"
[[listen]]
unix = \"frontend.sock\"
[[channel]]
genesis = \"genesis.block\"
"
    )
}
