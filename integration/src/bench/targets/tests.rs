//! Tests of `bench targets`, and helpers that other tests of `bench` share.

use serde_json::json;

use super::*;
use crate::loadgen::{Percentiles, Report};

/// Of a load in which nothing happened.
pub(in super::super) fn report() -> Report {
    let none = serde_json::to_value(Percentiles::default()).unwrap();
    let conditions = json!({
        "orderer": "o", "nodes": 4, "payload_bytes": 200, "envelope_bytes": 1200.0, "signatures": "s", "verification": "v",
        "block_envelopes_max": 100, "block_timeout_ms": 500, "durability": "d", "instances_open_max": 1, "frontends": 4,
        "streams": 4, "receivers": 1, "pace": "p", "rate_per_s": null, "outstanding_per_stream": 50, "warmup_s": 1.0,
    });
    let counts = serde_json::to_value(crate::loadgen::Counts::default()).unwrap();
    let rates = serde_json::to_value(crate::loadgen::Rates::default()).unwrap();
    let own = serde_json::to_value(crate::loadgen::ProcessCost::default()).unwrap();
    let machine = json!({"processors": 2, "load_average_before": 0.5, "processors_used_by_others": 0.25});
    serde_json::from_value(json!({
        "conditions": conditions, "window_s": 1.0, "counts": counts, "rates": rates, "latency": none,
        "acknowledgement": none, "nodes": [], "absent": [], "loadgen": own, "machine": machine, "failures": [],
        "trouble": null,
    }))
    .unwrap()
}

fn args(only: &[&str]) -> TargetsArgs {
    TargetsArgs { only: only.iter().map(|name| (*name).to_owned()).collect(), ..TargetsArgs::default() }
}

#[test]
fn a_row_or_a_scenario_is_asked_for_by_name() {
    let names = |only: &[&str]| chosen(&args(only)).unwrap().iter().map(|scenario| scenario.name).collect::<Vec<_>>();
    assert_eq!(names(&["frontend-admits", "idle"]), ["real-frontends", "idle"]);
    assert_eq!(names(&["latency"]), ["latency"]);
    assert_eq!(names(&["all-vs-etcdraft"]), ["etcdraft-once", "all"]);
    assert_eq!(names(&[]).len(), scenarios::all().len());
    let error = chosen(&args(&["idle", "weather"])).unwrap_err().to_string();
    assert_eq!(error, "--only weather: there is no such row; --list names them");
}

#[test]
fn a_level_holds_for_scenarios_without_their_own() {
    let scenarios = chosen(&TargetsArgs { level: Some(2), ..args(&["etcdraft", "once", "highest"]) }).unwrap();
    let levels: Vec<_> = scenarios.iter().map(|scenario| scenario.rows(1)[0].conditions.level).collect();
    assert_eq!(levels, [None, Some(2), Some(Level::HIGHEST.0)]);
}

#[test]
fn a_ratio_comes_with_its_operands_or_is_skipped() {
    let args = args(&["all-vs-once", "all-vs-etcdraft"]);
    let ours = chosen(&args).unwrap().into_iter().filter(|scenario| matches!(scenario.system, System::Ours(_)));
    let mut table = TargetsTable::empty();
    fill(&mut table, &Vec::from_iter(ours.map(|scenario| Series::new(scenario, 1))), &args);
    assert_eq!(Vec::from_iter(table.rows.iter().map(|row| &row.name)), ["all-vs-once", "once-rate", "all-rate"]);
    assert_eq!(table.skipped, ["all-vs-etcdraft: a row that it needs is skipped"]);
}

#[test]
fn only_the_rows_with_a_target_are_measured_unless_more_is_asked_for() {
    let names = |args| Vec::from_iter(chosen(&with_default_rows(&args)).unwrap().iter().map(|it| it.name));
    let usual = "etcdraft-once etcdraft-headline headline once all smartbft-headline small large far \
                     etcdraft-paced paced-all channels-100";
    assert_eq!(names(args(&[])).join(" "), usual);
    assert_eq!(names(args(&["memory"])), ["memory"]);
    assert_eq!(names(TargetsArgs { long: true, ..args(&[]) }).len(), scenarios::all().len());
}

#[test]
fn figures_and_failures_of_all_runs_come_into_the_rows() {
    let scenario = scenarios::all().into_iter().find(|scenario| scenario.name == "latency").unwrap();
    let mut series = Series::new(scenario, 10);
    for (p50_ms, load, failures) in [(9.0, 0.5, vec![]), (7.0, 2.0, vec!["lost".to_owned()]), (8.0, 1.0, vec![])] {
        let mut report =
            Report { latency: Percentiles { p50_ms, p99_ms: 30.0, ..Percentiles::default() }, failures, ..report() };
        report.machine.load_average_before = Some(load);
        series.take_figures(&[Outcome { report, json: json!({}), hashed_bytes: None }], 1, 50.0);
    }
    let rows = series.rows;
    assert_eq!(rows[0].spread, Some(Spread { median: 8.0, min: 7.0, max: 9.0 }));
    assert_eq!((&rows[0].values[..], &rows[1].values[..]), (&[9.0, 7.0, 8.0][..], &[30.0; 3][..]));
    assert_eq!((rows[0].failures.len(), rows[0].circumstances.load_average_before), (1, 2.0));
}

#[test]
fn a_figure_that_is_not_there_is_a_failure() {
    let scenario = scenarios::all().into_iter().find(|scenario| scenario.name == "opaque-40").unwrap();
    let mut series = Series::new(scenario, 10);
    series.take_figures(&[Outcome { report: report(), json: json!({}), hashed_bytes: None }], 1, 50.0);
    let rows = series.rows;
    assert!(rows[0].values.is_empty() && rows[0].failures.len() == 1);
}
