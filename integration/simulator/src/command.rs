//! The command line of the simulator.

use std::process::ExitCode;
use std::time::Instant;

use clap::{Parser, Subcommand};
use replica_host::files::console::{print, progress};

use crate::campaign::{Campaign, Summary};
use crate::scenarios::Scenario;
use crate::series::Worlds;
use crate::{Options, endurance, lives, mutants, run};

/// Runs simulated worlds, each from one number.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    /// How many seeds to run.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// The first of them.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// On so many threads.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Runs each seed once, not twice with equal hashes.
    #[arg(long)]
    once: bool,
    /// Stops after so many failures.
    #[arg(long, default_value_t = 10)]
    failures: usize,
    /// Fails too if the averages are below what makes a seed worth counting.
    #[arg(long)]
    averages: bool,
    /// Makes as many replicas as the group tolerates adversaries of this kind.
    #[arg(long)]
    actor: Option<String>,
    /// So many replicas, instead of as many as the seed says.
    #[arg(long)]
    n: Option<usize>,
    /// Gives batches to the applications before they are decided, and blocks to the frontends, in every world.
    #[arg(long)]
    tentative: bool,
    /// Groups whose replicas only crash, in every world.
    #[arg(long, conflicts_with = "actor")]
    crash_only: bool,
    /// A lying client with more names than replicas remember, in every world.
    #[arg(long)]
    crowd: bool,
    /// Runs a replicated map with clients and changes of its members, not the ordering service.
    #[arg(long, conflicts_with_all = ["tentative", "crowd", "scenario"])]
    service: bool,
    /// Runs an operator's procedures on several channels: joins, moves, removals and restores.
    #[arg(long, conflicts_with_all = ["service", "tentative", "crowd", "scenario", "actor", "n", "crash_only"])]
    lives: bool,
    /// Searches for the lasting strategy with which one faulty member of four does the most harm.
    #[arg(long, conflicts_with_all = ["lives", "service", "tentative", "crowd", "scenario", "actor", "n", "crash_only"])]
    endurance: bool,
    /// Searches in larger, weighted and crash-only groups instead.
    #[arg(long, requires = "endurance")]
    other_groups: bool,
    /// Runs this one seed only.
    #[arg(long)]
    seed: Option<u64>,
    /// Tells the story of that one seed.
    #[arg(long)]
    trace: bool,
    /// The last so many lines of it.
    #[arg(long, default_value_t = 1_000_000)]
    lines: usize,
    /// Runs this scenario, or all of them (`all`), or names them (`list`).
    #[arg(long, conflicts_with_all = ["seed", "seeds", "actor", "n", "crash_only", "crowd", "trace"])]
    scenario: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Command {
    Mutants(mutants::command::Arguments),
}

/// Exits with 1 when something was seen that must not be, with 2 when the arguments make no sense.
pub fn main() -> ExitCode {
    let args = Args::parse();
    let result = match (&args.command, &args.scenario, args.seed) {
        (Some(Command::Mutants(arguments)), ..) => mutants::command::run(arguments),
        (None, Some(name), _) => scenarios(name),
        (None, None, _) if args.lives => series(&args, lives::WORLDS),
        (None, None, _) if args.other_groups => series(&args, endurance::OTHER_GROUPS),
        (None, None, _) if args.endurance => series(&args, endurance::WORLDS),
        (None, None, Some(seed)) => one(&args, seed),
        (None, None, None) => many(&args),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            progress(format!("sim: {error:#}"));
            ExitCode::from(2)
        }
    }
}

fn one(args: &Args, seed: u64) -> anyhow::Result<bool> {
    let lines = if args.trace { args.lines } else { 0 };
    let options = Options { seed, lines, ..options(args) };
    let (begun, outcome) = (Instant::now(), run(&options)?);
    let elapsed = begun.elapsed();
    for line in outcome.story {
        print(format!("{line}\n"))?;
    }
    let summary = Summary { seeds: 1, counts: outcome.counts, elapsed, ..Summary::default() };
    print(format!("hash {:016x}\n{}\n", outcome.hash, summary.report()))?;
    if let Some(violation) = &outcome.violation {
        print(format!("FAILED {}: {}\n", violation.property, violation.what))?;
    }
    Ok(outcome.violation.is_none())
}

fn series(args: &Args, worlds: Worlds) -> anyhow::Result<bool> {
    if let Some(seed) = args.seed.filter(|_| args.trace) {
        let story = (worlds.run)(seed, true).story;
        for line in &story[story.len().saturating_sub(args.lines)..] {
            print(format!("{line}\n"))?;
        }
    }
    let (from, count) = args.seed.map_or((args.from, args.seeds), |seed| (seed, 1));
    let summary = worlds.series(from..from.saturating_add(count), args.jobs, args.failures, !args.once);
    print(format!("{}\n", summary.report()))?;
    Ok(summary.failures.is_empty())
}

fn options(args: &Args) -> Options {
    let (n, actor) = (args.n, args.actor.clone());
    let (is_crash_only, tentative, has_crowd) = (args.crash_only, args.tentative, args.crowd);
    Options { n, actor, is_crash_only, tentative, has_crowd, is_service: args.service, ..Options::default() }
}

fn many(args: &Args) -> anyhow::Result<bool> {
    let options = options(args);
    let campaign = Campaign {
        from: args.from,
        seeds: args.seeds,
        jobs: args.jobs,
        is_once: args.once,
        options,
        failures_max: args.failures,
    };
    let mut told = 0;
    let summary = campaign.run(|so_far| {
        for (seed, failure) in &so_far.failures[told..] {
            progress(format!("seed {seed} FAILED {failure}"));
        }
        told = so_far.failures.len();
        progress(format!(
            "{} seeds, {} failures, {:.0} decisions and {:.1} faults per seed, {:.1} seeds/s",
            so_far.seeds,
            so_far.failures.len(),
            so_far.mean(so_far.counts.decisions),
            so_far.mean(so_far.counts.faults_total()),
            so_far.seeds as f64 / so_far.elapsed.as_secs_f64().max(0.001)
        ));
    })?;
    print(format!("{}\n", summary.report()))?;
    for (seed, failure) in &summary.failures {
        print(format!("seed {seed} FAILED {failure}\n  {}\n", campaign.replay(*seed)))?;
    }
    let averages = summary.check_averages();
    if let Err(low) = &averages {
        print(format!("not worth counting: {low}\n"))?;
    }
    Ok(summary.failures.is_empty() && (averages.is_ok() || !args.averages))
}

/// Runs the scenarios of this name and prints what they came to.
fn scenarios(name: &str) -> anyhow::Result<bool> {
    if name == "list" {
        for scenario in Scenario::all() {
            print(format!("{:<20} {}\n", scenario.name, scenario.about))?;
        }
        return Ok(true);
    }
    let chosen: Vec<&Scenario> = Scenario::all().iter().filter(|known| name == "all" || name == known.name).collect();
    anyhow::ensure!(!chosen.is_empty(), "no scenario is called {name}; `--scenario list` names them");
    let mut is_well = true;
    for scenario in chosen {
        print(format!("{}: {}\n", scenario.name, scenario.about))?;
        let (begun, report) = (Instant::now(), scenario.run()?);
        for (figure, value) in &report.figures {
            print(format!("  {figure}: {value}\n"))?;
        }
        for failure in &report.failures {
            print(format!("  FAILED {failure}\n"))?;
        }
        print(format!("  ({:.1} s)\n", begun.elapsed().as_secs_f64()))?;
        is_well &= report.failures.is_empty();
    }
    Ok(is_well)
}
