//! A rolling upgrade from an earlier release under load.
//!
//! Two standalone frontends are upgraded first. The network is then upgraded node by node, rolled back, upgraded again,
//! raised to the highest level, and restarted once more to read what that level stores. Each node and frontend takes load
//! throughout, and two gateways send to all nodes.
//!
//! Checkpoints are frequent, and one must become stable at every node after each step, which proves that both
//! releases computed the same state, byte for byte.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail, ensure};
use blockcutter::Level;
use mod_smart::replica::StopReason;
use nix::sys::signal::Signal;
use orderer_node::client::{BroadcastClient, DeliverClient, Seek};

use super::audit::Audit;
use super::figures::Figures;
use super::group::{Leadership, all_linked, catches_up};
use super::watch::Watch;
use crate::binary;
use crate::client::{Load, LoadPlan, broadcast};
use crate::material::Cutting;
use crate::network::Network;
use crate::site::{NodeId, STEP_TIMEOUT, Site, section, wait_until};
use crate::standalone::StandaloneFrontend;

/// What to do.
#[derive(Clone, Debug)]
pub struct UpgradePlan {
    /// The folder with `orderer` and `frontend-shim` of the earlier release. Without one, this release is both.
    pub from: Option<PathBuf>,
    /// To each node and frontend, and from one gateway to all nodes.
    pub load: LoadPlan,
    /// For a machine so busy that it would replace leaders by itself.
    pub is_patient: bool,
}

/// Runs it.
///
/// # Errors
/// What is not as it should be.
pub async fn upgrade(plan: &UpgradePlan) -> anyhow::Result<Figures> {
    let cutting = Cutting::default();
    let (mut network, mut figures) = (Network::prepare(&cutting).await?, Figures::under(&cutting));
    let outcome = drive(&mut network, plan, &mut figures).await;
    network.keep_on_error(outcome).map(|()| figures)
}

async fn drive(network: &mut Network, plan: &UpgradePlan, figures: &mut Figures) -> anyhow::Result<()> {
    let new = binary::programs()?;
    let old = plan.from.as_deref().unwrap_or(new);
    let timeouts = if plan.is_patient { "long" } else { "default" };
    figures.amend("protocol", format!("{timeouts} timeouts, a checkpoint every {CHECKPOINT_INTERVAL} decisions"));
    figures.note("from", version(old)?);
    figures.note("to", version(new)?);
    // Without a setting, both releases would found the network at the highest level, and leave nothing to raise.
    network.set("BFT.Ordering.Level", Level::FIRST.0)?;
    begin(network, plan, old).await?;
    let start = |programs: &Path| StandaloneFrontend::start_by(&programs.join(FRONTEND), network.genesis());
    let (mut frontends, mut site) = ([start(old)?, start(new)?], Site::clone(network));
    site.access.extend((site.access.len() as NodeId + 1..).zip(frontends.iter().map(StandaloneFrontend::access)));
    let targets = site.ids();
    figures.note_load(plan.load, targets.len());
    let (mut load, watches) = (Load::start(&site, &targets, plan.load)?, Watch::all(&site, &targets)?);
    let gateways = [plan.load, LARGE].map(|it| format!("{} envelopes/s of {} B", it.rate_per_s, it.data_bytes));
    figures.note("load to all nodes", gateways.join(", and "));
    for gateway in [plan.load, LARGE] {
        load = load.with_gateway(network, &network.ids(), gateway)?;
    }
    agree_on_a_state(network).await?;
    // Frontends are upgraded first, because nodes of this release give no blocks to earlier ones.
    for (at, programs) in [(0, new), (1, old), (1, new)] {
        let frontend = &mut frontends[at];
        is_served_by_all(frontend, network).await?;
        accuses_nobody(frontend, network).await?;
        frontend.restart_by(&programs.join(FRONTEND))?;
        wait_until("a frontend opens the folder of the other release", async || Ok(frontend.is_open(0).await)).await?;
        is_served_by_all(frontend, network).await?;
    }

    let upgrade = Round { name: "upgrade", programs: new, is_new: true, level: None };
    let back = Round { name: "back", programs: old, is_new: false, level: None };
    let raise = Round { name: "raise", level: Some(Level::HIGHEST), ..upgrade };
    let standalone = &watches[watches.len() - frontends.len()..];
    for round in
        [upgrade, back, Round { name: "upgrade again", ..upgrade }, raise, Round { name: "read back", ..upgrade }]
    {
        let since = Instant::now();
        let changes = round.run(network, plan, &load).await.context(round.name)?;
        let gap = standalone.iter().map(|watch| watch.longest_gap(since, Instant::now())).max().unwrap_or_default();
        figures.note(round.name, format!("leader changes by restart {changes:?}, at most {gap:.1?} without a block"));
    }
    ensure!(is_at(network, Level::HIGHEST).await?, "a restart has lowered the level");
    figures.note("level", Level::HIGHEST.0.to_string());
    for frontend in &mut frontends {
        accuses_nobody(frontend, network).await?;
        frontend.restart_by(&new.join(FRONTEND))?;
        wait_until("a frontend opens its folder again", async || Ok(frontend.is_open(0).await)).await?;
        is_served_by_all(frontend, network).await?;
    }
    agree_on_a_state(network).await?;

    let outcome = load.stop().await?;
    let audit = Audit::of(&site, &targets).await?;
    audit.check(&outcome, &watches)?;
    for frontend in &frontends {
        accuses_nobody(frontend, network).await?;
    }
    for id in network.ids() {
        has_no_complaint(network, id).await?;
    }
    let (acknowledged, blocks) = (outcome.acknowledged.len(), audit.blocks());
    figures.note("acknowledged", format!("{acknowledged} envelopes, none lost, none twice, in {blocks} equal blocks"));
    Ok(())
}

/// A restart of each node in turn.
#[derive(Clone, Copy)]
struct Round<'a> {
    name: &'static str,
    programs: &'a Path,
    /// Are they of this release? Then their frontends must share requests.
    is_new: bool,
    /// The level that the nodes consent to from now on.
    level: Option<Level>,
}

impl Round<'_> {
    /// Gives how often the leader has changed for each restart.
    async fn run(self, network: &mut Network, plan: &UpgradePlan, load: &Load) -> anyhow::Result<Vec<u64>> {
        let mut changes = Vec::new();
        for id in network.ids() {
            if let Some(level) = self.level {
                ensure!(is_at(network, Level::FIRST).await?, "the level rose without node {id}");
                network.set_at(id, "BFT.Ordering.Level", level.0)?;
            }
            changes.push(restart(network, id, self.programs, plan).await.with_context(|| format!("node {id}"))?);
            if self.is_new {
                shares_requests(network, load, id).await?;
            }
        }
        if self.is_new {
            abridges_requests(network, load).await?;
        }
        if let Some(level) = self.level {
            wait_until("all nodes are at the new level", async || is_at(network, level).await).await?;
            agree_on_a_state(network).await?;
        }
        Ok(changes)
    }
}

async fn begin(network: &mut Network, plan: &UpgradePlan, programs: &Path) -> anyhow::Result<()> {
    for id in network.ids() {
        network.set_at(id, "BFT.Ordering.CheckpointInterval", CHECKPOINT_INTERVAL)?;
        if plan.is_patient {
            network.set_at(id, "BFT.Ordering.RequestTimeout", "2s")?;
            network.set_at(id, "BFT.Ordering.DecisionTime", "1s")?;
        }
        network.start_node_by(&programs.join(NODE), id)?;
    }
    network.wait_until_open().await?;
    all_linked(network).await
}

/// Gives how often the leader has changed for it. Once is the limit: a leader's resignation asks for the same regency
/// as the others' timeouts do, so it adds no change to one that came while it was away. A busy machine causes
/// timeouts of its own, so there only the changes up to a resignation count against that limit.
async fn restart(network: &mut Network, id: NodeId, programs: &Path, plan: &UpgradePlan) -> anyhow::Result<u64> {
    let ids = network.ids();
    let before = Leadership::common(network, &ids, 0).await?.regency;
    has_no_complaint(network, id).await?;
    let process = network.take(id)?;
    let ended = tokio::task::spawn_blocking(move || process.stop(Signal::SIGTERM, STEP_TIMEOUT)).await??;
    ensure!(ended.success(), "it ended with {ended}");
    tokio::time::sleep(INSTALLED_IN).await;
    network.start_node_by(&programs.join(NODE), id)?;
    catches_up(network, id, id % ids.len() as NodeId + 1).await?;
    all_linked(network).await?;
    agree_on_a_state(network).await?;
    let changes = Leadership::common(network, &ids, before).await?.regency - before;
    let resigned = ids.iter().filter_map(|id| last_resignation(&network.log(*id))).max().unwrap_or_default();
    let caused = if plan.is_patient { resigned.saturating_sub(before) } else { changes };
    ensure!(caused <= 1, "one restart changed the leader {caused} times");
    Ok(changes)
}

/// The last regency that has begun because its leader resigned, by a node's log.
fn last_resignation(log: &str) -> Option<u64> {
    let reason = StopReason::Resigned.to_string();
    let line = log.lines().rfind(|line| line.contains(&reason) && line.contains("new_leader="))?;
    line.split_whitespace().find_map(|field| field.strip_prefix("regency=")?.parse().ok())
}

async fn agree_on_a_state(site: &Site) -> anyhow::Result<()> {
    let before = site.ordering(1).await?.delivered;
    for id in site.ids() {
        let is_past = async || Ok(site.ordering(id).await?.stable_checkpoint > Some(before));
        wait_until(&format!("a new checkpoint is stable at node {id}"), is_past).await?;
    }
    Ok(())
}

/// A follower must leave envelopes to the requests of others, whatever their release. The load shows that only if the
/// group executes within the dispatch timeout. An envelope that is ordered already shows it at any speed.
async fn shares_requests(site: &Site, load: &Load, id: NodeId) -> anyhow::Result<()> {
    let shares =
        async || Ok(Leadership::at(site, id).await?.leader == id || site.frontend(id).await?.envelopes_shared > 0);
    let attempt = async || send_late_copy(site, load, id).await;
    bring_about(site, &format!("node {id} shares the requests of others"), shares, attempt).await
}

/// Gives a node an envelope for the first time when the request of another has put it into the node's chain.
async fn send_late_copy(site: &Site, load: &Load, id: NodeId) -> anyhow::Result<()> {
    let (endpoint, other) = (site.endpoint(id)?, site.endpoint(id % site.ids().len() as NodeId + 1)?);
    let (envelope, height) = (load.extra_envelope(site, 100), site.height(id).await?);
    broadcast(&other, [envelope.clone()]).await?;
    let connection = endpoint.connect().await?;
    let mut blocks = DeliverClient::open(&connection, site.user(), Seek::from(height)).await?;
    while !blocks.next().await?.context("Deliver has ended")?.entries().contains(&envelope) {}
    broadcast(&endpoint, [envelope]).await
}

/// A follower restores only an envelope that still waits when the leader's request comes. On a machine that is too
/// slow for the load, that request is behind a backlog. So there the load pauses, and envelopes go one at a time.
async fn abridges_requests(site: &Site, load: &Load) -> anyhow::Result<()> {
    if has_restored(site).await? {
        return Ok(());
    }
    load.paused(async {
        site.wait_until_quiet(&site.ids()).await?;
        let (is_so, attempt) = (async || has_restored(site).await, async || send_to_all(site, load).await);
        bring_about(site, "a node has restored an abridged request", is_so, attempt).await
    })
    .await
}

async fn has_restored(site: &Site) -> anyhow::Result<bool> {
    let mut restored = 0;
    for id in site.ids() {
        restored += site.frontend(id).await?.envelopes_restored;
    }
    Ok(restored > 0)
}

/// Over new connections, because a frontend distrusts one for up to 32 s after its envelopes have waited in vain.
async fn send_to_all(site: &Site, load: &Load) -> anyhow::Result<()> {
    let mut streams = Vec::new();
    for id in site.ids() {
        streams.push(BroadcastClient::open(&site.endpoint(id)?.connect().await?));
    }
    for _ in 0..ENVELOPES_PER_CONNECTION {
        let (envelope, mut answers) = (load.extra_envelope(site, LARGE.data_bytes), Vec::new());
        for stream in &streams {
            answers.push(stream.submit(envelope.clone()).await?);
        }
        for pending in answers {
            pending.answer().await?;
        }
    }
    Ok(())
}

/// Repeats an attempt until it is so. A busy node may turn an attempt away, which is no error by itself.
async fn bring_about(
    site: &Site,
    what: &str,
    is_so: impl AsyncFn() -> anyhow::Result<bool>,
    attempt: impl AsyncFn() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut last = anyhow::Ok(());
    let waiting = wait_until(what, async || {
        if is_so().await? {
            return Ok(true);
        }
        last = tokio::time::timeout(STEP_TIMEOUT, attempt()).await.unwrap_or_else(|_| Err(anyhow!("it took too long")));
        is_so().await
    });
    let Err(error) = waiting.await else { return Ok(()) };
    let mut lines = vec![format!("{error:#}")];
    lines.extend(last.err().map(|failure| format!("the last attempt has failed: {failure:#}")));
    for id in site.ids() {
        lines.push(match site.frontend(id).await {
            Ok(it) => format!(
                "node {id}: {} envelopes shared, {} overdue, {} forwarded, {} restored",
                it.envelopes_shared, it.envelopes_overdue, it.envelopes_forwarded, it.envelopes_restored
            ),
            Err(error) => format!("node {id}: {error:#}"),
        });
    }
    bail!("{}", lines.join("\n"))
}

async fn is_at(site: &Site, level: Level) -> anyhow::Result<bool> {
    for id in site.ids() {
        if section(&site.status(id).await?, "levels")?[0]["level"] != level.0 {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn has_no_complaint(network: &Network, id: NodeId) -> anyhow::Result<()> {
    let (ordering, log) = (network.ordering(id).await?, network.log(id));
    let (accused, refused) = (ordering.misbehaviour, ordering.requests_refused);
    ensure!(refused == 0, "all frontends are correct, and node {id} has refused {refused} requests");
    ensure!(accused.is_empty(), "nobody has misbehaved, and node {id} says {accused:?}");
    let complaint = log.lines().find(|line| ["damaged", "garbage", "moved aside"].iter().any(|it| line.contains(it)));
    ensure!(complaint.is_none(), "node {id} says {complaint:?}");
    Ok(())
}

/// Only under load. A frontend counts from its start, and its client needs a moment to come back.
async fn is_served_by_all(frontend: &StandaloneFrontend, site: &Site) -> anyhow::Result<()> {
    for replica in 0..site.ids().len() as u16 {
        let has_held = async || Ok(frontend.seen_of(replica).await?.held > 0);
        wait_until(&format!("replica {replica} acknowledges a request of a frontend"), has_held).await?;
    }
    Ok(())
}

async fn accuses_nobody(frontend: &StandaloneFrontend, site: &Site) -> anyhow::Result<()> {
    for replica in 0..site.ids().len() as u16 {
        let seen = frontend.seen_of(replica).await?;
        let wrongs = seen.wrong_signatures + seen.wrong_headers + seen.wrong_bodies + seen.garbage;
        ensure!(wrongs == 0, "a frontend has seen this of a node: {seen:?}");
    }
    Ok(())
}

fn version(programs: &Path) -> anyhow::Result<String> {
    let node = programs.join(NODE);
    let said =
        Command::new(&node).arg("--version").output().with_context(|| format!("cannot run {}", node.display()))?;
    Ok(String::from_utf8_lossy(&said.stdout).trim().to_owned())
}

const NODE: &str = "orderer";
const FRONTEND: &str = "frontend-shim";
const CHECKPOINT_INTERVAL: i64 = 20;

/// Envelopes so large that followers announce each one to the leader.
const LARGE: LoadPlan = LoadPlan { rate_per_s: 2, data_bytes: 70 << 10 };

/// A frontend learns from the first three that a client sends to all.
const ENVELOPES_PER_CONNECTION: usize = 10;

/// Long enough for the others to replace a leader, unless their timeouts are long.
const INSTALLED_IN: Duration = Duration::from_secs(1);
