//! `wan latency`: the client latency at each site, beside the lower bound from message delays.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::try_join_all;
use replica_host::files::console::{print, progress};

use super::args::LatencyArgs;
use super::layout::Layout;
use super::load::LoadPlan;
use super::network::{ClientSite, Leadership, WanNetwork};
use super::outcome::{LatencyOutcome, SiteLatency};
use crate::child_load::ChildLoad;
use crate::loadgen::Report;
use crate::loadgen::result_files::{check_paths, read_json, write_json};

/// Medians by site.
type Laboratory = BTreeMap<String, f64>;

/// Runs it.
///
/// # Errors
/// It cannot be measured.
pub(super) async fn run(args: &LatencyArgs) -> anyhow::Result<Vec<String>> {
    check_paths(&[&args.json])?;
    let layout = Layout::of(&args.setting)?;
    let read = |file| read_json(file, "an object of sites and ms");
    let laboratory: Laboratory = args.against.as_deref().map(read).transpose()?.unwrap_or_default();
    let mut runs = Vec::new();
    let mut failures = Vec::new();
    let mut setting = String::new();
    for number in 1..=args.runs {
        progress(format!("run {number} of {}", args.runs));
        let (description, sites) = measure(args, &layout, &laboratory, &mut failures).await?;
        setting = description;
        runs.push(sites);
    }
    let outcome = LatencyOutcome { conditions: describe(args, &setting), sites: middle(runs) };
    print(table(&outcome))?;
    failures.extend(outcome.sites.iter().filter_map(|site| failure_of(site, args.within)));
    if let Some(file) = &args.json {
        write_json(&outcome, file)?;
    }
    Ok(failures)
}

/// One network, from beginning to end: how it is set up, and what was measured at each site.
async fn measure(
    args: &LatencyArgs,
    layout: &Layout,
    laboratory: &Laboratory,
    failures: &mut Vec<String>,
) -> anyhow::Result<(String, Vec<SiteLatency>)> {
    let block = if args.rate.is_some() { args.block } else { 1 };
    let network = WanNetwork::start(&args.setting, layout, block).await?;
    let (ids, clients) = (network.nodes.ids(), network.clients());
    let plan = LoadPlan {
        rate_per_s: args.rate.map(|rate| rate.div_ceil(clients.len() as u32)),
        payload_bytes: args.size,
        seconds: args.seconds,
        warmup_s: WARMUP_S,
        tick_ms: 1000,
    };
    let mut sites = Vec::new();
    let mut judged = |client: &ClientSite, report: &Report, (before, after): (Leadership, Leadership)| {
        let place = layout.matrix.site(&client.site).context("a frontend is at a site of the matrix")?;
        failures.extend(report.failures.iter().map(|failure| format!("{}: {failure}", client.site)));
        sites.push(SiteLatency {
            site: client.site.clone(),
            leader: layout.names()[after.leader].to_owned(),
            regency_changes: after.regency - before.regency,
            latency: report.latency,
            acknowledgement: report.acknowledgement,
            floor_ms: layout.floor_ms(after.leader, place)?,
            laboratory_ms: laboratory.get(&client.site).copied(),
        });
        anyhow::Ok(())
    };
    tokio::time::sleep(SETTLE).await;
    if args.rate.is_some() {
        let before = network.leadership(&ids).await?;
        let loads = clients.iter().map(|client| plan.start(client, network.folder()));
        let loads = loads.collect::<anyhow::Result<Vec<_>>>()?;
        let reports = try_join_all(loads.into_iter().map(ChildLoad::finish)).await?;
        let after = network.leadership(&ids).await?;
        for (client, report) in clients.iter().zip(&reports) {
            judged(client, report, (before, after))?;
        }
        return Ok((network.description.clone(), sites));
    }
    for client in &clients {
        let before = network.leadership(&ids).await?;
        let report = plan.start(client, network.folder())?.finish().await?;
        let after = network.leadership(&ids).await?;
        judged(client, &report, (before, after))?;
        progress(format!("{}: p50 {:.1} ms", client.site, report.latency.p50_ms));
    }
    Ok((network.description.clone(), sites))
}

/// For each site the run with the middle median.
fn middle(runs: Vec<Vec<SiteLatency>>) -> Vec<SiteLatency> {
    let count = runs.first().map_or(0, Vec::len);
    let of_site = |at: usize| {
        let mut of_site: Vec<&SiteLatency> = runs.iter().filter_map(|run| run.get(at)).collect();
        of_site.sort_by(|one, other| one.latency.p50_ms.total_cmp(&other.latency.p50_ms));
        of_site.get(of_site.len() / 2).map(|middle| (*middle).clone())
    };
    (0..count).filter_map(of_site).collect()
}

fn describe(args: &LatencyArgs, setting: &str) -> String {
    let load = match args.rate {
        Some(rate) => format!("open loop at {rate} envelopes/s over all sites, blocks of {}", args.block),
        None => "closed loop, one envelope on its way, one site after the other, blocks of 1".to_owned(),
    };
    let LatencyArgs { size, seconds, runs, .. } = args;
    format!("{setting}; {load}, payload {size} B, {seconds} s, {runs} runs")
}

fn table(outcome: &LatencyOutcome) -> String {
    let mut text = format!("{}\n", outcome.conditions);
    text += &format!(
        "{:<14} {:<12} {:>8} {:>8} {:>8} {:>8} {:>8} {:>10} {:>7}  {}\n",
        "site", "leader", "count", "p50 ms", "p90 ms", "p99 ms", "floor", "laboratory", "off %", "regency changes"
    );
    for site in &outcome.sites {
        let laboratory = site.laboratory_ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.1}"));
        let latency = &site.latency;
        text += &format!(
            "{:<14} {:<12} {:>8} {:>8.1} {:>8.1} {:>8.1} {:>8.1} {:>10} {:>7.1}  {}\n",
            site.site,
            site.leader,
            latency.count,
            latency.p50_ms,
            latency.p90_ms,
            latency.p99_ms,
            site.floor_ms,
            laboratory,
            site.off_percent(),
            site.regency_changes
        );
    }
    text
}

fn failure_of(site: &SiteLatency, within: Option<f64>) -> Option<String> {
    let off = site.off_percent();
    let (name, p50, expected) = (&site.site, site.latency.p50_ms, site.expected_ms());
    within
        .filter(|within| off.abs() > *within)
        .map(|_| format!("{name}: p50 {p50:.1} ms is {off:.1} % from {expected:.1} ms"))
}

const WARMUP_S: u64 = 3;
/// Links have just come to stand.
const SETTLE: Duration = Duration::from_secs(2);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::loadgen::Percentiles;

    fn site(p50_ms: f64, laboratory_ms: Option<f64>) -> SiteLatency {
        let latency = Percentiles { count: 9, p50_ms, ..Percentiles::default() };
        SiteLatency {
            site: "Oregon".to_owned(),
            leader: "Ireland".to_owned(),
            regency_changes: 0,
            latency,
            acknowledgement: latency,
            floor_ms: 400.0,
            laboratory_ms,
        }
    }

    #[test]
    fn the_middle_run_counts() {
        let runs = [420.0, 900.0, 410.0].map(|p50| vec![site(p50, None)]).to_vec();
        assert!((middle(runs)[0].latency.p50_ms - 420.0).abs() < 1e-9);
        assert!(middle(Vec::new()).is_empty());
    }

    #[test]
    fn a_median_is_judged_by_the_laboratory_or_else_by_the_floor() {
        assert_eq!(failure_of(&site(418.0, None), Some(5.0)), None);
        let error = failure_of(&site(424.0, Some(403.0)), Some(5.0)).unwrap();
        assert_eq!(error, "Oregon: p50 424.0 ms is 5.2 % from 403.0 ms");
        assert_eq!(failure_of(&site(9999.0, None), None), None);
        let text = table(&LatencyOutcome { conditions: "c".to_owned(), sites: vec![site(424.0, Some(403.0))] });
        assert!(text.contains("424.0") && text.contains("403.0") && text.contains("5.2"), "{text}");
    }
}
