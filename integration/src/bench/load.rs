//! One load of a measurement, in the terms of `loadgen`.

mod crowd;
mod target;

use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use replica_host::stages::Stage;
use serde_json::Value;

pub(super) use self::crowd::{Crowd, Data};
pub(super) use self::target::Target;
use crate::child_load::ChildLoad;
use crate::loadgen::{ProcessCost, Report, StageCost, Submit};

/// With what.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LoadPlan {
    pub(super) content: Content,
    pub(super) pace: Pace,
    /// Only to the first endpoint, as one client has one orderer.
    pub(super) is_to_one_endpoint: bool,
    /// Broadcast streams to each endpoint.
    pub(super) streams: usize,
    /// New streams for each envelope instead, as gateways open them.
    pub(super) submit: Option<Submit>,
    /// How many such gateways.
    pub(super) peers: usize,
    pub(super) receivers: usize,
    /// The warm-up lasts until so many envelopes are delivered.
    pub(super) warmup_count: Option<u64>,
    /// Envelopes per second to sign in advance for a closed loop, if an earlier run tells.
    pub(super) expected_rate: Option<u64>,
    pub(super) extent: Extent,
    /// The load goes on until the envelopes of the window are delivered. Only their latency depends on that.
    pub(super) cools_down: bool,
}

/// What envelopes are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// Signed by a client, around a payload of so many bytes.
    Real(usize),
    /// Signed by clients that are enrolled for the load.
    Crowd(Crowd),
    /// Unsigned, so many bytes in all; the load generator is itself the frontend.
    Unsigned(usize),
}

/// When an envelope is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    /// When one of its stream is delivered; so many are in flight.
    Outstanding(usize),
    /// So many a second, whatever becomes of the ones before.
    PerSecond(u32),
}

/// How much is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// What goes through in so many seconds.
    Seconds(u64),
    /// So many envelopes.
    Count(u64),
}

/// What came out.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    pub(super) report: Report,
    /// The whole of it, with what only some versions of the load generator tell.
    pub(super) json: Value,
    /// The most that one of our nodes has hashed during the whole load.
    pub(super) hashed_bytes: Option<u64>,
}

impl LoadPlan {
    /// Signed envelopes with a payload of 200 B, to all endpoints, for as long as asked for.
    pub(super) const USUAL: Self = Self {
        content: Content::Real(200),
        pace: Pace::Outstanding(50),
        is_to_one_endpoint: false,
        streams: 1,
        submit: None,
        peers: 4,
        receivers: 1,
        warmup_count: None,
        expected_rate: None,
        extent: Extent::Seconds(1),
        cools_down: true,
    };

    /// With its seconds taken as multiples of these.
    pub(super) const fn lasting(self, seconds: u64) -> Self {
        match self.extent {
            Extent::Seconds(times) => Self { extent: Extent::Seconds(times * seconds), ..self },
            Extent::Count(_) => self,
        }
    }

    /// How many envelopes the load takes if so many go through in a second, with some to spare.
    fn envelopes_at(&self, rate: u64) -> u64 {
        let measured = match self.extent {
            Extent::Seconds(seconds) => rate * seconds,
            Extent::Count(count) => count,
        };
        let in_flight = match self.pace {
            Pace::Outstanding(count) => (count * self.peers) as u64,
            Pace::PerSecond(rate) => u64::from(rate),
        };
        (self.warmup_count.unwrap_or(0).max(rate * WARMUP_S) + measured) * 5 / 4 + 2 * in_flight
    }

    /// How envelopes follow one another, in words.
    pub(super) fn describe_pace(&self) -> String {
        let (pace, peers) = (self.describe_loop(), self.peers);
        let to = match self.submit {
            Some(Submit::All) => "sent to all",
            Some(Submit::One) => "sent once",
            None => return pace,
        };
        let by = if peers == 1 { "one peer".to_owned() } else { format!("{peers} peers") };
        format!("{pace}, {to} by {by} with new streams for each envelope")
    }

    fn describe_loop(&self) -> String {
        match self.pace {
            Pace::Outstanding(count) if self.submit.is_some() => {
                format!("closed loop, at most {count} envelopes of each peer on their way")
            }
            Pace::Outstanding(count) => {
                let streams = match (self.is_to_one_endpoint, self.streams) {
                    (true, 1) => "one stream".to_owned(),
                    (true, streams) => format!("{streams} streams"),
                    (false, 1) => "a stream to each frontend".to_owned(),
                    (false, streams) => format!("{streams} streams to each frontend"),
                };
                format!("closed loop, {streams}, at most {count} of its envelopes on their way")
            }
            Pace::PerSecond(rate) => format!("open loop at {rate} envelopes/s"),
        }
    }

    fn arguments(&self, target: &Target) -> Vec<String> {
        let mut arguments = Vec::new();
        let mut give =
            |name: &str, value: &dyn std::fmt::Display| arguments.extend([name.to_owned(), value.to_string()]);
        match (self.content, &target.network_file) {
            (Content::Unsigned(bytes), Some(file)) => {
                give("--network", &file.display());
                give("--opaque", &bytes);
                give("--frontends", &1);
            }
            // Only with the network's file does the load generator read the times of the stages.
            (Content::Crowd(_), Some(file)) => {
                give("--network", &file.display());
                give("--receivers", &self.receivers);
            }
            (content, _) => {
                let count = if self.is_to_one_endpoint { 1 } else { target.endpoints.len() };
                for address in &target.endpoints[..count] {
                    give("--endpoint", address);
                }
                give("--tls-ca", &target.tls_ca.display());
                give("--msp-dir", &target.msp_dir.display());
                give("--msp-id", &target.msp_id);
                for channel in &target.channels {
                    give("--channel", channel);
                }
                if let Content::Real(bytes) = content {
                    give("--size", &bytes);
                }
                give("--receivers", &self.receivers);
                for (name, pid) in &target.processes {
                    give("--pid", &format!("{name}={pid}"));
                }
            }
        }
        if let Some(submit) = self.submit {
            give("--submit", &if submit == Submit::All { "all" } else { "one" });
            give("--peers", &self.peers);
        } else {
            give("--streams", &self.streams);
        }
        if let (Some(rate), Pace::Outstanding(_)) = (self.expected_rate, self.pace) {
            give("--expected-rate", &rate);
        }
        match self.pace {
            Pace::Outstanding(count) => give("--outstanding", &count),
            Pace::PerSecond(rate) => give("--rate", &rate),
        }
        match self.extent {
            Extent::Seconds(seconds) => give("--for", &seconds),
            Extent::Count(count) => give("--count", &count),
        }
        let is_short = matches!(self.extent, Extent::Seconds(..=SHORT_S));
        give("--warmup", &if is_short { SHORT_WARMUP_S } else { WARMUP_S });
        if let Some(count) = self.warmup_count {
            give("--warmup-count", &count);
        }
        give("--settle-ms", &SETTLE_MS);
        arguments.extend((!self.cools_down).then(|| "--no-cool-down".to_owned()));
        arguments
    }

    fn timeout(&self) -> Duration {
        match self.extent {
            Extent::Seconds(seconds) if self.warmup_count.is_none() => Duration::from_secs(seconds) + TIMEOUT,
            Extent::Seconds(_) | Extent::Count(_) => COUNT_TIMEOUT,
        }
    }
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Real(bytes) => write!(f, "signed by a client, {bytes} B payload"),
            Self::Crowd(crowd) => write!(f, "{crowd}"),
            Self::Unsigned(bytes) => write!(f, "unsigned, {bytes} B in all"),
        }
    }
}

impl Outcome {
    /// Mean over the nodes of the processor time for each envelope, microseconds.
    pub(super) fn node_cost(&self) -> Option<f64> {
        self.node_mean(|node| node.cpu_us_per_envelope)
    }

    /// Mean over the nodes that have such a figure.
    pub(super) fn node_mean(&self, of: impl Fn(&ProcessCost) -> Option<f64>) -> Option<f64> {
        let figures: Vec<f64> = self.processes('o').filter_map(of).collect();
        if figures.is_empty() { None } else { Some(figures.iter().sum::<f64>() / figures.len() as f64) }
    }

    /// For each node, the processor time that these stages take together for an envelope, microseconds.
    pub(super) fn stage_costs(&self, stages: &[Stage]) -> impl Iterator<Item = f64> {
        let is_wanted = move |cost: &&StageCost| stages.iter().any(|stage| stage.name() == cost.stage);
        let nodes = self.report.stages.iter().filter(|process| process.name.starts_with('o'));
        nodes.map(move |node| node.stages.iter().filter(is_wanted).map(|cost| cost.us_per_envelope).sum())
    }

    /// Of all frontends of their own together: each envelope is admitted by one of them.
    pub(super) fn frontend_cost(&self) -> Option<f64> {
        self.processes('f').filter_map(|process| process.cpu_us_per_envelope).reduce(|sum, cost| sum + cost)
    }

    fn processes(&self, kind: char) -> impl Iterator<Item = &ProcessCost> {
        self.report.nodes.iter().filter(move |process| process.name.starts_with(kind))
    }

    /// Envelopes delivered in a second.
    pub(super) const fn delivered_per_s(&self) -> f64 {
        self.report.rates.delivered_per_s
    }

    /// Memory of the nodes over the run, MiB: a list for each moment, in time.
    pub(super) fn node_memory(&self) -> Vec<Vec<f64>> {
        let of_process = |process: &Value| {
            let is_node = process.get("name")?.as_str()?.starts_with('o');
            process.get("resident_mib")?.as_f64().filter(|_| is_node)
        };
        let of_tick = |tick: &Value| -> Vec<f64> {
            let processes = tick.get("processes").and_then(Value::as_array);
            processes.into_iter().flatten().filter_map(of_process).collect()
        };
        let ticks = self.json.get("timeline").and_then(Value::as_array);
        ticks.into_iter().flatten().map(of_tick).filter(|memory| !memory.is_empty()).collect()
    }
}

/// Loads, and waits for what comes out. `folder` takes the report.
///
/// # Errors
/// The load could not be made. What became of the envelopes is in the report.
pub(super) async fn run(target: &Target, plan: &LoadPlan, folder: &Path) -> anyhow::Result<Outcome> {
    let Content::Crowd(crowd) = plan.content else { return run_with(plan.arguments(target), plan, folder).await };
    let mut rate = plan.expected_rate.unwrap_or(crowd.rate_guess()).max(1);
    loop {
        let count = plan.envelopes_at(rate);
        let file = tokio::task::block_in_place(|| crowd.write(target, folder, count, plan.warmup_count.unwrap_or(0)))?;
        let arguments = [plan.arguments(target), vec!["--from".to_owned(), file.display().to_string()]].concat();
        let outcome = run_with(arguments, plan, folder).await?;
        // A file that ends early leaves the orderers idle for a part of the measurement.
        if outcome.report.counts.sent < count || matches!(plan.extent, Extent::Count(_)) {
            return Ok(outcome);
        }
        rate *= 2;
    }
}

async fn run_with(arguments: Vec<String>, plan: &LoadPlan, folder: &Path) -> anyhow::Result<Outcome> {
    let json: Value = ChildLoad::start("report", &arguments, folder, plan.timeout())?.finish_as().await?;
    let report = serde_json::from_value(json.clone()).context("not a report of this version of loadgen")?;
    Ok(Outcome { report, json, hashed_bytes: None })
}

const WARMUP_S: u64 = 2;
/// A load of at most [`SHORT_S`] warms up for this long.
const SHORT_WARMUP_S: u64 = 1;
const SHORT_S: u64 = 3;
/// A load finds duplicates while it runs, so there is little to wait for afterwards.
const SETTLE_MS: u64 = 50;
/// Signing beforehand and waiting for the last envelopes take as long as the machine is slow.
const TIMEOUT: Duration = Duration::from_secs(300);
const COUNT_TIMEOUT: Duration = Duration::from_secs(3 * 3600);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use clap::Parser as _;
    use serde_json::json;

    use super::*;
    use crate::loadgen::LoadgenArgs;

    pub(super) fn target() -> Target {
        Target {
            network_file: Some("/n/network.json".into()),
            endpoints: vec!["a:1".to_owned(), "b:2".to_owned()],
            tls_ca: "/ca".into(),
            crypto: "/crypto".into(),
            msp_dir: "/msp".into(),
            msp_id: "Org1MSP".to_owned(),
            channels: vec!["c".to_owned()],
            processes: vec![("o1".to_owned(), 7), ("f1".to_owned(), 8)],
        }
    }

    fn plan() -> LoadPlan {
        LoadPlan {
            content: Content::Real(200),
            pace: Pace::Outstanding(9),
            is_to_one_endpoint: false,
            streams: 2,
            receivers: 3,
            extent: Extent::Seconds(4),
            ..LoadPlan::USUAL
        }
    }

    fn parsed(plan: &LoadPlan) -> LoadgenArgs {
        let arguments = std::iter::once("loadgen".to_owned()).chain(plan.arguments(&target()));
        LoadgenArgs::try_parse_from(arguments).unwrap()
    }

    #[test]
    fn the_load_generator_understands_what_it_is_told() {
        let args = parsed(&plan());
        assert_eq!((args.endpoints.len(), args.processes.len()), (2, 2));
        assert_eq!((args.size, args.seconds, args.streams.get()), (200, Some(4), 2));
        assert!(plan().arguments(&target()).join(" ").contains("--channel c --size 200 --receivers 3"));
        let one =
            LoadPlan { is_to_one_endpoint: true, pace: Pace::PerSecond(1000), extent: Extent::Count(50), ..plan() };
        let args = parsed(&one);
        assert_eq!((args.endpoints.len(), args.rate, args.count, args.outstanding), (1, Some(1000), Some(50), None));
        let args = parsed(&LoadPlan { submit: Some(Submit::All), expected_rate: Some(7), ..plan() });
        assert_eq!((args.submit, args.peers.map(usize::from), args.expected_rate), (Some(Submit::All), Some(4), 7));
        assert_eq!(parsed(&LoadPlan { warmup_count: Some(5), expected_rate: Some(7), ..one }).warmup_count, 5);
        assert!(parsed(&LoadPlan { cools_down: false, ..plan() }).no_cool_down);
    }

    #[test]
    fn unsigned_requests_go_past_the_frontends() {
        let arguments = LoadPlan { content: Content::Unsigned(40), ..plan() }.arguments(&target()).join(" ");
        assert!(arguments.starts_with("--network /n/network.json --opaque 40 --frontends 1 "), "{arguments}");
        assert!(!arguments.contains("--endpoint") && !arguments.contains("--size"), "{arguments}");
    }

    #[test]
    fn memory_over_time_is_that_of_the_nodes() {
        let process = |name: &str, mib: f64| json!({"name": name, "resident_mib": mib});
        let tick =
            |mib: f64| json!({"processes": [process("o1", mib), process("f1", 999.0), process("o2", mib + 1.0)]});
        let json = json!({"timeline": [tick(10.0), json!({}), tick(20.0)]});
        let outcome = Outcome { report: empty_report(), json, hashed_bytes: None };
        assert_eq!(outcome.node_memory(), [[10.0, 11.0], [20.0, 21.0]]);
        assert!(Outcome { report: empty_report(), json: json!({}), hashed_bytes: None }.node_memory().is_empty());
    }

    #[test]
    fn costs_are_a_mean_over_nodes_and_a_sum_over_frontends() {
        let process = |name: &str, cost| ProcessCost {
            name: name.to_owned(),
            cpu_us_per_envelope: cost,
            ..ProcessCost::default()
        };
        let mut report = empty_report();
        report.nodes = vec![
            process("o1", Some(4.0)),
            process("o2", Some(6.0)),
            process("f1", Some(50.0)),
            process("f2", Some(7.0)),
        ];
        let outcome = Outcome { report, json: json!({}), hashed_bytes: None };
        assert_eq!((outcome.node_cost(), outcome.frontend_cost()), (Some(5.0), Some(57.0)));
        let nobody = Outcome { report: empty_report(), json: json!({}), hashed_bytes: None };
        assert_eq!((nobody.node_cost(), nobody.frontend_cost()), (None, None));
    }

    fn empty_report() -> Report {
        super::super::targets::tests::report()
    }
}
