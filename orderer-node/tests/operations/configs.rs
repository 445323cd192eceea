//! Whatever describes the metrics agrees with what a node exports.

use std::collections::BTreeSet;
use std::path::Path;

use orderer_node::operations::render;
use skips::deadline::InTime as _;

use super::exposition::Exposition;
use super::node::well;

fn config(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../configs").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The queries of all panels and variables.
fn dashboard_queries() -> Vec<String> {
    let dashboard: serde_json::Value = serde_json::from_str(&config("grafana-dashboard.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.filter_map(|panel| panel["targets"].as_array()).flatten();
    let exprs = targets.map(|target| target["expr"].as_str().unwrap().to_owned());
    let variables = dashboard["templating"]["list"].as_array().unwrap().iter();
    let variables = variables.filter_map(|variable| variable["query"].as_str()?.strip_prefix("label_values("));
    exprs.chain(variables.map(|query| query.split(',').next().unwrap().to_owned())).collect()
}

/// The names of the alerts, each with its query.
fn alerts() -> Vec<(String, String)> {
    let text = config("prometheus-alerts.yml");
    let values = |key: &str| -> Vec<String> {
        let lines = text.lines().filter_map(|line| line.trim().trim_start_matches("- ").strip_prefix(key));
        lines.map(|value| value.trim().to_owned()).collect()
    };
    let (names, queries) = (values("alert:"), values("expr:"));
    assert_eq!(names.len(), queries.len());
    names.into_iter().zip(queries).collect()
}

/// The metrics that a query names: what is no function, keyword, label or text.
fn metrics_in(query: &str) -> BTreeSet<String> {
    let mut bare = String::new();
    let (mut braces, mut in_text, mut in_range) = (0, false, false);
    for character in query.chars() {
        match character {
            '"' => in_text = !in_text,
            '{' if !in_text => braces += 1,
            '}' if !in_text => braces -= 1,
            '[' => in_range = true,
            ']' => in_range = false,
            _ if braces == 0 && !in_text && !in_range => bare.push(character),
            _ => {}
        }
    }
    let mut found = BTreeSet::new();
    let mut rest = bare.as_str();
    while let Some(start) = rest.find(|c: char| c.is_ascii_alphanumeric() || c == '_') {
        rest = &rest[start..];
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
        let (word, after) = rest.split_at(end);
        rest = after;
        if ["by", "on", "without", "ignoring", "group_right", "group_left"].contains(&word) {
            // A list of labels follows.
            rest = after.split_once(')').map_or("", |(_, after)| after);
        } else if (word.contains('_') || word == "up") && !after.trim_start().starts_with('(') {
            found.insert(word.to_owned());
        }
    }
    found
}

#[test]
fn metrics_are_found_in_queries() {
    let found = metrics_in("sum by (a_b) (rate(x_sum{c_d=~\"e_f\"}[5m])) / on (g_h) y_count > 1 and up == 0");
    assert_eq!(found, ["up", "x_sum", "y_count"].map(str::to_owned).into());
}

#[test]
fn every_metric_that_dashboard_and_alerts_name_is_exported() {
    let mut exported = Exposition::parse(&render(&well())).names();
    // Prometheus tells this one itself.
    exported.insert("up".to_owned());
    let alerts = alerts();
    assert!(alerts.len() >= 20, "{}", alerts.len());
    let queries = dashboard_queries().into_iter().chain(alerts.into_iter().map(|(_, query)| query));
    for query in queries {
        let named = metrics_in(&query);
        assert!(!named.is_empty(), "{query} names no metric");
        for name in named {
            assert!(exported.contains(&name), "{query} asks for {name}");
        }
    }
}

#[test]
fn under_prometheus_every_alert_fires_for_an_ill_node_and_not_for_a_well_one() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/operations/alerts.yml");
    let text = std::fs::read_to_string(&tests).unwrap();
    for (name, _) in alerts() {
        assert!(text.contains(&format!("alertname=\"{name}\"")), "alerts.yml has no test of {name}");
    }
    match std::process::Command::new("promtool").args(["test", "rules"]).arg(tests).output_in_time() {
        Ok(run) => assert!(run.status.success(), "{}", String::from_utf8_lossy(&[run.stdout, run.stderr].concat())),
        Err(error) => skips::missing(&format!("the tests of the alerts need promtool: {error}")),
    }
}

/// Nearly every program that a Prometheus scrapes exports this metric.
#[test]
fn no_alert_reads_the_past_start_times_of_other_jobs() {
    for (name, query) in alerts() {
        assert!(!query.contains("process_start_time_seconds["), "{name} needs a selector of the job");
    }
}

/// A fixed range may hold fewer than two samples.
#[test]
fn the_dashboard_takes_the_range_of_each_rate_from_the_scrape_interval() {
    for query in dashboard_queries() {
        assert_eq!(query.matches("rate(").count(), query.matches("[$__rate_interval])").count(), "{query}");
    }
}

/// Over a range, a node that has died would keep its last value.
#[test]
fn the_tiles_of_the_dashboard_show_the_present() {
    let dashboard: serde_json::Value = serde_json::from_str(&config("grafana-dashboard.json")).unwrap();
    let tiles = dashboard["panels"].as_array().unwrap().iter().filter(|panel| panel["type"] == "stat");
    assert_eq!(tiles.map(|tile| tile["targets"][0]["instant"] == true).collect::<Vec<_>>(), [true; 3]);
}

/// Only Prometheus has a series of a node that is down.
#[test]
fn the_dashboard_lists_the_nodes_that_are_down_too() {
    let dashboard: serde_json::Value = serde_json::from_str(&config("grafana-dashboard.json")).unwrap();
    let nodes = dashboard["templating"]["list"].as_array().unwrap().iter().find(|it| it["name"] == "instance");
    assert_eq!(nodes.unwrap()["query"], "label_values(up{job=\"orderer\"}, instance)");
}
