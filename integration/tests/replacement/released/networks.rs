//! Networks that the releases left on disk continue with nothing lost.
//! They order on at their level and at the highest.

use std::collections::BTreeSet;
use std::process::Command;

use bytes::Bytes;
use fabric_proto::common::Block;
use integration::binary;
use integration::client::broadcast;
use integration::site::{STEP_TIMEOUT, in_time, wait_until};
use integration::verifier::Verifier;
use orderer_node::client::{Content, DeliverClient, Position, Seek};
use prost::Message as _;
use serde_json::Value;
use skips::deadline::InTime as _;

use super::archive::{Archive, Network};
use super::operations::shape;
use super::{assert_nothing_is_gone, text};

const PLAIN: Archive = Archive {
    folder: "",
    name: "plain",
    has_frontend: false,
    nodes: 4,
    port: 25_000,
    channels: &[("devchannel", 103), ("devchannel2", 109)],
    checkpoint: 750,
    recovered: &["checkpoint=750 delivered=883 "],
};

const WEIGHTED: Archive = Archive {
    folder: "",
    name: "weighted",
    has_frontend: false,
    nodes: 5,
    port: 25_100,
    channels: &[("devchannel", 102)],
    checkpoint: 300,
    recovered: &["checkpoint=300 delivered=325 "],
};

const LEVEL_4: Archive = Archive {
    folder: "23865a62/",
    name: "level4",
    has_frontend: true,
    nodes: 4,
    port: 25_200,
    channels: &[("devchannel", 184), ("devchannel2", 185)],
    checkpoint: 750,
    recovered: &["checkpoint=750 delivered=857 ", "checkpoint=450 delivered=466 "],
};

const LEVEL_5: Archive = Archive {
    folder: "ea2e13d8/",
    name: "level5",
    has_frontend: true,
    nodes: 4,
    port: 25_200,
    channels: &[("devchannel", 335), ("devchannel2", 336)],
    checkpoint: 0,
    recovered: &["checkpoint=0 delivered=36 ", "checkpoint=50 delivered=51 "],
};

/// Three nodes had risen from level 4 to 5, and the fourth had not.
const RISING: Archive = Archive {
    folder: "ea2e13d8/",
    name: "rising",
    has_frontend: false,
    nodes: 4,
    port: 25_300,
    channels: &[("devchannel", 33)],
    checkpoint: 0,
    recovered: &[],
};

/// Three nodes had moved the channel to a new group, and the fourth had not.
const MOVING: Archive = Archive { name: "moving", port: 25_400, channels: &[("devchannel", 36)], ..RISING };

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_plain_network_opens_and_orders_past_its_next_checkpoint_on_either_level() {
    let tar = PLAIN.decompress();
    let run = async |level| {
        let network = open(&PLAIN, &tar, level).await;
        pass_a_checkpoint(&network).await;
        order_on(&network).await;
    };
    tokio::join!(run(Some(1)), run(None));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_weighted_network_that_was_killed_opens_and_orders_on_either_level() {
    let tar = WEIGHTED.decompress();
    let run = async |level| order_on(&open(&WEIGHTED, &tar, level).await).await;
    tokio::join!(run(Some(1)), run(None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_with_a_frontend_and_a_moved_channel_that_was_killed_opens_and_orders_on_its_level() {
    go_on_from_level_4(4).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_network_with_a_frontend_and_a_moved_channel_that_was_killed_opens_and_orders_on_the_next_level() {
    go_on_from_level_4(5).await;
}

async fn go_on_from_level_4(level: u16) {
    let network = open(&LEVEL_4, &LEVEL_4.decompress(), Some(level)).await;
    order_on(&network).await;
    assert_status_stands(&network, "23865a62/status-json.txt").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_of_level_5_that_was_killed_opens_and_orders() {
    let network = open(&LEVEL_5, &LEVEL_5.decompress(), Some(5)).await;
    order_on(&network).await;
    assert_status_stands(&network, "ea2e13d8/status-json.txt").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_that_was_killed_during_a_rise_of_the_level_finishes_the_rise() {
    finish_on_level_5(&RISING).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_that_was_killed_during_a_move_finishes_the_move() {
    finish_on_level_5(&MOVING).await;
}

/// The node that lagged catches up, and the network orders on.
async fn finish_on_level_5(archive: &'static Archive) {
    let (network, (channel, number)) = (Network::start(archive, &archive.decompress(), Some(5)), archive.channels[0]);
    let has_finished = |status: &Value| {
        let (channel, levels) = (&status["channels"][0], status["sections"]["levels"].as_array());
        channel["state"] == "open"
            && channel["certified_height"].as_u64() > Some(number)
            && levels.is_some_and(|groups| matches!(&groups[..], [group] if group["level"] == 5))
    };
    wait_for(&network, "every node has the block, in one group at level 5", has_finished).await;
    // Envelopes that waited for their block may follow the recorded one.
    assert_recorded_block(&network, channel, number, Position::Number(number)).await;
    order_on(&network).await;
}

/// The keys and types that `status --json` printed for node 2.
async fn assert_status_stands(network: &Network, recording: &str) {
    let (released, mut gone) = (text(recording), Vec::new());
    // These keys are null until the leader changes. The tests of the operations endpoint cover them.
    let is_due = |line: &&str| line.split('.').all(|key| key != "regency_change");
    let is_complete = async || {
        let mut command = Command::new(binary::orderer()?);
        command.args(["status", "--json", "--socket"]).arg(network.file("nodes/o2/status.sock"));
        let today = shape("", &serde_json::from_slice(&command.output_in_time()?.stdout)?);
        let stands = |line: &&str| {
            let (path, kind) = line.rsplit_once(' ').unwrap();
            let kinds = match kind {
                "number" => &["int", "float"][..],
                "string" => &["str"],
                _ => &["bool"],
            };
            kinds.iter().any(|kind| today.contains(&format!(".{}: {kind}", path.replace(".[]", "[]"))))
        };
        gone = released.lines().filter(is_due).filter(|line| !stands(line)).map(str::to_owned).collect();
        Ok(gone.is_empty())
    };
    let waited = wait_until("all is shown", is_complete).await;
    assert_nothing_is_gone(&gone);
    waited.unwrap();
}

async fn open(archive: &'static Archive, tar: &[u8], level: Option<u16>) -> Network {
    let network = Network::start(archive, tar, level);
    let serves = |channel: &Value| channel["state"] == "open" && channel["certified_height"] == channel["height"];
    let serves_all = |status: &Value| (0..archive.channels.len()).all(|at| serves(&status["channels"][at]));
    wait_for(&network, "the channels are open", serves_all).await;
    let has_frontend = async || {
        let status = frontend_shim::status::fetch(&network.file("frontends/f1/status.sock")).await;
        Ok(!archive.has_frontend || status.is_ok_and(|status| serves_all(&serde_json::to_value(status).unwrap())))
    };
    wait_until("the frontend has opened them", has_frontend).await.unwrap();
    // Each from its own disk: the others would repair a node that had read less.
    for process in &network.processes[..archive.nodes.into()] {
        for recovered in archive.recovered {
            assert!(process.log().contains(recovered), "{}: no {recovered} in\n{}", process.name(), process.log());
        }
    }
    for &(channel, number) in archive.channels {
        assert_recorded_block(&network, channel, number, Position::Newest).await;
    }
    let has_level = |status: &Value| status["sections"]["levels"][0]["level"] == level.unwrap_or(5);
    wait_for(&network, "the group has its level", has_level).await;
    network
}

/// Every server delivers, at `position`, the block `number` as the release delivered it.
async fn assert_recorded_block(network: &Network, channel: &str, number: u64, position: Position) {
    let files = [format!("expected-{channel}-{number}.block"), format!("expected-{channel}.block")];
    let expected = files.iter().find_map(|name| std::fs::read(network.file(name)).ok()).unwrap();
    let expected = Block::decode(&expected[..]).unwrap();
    assert_eq!(expected.header.as_ref().unwrap().number, number);
    for id in network.servers() {
        let seek = Seek { from: position, to: position, content: Content::Blocks };
        let found = next(&mut deliver(network, id, channel, seek).await).await;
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

/// Every server takes an envelope for every channel, and all deliver them in one chain that verifies from its first
/// block.
async fn order_on(network: &Network) {
    for (channel, _) in network.archive.channels {
        let (user, mut sent) = (network.user(channel), BTreeSet::new());
        for id in network.servers() {
            let envelope = user.transaction_of_size(10);
            broadcast(&network.endpoint(id), [envelope.clone()]).await.unwrap();
            sent.insert(envelope);
        }
        let first = chain_up_to(network, 1, channel, sent.clone()).await;
        let encoded: Vec<_> = first.iter().map(Block::encode_to_vec).collect();
        let verify = move || {
            let mut verifier = Verifier::from_genesis(&encoded[0]).unwrap();
            encoded[1..].iter().for_each(|block| drop(verifier.verify_next(block).unwrap()));
        };
        // It takes seconds, and another network's handshake may be in progress in this task.
        tokio::task::spawn_blocking(verify).await.unwrap();
        for id in network.servers().skip(1) {
            let chain = chain_up_to(network, id, channel, sent.clone()).await;
            chain.iter().zip(&first).for_each(|(found, expected)| assert_same(found, expected, channel, id));
        }
    }
    assert_no_complaint(network);
}

async fn chain_up_to(network: &Network, id: u16, channel: &str, mut awaited: BTreeSet<Bytes>) -> Vec<Block> {
    let mut blocks = deliver(network, id, channel, Seek::from(0)).await;
    let mut chain = Vec::new();
    in_time("all envelopes are delivered", async {
        while !awaited.is_empty() {
            let block = next(&mut blocks).await;
            awaited.retain(|envelope| !block.entries().contains(envelope));
            chain.push(block);
        }
    })
    .await;
    chain
}

async fn deliver(network: &Network, id: u16, channel: &str, seek: Seek) -> DeliverClient {
    let connection = network.endpoint(id).connect().await.unwrap();
    DeliverClient::open(&connection, &network.user(channel), seek).await.unwrap()
}

async fn next(blocks: &mut DeliverClient) -> Block {
    tokio::time::timeout(STEP_TIMEOUT, blocks.next()).await.expect("a block in time").unwrap().unwrap()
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
        let is_expected = |line: &&str| process.name().ends_with("node 4") && line.ends_with(JOINS_THE_NEW_GROUP);
        for line in process.log().lines().filter(|line| !is_expected(line)) {
            assert!(!NEVER_SAID.iter().any(|words| line.contains(words)), "{}: {line}", process.name());
        }
    }
}

/// Node 4 of [`MOVING`] was killed before it had stored anything of the group to which the channel moves.
const JOINS_THE_NEW_GROUP: &str = "it asks the others group=0527b5b1";

/// How nodes speak of damage, of lost votes and of each other's misbehaviour.
const NEVER_SAID: [&str; 6] = [" ERRO ", "damage", " torn ", "stays silent", "nothing is stored", "no correct"];
