//! Supervises the processes of a development network.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use frontend_shim::status;
use frontend_shim::status::StatusReport;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use replica_host::disk::private;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use super::data_folder::{FrontendFiles, NodeFiles};
use super::frontends::FrontendPlan;
use super::network::NodePlan;
use crate::status::OrderingReport;

/// The node and frontend processes of a `dev` network. Dropping it kills those that still run.
pub(super) struct Fleet {
    members: Vec<Member>,
    frontends: Vec<Member>,
}

/// One node's process, or a frontend's.
struct Member {
    kind: &'static str,
    name: String,
    pid: u32,
    child: Child,
    status_socket: PathBuf,
    log: PathBuf,
    ended: Option<ExitStatus>,
}

/// A process that has exited.
#[derive(Clone, Debug)]
pub(super) struct Ended {
    /// Such as `node o1` or `frontend f1`.
    pub(super) name: String,
    pub(super) how: String,
    pub(super) log: PathBuf,
}

/// The state of a channel, from the status report of a node or frontend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ChannelStatus {
    pub(super) name: String,
    /// The number of certified blocks, which are those that clients can see.
    pub(super) height: u64,
    pub(super) is_open: bool,
    /// The leader's index among the nodes.
    pub(super) leader: Option<u16>,
}

/// Checks that the ports of all nodes and frontends are free.
///
/// # Errors
/// Names the first busy port.
pub(super) fn check_ports(nodes: &[NodePlan], frontends: &[FrontendPlan]) -> anyhow::Result<()> {
    let of_nodes = nodes.iter().map(|node| (node.listen, format!("node {}", node.name)));
    let of_frontends = frontends.iter().map(|frontend| (frontend.listen, format!("frontend {}", frontend.name)));
    for (address, whose) in of_nodes.chain(of_frontends) {
        TcpListener::bind(address).map_err(|error| match error.kind() {
            ErrorKind::AddrInUse => anyhow!(
                "port {} is busy: {address} is needed for {whose}; stop what listens there, or choose another --base-port and --data",
                address.port(),
            ),
            _ => anyhow!("cannot listen on {address} for {whose}: {error}"),
        })?;
    }
    Ok(())
}

impl Fleet {
    /// Starts this program for each node, and the `frontend-shim` beside it for each frontend.
    ///
    /// # Errors
    /// A process cannot be started; those already started are killed.
    pub(super) fn start(
        nodes: &[(NodePlan, NodeFiles)],
        frontends: &[(FrontendPlan, FrontendFiles)],
        log_spec: &str,
    ) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("cannot find this program's own file")?;
        let frontend_program = program.with_file_name("frontend-shim");
        let members = nodes.iter().map(|(plan, files)| Member::start_node(&program, plan, files, log_spec));
        let started =
            Self { members: members.collect::<Result<_, _>>()?, frontends: Vec::with_capacity(frontends.len()) };
        let frontends =
            frontends.iter().map(|(plan, files)| Member::start_frontend(&frontend_program, plan, files, log_spec));
        Ok(Self { frontends: frontends.collect::<Result<_, _>>()?, ..started })
    }

    /// The process ids, in order of the nodes.
    pub(super) fn pids(&self) -> impl Iterator<Item = u32> {
        self.members.iter().map(|member| member.pid)
    }

    /// The process ids, in order of the frontends.
    pub(super) fn frontend_pids(&self) -> impl Iterator<Item = u32> {
        self.frontends.iter().map(|member| member.pid)
    }

    /// How many nodes run.
    pub(super) fn alive(&self) -> usize {
        self.members.iter().filter(|member| member.ended.is_none()).count()
    }

    /// Nodes and frontends that have exited since the last call.
    pub(super) fn newly_ended(&mut self) -> Vec<Ended> {
        self.members.iter_mut().chain(&mut self.frontends).filter_map(Member::notice_end).collect()
    }

    /// The channel's status at each running node that answers within a second.
    pub(super) async fn statuses(&self, channel: &str) -> Vec<ChannelStatus> {
        statuses(&self.members, channel).await
    }

    /// Waits until every node and frontend accepts envelopes for the channel. Returns its status at the nodes.
    ///
    /// # Errors
    /// A node ends, or it takes too long.
    pub(super) async fn wait_until_open(
        &mut self,
        channel: &str,
        channel_count: usize,
    ) -> anyhow::Result<Vec<ChannelStatus>> {
        let timeout = OPEN_TIMEOUT + FURTHER_CHANNEL_TIMEOUT * channel_count.saturating_sub(1) as u32;
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(ended) = self.newly_ended().first() {
                bail!(
                    "{} {} while starting; the end of {}:\n{}",
                    ended.name,
                    ended.how,
                    ended.log.display(),
                    tail(&ended.log)
                );
            }
            let statuses = self.statuses(channel).await;
            let is_open = |of: &[ChannelStatus], all: usize| of.len() == all && of.iter().all(|it| it.is_open);
            if is_open(&statuses, self.members.len())
                && is_open(&self::statuses(&self.frontends, channel).await, self.frontends.len())
            {
                return Ok(statuses);
            }
            if Instant::now() > deadline {
                bail!(
                    "not all nodes and frontends are open for channel {channel} after {} s{}",
                    timeout.as_secs(),
                    self.explain(&statuses)
                );
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Sends SIGTERM to every process and kills those that do not exit in time. Returns the names of those killed.
    pub(super) async fn stop(mut self) -> Vec<String> {
        for member in self.members.iter().chain(&self.frontends).filter(|member| member.ended.is_none()) {
            // The process may have exited meanwhile, but its pid is not reused before it is reaped.
            let _ = kill(Pid::from_raw(member.pid.cast_signed()), Signal::SIGTERM);
        }
        let deadline = Instant::now() + STOP_TIMEOUT;
        let mut killed = Vec::new();
        for member in self.members.iter_mut().chain(&mut self.frontends).filter(|member| member.ended.is_none()) {
            let left = deadline.saturating_duration_since(Instant::now());
            if timeout(left, member.child.wait()).await.is_err() {
                let _ = member.child.kill().await;
                killed.push(member.whose());
            }
        }
        killed
    }

    fn explain(&self, statuses: &[ChannelStatus]) -> String {
        let explain = |member: &Member| {
            let state = match statuses.iter().find(|status| status.name == member.name) {
                None => "does not answer",
                Some(status) if status.is_open => "is open",
                Some(_) => "is not open yet",
            };
            format!("; {} {state} ({})", member.name, member.log.display())
        };
        let of_frontends =
            self.frontends.iter().map(|member| format!("; frontend {} ({})", member.name, member.log.display()));
        self.members.iter().map(explain).chain(of_frontends).collect()
    }
}

impl Member {
    fn start_node(program: &Path, plan: &NodePlan, files: &NodeFiles, log_spec: &str) -> anyhow::Result<Self> {
        let command = start_command(program, &files.config, log_spec);
        Self::start("node", &plan.name, command, &files.log, &files.status_socket)
    }

    fn start_frontend(
        program: &Path,
        plan: &FrontendPlan,
        files: &FrontendFiles,
        log_spec: &str,
    ) -> anyhow::Result<Self> {
        let command = start_command(program, &files.config, log_spec);
        Self::start("frontend", &plan.name, command, &files.log, &files.status_socket)
            .with_context(|| format!("--frontends needs the program {}", program.display()))
    }

    fn start(
        kind: &'static str,
        name: &str,
        mut command: Command,
        log: &Path,
        status_socket: &Path,
    ) -> anyhow::Result<Self> {
        let open = || private::options().create(true).append(true).open(log);
        let file = open().with_context(|| format!("cannot write {}", log.display()))?;
        let also_file = file.try_clone().with_context(|| format!("cannot write {}", log.display()))?;
        command.stdin(Stdio::null()).stdout(file).stderr(also_file);
        // A separate process group, so that Ctrl-C reaches only `dev`, which then stops the process.
        command.process_group(0).kill_on_drop(true);
        let child = command.spawn().with_context(|| format!("cannot start {kind} {name}"))?;
        let pid = child.id().with_context(|| format!("{kind} {name} ended at once"))?;
        Ok(Self {
            kind,
            name: name.to_owned(),
            pid,
            child,
            status_socket: status_socket.to_owned(),
            log: log.to_owned(),
            ended: None,
        })
    }

    /// The process's kind and name, such as `node o1` or `frontend f1`.
    fn whose(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }

    fn notice_end(&mut self) -> Option<Ended> {
        if self.ended.is_some() {
            return None;
        }
        let status = self.child.try_wait().ok().flatten()?;
        self.ended = Some(status);
        Some(Ended { name: self.whose(), how: format!("ended ({status})"), log: self.log.clone() })
    }

    async fn status(&self, channel: &str) -> Option<ChannelStatus> {
        let report = timeout(STATUS_TIMEOUT, status::fetch(&self.status_socket)).await.ok()?.ok()?;
        let ours = report.channels.iter().find(|it| it.id == channel)?;
        Some(ChannelStatus {
            name: self.name.clone(),
            height: ours.certified_height,
            is_open: ours.state == "open",
            leader: leader(&report),
        })
    }
}

/// The command that starts a node or frontend with only this settings file. `ORDERER_*` variables are removed, because
/// those of the user's shell may be meant for a real node and name its data folder.
fn start_command(program: &Path, config: &Path, log_spec: &str) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ORDERER_")) {
        command.env_remove(name);
    }
    command.arg("start").env("FABRIC_CFG_PATH", config.with_file_name("")).env("FABRIC_LOGGING_SPEC", log_spec);
    command
}

/// The channel's status at each running process that answers within a second.
async fn statuses(members: &[Member], channel: &str) -> Vec<ChannelStatus> {
    let living = members.iter().filter(|member| member.ended.is_none());
    let asked = futures::future::join_all(living.map(|member| member.status(channel))).await;
    asked.into_iter().flatten().collect()
}

/// The leader of the node's only ordering group.
fn leader(report: &StatusReport) -> Option<u16> {
    let section = report.sections.get("ordering")?.clone();
    let groups: Vec<OrderingReport> = serde_json::from_value(section).ok()?;
    groups.first().map(|group| group.leader)
}

/// The last lines of a log.
fn tail(log: &Path) -> String {
    let text = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
}

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the nodes may take to open the first channel. A node with a long journal has much to read first.
const OPEN_TIMEOUT: Duration = Duration::from_secs(60);
/// Added to [`OPEN_TIMEOUT`] for each further channel. Nodes open their channels together, so each delays the first.
const FURTHER_CHANNEL_TIMEOUT: Duration = Duration::from_secs(2);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const TAIL_LINES: usize = 10;
