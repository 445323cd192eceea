//! The round trips that the consenters of a live channel report in `orderer status --json`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use frontend_shim::status::StatusReport;
use orderer_node::status::RoundTripReport;

use super::deployment::{Deployment, Pattern};
use super::matrix::{Matrix, RoundTrip, SITES_MAX};

/// The consenters of a channel as sites, each named by its id.
#[derive(Clone, Debug)]
pub struct LiveChannel {
    channel: String,
    /// The distances between them.
    pub matrix: Matrix,
}

impl LiveChannel {
    /// Reads one status file of each consenter.
    ///
    /// # Errors
    /// A file cannot be read, or the files do not have both directions of every link.
    pub fn read(channel: &str, files: &[PathBuf]) -> anyhow::Result<Self> {
        let read = |file: &PathBuf| report_in(file, channel).with_context(|| file.display().to_string());
        Self::of(channel, files.iter().map(read).collect::<Result<_, _>>()?)
    }

    fn of(channel: &str, reports: Vec<RoundTripReport>) -> anyhow::Result<Self> {
        ensure!(reports.len() <= SITES_MAX, "the planner takes at most {SITES_MAX} consenters");
        let is_one_group = reports.windows(2).all(|pair| pair[0].group == pair[1].group);
        ensure!(is_one_group, "the files are of different groups: take them anew when the channel has moved");
        let mut by_id = BTreeMap::new();
        for report in reports {
            ensure!(by_id.insert(report.from, report.to_us).is_none(), "two files are of consenter {}", report.from);
        }
        let missing = by_id.values().flat_map(BTreeMap::keys).find(|id| !by_id.contains_key(id));
        missing.map_or(Ok(()), |id| Err(anyhow::anyhow!("the status of consenter {id} is missing")))?;
        let reported = |from: &u32, to: &u32| {
            let none = || format!("consenter {from} has no round trip to consenter {to}: wait until they are linked");
            by_id[from].get(to).copied().flatten().with_context(none)
        };
        let mut trips = Vec::new();
        for (from, to) in by_id.keys().flat_map(|from| by_id.keys().map(move |to| (from, to))) {
            // The larger report counts, so that one end cannot make a link look fast.
            let us = if from == to { 0 } else { reported(from, to)?.max(reported(to, from)?) };
            ensure!(us <= ROUND_TRIP_US_MAX, "consenters {from} and {to} report {us} us, which no link survives");
            trips.push(RoundTrip { mean: us as f64 / 1000.0, deviation: 0.0 });
        }
        let matrix = Matrix::of(by_id.keys().map(u32::to_string).collect(), trips);
        Ok(Self { channel: channel.to_owned(), matrix })
    }

    /// The command that proposes a deployment over all its consenters.
    #[must_use]
    pub fn proposal(&self, deployment: &Deployment, window: u64) -> String {
        let ids = |replicas: &[usize]| {
            let ids: Vec<&str> = replicas.iter().map(|at| self.matrix.name(deployment.replicas[*at])).collect();
            if ids.is_empty() { "none".to_owned() } else { ids.join(",") }
        };
        format!(
            "orderer settings --socket $socket --propose --channel {} --fault-model {} --delta {} --heavy {} --leaders {} \
             --window {window} --tentative {} --out update.pb",
            self.channel,
            if deployment.pattern == Pattern::Crash { "crash" } else { "byzantine" },
            deployment.delta(),
            ids(&deployment.heavy),
            ids(&Vec::from_iter(0..deployment.n())),
            deployment.pattern == Pattern::Tentative
        )
    }
}

fn report_in(file: &Path, channel: &str) -> anyhow::Result<RoundTripReport> {
    let bytes = replica_host::files::read_at_most(file, STATUS_BYTES_MAX).map_err(|error| error.cause)?;
    let mut status: StatusReport = serde_json::from_slice(&bytes).context("it is no output of `status --json`")?;
    let section = status.sections.remove(RoundTripReport::SECTION);
    let reports: Vec<RoundTripReport> = serde_json::from_value(section.context("it has no round trips")?)?;
    let report = reports.into_iter().find(|report| report.channels.iter().any(|name| name == channel));
    report.with_context(|| format!("this node does not order channel {channel}"))
}

const STATUS_BYTES_MAX: u64 = 64 << 20;

/// A link that is silent for so long is closed.
const ROUND_TRIP_US_MAX: u64 = 15_000_000;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn live(reports: &[(u32, Value)]) -> Result<LiveChannel, String> {
        let report = |(from, to_us): &(u32, Value)| json!({"group": "g", "channels": [], "from": from, "to_us": to_us});
        let reports = reports.iter().map(|it| serde_json::from_value(report(it)).unwrap()).collect();
        LiveChannel::of("c", reports).map_err(|error| error.to_string())
    }

    #[test]
    fn one_end_cannot_make_a_link_look_fast() {
        let matrix = live(&[(7, json!({"3": 1})), (3, json!({"7": 80_000}))]).unwrap().matrix;
        assert_eq!((matrix.name(0), matrix.name(1), matrix.one_way(1, 0)), ("3", "7", 40.0));
    }

    #[test]
    fn every_link_needs_the_reports_of_both_ends() {
        let first = (1, json!({"2": 5}));
        for (second, why) in [
            (first.clone(), "two files are of consenter 1"),
            ((2, json!({"1": 5, "3": 5})), "the status of consenter 3 is missing"),
            ((2, json!({"1": null})), "consenter 2 has no round trip to consenter 1"),
            ((2, json!({"1": u64::MAX})), "which no link survives"),
        ] {
            let refusal = live(&[first.clone(), second]).unwrap_err();
            assert!(refusal.contains(why), "{refusal}");
        }
    }
}
