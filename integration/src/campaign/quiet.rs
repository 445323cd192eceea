//! A long run without faults, at half the network's capacity.
//!
//! Meanwhile another program occupies one processor completely; the nodes and the load generator share the others. The
//! capacity is measured with all processors.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use block_store::ledger::Heights;
use clap::Parser as _;
use fabric_proto::ChannelId;

use super::audit::Audit;
use super::conduct::{NetworkPlan, conduct};
use super::figures::Figures;
use super::group::Leadership;
use crate::loadgen::{LoadgenArgs, Report, SignArgs};
use crate::machine::processors::{Confined, Processors};
use crate::material::{self, Cutting};
use crate::network::{CHANNEL, Network};
use crate::process::Process;
use crate::site::Site;

/// What to do.
#[derive(Clone, Copy, Debug)]
pub struct QuietPlan {
    /// For how long.
    pub time: Duration,
    /// For how long to measure what the network can carry.
    pub calibration: Duration,
}

/// Runs it.
///
/// # Errors
/// What is not as it should be: any change of regency, or blocks that clients do not get to see.
pub async fn quiet(plan: &QuietPlan) -> anyhow::Result<Figures> {
    let cutting = Cutting { message_count_max: 100, ..Cutting::default() };
    conduct(NetworkPlan { cutting, ..NetworkPlan::default() }, async |network, figures| {
        drive(network, plan, figures).await
    })
    .await
}

async fn drive(network: &mut Network, plan: &QuietPlan, figures: &mut Figures) -> anyhow::Result<()> {
    let ids = network.ids();
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("envelopes");
    sign(&file, (plan.calibration + WARM_UP).as_secs() * CARRIED_MAX_PER_S)?;
    let carried = load(network, &file, plan.calibration, &[]).await?.rates.delivered_per_s;
    let half = (carried / 2.0) as u32;
    ensure!(half > 0, "the network carries nothing");
    sign(&file, (plan.time + WARM_UP).as_secs() * u64::from(half))?;
    let before = Leadership::common(network, &ids, 0).await?;
    let processors = Processors::own()?;
    let all = processors.count();
    figures.note(
        "full load",
        format!("{carried:.0} envelopes/s on {all} processors, regency {} behind it", before.regency),
    );

    let (taken, left) = processors.one_and_others()?;
    let mut shell = Command::new("sh");
    shell.args(["-c", "while :; do :; done"]);
    let busy = Process::start("a program that is busy", &mut shell, &folder.path().join("busy.log"))?;
    taken.confine(busy.id())?;
    let _confined = Confined::to(&left)?;
    for &id in &ids {
        left.confine(network.node(id)?.id())?;
    }
    let (rate, process) = (half.to_string(), format!("other={}", busy.id()));
    let half_load = ["--rate", &rate, "--pid", &process];
    let site: Site = (**network).clone();
    let mut behind_most = 0;
    let watching = async {
        let since = Instant::now();
        loop {
            for &id in &ids {
                let after = since.elapsed().as_secs_f64();
                // A node that has no time to answer is asked again.
                if let Ok(now) = Leadership::at(&site, id).await
                    && now != before
                {
                    bail!("after {after:.1} s node {id} went from {before:?} to {now:?}");
                }
                if let Ok(Heights { height, certified }) = site.heights(id).await {
                    let behind = height - certified;
                    ensure!(
                        behind <= BEHIND_MAX,
                        "after {after:.1} s node {id} has {height} blocks and shows its clients {certified}"
                    );
                    behind_most = behind.max(behind_most);
                }
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    let report = tokio::select! {
        report = load(network, &file, plan.time, &half_load) => report?,
        changed = watching => changed?,
    };
    drop(busy);
    let after = Leadership::common(network, &ids, 0).await?;
    ensure!(after == before, "{before:?} became {after:?}");
    let audit = Audit::of(network, &ids).await?;

    let Report { rates, latency, nodes, counts, .. } = &report;
    figures.note("half load", format!("{half} envelopes/s for {:.0} s, open loop", report.window_s));
    let other = nodes.iter().find(|node| node.name == "other").context("the other program was measured")?;
    let free = format!("had {:.2} processors, the nodes and the load {}", other.processors, left.count());
    figures.note("the other program", free);
    ensure!(other.processors > TAKEN_MIN, "the other program had {:.2} processors only", other.processors);
    figures.note("delivered", format!("{:.0} envelopes/s, {:.0} blocks/s", rates.delivered_per_s, rates.blocks_per_s));
    let (p50, p99, most) = (latency.p50_ms, latency.p99_ms, latency.max_ms);
    figures.note("latency", format!("p50 {p50:.0} p99 {p99:.0} max {most:.0} ms"));
    figures.note("signatures late", format!("by {behind_most} blocks at most"));
    figures.note("regency changes", "0");
    let (acknowledged, blocks) = (counts.acknowledged, audit.blocks());
    figures.note("acknowledged", format!("{acknowledged} envelopes, none lost, none twice, in {blocks} blocks"));
    figures.note("refused", counts.refused.to_string());
    let least = f64::from(half) * DELIVERED_MIN;
    ensure!(rates.delivered_per_s >= least, "only {:.0} envelopes/s were delivered", rates.delivered_per_s);
    Ok(())
}

/// Signs so many envelopes beforehand: what signing takes is not the service's.
fn sign(file: &Path, count: u64) -> anyhow::Result<()> {
    crate::loadgen::sign(&SignArgs {
        network: None,
        msp: Some(material::user_msp()),
        mspid: Some(material::PEER_MSP_ID.to_owned()),
        channel: Some(ChannelId::new(CHANNEL)?),
        count,
        size: DATA_BYTES,
        unsigned: false,
        out: file.to_owned(),
    })
}

/// Loads all nodes with what is in a file: as much as they take, unless more is said.
async fn load(site: &Site, file: &Path, time: Duration, more: &[&str]) -> anyhow::Result<Report> {
    let (seconds, addresses) = (time.as_secs().max(1).to_string(), site.ids().into_iter().map(|id| site.address(id)));
    let (authority, msp) = (material::tls_authority(), material::user_msp());
    let warm_up = WARM_UP.as_secs().to_string();
    let mut line = ["loadgen", "--for", &seconds, "--warmup", &warm_up].map(str::to_owned).to_vec();
    line.extend(["--from".to_owned(), file.display().to_string()]);
    line.extend(addresses.flat_map(|address| ["--endpoint".to_owned(), address]));
    line.extend([
        "--tls-ca".to_owned(),
        authority.display().to_string(),
        "--msp-dir".to_owned(),
        msp.display().to_string(),
    ]);
    line.extend(["--msp-id", material::PEER_MSP_ID, "--channel", CHANNEL].map(str::to_owned));
    line.extend(more.iter().map(|word| (*word).to_owned()));
    let report = crate::loadgen::run(&LoadgenArgs::try_parse_from(line)?).await?;
    ensure!(report.failures.is_empty(), "the load generator: {}", report.failures.join("; "));
    Ok(report)
}

const WARM_UP: Duration = Duration::from_secs(1);
const DATA_BYTES: usize = 200;
/// So many blocks may wait for signatures of other nodes: seconds. More do not wait, they pile up.
const BEHIND_MAX: u64 = 30;
/// More than any network carries on the processors that this is made for; a file that ends earlier ends the measuring.
const CARRIED_MAX_PER_S: u64 = 12_000;
/// What the other program must have had of its processor. The nodes can take nothing of it; what it lacks went to the system, to its host or to
/// other tests. With less than this it did not run.
const TAKEN_MIN: f64 = 0.5;
/// What must be delivered of what was due. With two processors the other one can just carry that much, with the load generator on it, and
/// what both could carry was measured at another moment, of a machine that others may share. What is too much may be refused,
/// but must not cost what can be done.
const DELIVERED_MIN: f64 = 0.6;
