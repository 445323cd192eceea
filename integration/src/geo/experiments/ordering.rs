//! The thesis's experiment with the ordering service at four frontends (section 6.2.8).
//! Each run of its figures 6.14 and 6.15 is repeated with a window of open instances.

use std::time::Duration;

use anyhow::Context as _;
use serde_json::json;

use super::conditions::Conditions;
use crate::geo::deployment::{Deployment, Pattern};
use crate::geo::finding::{Finding, distributions};
use crate::geo::floor::floor;
use crate::geo::matrix::{Matrix, RoundTrip, sites};
use crate::geo::stats::{p50, percent_above, percentile};
use crate::geo::world::{self, Bodies, Load, Setup};
use crate::page::Table;

/// Sites of the frontends.
const FRONTENDS: [&str; 4] = ["Canada", "Oregon", "Virginia", "Sao Paulo"];

/// What the thesis's text implies for blocks of ten, in milliseconds: differences divided by their percentages, so
/// roughly.
const PUBLISHED: [(&str, [Option<f64>; 4]); 2] =
    [("BFT-SMaRt", [None, Some(682.0), Some(662.0), None]), ("WHEAT", [None, Some(370.0), Some(391.0), None])];

/// How a group is run.
#[derive(Clone, Copy)]
struct Variant {
    name: &'static str,
    /// Are there weights, a spare replica and tentative executions?
    is_wheat: bool,
    is_windowed: bool,
    bodies: Bodies,
}

const VARIANTS: [Variant; 5] = [
    Variant { name: "BFT-SMaRt, window 1", is_wheat: false, is_windowed: false, bodies: Bodies::Everybody },
    Variant { name: "BFT-SMaRt, window", is_wheat: false, is_windowed: true, bodies: Bodies::Everybody },
    Variant { name: "WHEAT, window 1", is_wheat: true, is_windowed: false, bodies: Bodies::Everybody },
    Variant { name: "WHEAT, window", is_wheat: true, is_windowed: true, bodies: Bodies::Everybody },
    Variant { name: "WHEAT, window, bodies in turn", is_wheat: true, is_windowed: true, bodies: Bodies::InTurn },
];

pub fn run(conditions: &Conditions) -> anyhow::Result<Finding> {
    let table = Matrix::table_5_7();
    let near = table.site("Virginia").context("Virginia is in table 5.7")?;
    let matrix = table.with_site_beyond("Canada", near, CANADA_BEYOND_VIRGINIA);
    let mut finding = Finding::new("ordering", "The ordering service at four frontends", TEXT);
    let mut data = Vec::new();
    for block in [10, 100] {
        let mut latencies = Vec::new();
        for variant in VARIANTS {
            latencies.push(world::run(&setup(conditions, &matrix, variant, block)?)?.latencies);
        }
        finding.tables.push(figures(block, conditions.window, &latencies));
        let series = VARIANTS.iter().zip(&latencies).map(|(variant, of)| (variant.name, of.concat()));
        let series: Vec<(&str, Vec<f64>)> = series.collect();
        let title = format!("All frontends, blocks of {block}");
        finding.charts.push(distributions(&title, series.iter().map(|(name, values)| (*name, &values[..]))));
        for (variant, of) in VARIANTS.iter().zip(&latencies) {
            for (frontend, values) in FRONTENDS.iter().zip(of) {
                let (p50, p99) = (p50(values), percentile(values, 0.99));
                let n = values.len();
                data.push(json!({"way": variant.name, "block": block, "frontend": frontend, "p50_ms": p50, "p99_ms": p99, "envelopes": n}));
            }
        }
        if block == 10 {
            let clients = sites(&matrix, &FRONTENDS)?;
            let floors = [deployment(&matrix, false)?, deployment(&matrix, true)?].map(|group| {
                clients.iter().map(|client| floor(&group, &matrix, *client, &[]).unwrap_or(f64::NAN)).collect()
            });
            window_targets(&mut finding, &latencies, &floors);
            load_targets(&mut finding, &latencies, &floors[1]);
            floor_table(&mut finding, conditions, &matrix, &floors[1])?;
        }
    }
    finding.data = json!({"window": conditions.window, "envelopes_per_s": RATE, "rows": data});
    Ok(finding)
}

fn deployment(matrix: &Matrix, is_wheat: bool) -> anyhow::Result<Deployment> {
    if is_wheat {
        let five = sites(matrix, &["Oregon", "Ireland", "Sydney", "Sao Paulo", "Virginia"])?;
        return Ok(Deployment::weighted(five, vec![0, 4], 1, Pattern::Tentative));
    }
    Ok(Deployment::flat(sites(matrix, &["Oregon", "Ireland", "Sydney", "Sao Paulo"])?, Pattern::Standard))
}

fn setup(conditions: &Conditions, matrix: &Matrix, variant: Variant, block: u32) -> anyhow::Result<Setup> {
    let clients = sites(matrix, &FRONTENDS)?;
    let calm = Setup::calm(matrix.clone(), deployment(matrix, variant.is_wheat)?, clients);
    Ok(Setup {
        load: Load::Open(RATE / FRONTENDS.len() as f64),
        block_envelopes: block,
        envelope_bytes: ENVELOPE_BYTES,
        window: if variant.is_windowed { conditions.window } else { 1 },
        bodies: variant.bodies,
        cost: conditions.cost,
        lasts: calm.warm_up + MEASURED,
        seed: conditions.seed,
        ..calm
    })
}

fn figures(block: u32, window: u64, latencies: &[Vec<Vec<f64>>]) -> Table {
    let mut table = Table::new(&["Frontend"]);
    table.caption =
        Some(format!("Blocks of {block}, {RATE:.0} envelopes/s in all, window 1 or {window}, no jitter: p50/p99 (ms)"));
    table.head.extend(VARIANTS.iter().map(|variant| variant.name.to_owned()));
    let published = |name: &str| PUBLISHED.iter().find(|(of, _)| *of == name).map(|(_, values)| values);
    if block == 10 {
        table.head.extend(PUBLISHED.iter().map(|(name, _)| format!("{name}, published p50, about")));
    }
    for (at, frontend) in FRONTENDS.iter().enumerate() {
        let cell = |of: &Vec<Vec<f64>>| format!("{:.0}/{:.0}", p50(&of[at]), percentile(&of[at], 0.99));
        let mut row: Vec<String> = [(*frontend).to_owned()].into_iter().chain(latencies.iter().map(cell)).collect();
        if block == 10 {
            let values = PUBLISHED.iter().filter_map(|(name, _)| published(name)).map(|values| values[at]);
            row.extend(values.map(|value| value.map_or_else(|| "-".to_owned(), |value| format!("{value:.0}"))));
        }
        table.rows.push(row);
    }
    table
}

/// A window against none, at the frontend where it helps least.
fn window_targets(finding: &mut Finding, latencies: &[Vec<Vec<f64>>], floors: &[Vec<f64>; 2]) {
    for (name, narrow, wide, floors) in [("BFT-SMaRt", 0, 1, &floors[0]), ("WHEAT", 2, 3, &floors[1])] {
        for (share, label, least) in [(0.5, "p50", 20.0), (0.99, "p99", 30.0)] {
            let lower = |at: usize| {
                let [narrow, wide] = [narrow, wide].map(|variant| percentile(&latencies[variant][at], share));
                -percent_above(wide, narrow)
            };
            let (worst, at) = (0..FRONTENDS.len())
                .map(|at| (lower(at), at))
                .fold((f64::INFINITY, 0), |least, next| if next.0 < least.0 { next } else { least });
            let what = format!("{name}: {label} lower with a window, at the frontend where least");
            let possible = -percent_above(floors[at], percentile(&latencies[narrow][at], share));
            let figure = format!("{worst:.1} % ({}, where distances allow {possible:.1} %)", FRONTENDS[at]);
            finding.target(&what, &format!(">= {least:.0} %"), figure, worst >= least);
        }
    }
}

/// The whole service under load against four one-way delays, at the frontend that is farthest above them.
fn load_targets(finding: &mut Finding, latencies: &[Vec<Vec<f64>>], floors: &[f64]) {
    for (at, bodies) in [(3, "bodies from every replica or from the own node"), (4, "bodies in turn")] {
        let times = latencies[at].iter().zip(floors).map(|(values, floor)| p50(values) / floor);
        let worst = times.fold(0.0, f64::max);
        let what = format!("WHEAT with a window: delivered p50 against the floor, {bodies}");
        finding.target(&what, "<= 1.10 x", format!("{worst:.2} x"), worst <= 1.10);
    }
}

/// One envelope at a time through the whole service, beside four one-way delays.
fn floor_table(finding: &mut Finding, conditions: &Conditions, matrix: &Matrix, floors: &[f64]) -> anyhow::Result<()> {
    let clients = sites(matrix, &FRONTENDS)?;
    let wheat = deployment(matrix, true)?;
    let variants = [("every replica sends bodies", Bodies::Everybody), ("the body in turn", Bodies::InTurn)];
    let mut table = Table::new(&["Frontend", "Floor of four one-way delays (ms)"]);
    table.caption = Some("One envelope in flight at a time, each a block: p50 (ms) and times the floor".to_owned());
    let mut rows: Vec<Vec<String>> =
        FRONTENDS.iter().zip(floors).map(|(name, floor)| vec![(*name).to_owned(), format!("{floor:.1}")]).collect();
    for (name, bodies) in variants {
        let calm = Setup::calm(matrix.clone(), wheat.clone(), clients.clone());
        let outcome = world::run(&Setup { bodies, cost: conditions.cost, ..calm })?;
        let medians: Vec<f64> = outcome.latencies.iter().map(|values| p50(values)).collect();
        table.head.push(format!("WHEAT, {name}"));
        let times = |at: usize| medians[at] / floors[at];
        for (at, row) in rows.iter_mut().enumerate() {
            row.push(format!("{:.1}, {:.2} x", medians[at], times(at)));
        }
    }
    table.rows = rows;
    finding.tables.push(table);
    Ok(())
}

/// Canada is not in table 5.7. Montreal is some 15 ms from Virginia, which is on its way to everywhere else; a round
/// figure.
const CANADA_BEYOND_VIRGINIA: RoundTrip = RoundTrip { mean: 15.0, deviation: 1.0 };

/// Envelopes in a second, of all frontends: the thesis kept it above this.
const RATE: f64 = 1_000.0;
const ENVELOPE_BYTES: usize = 200;
const MEASURED: Duration = Duration::from_secs(30);

const TEXT: &str = "Figures 6.14 and 6.15 again: replicas in Oregon (leader), Ireland, Sydney and Sao Paulo, and for WHEAT in Virginia; \
    frontends in Canada, Oregon, Virginia and Sao Paulo, together 1,000 envelopes a second at random times. An envelope waits \
    until its turn to be proposed comes, and until its block is full, then as long as messages take. The thesis gives these \
    figures as drawings only; what its text implies for blocks of ten stands beside ours.\n\nCanada is not in table 5.7: it is \
    taken to be 15 ms beyond Virginia. With bodies in turn, one replica brings the envelopes of a block and the others what they \
    signed: that spares most of the traffic, and costs time when the turn is a far replica's.";
