//! `orderer check`: shows from end to end that a channel orders (docs/channels.md#check-a-channel).
//!
//! It does what applications and peers do, with the keys and TLS settings of the node beside which it runs. Those of
//! peers may differ, and no channel tells them, so it says where it has relied on the node's.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use blockcutter::config_block::cut_timeout;
use bytes::Bytes;
use fabric_channel::{BlockVerifier, ChannelConfig, go_duration};
use fabric_proto::ChannelId;
use fabric_proto::common::{BlockHeader, Status};
use frontend_shim::limits::MESSAGE_BYTES_MAX;
use frontend_shim::status::{StatusReport, fetch};
use futures::future::join_all;
use serde::Deserialize as _;
use tokio::time::timeout;

use crate::client::Seek;
use crate::commands::settings::config_in_force;
use crate::commands::stopped::peers::{FORBIDDEN, PeerArgs};
use crate::commands::stopped::{LoadedKeys, say};
use crate::commands::waiting::Wait;
use crate::config::Config;
use crate::ledgers::sources::{Source, has_status};
use crate::status::sections::HUNG_DISK;
use crate::status::socket::{ShortPath, status_socket};
use crate::status::{OrderingReport, ServiceReport, warnings};
use crate::warning::Subject;

/// The arguments of `orderer check`.
#[derive(Clone, Debug, clap::Args)]
pub struct CheckArgs {
    /// The channel's name. This node must be one of its consenters.
    #[arg(long, short)]
    channel: ChannelId,
    /// How long each step may take, beside the channel's batch timeout.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    wait: u32,
    #[command(flatten)]
    peers: PeerArgs,
}

/// Sends a test envelope through each endpoint and reads it back. Prints a line for each endpoint and peer.
///
/// # Errors
/// One of them fails, or the node does not serve the channel or warns of it.
pub fn check(config: &Config, arguments: &CheckArgs) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LoadedKeys::with(config, |keys| runtime.block_on(arguments.run(config, keys)))
}

impl CheckArgs {
    async fn run(&self, node: &Config, keys: &LoadedKeys) -> anyhow::Result<()> {
        let (id, limit, socket) = (&self.channel, Duration::from_secs(self.wait.into()), status_socket(node));
        let (reader, short) = (self.peers.reader(keys)?, ShortPath::to(&socket));
        let joined = fetch(short.path()).await?.sections.remove("participation").unwrap_or_default();
        let is_joined = joined.as_array().is_some_and(|all| all.iter().any(|it| it["name"] == id.as_str()));
        ensure!(is_joined, "channel {id}: it is not joined here; `orderer status` lists those that are");
        Wait::of(Some(limit)).until_ready(|| socket.clone(), &[id]).await?;
        let config = config_in_force(short.path(), id.as_str()).await?;
        let before = fetch(short.path()).await?;
        // Send nothing if peers have blocks that the consenters lack, because a new block would fork the chain. Other
        // warnings are reported at the end, since a block does no harm under them.
        if let Some(ahead) = service(&before, id).and_then(|it| it.peer_ahead) {
            ensure!(!ahead.is_grave, "channel {id}: nothing was sent, because {}", ahead.warning);
            say(id, format!("WARNING, on the word of one organisation: {}", ahead.warning));
        }
        for problem in possible_problems(node, &config, &before) {
            say(id, format!("WARNING: {problem}"));
        }
        let channel = before.channels.iter().find(|it| it.id == id.as_str()).context("it was removed")?;
        // Start reading at the certified height only if this node has the embedded frontend, which alone collects
        // certificates.
        let first = if node.embedded_frontend { channel.certified_height } else { channel.height };
        let endpoints = endpoints(node, keys, &config);
        ensure!(!endpoints.is_empty(), "the channel names no orderer endpoint: add one (`channel update endpoints`)");
        say(id, "this node serves it. Each endpoint gets one envelope, which peers will commit as invalid");

        let mut probe = Probe { config: &config, first, limit, sent: HashSet::new(), began: Instant::now() };
        let mut failed = probe.send(endpoints.values()).await;
        ensure!(!probe.sent.is_empty(), "no endpoint takes envelopes");
        let peers = self.peers.peer.iter().map(|address| reader.source(address, &config, |_| true).of_peer());
        let sources: Vec<_> = endpoints.into_values().chain(peers).collect();
        failed += probe.receive(&sources).await;

        let (mut report, since) = (fetch(short.path()).await?, Instant::now());
        // Wait a while before reporting that the channel tolerates no further fault: a consenter that has just returned
        // has yet to show that it keeps up.
        while failed == 0 && need(&report, id).is_some() && since.elapsed() < limit {
            tokio::time::sleep(Duration::from_millis(200)).await;
            report = fetch(short.path()).await?;
        }
        for finding in findings(&report, id) {
            failed += 1;
            say(id, format!("FAILED: {finding}"));
        }
        if node.tls.as_ref().is_some_and(|tls| tls.client_auth_required) {
            say(
                id,
                "NOT SHOWN: that peers have the TLS client certificate that this node requires. The check has used the node's",
            );
        }
        ensure!(failed == 0, "{failed} of the checks failed");
        say(id, "the channel orders, and all have the same blocks");
        Ok(())
    }
}

/// Findings that may keep peers and applications away, but may also be intended or harmless. They do not fail the
/// check.
fn possible_problems(node: &Config, config: &ChannelConfig, report: &StatusReport) -> Vec<String> {
    let is_ours = |channel: &String| channel == config.channel_id().as_str();
    let warnings = warnings::all_in(report).into_iter();
    let warnings = warnings.filter(|it| match &it.subject {
        Subject::Reach(channel) => channel.iter().all(is_ours),
        subject => *subject == Subject::Bug,
    });
    let (taken, allowed) = (node.grpc.max_recv_message_size, config.batch_size().absolute_max_bytes);
    let is_short = node.embedded_frontend && taken < MESSAGE_BYTES_MAX.min(allowed as usize);
    let short = is_short.then(|| {
        format!(
            "this node refuses envelopes above {taken} bytes, though the channel's AbsoluteMaxBytes is {allowed}: raise \
             General.MaxRecvMsgSize"
        )
    });
    warnings.map(|it| it.text).chain(short).collect()
}

/// The channel's endpoints, dialled with this node's address overrides. Without those, a check in a copy of a network
/// would write to the original. Prints each override that applies.
fn endpoints(node: &Config, keys: &LoadedKeys, config: &ChannelConfig) -> BTreeMap<String, Source> {
    let all = keys.puller().with_address_overrides(node.addresses.clone()).endpoints(config);
    let all: BTreeMap<_, _> = all.into_iter().rev().map(|it| (it.name().to_owned(), it)).collect();
    for (named, dialled) in node.addresses.iter().filter(|(named, dialled)| named != dialled) {
        if all.contains_key(named) {
            let line = format!("WARNING: {named} is overridden and tried at {dialled}, not where peers dial it");
            say(config.channel_id(), line);
        }
    }
    all
}

/// The problems of a channel that the node's status shows. A test through the endpoints might miss them.
fn findings(report: &StatusReport, id: &ChannelId) -> Vec<String> {
    let section = |name| report.sections.get(name).unwrap_or(&serde_json::Value::Null);
    let mut groups = Vec::<OrderingReport>::deserialize(section("ordering")).unwrap_or_default();
    groups.retain(|it| it.channels.iter().any(|name| name == id.as_str()));
    // Leave out an unconfirmed claim that a peer is ahead: one organisation must not be able to fail the checks of all
    // operators.
    let unconfirmed = service(report, id).and_then(|it| it.peer_ahead).filter(|it| !it.is_grave).map(|it| it.warning);
    let warnings = warnings::all_in(report).into_iter().filter(|warning| unconfirmed.as_ref() != Some(&warning.text));
    let warnings = warnings.filter_map(|warning| match &warning.subject {
        Subject::Node => Some(warning.to_string()),
        Subject::Group(digits) => {
            groups.iter().any(|it| it.group.starts_with(digits.as_str())).then(|| warning.to_string())
        }
        Subject::Channel(name) | Subject::WeakPolicy(name) => (name == id.as_str()).then(|| warning.text.clone()),
        Subject::Reach(_) | Subject::Bug => None,
    });
    let away = groups.iter().flat_map(|it| &it.members).filter(|it| !it.is_us && !it.is_linked);
    let away = away.map(|it| format!("consenter {} at {} has no link with this node", it.id, it.address));
    let damage = report.channels.iter().filter(|it| it.id == id.as_str()).filter_map(|it| it.damage.clone());
    let hang = section(HUNG_DISK).as_str().map(str::to_owned);
    let away: Vec<_> = away.collect();
    let idle = need(report, id).filter(|_| away.is_empty());
    warnings.chain(away).chain(idle).chain(damage).chain(hang).collect()
}

/// Why the channel tolerates no further fault, if other consenters are the reason.
fn need(report: &StatusReport, id: &ChannelId) -> Option<String> {
    service(report, id).filter(|it| it.lacks_others)?.need
}

fn service(report: &StatusReport, id: &ChannelId) -> Option<ServiceReport> {
    ServiceReport::all_in(report)?.into_iter().find(|it| it.channel == id.as_str())
}

/// The test envelopes that `orderer check` sends through a channel.
struct Probe<'a> {
    config: &'a ChannelConfig,
    /// The first block that may hold a test envelope.
    first: u64,
    limit: Duration,
    sent: HashSet<Bytes>,
    began: Instant,
}

impl Probe<'_> {
    /// Broadcasts one test envelope to each endpoint. Returns how many endpoints have failed.
    async fn send<'a>(&mut self, endpoints: impl Iterator<Item = &'a Source>) -> usize {
        let limit = self.limit;
        let send = async |endpoint: &'a Source| {
            let answer = timeout(limit, endpoint.broadcast(b"orderer check")).await;
            (endpoint.name(), answer.unwrap_or_else(|_| bail!("no answer within {} s", limit.as_secs())))
        };
        let mut failed = 0;
        for (name, answer) in join_all(endpoints.map(send)).await {
            match answer {
                Ok((envelope, route)) => {
                    self.sent.insert(envelope);
                    if !route.is_tls() {
                        say(self.config.channel_id(), format!("WARNING: {name} {WITHOUT_TLS}"));
                    }
                }
                Err(error) => {
                    failed += 1;
                    say(self.config.channel_id(), format!("FAILED: {name} takes no envelope: {error:#}"));
                }
            }
        }
        failed
    }

    /// Reads the test envelopes back from each source, and compares the sources' blocks. Returns how many sources have
    /// failed.
    async fn receive(&self, sources: &[Source]) -> usize {
        let cut = cut_timeout(self.config);
        let limit = self.limit + cut;
        if cut > QUIET_WAIT_MAX {
            let [cut, limit] = [cut, limit].map(go_duration::format);
            say(self.config.channel_id(), format!("its batch timeout is {cut}, so the check waits up to {limit}"));
        }
        let read = async |source: &Source| {
            let mut is_behind = false;
            let reading = async {
                loop {
                    match self.read(source, limit).await {
                        // NOT_FOUND is the answer for a block beyond the source's next one.
                        Err(error) if has_status(&error, Status::NotFound) => is_behind = true,
                        Err(error) if source.is_peer() && has_status(&error, Status::Forbidden) => {
                            return Err(error.context(FORBIDDEN));
                        }
                        read => return read,
                    }
                    tokio::time::sleep(RETRY_AFTER).await;
                }
            };
            let last = timeout(limit, reading).await;
            let why = if is_behind {
                "it is behind, has not joined the channel, only follows it, or has another chain,"
            } else {
                "not all envelopes were in a block"
            };
            let last = last.unwrap_or_else(|_| bail!("{why} after {} s", limit.as_secs()));
            last.map(|last| (last, self.began.elapsed()))
        };
        let (mut known, mut failed) = (None, 0);
        for (source, outcome) in sources.iter().zip(join_all(sources.iter().map(read)).await) {
            let name = source.name();
            let line = outcome.and_then(|(last, took)| {
                let (number, hash) = (last.number, hex::encode(last.hash()));
                let (other, theirs) = known.get_or_insert((name, last.clone()));
                ensure!(*theirs == last, "its block {number} ({hash}) is not the one of {other}");
                Ok(format!("{name} has delivered them up to block {number}, validly signed, after {took:.1?}"))
            });
            failed += usize::from(line.is_err());
            say(
                self.config.channel_id(),
                line.unwrap_or_else(|error| format!("FAILED: reading from {name}: {error:#}")),
            );
        }
        failed
    }

    /// Reads and verifies blocks from a source until they hold all test envelopes. Returns the last header, whose hash
    /// covers the earlier blocks.
    async fn read(&self, source: &Source, limit: Duration) -> anyhow::Result<BlockHeader> {
        let (verifier, mut missing) = (BlockVerifier::new(self.config), self.sent.clone());
        let (mut blocks, mut number, mut previous) =
            (source.open(Seek::from(self.first), limit).await?, self.first, None);
        loop {
            let block = blocks.next().await?.context("the stream has ended")?;
            verifier.verify_block(&block, number, previous.as_ref().map(<[u8; 32]>::as_slice))?;
            missing.retain(|envelope| !block.entries().contains(envelope));
            let header = block.header.unwrap_or_default();
            if missing.is_empty() {
                return Ok(header);
            }
            (number, previous) = (number + 1, Some(header.hash()));
        }
    }
}

const WITHOUT_TLS: &str =
    "was reached only without TLS, which peers with TLS never try: if they use it, set General.TLS.Enabled there";

/// If the batch timeout is longer than this, the check announces its wait, which would otherwise look like a hang.
const QUIET_WAIT_MAX: Duration = Duration::from_secs(10);

const RETRY_AFTER: Duration = Duration::from_millis(500);
