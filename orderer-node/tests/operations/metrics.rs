//! The metrics that a node exports.

use frontend_shim::links::counters::NodeCounters;
use orderer_node::channel_table::info::{ChannelInfo, ChannelStatus, ConsensusRelation};
use orderer_node::operations::render;
use orderer_node::status::{self, Omission, Subject, Warning};
use replica_host::log::panics::Panics;

use super::exposition::Exposition;
use super::node::{channel, well};

fn exposed() -> Exposition {
    Exposition::parse(&render(&well()))
}

#[test]
fn figures_that_fabric_tells_have_its_names_and_labels() {
    let exposed = exposed();
    let expected = [
        ("fabric_version{version=\"1.2.3\"}", 1.0),
        ("ledger_blockchain_height{channel=\"mychannel\"}", 42.0),
        ("participation_consensus_relation{channel=\"mychannel\"}", 1.0),
        ("participation_status{channel=\"other\"}", 1.0),
        ("consensus_BFT_cluster_size{channel=\"mychannel\"}", 4.0),
        ("consensus_BFT_committed_block_number{channel=\"mychannel\"}", 41.0),
        ("consensus_BFT_is_leader{channel=\"other\"}", 0.0),
        ("consensus_BFT_leader_id{channel=\"mychannel\"}", 2.0),
        ("cluster_comm_egress_tls_connection_count", 2.0),
        ("cluster_comm_ingress_stream_count", 2.0),
        ("deliver_streams_opened", 9.0),
        ("deliver_streams_closed", 4.0),
        ("grpc_comm_conn_opened", 7.0),
        ("grpc_comm_conn_closed", 5.0),
    ];
    for (series, value) in expected {
        assert_eq!(exposed.value(series), value, "{series}");
    }
}

#[test]
fn figures_that_operators_lack_elsewhere_are_told_as_well() {
    let exposed = exposed();
    let expected = [
        ("ordering_regency{group=\"01234567\"}", 5.0),
        ("ordering_regency_changes{group=\"01234567\",reason=\"slow\"}", 1.0),
        ("ordering_regency_changes{group=\"01234567\",reason=\"stalled\"}", 0.0),
        ("ordering_progress_age_seconds{group=\"01234567\"}", 0.25),
        ("ordering_requests_waiting{group=\"01234567\"}", 4.0),
        ("ordering_requests_waiting_bytes{group=\"01234567\"}", 4096.0),
        ("ordering_request_age_seconds{group=\"01234567\"}", 0.12),
        ("ordering_vote_delay_seconds_sum{group=\"01234567\",node=\"2\"}", 0.12),
        ("ordering_vote_delay_seconds_count{group=\"01234567\",node=\"2\"}", 80.0),
        ("ordering_misbehaviour{group=\"01234567\",node=\"4\",what=\"voted \\\"twice\\\"\"}", 2.0),
        ("ordering_mesh_connected{group=\"01234567\",node=\"4\"}", 0.0),
        ("ordering_mesh_queue_bytes{group=\"01234567\",node=\"2\"}", 2048.0),
        ("ordering_mesh_rejects{group=\"01234567\",node=\"2\",reason=\"garbage\"}", 1.0),
        ("ordering_mesh_refused{reason=\"stranger\"}", 2.0),
        ("ordering_listener_connections{listener=\"0\",outcome=\"accepted\"}", 12.0),
        ("ordering_journal_sync_seconds_sum{group=\"01234567\"}", 0.5),
        ("ordering_journal_sync_seconds_count{group=\"01234567\"}", 200.0),
        (
            "ordering_frontend_faults{frontend=\"0\",node=\"node 4 at o4.example.com:7050\",kind=\"mismatching_block\"}",
            5.0,
        ),
        ("ordering_frontend_late{frontend=\"0\",node=\"node 3 at o3.example.com:7050\"}", 1.0),
        ("ordering_certificate_expiry_seconds{certificate=\"tls\"}", 20.0 * 86_400.0),
        (
            "ordering_consenter_certificate_expiry_seconds{channel=\"mychannel\",consenter=\"3\",certificate=\"server_tls\"}",
            -86_400.0,
        ),
        ("ordering_disk_free_bytes", (50_u64 << 30) as f64),
        ("ordering_journal_disk_free_bytes", (5_u64 << 30) as f64),
        ("ordering_ledger_damaged{channel=\"mychannel\"}", 0.0),
        ("logging_entries_written{level=\"warn\"}", 0.0),
        ("ordering_certified_height{channel=\"mychannel\"}", 41.0),
        ("process_resident_memory_bytes", (300 << 20) as f64),
        ("process_open_fds", 64.0),
        ("process_cpu_seconds_total", 5.0),
        ("ordering_stage_processor_seconds_sum{stage=\"cut\"}", 1.5),
        ("ordering_stage_processor_seconds_count{stage=\"cut\"}", 300.0),
        ("ordering_healthy", 1.0),
        ("ordering_ready{component=\"channel other\"}", 1.0),
    ];
    for (series, value) in expected {
        assert_eq!(exposed.value(series), value, "{series}");
    }
    assert!(!exposed.samples.contains_key("ordering_vote_delay_seconds_sum{group=\"01234567\",node=\"1\"}"), "our own");
}

#[test]
fn a_node_without_channels_exposes_the_same_families() {
    let mut bare = well();
    bare.channels.clear();
    bare.measurements.channels.clear();
    bare.consenter_certificates.clear();
    (bare.disk, bare.journal_disk) = (None, None);
    bare.process = None;
    bare.node.groups.clear();
    bare.node.services.clear();
    bare.node.frontends.clear();
    bare.node.frontend_history = status::FrontendHistory::default();
    bare.node.client_side.channels.clear();
    let bare = Exposition::parse(&render(&bare));
    assert_eq!(bare.families, exposed().families);
    // What clients ask of channels that are not here counts together.
    let names_a_channel = |series: &&String| series.contains("channel=") && !series.contains("channel=\"unknown\"");
    assert_eq!(bare.samples.keys().find(names_a_channel), None);
}

#[test]
fn what_only_the_question_for_all_channels_finds_shows_in_the_metrics() {
    let mut snapshot = well();
    let omissions = [("other", "no orderer gives it blocks"), ("lost", "it has not joined it")];
    snapshot.node.omissions = omissions.map(|(id, why)| (id.to_owned(), Omission::Other(why.to_owned()))).into();
    let exposed = Exposition::parse(&render(&snapshot));
    let ready = |channel| exposed.value(&format!("ordering_ready{{component=\"channel {channel}\"}}"));
    assert_eq!(["mychannel", "other", "lost"].map(ready), [1.0, 0.0, 0.0]);
    snapshot.channels.clear();
    assert_eq!(Exposition::parse(&render(&snapshot)).value("ordering_ready{component=\"channels\"}"), 0.0);
}

#[test]
fn a_channel_that_is_joined_and_not_served_has_a_height_and_is_not_open() {
    let mut snapshot = well();
    // A channel that is served tells its administrator only of certified blocks.
    snapshot.channels[0].height = 41;
    snapshot.channels.extend([
        ChannelInfo { status: ChannelStatus::Failed, ..channel("failed", 7) },
        ChannelInfo { relation: ConsensusRelation::Follower, ..channel("followed", 8) },
        ChannelInfo { status: ChannelStatus::Onboarding, ..channel("onboarding", 9) },
    ]);
    let exposed = Exposition::parse(&render(&snapshot));
    let series = |family: &str, name: &str| format!("{family}{{channel=\"{name}\"}}");
    let heights = ["mychannel", "failed", "followed", "onboarding"].map(|it| series("ledger_blockchain_height", it));
    assert_eq!(heights.map(|it| exposed.value(&it)), [42.0, 7.0, 8.0, 9.0]);
    let open = ["mychannel", "failed", "onboarding"].map(|it| series("ordering_channel_open", it));
    assert_eq!(open.map(|it| exposed.value(&it)), [1.0, 0.0, 0.0]);
    assert!(!render(&snapshot).contains(&series("ordering_channel_open", "followed")), "a follower is well");
}

#[test]
fn wrong_blocks_in_a_catch_up_show_in_the_metrics_and_the_status_of_a_node_without_a_frontend_too() {
    let mut snapshot = well();
    snapshot.node.frontends.clear();
    snapshot.node.frontend_history = status::FrontendHistory::default();
    let source = |name: &str| NodeCounters { name: name.to_owned(), ..NodeCounters::default() };
    snapshot.node.groups[0].catch_up.sources =
        vec![source("node 2 at b:1"), NodeCounters { wrong_bodies: 2, ..source("node 3 at c:1") }];
    let exposed = Exposition::parse(&render(&snapshot));
    let wrong_bodies = |node: &str| {
        let labels = format!("frontend=\"catch-up-01234567\",node=\"{node}\",kind=\"wrong_body\"");
        exposed.value(&format!("ordering_frontend_faults{{{labels}}}"))
    };
    assert_eq!(["node 2 at b:1", "node 3 at c:1"].map(wrong_bodies), [0.0, 2.0]);
    let shown = status::text(&snapshot.into_status_report());
    let lines: Vec<_> = shown.lines().filter(|line| line.contains("catch-up")).collect();
    assert_eq!(lines, ["catch-up from node 3 at c:1: 2 wrong bodies"]);
}

#[test]
fn panics_have_a_counter_of_their_own_and_leave_the_other_metrics_as_they_are() {
    let mut snapshot = well();
    snapshot.node.panics = Some(Panics { count: 3, first_place: Some("a.rs:1".to_owned()) });
    snapshot.node.warnings.push(Warning { subject: Subject::Bug, text: "at a.rs:1".to_owned() });
    assert!(status::text(&snapshot.clone().into_status_report()).contains("WARNING: at a.rs:1"));
    let mut samples = Exposition::parse(&render(&snapshot)).samples;
    assert_eq!(samples.remove("ordering_panics"), Some(3.0));
    // So a program that does not count them does not claim to have had none.
    assert_eq!(samples, exposed().samples);
}
