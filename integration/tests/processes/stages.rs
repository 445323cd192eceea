//! A node reports the cost of each processing stage.

use bytes::Bytes;
use futures::future::try_join_all;
use integration::client::broadcast;
use integration::material::Cutting;
use integration::network::Network;
use integration::site::NodeId;
use replica_host::stages::StageReport;

use super::chains::chain_with;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn each_stage_has_its_share_of_what_a_node_under_load_uses_and_no_more_than_that_in_all() {
    for (id, before, now) in around_a_load().await {
        let claimed: u64 = now.stages.iter().map(|stage| stage.processor_ns).sum();
        assert!(claimed <= now.process_ns, "node {id}: {now:?}");
        let since = now.since(&before);
        for stage in &since.stages {
            assert!(stage.processor_ns > 0 && stage.entries > 0, "node {id} did nothing in stage {}", stage.stage);
        }
        let verifying = since.stages.iter().find(|stage| stage.stage == "verify_client").unwrap();
        // It verifies each of its own for its clients, and those of all frontends for itself.
        assert!(verifying.entries > ENVELOPES as u64, "node {id}: {since:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: idle-machine"]
async fn the_stages_explain_more_than_a_third_of_what_a_node_under_load_uses() {
    for (id, before, now) in around_a_load().await {
        // No stage claims the start.
        let since = now.since(&before);
        let claimed: u64 = since.stages.iter().map(|stage| stage.processor_ns).sum();
        assert!(claimed > since.process_ns / 3, "node {id}: the stages explain little of {since:?}");
    }
}

/// Each node's report before and after its frontend takes envelopes and it is asked for its blocks.
async fn around_a_load() -> Vec<(NodeId, StageReport, StageReport)> {
    let mut network = Network::prepare(&Cutting::default()).await.unwrap();
    network.set("BFT.StageTimesExact", true).unwrap();
    network.start_all().unwrap();
    network.wait_until_open().await.unwrap();
    let ids = network.ids();
    let before = try_join_all(ids.iter().map(|&id| used(&network, id))).await.unwrap();
    let sending = ids.iter().map(|&id| {
        let share: Vec<Bytes> = (0..ENVELOPES).map(|_| network.user().transaction_of_size(200)).collect();
        let endpoint = network.endpoint(id).unwrap();
        async move { broadcast(&endpoint, share).await }
    });
    try_join_all(sending).await.unwrap();
    chain_with(&network, &ids, ids.len() * ENVELOPES).await;

    let mut reports = Vec::new();
    for (&id, before) in ids.iter().zip(before) {
        reports.push((id, before, used(&network, id).await.unwrap()));
    }
    reports
}

async fn used(network: &Network, id: NodeId) -> anyhow::Result<StageReport> {
    let report = network.status(id).await?;
    StageReport::of(&report).ok_or_else(|| anyhow::anyhow!("node {id} does not tell of stages"))
}

const ENVELOPES: usize = 200;
