//! One run of `orderer dev` as a child process: the network of a test, of `bench` or of `wan`.

use std::ffi::OsStr;
use std::future::ready;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::slice;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use frontend_shim::status;
use nix::sys::signal::Signal;
use orderer_node::dev::{NetworkFile, NodeEntry};
use tempfile::TempDir;
use tokio::time::timeout;

use crate::binary;
use crate::process::{Process, read_log, wait_until_ready};

/// A running network. Dropping it stops it.
#[derive(Debug)]
pub(crate) struct DevRun {
    pub(crate) file: NetworkFile,
    /// `dev`, or the processes that have taken its place.
    pub(crate) processes: Vec<Process>,
    pub(crate) folder: TempDir,
}

impl DevRun {
    /// Starts `program` as `dev` in `folder`, and waits until every process takes envelopes for every channel.
    ///
    /// # Errors
    /// It ends, or takes too long.
    pub(crate) async fn start(
        mut program: Command,
        folder: TempDir,
        arguments: &[impl AsRef<OsStr>],
    ) -> anyhow::Result<Self> {
        program.arg("dev").arg("--data").arg(folder.path().join("data")).args(arguments);
        let mut dev = Process::start("orderer dev", &mut program, &folder.path().join(LOG))?;
        let (path, deadline) = (folder.path().join(NETWORK_FILE), Instant::now() + OPEN_TIMEOUT);
        let exists = wait_until_ready(slice::from_mut(&mut dev), deadline, || ready(path.exists())).await?;
        ensure!(exists, "no {}\n{}", path.display(), dev.log_tail());
        let mut run = Self { file: NetworkFile::read(&path)?, processes: vec![dev], folder };
        let sockets = run.file.processes().map(|process| process.status_socket.to_owned()).collect();
        run.wait_until_open(sockets).await?;
        // Until `dev` has seen that too, it takes a node that is killed for a failed start, and stops the others.
        let (log, deadline) = (run.folder.path().join(LOG), Instant::now() + OPEN_TIMEOUT);
        let has_begun = || ready(read_log(&log).contains(INTRODUCTION));
        ensure!(wait_until_ready(&mut run.processes, deadline, has_begun).await?, "dev does not begin\n{}", run.log());
        Ok(run)
    }

    /// The same for a measurement: with the program beside this one, in a [`measurement_folder`].
    pub(crate) async fn measured(prefix: &str, parent: Option<&Path>, arguments: &[String]) -> anyhow::Result<Self> {
        Self::start(Command::new(binary::beside("orderer")?), measurement_folder(prefix, parent)?, arguments).await
    }

    /// Waits until the process at each of these status sockets has opened every channel.
    pub(crate) async fn wait_until_open(&mut self, sockets: Vec<PathBuf>) -> anyhow::Result<()> {
        let channels = self.file.channels.len();
        let deadline = Instant::now() + OPEN_TIMEOUT + CHANNEL_TIMEOUT * channels as u32;
        for socket in &sockets {
            let is_open = wait_until_ready(&mut self.processes, deadline, || has_opened(socket, channels)).await?;
            ensure!(is_open, "{} does not open its channels\n{}", socket.display(), self.log());
        }
        Ok(())
    }

    /// Where `dev` has written [`DevRun::file`].
    pub(crate) fn network_file(&self) -> PathBuf {
        self.folder.path().join(NETWORK_FILE)
    }

    /// Everything that `dev` has printed.
    pub(crate) fn log(&self) -> String {
        read_log(&self.folder.path().join(LOG))
    }

    /// Stops `dev` as Ctrl-C does.
    pub(crate) fn interrupt(&mut self) -> anyhow::Result<ExitStatus> {
        self.processes.pop().context("it runs")?.stop(Signal::SIGINT, STOP_TIMEOUT)
    }

    /// Stops every process. It sends SIGTERM, because a killed `dev` could not stop its nodes.
    pub(crate) fn stop(&mut self) {
        for process in self.processes.drain(..) {
            let said = process.log_tail();
            if let Err(error) = process.stop(Signal::SIGTERM, STOP_TIMEOUT) {
                eprintln!("{error:#}\n{said}");
            }
        }
    }
}

impl Drop for DevRun {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Starts a node of a measured network again, as `dev` had started it.
pub(crate) fn restart_node(node: &NodeEntry) -> anyhow::Result<Process> {
    Process::start_with_settings(&node.name, Command::new(binary::beside("orderer")?), &node.config, &node.log)
}

/// A temporary folder for a measured network, in `parent` if `--dir` names one.
pub(crate) fn measurement_folder(prefix: &str, parent: Option<&Path>) -> anyhow::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    builder.prefix(prefix);
    let made = parent.map_or_else(|| builder.tempdir(), |parent| builder.tempdir_in(parent));
    made.context("cannot make a folder for a network; --dir names another place")
}

async fn has_opened(socket: &Path, channels: usize) -> bool {
    let Ok(Ok(report)) = timeout(STATUS_TIMEOUT, status::fetch(socket)).await else { return false };
    report.channels.len() == channels && report.channels.iter().all(|channel| channel.state == "open")
}

const NETWORK_FILE: &str = "data/network.json";
const LOG: &str = "dev.log";
/// In the lines that `dev` prints when its start is over.
const INTRODUCTION: &str = "TLS authority";
/// Many channels or nodes take long on few processors.
const OPEN_TIMEOUT: Duration = Duration::from_secs(120);
/// In addition, for each channel.
const CHANNEL_TIMEOUT: Duration = Duration::from_secs(2);
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
