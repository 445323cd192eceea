//! The metrics of Fabric's consensus and transport follow the state of the node.

use frontend_shim::channels::traffic::BroadcastSnapshot;
use mod_smart::Regency;
use orderer_node::operations::{Snapshot, render};
use orderer_node::status::OrderingReport;

use super::exposition::Exposition;
use super::node::{took, well};

fn exposed_after(change: impl FnOnce(&mut Snapshot)) -> Exposition {
    let mut snapshot = well();
    change(&mut snapshot);
    Exposition::parse(&render(&snapshot))
}

fn etcdraft(exposed: &Exposition, name: &str) -> f64 {
    exposed.value(&format!("consensus_etcdraft_{name}{{channel=\"other\"}}"))
}

fn smartbft(exposed: &Exposition, name: &str) -> f64 {
    exposed.value(&format!("consensus_smartbft_{name}{{channel=\"mychannel\"}}"))
}

#[test]
fn a_channel_has_the_metrics_of_its_own_consensus_type_and_only_at_its_consenters() {
    let has = |exposed: &Exposition, prefix: &str, channel: &str| {
        exposed.samples.keys().any(|series| series.starts_with(prefix) && series.contains(channel))
    };
    let found = |exposed: Exposition| {
        ["consensus_etcdraft_", "consensus_smartbft_"]
            .map(|prefix| ["\"mychannel\"", "\"other\""].map(|channel| has(&exposed, prefix, channel)))
    };
    assert_eq!(found(exposed_after(|_| ())), [[false, true], [true, false]]);
    assert_eq!(found(exposed_after(|it| it.node.groups[0].ordering.channels.clear())), [[false; 2]; 2]);
    let moving = exposed_after(|it| {
        let mut next = it.node.groups[0].clone();
        next.ordering.group = "fedcba9876543210".to_owned();
        next.ordering.channels.clear();
        it.node.groups.insert(0, next);
    });
    assert_eq!(found(moving), [[false, true], [true, false]]);
}

#[test]
fn an_etcdraft_channel_has_no_leader_without_a_quorum_or_during_a_change() {
    let told = |change: fn(&mut OrderingReport)| {
        let exposed = exposed_after(|it| change(&mut it.node.groups[0].ordering));
        ["is_leader", "active_nodes", "cluster_size"].map(|name| etcdraft(&exposed, name))
    };
    assert_eq!(told(|_| ()), [0.0, 3.0, 4.0]);
    assert_eq!(told(|it| it.leader = 0), [1.0, 3.0, 4.0]);
    assert_eq!(told(|it| (it.leader, it.has_quorum) = (0, false)), [0.0, 0.0, 4.0]);
    assert_eq!(told(|it| (it.leader, it.is_synced) = (0, false)), [0.0, 0.0, 4.0]);
}

#[test]
fn proposals_are_the_envelopes_that_were_not_at_fault_themselves() {
    let answers = |message_type, status, processed: usize, offered: usize| BroadcastSnapshot {
        message_type,
        status,
        processed: processed as u64,
        validate_duration: took(&vec![1; processed]).into(),
        enqueue_duration: took(&vec![1; offered]).into(),
    };
    let exposed = exposed_after(|snapshot| {
        let mut traffic = snapshot.node.traffic[0].clone();
        traffic.broadcast = vec![
            answers("ENDORSER_TRANSACTION", "SUCCESS", 100, 100),
            answers("ENDORSER_TRANSACTION", "FORBIDDEN", 30, 0),
            answers("ENDORSER_TRANSACTION", "SERVICE_UNAVAILABLE", 5, 2),
            answers("CONFIG_UPDATE", "SUCCESS", 2, 2),
            answers("CONFIG_UPDATE", "BAD_REQUEST", 4, 1),
        ];
        for channel in ["mychannel", "other"] {
            channel.clone_into(&mut traffic.channel);
            snapshot.node.traffic.push(traffic.clone());
        }
    });
    let names = ["normal_proposals_received", "config_proposals_received", "proposal_failures"];
    assert_eq!(names.map(|name| etcdraft(&exposed, name)), [105.0, 3.0, 6.0]);
    let failed = "{reason=\"SEMAPHORE_ACQUIRE_FAIL\",channel=\"mychannel\"}";
    assert_eq!(exposed.value(&format!("consensus_smartbft_pool_count_of_fail_add_request{failed}")), 2.0);
}

#[test]
fn the_views_of_a_bft_channel_part_during_a_leader_change_and_meet_again() {
    let views = |asked, entered, begun| {
        let exposed = exposed_after(|it| {
            it.measurements.groups[0].protocol.regency_asked = Regency(asked);
            (it.node.groups[0].ordering.regency, it.measurements.groups[0].regency_begun) = (entered, begun);
        });
        ["viewchange_next_view", "viewchange_current_view", "viewchange_real_view", "view_number", "view_decisions"]
            .map(|name| smartbft(&exposed, name) as u64)
    };
    assert_eq!(views(0, 5, 5), [5, 5, 5, 5, 11]);
    assert_eq!(views(6, 5, 5), [6, 5, 5, 5, 11]);
    assert_eq!(views(6, 6, 5), [6, 6, 5, 5, 11]);
    assert_eq!(views(6, 6, 6), [6, 6, 6, 6, 0]);
}

#[test]
fn each_figure_stands_under_fabrics_name_with_its_labels_and_buckets() {
    let exposed = exposed_after(|_| ());
    let deliver = "service=\"orderer_AtomicBroadcast\",method=\"Deliver\"";
    let check = "service=\"grpc_health_v1_Health\",method=\"Check\"";
    let host = "host=\"o2.example.com:7050\"";
    let (bft, raft) = ("channel=\"mychannel\"", "channel=\"other\"");
    let expected: [(&str, &[&str], u64); 21] = [
        ("blockcutter_block_fill_duration_bucket", &[bft, "le=\"0.025\""], 1),
        ("ledger_blockstorage_commit_time_bucket", &[bft, "le=\"0.01\""], 0),
        ("ledger_blockstorage_commit_time_bucket", &[bft, "le=\"0.015\""], 1),
        ("consensus_etcdraft_leader_changes", &[raft], 1),
        ("consensus_etcdraft_data_persist_duration_bucket", &[raft, "le=\"0.005\""], 2),
        ("consensus_smartbft_view_leader_id", &[bft], 2),
        ("consensus_smartbft_view_proposal_sequence", &[bft], 42),
        ("consensus_smartbft_view_size_batch", &[bft], 39_000),
        ("consensus_smartbft_view_latency_batch_processing_count", &[bft], 1),
        ("consensus_smartbft_pool_count_of_elements", &[bft], 4),
        ("consensus_smartbft_pool_count_of_elements_all", &[bft], 94),
        ("consensus_smartbft_wal_count_of_files", &[bft], 6),
        ("cluster_comm_egress_stream_count", &[raft], 2),
        ("cluster_comm_egress_queue_capacity", &[host, "msg_type=\"consensus\"", raft], 512),
        ("cluster_comm_msg_dropped_count", &[host, bft], 1),
        ("cluster_comm_msg_send_time_count", &[host, bft], 2),
        ("grpc_server_stream_requests_received", &[deliver], 3),
        ("grpc_server_stream_messages_received", &[deliver], 50),
        ("grpc_server_stream_messages_sent", &[deliver], 49),
        ("grpc_server_stream_request_duration_bucket", &[deliver, "code=\"Canceled\"", "le=\"0.05\""], 1),
        ("grpc_server_unary_requests_completed", &[check, "code=\"Canceled\""], 2),
    ];
    for (name, labels, value) in expected {
        assert_eq!(exposed.value(&format!("{name}{{{}}}", labels.join(","))), value as f64, "{name}");
    }
}
