//! Runs the command: one load, or several at different rates.

use std::time::Duration;

use replica_host::files::console::print;
use replica_host::log::output;

use super::args::{Cli, Command, LoadgenArgs};
use super::limits::COOL_DOWN_MAX;
use super::metrics::timeline::csv;
use super::report::Report;
use super::report::page::render_report;
use super::report::text::table_of_rates;
use super::run::Load;
use super::sign::sign;
use crate::loadgen::result_files::{check_paths, write_json, write_text};

impl Cli {
    /// Runs the command. Returns the failures of its loads.
    ///
    /// # Errors
    /// It could not be done at all.
    pub async fn run(self) -> anyhow::Result<Vec<String>> {
        match self.command {
            Some(Command::Sign(args)) => sign(&args).map(|()| Vec::new()),
            Some(Command::Report(args)) => render_report(&args).map(|()| Vec::new()),
            None => run_all(&self.load).await,
        }
    }
}

/// Loads an ordering service, prints what came out, and gives it. What should not be is among its failures.
///
/// # Errors
/// The load could not be made at all.
pub async fn run(args: &LoadgenArgs) -> anyhow::Result<Report> {
    let cool_down_max = if args.no_cool_down { Duration::ZERO } else { COOL_DOWN_MAX };
    check_paths(&[&args.json, &args.csv])?;
    let report = Load::prepare(args).await?.run(cool_down_max).await?;
    print(&report)?;
    if let Some(file) = &args.json {
        write_json(&report, file)?;
    }
    if let Some(file) = &args.csv {
        write_text(&csv(&report.timeline), file)?;
    }
    print(format!("{}\n", report.last_line()))?;
    Ok(report)
}

/// Loads an ordering service at each of the rates that are asked for, or else once. Gives what should not be.
///
/// # Errors
/// The load could not be made at all.
async fn run_all(args: &LoadgenArgs) -> anyhow::Result<Vec<String>> {
    if args.rates.is_empty() {
        return Ok(run(args).await?.failures);
    }
    check_paths(&[&args.json])?;
    let mut reports = Vec::new();
    for &rate in &args.rates {
        output::say(&format!("loadgen: {rate} envelopes/s\n"));
        let step = LoadgenArgs { rate: Some(rate), rates: Vec::new(), ..args.clone() };
        reports.push(Load::prepare(&step).await?.run(COOL_DOWN_MAX).await?);
    }
    if let Some(first) = reports.first() {
        print(&first.conditions)?;
    }
    print(table_of_rates(&reports))?;
    if let Some(file) = &args.json {
        write_json(&reports, file)?;
    }
    Ok(reports.into_iter().flat_map(|report| report.failures).collect())
}
