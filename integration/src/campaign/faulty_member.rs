//! One faulty member of four cannot starve the clients of the others (docs/internals/liveness.md#the-bound).
//!
//! A load runs on four correct nodes. Then the campaign kills one, takes its place with its keys, and attacks under the
//! same load. It fails also if the decisions of the group do not show the attack.

mod idle_leader;
mod links;
mod member;
mod name_flood;

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use self::idle_leader::IdleLeader;
use self::member::{Played, Tactic};
use self::name_flood::NameFlood;
use super::audit::Audit;
use super::conduct::{NetworkPlan, conduct};
use super::figures::Figures;
use super::group::{Leadership, all_linked};
use super::watch::Watch;
use crate::client::{Load, LoadPlan, Outcome};
use crate::network::Network;
use crate::site::{NodeId, Site, wait_until};

/// What the faulty member does.
#[derive(Clone, Copy, Debug)]
pub(super) enum Attack {
    NameFlood,
    IdleLeader,
}

/// What to do.
#[derive(Clone, Copy, Debug)]
pub(super) struct FaultyMemberPlan {
    pub(super) attack: Attack,
    /// Of each of the two loads.
    pub(super) time: Duration,
    /// To each correct node.
    pub(super) load: LoadPlan,
}

/// Runs it.
pub(super) async fn faulty_member(plan: &FaultyMemberPlan) -> anyhow::Result<Figures> {
    conduct(NetworkPlan::default(), async |network, figures| {
        let outcome = match plan.attack {
            Attack::NameFlood => drive(network, plan, NameFlood::default(), figures).await,
            Attack::IdleLeader => drive(network, plan, IdleLeader::default(), figures).await,
        };
        outcome.inspect_err(|_| eprint!("{figures}"))
    })
    .await
}

async fn drive(
    network: &mut Network,
    plan: &FaultyMemberPlan,
    tactic: impl Tactic,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    all_linked(network).await?;
    let mut ids = network.ids();
    // Only the next leader can take the lead by asking.
    let faulty = Leadership::common(network, &ids, 0).await?.leader % ids.len() as NodeId + 1;
    ids.retain(|id| *id != faulty);
    figures.note_load(plan.load, ids.len());
    let watches = ids.iter().map(|&id| Watch::of_envelopes(network, id)).collect::<anyhow::Result<Vec<_>>>()?;
    let calm = Phase::measure(network, plan, &watches).await?;
    figures.note("without the attack", calm.to_string());

    network.wait_until_quiet(&ids).await?;
    network.kill(faulty)?;
    let before = network.ordering(ids[0]).await?;
    let played = Played::start(network, faulty, before.delivered, tactic).await?;
    wait_until("the attack is prepared", async || played.with(|tactic, member| tactic.is_prepared(member))).await?;
    played.with(|tactic, _| tactic.on_load())?;
    let attacked = Phase::measure(network, plan, &watches).await?;
    figures.note("under the attack", attacked.to_string());
    let share = attacked.rate_per_s / calm.rate_per_s;
    figures.note("throughput kept", format!("{:.0} %", 100.0 * share));
    let after = network.ordering(ids[0]).await?;
    let (from, to, reasons) = (before.regency, after.regency, after.regency_changes);
    figures.note("regencies", format!("from {from} to {to}; all changes by reason: {reasons:?}"));
    let proof = played.with(|tactic, member| tactic.prove(member, figures))?;
    drop(played);

    ensure!(attacked.wait_max <= WAIT_MAX, "an acknowledged envelope was in no block for {:?}", attacked.wait_max);
    ensure!(share.is_finite() && share > 0.5, "the throughput fell to {:.0} %", 100.0 * share);
    proof.context("the attack has not taken place as planned")?;
    let mut outcome = calm.outcome;
    outcome.sent.extend(attacked.outcome.sent);
    outcome.acknowledged.extend(attacked.outcome.acknowledged);
    let audit = Audit::of(network, &ids).await?;
    audit.check(&outcome, &watches)?;
    let (acknowledged, blocks) = (outcome.acknowledged.len(), audit.blocks());
    figures.note("acknowledged", format!("{acknowledged} envelopes, none lost, none twice, in {blocks} blocks"));
    Ok(())
}

/// One load, as the clients of the worst node saw it.
struct Phase {
    outcome: Outcome,
    /// Envelopes that came in blocks while the load lasted.
    rate_per_s: f64,
    /// From an acknowledgement to the block.
    wait_max: Duration,
    /// Without a block.
    gap_max: Duration,
}

impl Phase {
    async fn measure(site: &Site, plan: &FaultyMemberPlan, watches: &[Watch]) -> anyhow::Result<Self> {
        let ids: Vec<_> = watches.iter().map(Watch::id).collect();
        let (since, load) = (Instant::now(), Load::start(site, &ids, plan.load)?);
        tokio::time::sleep(plan.time).await;
        let until = Instant::now();
        let (outcome, acknowledged) = load.stop_with_times().await?;
        let mut phase = Self { outcome, rate_per_s: f64::INFINITY, wait_max: Duration::ZERO, gap_max: Duration::ZERO };
        for watch in watches {
            wait_until("every envelope is in a block or overdue", async || {
                let arrivals = watch.arrivals();
                Ok(acknowledged.iter().all(|(key, at)| arrivals.contains_key(key) || at.elapsed() > WAIT_MAX))
            })
            .await?;
            let (arrivals, now) = (watch.arrivals(), Instant::now());
            let waits =
                acknowledged.iter().map(|(key, at)| arrivals.get(key).unwrap_or(&now).saturating_duration_since(*at));
            let in_time = arrivals.values().filter(|at| (since..until).contains(*at)).count();
            phase.wait_max = waits.fold(phase.wait_max, Duration::max);
            phase.gap_max = phase.gap_max.max(watch.longest_gap(since, until));
            phase.rate_per_s = phase.rate_per_s.min(in_time as f64 / (until - since).as_secs_f64());
        }
        Ok(phase)
    }
}

impl std::fmt::Display for Phase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (acknowledged, sent) = (self.outcome.acknowledged.len(), self.outcome.sent.len());
        let (wait, gap) = (self.wait_max.as_millis(), self.gap_max.as_millis());
        write!(f, "{:.0} envelopes/s in blocks, {acknowledged} of {sent} acknowledged; ", self.rate_per_s)?;
        write!(f, "at most {wait} ms from acknowledgement to block, and {gap} ms without a block")
    }
}

/// What the project promises for four nodes with default settings.
const WAIT_MAX: Duration = Duration::from_secs(10);
