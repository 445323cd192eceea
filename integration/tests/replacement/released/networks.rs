//! Networks that the first release left on disk continue with nothing lost.
//! They order on at their level and at the next.

use std::collections::BTreeSet;

use bytes::Bytes;
use fabric_proto::common::Block;
use integration::client::broadcast;
use integration::site::{PATIENCE, wait_until};
use integration::verifier::Verifier;
use orderer_node::client::{Content, DeliverClient, Position, Seek};
use prost::Message as _;
use serde_json::Value;

use super::archive::{Archive, Network};

const PLAIN: Archive = Archive {
    name: "plain",
    nodes: 4,
    port: 25_000,
    channels: &[("devchannel", 103), ("devchannel2", 109)],
    checkpoint: 750,
    delivered: 883,
};

const WEIGHTED: Archive = Archive {
    name: "weighted",
    nodes: 5,
    port: 25_100,
    channels: &[("devchannel", 102)],
    checkpoint: 300,
    delivered: 325,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_network_opens_and_orders_past_its_next_checkpoint_on_either_level() {
    let tar = PLAIN.decompress();
    let run = async |level| {
        let network = open(&PLAIN, &tar, level).await;
        pass_a_checkpoint(&network).await;
        order_on(&network).await;
    };
    tokio::join!(run(None), run(Some(2)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_weighted_network_that_was_killed_opens_and_orders_on_either_level() {
    let tar = WEIGHTED.decompress();
    let run = async |level| order_on(&open(&WEIGHTED, &tar, level).await).await;
    tokio::join!(run(None), run(Some(2)));
}

async fn open(archive: &'static Archive, tar: &[u8], level: Option<u16>) -> Network {
    let network = Network::start(archive, tar, level);
    let serves = |channel: &Value| channel["state"] == "open" && channel["certified_height"] == channel["height"];
    let serves_all = |status: &Value| (0..archive.channels.len()).all(|at| serves(&status["channels"][at]));
    wait_for(&network, "the channels are open", serves_all).await;
    // Each from its own disk: the others would repair a node that had read less.
    let recovered = format!("checkpoint={} delivered={} ", archive.checkpoint, archive.delivered);
    for process in &network.processes {
        assert!(process.log().contains(&recovered), "{}: no {recovered}in\n{}", process.name(), process.log());
    }
    for &(channel, number) in archive.channels {
        assert_newest_block(&network, channel, number).await;
    }
    let has_level = |status: &Value| status["sections"]["levels"][0]["level"] == level.unwrap_or(1);
    wait_for(&network, "the group has its level", has_level).await;
    network
}

async fn assert_newest_block(network: &Network, channel: &str, number: u64) {
    let expected = std::fs::read(network.file(&format!("expected-{channel}-{number}.block"))).unwrap();
    let expected = Block::decode(&expected[..]).unwrap();
    for id in network.ids() {
        let newest = Seek { from: Position::Newest, to: Position::Newest, content: Content::Blocks };
        let found = next(&mut deliver(network, id, channel, newest).await).await;
        assert_same(&found, &expected, channel, id);
    }
}

/// Whose signatures a block carries may differ.
fn assert_same(found: &Block, expected: &Block, channel: &str, id: u16) {
    assert_eq!(found.header, expected.header, "{channel} at node {id}");
    assert!(found.data == expected.data, "{channel} at node {id}: other data under {:?}", found.header);
}

/// At a checkpoint the nodes compare their states.
async fn pass_a_checkpoint(network: &Network) {
    let (endpoint, user) = (network.endpoint(1), network.user(network.archive.channels[0].0));
    let stable = |status: &Value| status["sections"]["ordering"][0]["stable_checkpoint"].as_u64();
    let is_past = async || {
        broadcast(&endpoint, [user.transaction_of_size(10)]).await?;
        Ok(network.all_say(|status| stable(status) > Some(network.archive.checkpoint)).await)
    };
    wait_until("a new checkpoint is stable", is_past).await.unwrap();
}

/// Every node takes an envelope for every channel, and all deliver them in one chain that verifies from its first block.
async fn order_on(network: &Network) {
    for (channel, _) in network.archive.channels {
        let (user, mut sent) = (network.user(channel), BTreeSet::new());
        for id in network.ids() {
            let envelope = user.transaction_of_size(10);
            broadcast(&network.endpoint(id), [envelope.clone()]).await.unwrap();
            sent.insert(envelope);
        }
        let first = chain_up_to(network, 1, channel, sent.clone()).await;
        let mut verifier = Verifier::from_genesis(&first[0].encode_to_vec()).unwrap();
        for block in &first[1..] {
            verifier.verify_next(&block.encode_to_vec()).unwrap();
        }
        for id in network.ids().skip(1) {
            let chain = chain_up_to(network, id, channel, sent.clone()).await;
            chain.iter().zip(&first).for_each(|(found, expected)| assert_same(found, expected, channel, id));
        }
    }
    assert_no_complaint(network);
}

async fn chain_up_to(network: &Network, id: u16, channel: &str, mut awaited: BTreeSet<Bytes>) -> Vec<Block> {
    let mut blocks = deliver(network, id, channel, Seek::from(0)).await;
    let mut chain = Vec::new();
    while !awaited.is_empty() {
        let block = next(&mut blocks).await;
        awaited.retain(|envelope| !block.entries().contains(envelope));
        chain.push(block);
    }
    chain
}

async fn deliver(network: &Network, id: u16, channel: &str, seek: Seek) -> DeliverClient {
    let connection = network.endpoint(id).connect().await.unwrap();
    DeliverClient::open(&connection, &network.user(channel), seek).await.unwrap()
}

async fn next(blocks: &mut DeliverClient) -> Block {
    tokio::time::timeout(PATIENCE, blocks.next()).await.expect("a block in time").unwrap().unwrap()
}

async fn wait_for(network: &Network, what: &str, is_so: impl Fn(&Value) -> bool) {
    let all_say_so = async || {
        assert_no_complaint(network);
        Ok(network.all_say(&is_so).await)
    };
    wait_until(what, all_say_so).await.unwrap();
}

fn assert_no_complaint(network: &Network) {
    for process in &network.processes {
        for line in process.log().lines() {
            assert!(!COMPLAINTS.iter().any(|words| line.contains(words)), "{}: {line}", process.name());
        }
    }
}

/// How nodes speak of damage, of lost votes and of each other's misbehaviour.
const COMPLAINTS: [&str; 7] = [" ERROR ", "panicked", "damage", " torn ", "silent", "nothing is stored", "no correct"];
