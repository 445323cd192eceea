//! Generates docs/reference/metrics.md from what a node exports.

use std::collections::BTreeMap;

use frontend_shim::channels::traffic::BroadcastSnapshot;
use orderer_node::execution::catch_up::ChannelReport;
use orderer_node::operations::{Snapshot, render};
use replica_host::stages::{OTHER, Stage};
use serde_json::json;
use skips::reference::{check, comment_at_end, quoted, table};

use super::node::{took, well};

#[test]
fn the_reference_of_metrics_is_current() {
    let text = render(&with_every_series());
    let mut rows: BTreeMap<usize, Vec<_>> = BTreeMap::new();
    for family in text.split("# HELP ").skip(1) {
        rows.entry(section_of(family)).or_default().push(row(family));
    }
    let mut body = INTRODUCTION.to_owned();
    for (at, Section { title, remark, .. }) in SECTIONS.iter().enumerate() {
        let rows = table(["metric", "type", "labels", "meaning"], rows.remove(&at).unwrap());
        body += &format!("## {title}\n\n{remark}{}{rows}", if remark.is_empty() { "" } else { "\n\n" });
    }
    body += &stages();
    body += ABSENT;
    check("metrics", "Metrics", "the help texts of `/metrics`", "--test node reference", &body);
}

/// Only a sample shows the labels of a family, so this node also has what is optional.
fn with_every_series() -> Snapshot {
    let mut snapshot = well();
    let node = &mut snapshot.node;
    node.panics = Some(Default::default());
    node.client_side.traces = Some(Default::default());
    node.client_side.audit = serde_json::from_value(json!([{"log": "others", "written": 0, "lost": 0}])).unwrap();
    node.groups[0].catch_up.channels.push(ChannelReport { channel: "mychannel".to_owned(), from: 42, to: 50 });
    node.traffic[0].broadcast.push(BroadcastSnapshot {
        message_type: "ENDORSER_TRANSACTION",
        status: "SUCCESS",
        processed: 1,
        validate_duration: took(&[1]).into(),
        enqueue_duration: took(&[1]).into(),
    });
    snapshot
}

/// The section with the longest prefix of the family's name.
fn section_of(family: &str) -> usize {
    let prefixes = SECTIONS.iter().enumerate().flat_map(|(at, it)| it.prefixes.iter().map(move |prefix| (at, prefix)));
    let longest = prefixes.filter(|(_, prefix)| family.starts_with(**prefix)).max_by_key(|(_, prefix)| prefix.len());
    longest.unwrap_or_else(|| panic!("no section has a prefix of {family}")).0
}

/// From the text of a family: its name and help, a line with its type, and its samples.
fn row(family: &str) -> [String; 4] {
    let lines: Vec<_> = family.lines().collect();
    let (name, help) = lines[0].split_once(' ').unwrap();
    let kind = lines[1].rsplit(' ').next().unwrap();
    let samples: Vec<_> = lines[2..].iter().map(|sample| labels(sample)).collect();
    let first = samples.first().unwrap_or_else(|| panic!("the test's node has no sample of {name} to show its labels"));
    let mut meaning = help.to_owned();
    for (_, label) in FIXED_LABELS.iter().filter(|(prefix, _)| name.starts_with(prefix)) {
        let mut values = Vec::new();
        for (_, value) in samples.iter().flatten().filter(|(name, _)| name == label) {
            if !values.contains(value) {
                values.push(*value);
            }
        }
        let verb = if values.len() == 1 { "is always" } else { "is one of" };
        if !values.is_empty() {
            meaning += &format!(" `{label}` {verb} {}.", quoted(values));
        }
    }
    [quoted([name]), kind.to_owned(), quoted(first.iter().map(|(label, _)| label)), meaning]
}

/// Names and values, without the bound of a histogram's bucket.
fn labels(sample: &str) -> Vec<(&str, &str)> {
    let list = sample.split_once('{').and_then(|(_, rest)| rest.rsplit_once("\"}")).map_or("", |(list, _)| list);
    list.split("\",").filter_map(|label| label.split_once("=\"")).filter(|(name, _)| *name != "le").collect()
}

/// The values of the label `stage`, each with the comment of its variant.
fn stages() -> String {
    let source: Vec<_> = include_str!("../../../replica-host/src/stages.rs").lines().collect();
    let rows = Stage::ALL.map(|stage| {
        let at = source.iter().position(|line| line.trim() == format!("{stage:?},")).unwrap();
        [quoted([stage.name()]), comment_at_end(&source[..at])]
    });
    format!(
        "## Stages\n\nThese are the values of the label `stage`. They do not overlap, and waiting is not counted.\n\n{}\
         The status reports the rest as `{OTHER}`: the runtime, thread switches, allocation, handshakes, operations and \
         catching up. It has no series, so subtract the stages from `process_cpu_seconds_total`.\n\n",
        table(["stage", "work"], rows)
    )
}

/// Labels of which every value is always exported, by the beginning of the family's name.
const FIXED_LABELS: [(&str, &str); 8] = [
    ("cluster_comm_", "msg_type"),
    ("consensus_smartbft_pool_count_of_fail_add_request", "reason"),
    ("deliver_", "filtered"),
    ("deliver_", "data_type"),
    ("ordering_client_connections_refused", "limit"),
    ("ordering_frontend_faults", "kind"),
    ("ordering_listener_connections", "outcome"),
    ("ordering_mesh_refused", "reason"),
];

struct Section {
    title: &'static str,
    prefixes: &'static [&'static str],
    remark: &'static str,
}

const SECTIONS: [Section; 9] = [
    Section {
        title: "Process",
        prefixes: &[
            "fabric_",
            "go_",
            "logging_",
            "process_",
            "ordering_healthy",
            "ordering_panics",
            "ordering_ready",
            "ordering_warnings",
            "ordering_stage_",
            "ordering_certificate_",
            "ordering_consenter_",
        ],
        remark: "",
    },
    Section {
        title: "Channels",
        prefixes: &[
            "blockcutter_",
            "consensus_BFT_",
            "ledger_",
            "participation_",
            "ordering_blocks_missing",
            "ordering_certified_",
            "ordering_channel_",
            "ordering_config_",
        ],
        remark: "",
    },
    Section {
        title: "Channels of type etcdraft",
        prefixes: &["consensus_etcdraft_"],
        remark: "Consenters export these.",
    },
    Section {
        title: "Channels of type BFT",
        prefixes: &["consensus_smartbft_"],
        remark: "Consenters export these. SmartBFT's *view* is a regency here, and its *batch* is a block. The pool holds \
                 requests, each with one or more envelopes.",
    },
    Section {
        title: "Clients",
        prefixes: &["broadcast_", "deliver_", "grpc_", "ordering_client_connections_", "ordering_trace_"],
        remark: "The streams of gRPC are Broadcast, Deliver and health watches. The unary calls are `Check` and `List` of \
                 the health service. Links between nodes are not gRPC.",
    },
    Section { title: "Embedded frontend", prefixes: &["ordering_frontend_"], remark: "" },
    Section { title: "Consensus", prefixes: &["ordering_"], remark: "" },
    Section {
        title: "Links between nodes",
        prefixes: &["cluster_comm_", "ordering_listener_", "ordering_mesh_"],
        remark: "",
    },
    Section {
        title: "Disks",
        prefixes: &["ordering_audit_", "ordering_disk_", "ordering_journal_", "ordering_ledger_"],
        remark: "",
    },
];

const INTRODUCTION: &str = "\
[Monitoring](docs/monitoring.md) says how to collect the metrics. A standalone frontend exports the same ones, without \
those of consensus and of links between nodes.

A metric has Fabric's name where it has Fabric's meaning. The others begin with `ordering_`. As in Fabric, counters have \
no suffix `_total`. A summary has the series `_sum` and `_count`, and a histogram also has `_bucket`.

An ordering group may order several channels. Where the meaning says \"Per group\", each of those channels shows the \
same value, so do not add it up over channels.

| label | value |
|---|---|
| `channel` | A joined channel, or `unknown` (`UNKNOWN` while a channel has that name). A client cannot create label values. |
| `group` | The first eight digits of the ordering group's id. |
| `node` | A consenter id. In `ordering_frontend_*` it has the form `node 4 at HOST:PORT`. |
| `host` | The address of another consenter, as the channel names it. |
| `service`, `method`, `code` | A gRPC call, such as `orderer_AtomicBroadcast`, `Deliver`, `OK`. A stream that its \
client leaves ends as `Canceled`. |
| `frontend` | The number of the embedded frontend (one for each group), from 0. It keeps its number while it runs. \
Faults that a group has seen while it fetched missing blocks have `catch-up-GROUP`. |
| `listener` | The position of the listener, from 0. |

";

const ABSENT: &str = "\
## Metrics of Fabric that are absent

Remove these from dashboards and from `absent()` alerts.

| metric | reason |
|---|---|
| `consensus_smartbft_blacklist_count`, `consensus_smartbft_node_id_in_blacklist` | There is no blacklist. See \
`ordering_misbehaviour`. |
| `consensus_smartbft_view_phase` | Several instances can be open at once, each in its own phase. |
| `consensus_smartbft_consensus_latency_sync` | A node catches up while it orders, with no single start and end. See \
`ordering_blocks_missing` and `ordering_transferring`. |
| `consensus_smartbft_pool_count_leader_forward_request`, `consensus_smartbft_pool_count_timeout_two_step` | These count \
the steps of SmartBFT's request timer. Here frontends send every request to all nodes. See `ordering_regency_changes`. |
| `consensus_smartbft_pool_count_of_delete_request` | An acknowledged request is never dropped for its age. |
| `etcd_*` | They describe the files of the etcd library, and are not in Fabric's reference. See `ordering_journal_*`. |
| other `go_*`, `promhttp_*`, `process_network_*`, `process_virtual_memory_max_bytes` | They come from Go's runtime and \
its Prometheus library. |
";
