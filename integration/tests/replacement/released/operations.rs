//! The operations endpoint still offers everything that it did in the first release.
//! That is its routes, its metrics, and the keys and types of its JSON.

use std::collections::BTreeSet;

use integration::site::wait_until;
use serde_json::Value;

use super::{assert_nothing_is_gone, sections, text};
use crate::admin::{get, join};
use crate::orderers::Orderers;

#[tokio::test(flavor = "multi_thread")]
async fn every_route_metric_and_json_key_stands() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    // Some keys and metrics have no value before the first checkpoint.
    orderers.set(1..=4, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "8");
    for id in 1..=4 {
        orderers.start_again(id).await;
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    let mut sent = Vec::new();
    let has_checkpoint = async || {
        sent.extend(orderers.order(1, 5).await);
        Ok(orderers.section(1, "ordering").await[0]["stable_checkpoint"].as_u64() > Some(0))
    };
    wait_until("a checkpoint is stable", has_checkpoint).await.unwrap();
    orderers.check_chain_at(&[1], &sent).await;

    // A node counts what it has done a moment after its client has seen it.
    let (port, mut gone) = (orderers.operations(1), Vec::new());
    let is_complete = async || {
        gone = [gone_of_routes(port).await, gone_of_metrics(port).await, gone_of_status(port).await].concat();
        Ok(gone.is_empty())
    };
    let _ = wait_until("all is shown", is_complete).await;
    assert_nothing_is_gone(&gone);
}

async fn gone_of_routes(port: u16) -> Vec<String> {
    let mut gone = Vec::new();
    for (route, released) in sections(&text("operations-answers.txt").replace('\r', "")) {
        let (head, body) = released.split_once("\n\n").unwrap();
        let today = get(port, &format!("/{route}")).await;
        let lasting = head.lines().filter(|line| !line.starts_with("content-length"));
        let lost = lasting.filter(|line| !today.head.lines().any(|found| found == *line));
        gone.extend(lost.map(|line| format!("/{route} {line}")));
        if today.status == 200 {
            let released = shape("", &serde_json::from_str(body).unwrap());
            gone.extend(released.difference(&shape("", &today.json())).map(|key| format!("/{route} {key}")));
        }
    }
    for page in ["/", "/status"] {
        if get(port, page).await.status != 200 {
            gone.push(page.to_owned());
        }
    }
    gone
}

async fn gone_of_metrics(port: u16) -> Vec<String> {
    let today = get(port, "/metrics").await.text();
    let types: BTreeSet<_> = today.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
    let samples: BTreeSet<_> = today.lines().filter(|line| !line.starts_with('#')).map(name_and_labels).collect();
    let is_sampled = |line: &str| {
        let (name, labels) = name_and_labels(line);
        samples.iter().any(|(found, its_labels)| *found == name && labels.is_subset(its_labels))
    };
    let (released_types, released_samples) = (text("metrics.txt"), text("metrics-labels.txt"));
    let lost_types = released_types.lines().filter(|line| !types.contains(line));
    let lost_samples = released_samples.lines().filter(|line| !is_sampled(line));
    lost_types.chain(lost_samples).map(|line| format!("/metrics {line}")).collect()
}

fn name_and_labels(sample: &str) -> (&str, BTreeSet<&str>) {
    let (name, rest) = sample.split_once(['{', ' ']).unwrap_or((sample, ""));
    (name, rest.split("\",").filter_map(|pair| Some(pair.split_once("=\"")?.0)).collect())
}

async fn gone_of_status(port: u16) -> Vec<String> {
    let today = shape("", &get(port, "/status.json").await.json());
    // A value that was null says nothing about its type.
    let stands = |line: &str| today.contains(line.trim_end_matches(": NoneType"));
    text("status-json.txt").lines().filter(|line| !stands(line)).map(|line| format!("/status.json {line}")).collect()
}

/// Every path in a value, as `.channels[].height`, and those of scalars again with their type, as `.channels[].height: int`.
pub(super) fn shape(path: &str, value: &Value) -> BTreeSet<String> {
    let typed = |name: &str| BTreeSet::from([format!("{path}: {name}")]);
    let mut paths = match value {
        Value::Object(fields) => {
            fields.iter().flat_map(|(key, field)| shape(&format!("{path}.{key}"), field)).collect()
        }
        Value::Array(items) => items.iter().flat_map(|item| shape(&format!("{path}[]"), item)).collect(),
        Value::String(_) => typed("str"),
        Value::Number(number) => typed(if number.is_f64() { "float" } else { "int" }),
        Value::Bool(_) => typed("bool"),
        Value::Null => BTreeSet::new(),
    };
    paths.insert(path.to_owned());
    paths
}
