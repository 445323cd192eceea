//! Node 4 is malicious: it misuses valid keys. The other three are real processes, which must continue and report it.

mod evidence;
mod false_blocks;
mod false_node;
mod false_votes;
mod lies;

use std::time::Duration;

use false_node::{FalseNode, ListenerBehaviour};
use frontend_shim::links::counters::{FrontendCounters, NodeCounters};
use integration::client::{Load, LoadPlan, Outcome};
use integration::material::Cutting;
use integration::network::Network;
use integration::site::{NodeId, section, wait_until};
use integration::standalone::StandaloneFrontend;
use lies::Lie;
use orderer_node::status::OrderingReport;
use serde_json::Value;

use crate::processes::chains::chain_after;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn wrong_block_signatures_are_not_counted_and_their_sender_is_named() {
    let (network, _byzantine) = with_byzantine_node(ListenerBehaviour::Pushes(Lie::Signature)).await;
    let load = begin(&network).await;
    for id in HONEST {
        wait_for_grievance(&network, id, |node| node.wrong_signatures).await;
        wait_for_line(&network, id, &format!("{} sent a wrong block signature", named(&network))).await;
    }
    all_is_well(&network, load).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_block_is_outvoted_and_its_sender_is_named() {
    let (network, _byzantine) = with_byzantine_node(ListenerBehaviour::Pushes(Lie::Header)).await;
    let load = begin(&network).await;
    for id in HONEST {
        wait_for_grievance(&network, id, |node| node.wrong_headers).await;
        wait_for_line(&network, id, &format!("{} sent a wrong block header", named(&network))).await;
    }
    all_is_well(&network, load).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn blocks_that_nobody_asked_for_and_garbage_end_a_session_and_its_sender_is_named() {
    let (network, _byzantine) = with_byzantine_node(ListenerBehaviour::Pushes(Lie::Garbage)).await;
    let load = begin(&network).await;
    for id in HONEST {
        wait_for_grievance(&network, id, |node| node.beyond_credit).await;
        wait_for_grievance(&network, id, |node| node.garbage).await;
        wait_for_line(&network, id, &format!("{} sent garbage", named(&network))).await;
    }
    all_is_well(&network, load).await;
}

/// Embedded frontends need no bodies of others, so this takes one that runs alone. It is told the header by the honest
/// ones.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_wrong_body_is_thrown_away_fetched_from_another_and_its_sender_is_named() {
    let (network, _byzantine) = with_byzantine_node(ListenerBehaviour::Pushes(Lie::Body)).await;
    let frontend = StandaloneFrontend::start(&network).unwrap();
    let load = begin(&network).await;
    wait_until("the frontend holds a wrong body against node 4", async || {
        Ok(frontend.seen_of(BYZANTINE_REPLICA).await.is_ok_and(|node| node.wrong_bodies > 0))
    })
    .await
    .unwrap();
    let line = format!("{} sent a wrong block body", named(&network));
    wait_until(&line, async || Ok(frontend.log().contains(&line))).await.unwrap();
    let height = all_is_well(&network, load).await;
    wait_until("the frontend has every block", async || Ok(frontend.height().await >= height)).await.unwrap();
}

/// It takes every connection and never says a word on it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_silent_node_is_not_waited_for_and_is_named() {
    let (network, _byzantine) = with_byzantine_node(ListenerBehaviour::Silent).await;
    let load = begin(&network).await;
    for id in HONEST {
        wait_for_line(&network, id, &format!("no session with {}: the node is silent", named(&network))).await;
        let has_failed = async || Ok(mesh_peer(&network, id).await["dials_failed"].as_u64() > Some(0));
        wait_until("a dial has failed", has_failed).await.unwrap();
        let peer = mesh_peer(&network, id).await;
        assert_eq!(peer["connected"], Value::Bool(false), "{peer}");
        assert!(!byzantine_node_as_seen_by(&network, id).await.connected);
    }
    all_is_well(&network, load).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn false_votes_and_proposals_change_nothing_and_their_sender_is_named() {
    let (network, byzantine) = with_byzantine_node(ListenerBehaviour::Polite).await;
    let load = begin(&network).await;
    let lying = tokio::spawn(byzantine.vote_falsely());
    for id in HONEST {
        for what in ["double vote", "proposal by a replica that does not lead", "wrong signature"] {
            wait_until(&format!("node {id} counts a {what}"), async || {
                let OrderingReport { misbehaviour, .. } = network.ordering(id).await?;
                Ok(misbehaviour
                    .iter()
                    .any(|it| it.replica == BYZANTINE_REPLICA && it.what.contains(what) && it.count > 0))
            })
            .await
            .unwrap();
        }
        wait_for_line(&network, id, "no correct replica does this: double vote").await;
        let honest = network.ordering(id).await.unwrap().misbehaviour;
        assert!(honest.iter().all(|it| it.replica == BYZANTINE_REPLICA), "{honest:?}");
        evidence::convicts_only_the_byzantine_node(&network, id).await;
    }
    all_is_well(&network, load).await;
    lying.abort();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn garbage_between_replicas_ends_the_link_and_its_sender_is_named() {
    let (network, byzantine) = with_byzantine_node(ListenerBehaviour::Polite).await;
    let load = begin(&network).await;
    let lying = tokio::spawn(byzantine.talk_garbage());
    for id in HONEST {
        wait_until(&format!("node {id} counts garbage"), async || {
            let rejects = mesh_peer(&network, id).await["rejects"].clone();
            Ok(rejects.as_object().is_some_and(|rejects| rejects.values().any(|count| count.as_u64() > Some(1))))
        })
        .await
        .unwrap();
        wait_for_line(&network, id, "closed a link that carried garbage").await;
    }
    all_is_well(&network, load).await;
    lying.abort();
}

/// Three nodes that run, and something in the place of the fourth.
async fn with_byzantine_node(behaviour: ListenerBehaviour) -> (Network, FalseNode) {
    let mut network = Network::prepare(&Cutting::default()).await.unwrap();
    let byzantine = FalseNode::start(&network, behaviour).await.unwrap();
    for id in HONEST {
        network.start_node(id).unwrap();
    }
    network.wait_until_open().await.unwrap();
    (network, byzantine)
}

async fn begin(network: &Network) -> Load {
    let load = Load::start(network, &HONEST, LoadPlan { rate_per_s: 40, data_bytes: 200 }).unwrap();
    load.wait_for_more(20).await.unwrap();
    load
}

/// Ordering goes on, nothing is lost, and the honest nodes have one chain, signed by them alone. Gives its height.
async fn all_is_well(network: &Network, load: Load) -> u64 {
    load.wait_for_more(100).await.unwrap();
    let outcome: Outcome = load.stop().await.unwrap();
    let chain = chain_after(network, &HONEST, &outcome).await;
    outcome.check(&chain).unwrap();
    assert!(chain.iter().all(|block| block.signers.iter().eq(&HONEST)), "a block that the Byzantine node signed");
    chain.len() as u64 + 1
}

async fn wait_for_grievance(network: &Network, id: NodeId, count: impl Fn(&NodeCounters) -> u64) {
    let is_counted = async || Ok(count(&byzantine_node_as_seen_by(network, id).await) > 0);
    wait_until(&format!("node {id} holds it against node 4"), is_counted).await.unwrap();
}

async fn wait_for_line(network: &Network, id: NodeId, line: &str) {
    let what = format!("node {id} says: {line}");
    wait_until(&what, async || Ok(network.log(id).contains(line))).await.unwrap();
    tokio::time::sleep(Duration::ZERO).await;
}

/// What a node's embedded frontend has seen of the Byzantine node.
async fn byzantine_node_as_seen_by(network: &Network, id: NodeId) -> NodeCounters {
    let report = network.status(id).await.unwrap();
    let frontends: Vec<FrontendCounters> =
        serde_json::from_value(section(&report, "frontends").unwrap().clone()).unwrap();
    frontends[0].nodes.iter().find(|node| node.replica == BYZANTINE_REPLICA).unwrap().clone()
}

/// What a node's mesh has seen of the Byzantine node.
async fn mesh_peer(network: &Network, id: NodeId) -> Value {
    let report = network.status(id).await.unwrap();
    let peers = section(&report, "mesh").unwrap()[0].as_array().unwrap().clone();
    peers.into_iter().find(|peer| peer["replica"] == u64::from(BYZANTINE_REPLICA)).unwrap()
}

fn named(network: &Network) -> String {
    format!("node 4 at {}", network.address(4))
}

const HONEST: [NodeId; 3] = [1, 2, 3];
/// The Byzantine node's number as a replica.
const BYZANTINE_REPLICA: u16 = 3;
