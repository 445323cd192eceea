//! Executes the laboratory's commands.

use anyhow::Context as _;
use clap::Parser as _;
use replica_host::files::console::print;
use serde_json::json;

use super::args::{GeoArgs, GeoCommand, PlanArgs};
use super::experiments::{self, Conditions};
use super::finding::Finding;
use super::measure::measure;
use super::plan_finding::plan;
use crate::loadgen::result_files::{check_paths, write_text};
use crate::page::Page;

/// Runs a command. Returns whether every target was met.
///
/// # Errors
/// The arguments are invalid, a simulation failed, or a file cannot be written.
pub fn run(args: &GeoArgs) -> anyhow::Result<bool> {
    check_paths(&[&args.json, &args.html])?;
    let conditions = args.world.conditions()?;
    let findings = match &args.command {
        GeoCommand::Steps => named("steps", &conditions)?,
        GeoCommand::Replies => named("replies", &conditions)?,
        GeoCommand::Quorum => named("quorum", &conditions)?,
        GeoCommand::Leader => named("leader", &conditions)?,
        GeoCommand::Wheat => named("wheat", &conditions)?,
        GeoCommand::Ordering => named("ordering", &conditions)?,
        GeoCommand::Plan(plan_args) => show(plan(&conditions, plan_args)?, Vec::new())?,
        GeoCommand::Measure(measure_args) => show(measure(&conditions, measure_args)?, Vec::new())?,
        GeoCommand::All => all(&conditions)?,
    };
    if let Some(path) = &args.html {
        write_text(&page(&conditions, &findings).render(), path)?;
    }
    if let Some(path) = &args.json {
        let findings: Vec<_> = findings.iter().map(Finding::json).collect();
        let text = json!({"schema": SCHEMA, "conditions": describe(&conditions), "findings": findings});
        write_text(&format!("{text:#}\n"), path)?;
    }
    Ok(findings.iter().flat_map(|finding| &finding.targets).all(|target| target.is_met))
}

fn named(name: &str, conditions: &Conditions) -> anyhow::Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for experiment in experiments::ALL.iter().filter(|known| known.name == name) {
        findings = show((experiment.run)(conditions)?, findings)?;
    }
    Ok(findings)
}

fn all(conditions: &Conditions) -> anyhow::Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for experiment in experiments::ALL {
        let finding = (experiment.run)(conditions).with_context(|| experiment.name)?;
        findings = show(finding, findings)?;
    }
    let GeoCommand::Plan(plan_args) = GeoArgs::try_parse_from(["geo", "plan"])?.command else { return Ok(findings) };
    let plan_args: PlanArgs = plan_args;
    show(plan(conditions, &plan_args)?, findings)
}

fn show(finding: Finding, mut findings: Vec<Finding>) -> anyhow::Result<Vec<Finding>> {
    print(format!("{}\n", finding.console()))?;
    findings.push(finding);
    Ok(findings)
}

/// A page of findings.
#[must_use]
pub fn page(conditions: &Conditions, findings: &[Finding]) -> Page {
    let mut page = Page::new("Between continents", &describe(conditions));
    page.sections = findings.iter().map(Finding::section).collect();
    page
}

fn describe(conditions: &Conditions) -> String {
    let Conditions { link_quality, cost, window, requests, seed } = conditions;
    let loss = if link_quality.loss > 0.0 { format!(", loss {} %", link_quality.loss * 100.0) } else { String::new() };
    let mbit = link_quality.mbit.map(|mbit| format!(", {mbit} Mbit/s")).unwrap_or_default();
    let directed = if link_quality.is_directed { ", each direction by itself" } else { "" };
    let work = if cost.verify.is_zero() { "work costs nothing" } else { "work costs time" };
    format!(
        "Virtual time; jitter {} x the deviations{loss}{mbit}{directed}; {work}, a sync {} us; \
         window {window}; about {requests} requests of each client; seed {seed}",
        link_quality.jitter,
        cost.sync.as_micros()
    )
}

/// The version of the JSON output.
const SCHEMA: u32 = 1;
