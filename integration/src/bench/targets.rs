//! `bench targets`: the medians of several runs of every scenario.
//!
//! A run goes through the scenarios once, and every second run does so backwards. The two figures of a ratio are
//! therefore taken close in time, and neither always comes first. Each run starts new networks in empty folders, and
//! neighbouring scenarios with the same settings share one. Scenarios that are compared with no other network come
//! last, and have all their runs on one.
//!
//! A load warms up for 2 s, or for 1 s if it lasts up to 3 s. A ratio is computed within each run, and its row is the
//! median of those. The yardsticks are taken just before each run on a network.
//!
//! Processor time is the user and system time of `/proc/PID/stat`, divided by the envelopes delivered meanwhile, and
//! averaged over the nodes. The `disk` rows are `write_bytes` of `/proc/PID/io`: the kernel counts whole pages, and
//! counts a page again if it changes after a sync. The `waiting` rows (`/proc/PID/task/*/schedstat`), a `single` node
//! and a `light` load tell the delay of the protocol from a lack of processors. The `channels` rows are measured once,
//! after 65,536 envelopes for each channel, on nodes without embedded frontends.

mod markdown;
mod ratios;

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use blockcutter::Level;

use self::ratios::{Ratio, Sample};
use super::args::{Place, TargetsArgs};
use super::console;
use super::html;
use super::load::{self, LoadPlan, Outcome};
use super::network::DevProcess;
use super::numbers::Spread;
use super::scenarios::{self, Scenario, System};
use super::stock::StockOrderers;
use super::table::{Row, TargetsTable};
use super::yardsticks::{Measured, Yardsticks};
use crate::loadgen::result_files::{check_paths, write_json, write_text};

/// A scenario, and what its runs have shown so far.
struct Series {
    scenario: Scenario,
    rows: Vec<Row>,
    samples: Vec<Sample>,
    /// The highest throughput of any of its loads.
    rate_max: Option<f64>,
}

/// A network that is stopped when this is dropped.
enum Running {
    Ours(Box<DevProcess>),
    Stock(Box<StockOrderers>),
}

/// Measures and says what came out. Gives whether every target is met.
///
/// # Errors
/// Nothing could be measured, or a file cannot be written.
pub(super) async fn run(args: &TargetsArgs) -> anyhow::Result<bool> {
    if args.list {
        for scenario in scenarios::all() {
            let rows: Vec<&str> = scenario.figures.iter().map(|figure| figure.name.as_str()).collect();
            console::print(format!("{:<18} {}\n", scenario.name, rows.join(" ")))?;
        }
        for ratio in ratios::all() {
            console::print(format!("{:<18} from {}\n", ratio.name, Vec::from_iter(ratio.operands()).join(" ")))?;
        }
        return Ok(true);
    }
    check_paths(&[&args.json, &args.csv, &args.html, &args.markdown])?;
    let table = measure(args).await?;
    console::print(console::targets(&table))?;
    if let Some(file) = &args.json {
        write_json(&table, file)?;
    }
    if let Some(file) = &args.csv {
        write_text(&console::targets_csv(&table), file)?;
    }
    if let Some(file) = &args.html {
        write_text(&html::targets(&table), file)?;
    }
    if let Some(file) = &args.markdown {
        write_text(&markdown::targets(&table), file)?;
    }
    Ok(table.is_met())
}

/// Measures what is asked for.
///
/// # Errors
/// Nothing is called as asked for.
pub(super) async fn measure(args: &TargetsArgs) -> anyhow::Result<TargetsTable> {
    let args = &with_default_rows(args);
    let mut table = TargetsTable { level: args.level, ..TargetsTable::empty() };
    let programs = std::env::var_os("FABRIC_BIN").map(PathBuf::from);
    let mut all = Vec::new();
    for scenario in chosen(args)? {
        if matches!(scenario.system, System::Stock(..)) && programs.is_none() {
            let why = "FABRIC_BIN does not name the folder of Fabric's programs";
            console::progress(format!("skipped: {}: {why}", scenario.name));
            table.skipped.push(format!("{}: {why}", scenario.name));
        } else {
            all.push(Series::new(scenario, args.seconds));
        }
    }
    ensure!(!all.is_empty(), "nothing can be measured: set FABRIC_BIN and FABRIC_CFG_PATH, or ask for other rows");
    let mut measured = Vec::new();
    for run in 1..=args.runs {
        let is_due = |series: &&mut Series| !series.scenario.is_unpaired && run <= series.scenario.runs_max;
        let mut due: Vec<_> = all.iter_mut().filter(is_due).collect();
        if run.is_multiple_of(2) {
            due.reverse();
        }
        measured.extend(measure_runs(&mut due, run..=run, args, programs.as_deref()).await?);
    }
    let mut unpaired: Vec<_> = all.iter_mut().filter(|series| series.scenario.is_unpaired).collect();
    measured.extend(measure_runs(&mut unpaired, 1..=args.runs, args, programs.as_deref()).await?);
    table.yardsticks = Yardsticks::of(&measured);
    fill(&mut table, &all, args);
    Ok(table)
}

/// Asks for the rows with a target, unless some rows or all are asked for.
fn with_default_rows(args: &TargetsArgs) -> TargetsArgs {
    if args.long || !args.only.is_empty() {
        return args.clone();
    }
    let ratios = ratios::all().into_iter().filter(|ratio| ratio.goal.is_some()).map(|ratio| ratio.name.to_owned());
    let figures = scenarios::all().into_iter().flat_map(|scenario| scenario.figures);
    let figures = figures.filter(|figure| figure.goal.is_some()).map(|figure| figure.name);
    // It shows whether the processors or the protocol limit the bytes on long links.
    TargetsArgs { only: ratios.chain(figures).chain(["far-busy".to_owned()]).collect(), ..args.clone() }
}

/// Starts each network that these scenarios need once, for all these runs. Returns the yardsticks.
async fn measure_runs(
    due: &mut [&mut Series],
    runs: RangeInclusive<u32>,
    args: &TargetsArgs,
    programs: Option<&Path>,
) -> anyhow::Result<Vec<Measured>> {
    let dir = args.place.dir.clone().unwrap_or_else(std::env::temp_dir);
    let mut measured = Vec::new();
    for sharing in due.chunk_by_mut(|one, next| one.scenario.shares_network_with(&next.scenario)) {
        let mut network = None;
        for run in runs.clone() {
            let yardsticks = Measured::now(&dir)?;
            measured.push(yardsticks);
            let network = match &mut network {
                Some(network) => network,
                none => none.insert(Running::start(sharing[0].scenario.system, &args.place, programs).await),
            };
            for series in &mut *sharing {
                console::progress(format!(
                    "{} {run}/{}",
                    series.scenario.name,
                    args.runs.min(series.scenario.runs_max)
                ));
                match &network {
                    Ok(network) => match series.load(network, args.seconds).await {
                        Ok(outcomes) => series.take_figures(&outcomes, run, yardsticks.verification_us),
                        Err(error) => series.fail(run, &error),
                    },
                    Err(error) => series.fail(run, error),
                }
            }
        }
    }
    Ok(measured)
}

/// Enters the ratios, then the measured rows.
fn fill(table: &mut TargetsTable, all: &[Series], args: &TargetsArgs) {
    let is_shown = |series: &Series, row: &Row| is_wanted(args, &row.name) || is_wanted(args, series.scenario.name);
    let shown = |series: &Series| series.rows.iter().filter(|row| is_shown(series, row)).cloned().collect::<Vec<_>>();
    let rows: Vec<Row> = all.iter().flat_map(shown).collect();
    let samples: Vec<Sample> = all.iter().flat_map(|series| &series.samples).cloned().collect();
    for ratio in chosen_ratios(args) {
        match ratio.row(&rows, &samples) {
            Some(row) => table.rows.push(row),
            None => table.skipped.push(format!("{}: a row that it needs is skipped", ratio.name)),
        }
    }
    table.rows.extend(rows);
}

fn chosen(args: &TargetsArgs) -> anyhow::Result<Vec<Scenario>> {
    let (all, ratios) = (scenarios::all(), ratios::all());
    let is_known = |name: &str| all.iter().any(|it| it.is_called(name)) || ratios.iter().any(|it| it.name == name);
    if let Some(unknown) = args.only.iter().find(|name| !is_known(name)) {
        bail!("--only {unknown}: there is no such row; --list names them");
    }
    let is_chosen = |it: &Scenario| is_wanted(args, it.name) || it.figures.iter().any(|it| is_wanted(args, &it.name));
    let level = args.level.map(Level);
    Ok(all.into_iter().filter(is_chosen).map(|scenario| scenario.with_settings(args.window, level)).collect())
}

fn chosen_ratios(args: &TargetsArgs) -> impl Iterator<Item = Ratio> {
    ratios::all().into_iter().filter(|ratio| args.only.is_empty() || args.only.iter().any(|name| name == ratio.name))
}

/// Whether this name is asked for, or a ratio needs it.
fn is_wanted(args: &TargetsArgs, name: &str) -> bool {
    let is_operand = chosen_ratios(args).flat_map(|ratio| ratio.operands()).any(|operand| operand == name);
    args.only.is_empty() || is_operand || args.only.iter().any(|asked| asked == name)
}

impl Running {
    async fn start(system: System, place: &Place, programs: Option<&Path>) -> anyhow::Result<Self> {
        Ok(match system {
            System::Ours(plan) => Self::Ours(Box::new(DevProcess::start(&plan, place).await?)),
            System::Stock(kind, block_envelopes_max) => {
                let programs = programs.context("FABRIC_BIN is needed")?;
                Self::Stock(Box::new(StockOrderers::start(programs, kind, block_envelopes_max, place).await?))
            }
        })
    }

    async fn load(&self, plan: &LoadPlan) -> anyhow::Result<Outcome> {
        match self {
            Self::Ours(network) => {
                let before = network.hashed_bytes().await;
                let outcome = load::run(&network.target()?, plan, network.folder()).await?;
                let hashed = before
                    .iter()
                    .zip(network.hashed_bytes().await)
                    .map(|(before, after)| after?.checked_sub((*before)?));
                Ok(Outcome {
                    hashed_bytes: hashed.collect::<Option<Vec<_>>>().and_then(|all| all.into_iter().max()),
                    ..outcome
                })
            }
            Self::Stock(orderers) => load::run(orderers.target(), plan, orderers.folder()).await,
        }
    }
}

impl Series {
    fn new(scenario: Scenario, seconds: u64) -> Self {
        Self { rows: scenario.rows(seconds), scenario, samples: Vec::new(), rate_max: None }
    }

    async fn load(&self, network: &Running, seconds: u64) -> anyhow::Result<Vec<Outcome>> {
        // Too many signatures in advance prolong the run, and too few take processor time from the orderers.
        let expected_rate = self.rate_max.map(|rate| rate as u64);
        let (cools_down, mut outcomes) = (self.scenario.measures_latency(), Vec::new());
        for load in &self.scenario.loads {
            outcomes.push(network.load(&LoadPlan { expected_rate, cools_down, ..load.lasting(seconds) }).await?);
        }
        Ok(outcomes)
    }

    fn fail(&mut self, run: u32, error: &anyhow::Error) {
        console::progress(format!("  failed: {error:#}"));
        self.rows.iter_mut().for_each(|row| row.failures.push(format!("run {run}: {error:#}")));
    }

    fn take_figures(&mut self, outcomes: &[Outcome], run: u32, verification_us: f64) {
        self.rate_max = outcomes.iter().map(Outcome::delivered_per_s).chain(self.rate_max).reduce(f64::max);
        for (row, figure) in self.rows.iter_mut().zip(&self.scenario.figures) {
            match (figure.measure.of)(outcomes).filter(|value| value.is_finite()) {
                Some(value) => {
                    console::progress(format!("  {} {} {}", row.name, console::number(value), row.unit));
                    row.values.push(value);
                    self.samples.push(Sample { row: row.name.clone(), run, value, verification_us });
                }
                None => row.failures.push("the load generator gave no such figure".to_owned()),
            }
            row.spread = Spread::of(&row.values);
            outcomes.iter().for_each(|outcome| take_circumstances(row, outcome));
        }
    }
}

fn take_circumstances(row: &mut Row, Outcome { report, .. }: &Outcome) {
    row.failures.extend(report.failures.iter().cloned());
    let of = &mut row.circumstances;
    of.envelope_bytes = report.conditions.envelope_bytes;
    of.envelopes_per_block = report.rates.envelopes_per_block;
    let (before, others) = (report.machine.load_average_before, report.machine.processors_used_by_others);
    of.load_average_before = of.load_average_before.max(before.unwrap_or(0.0));
    of.processors_used_by_others = of.processors_used_by_others.max(others.unwrap_or(0.0));
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(super) mod tests;
