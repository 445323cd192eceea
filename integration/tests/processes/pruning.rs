//! The procedures of docs/pruning.md, with real processes while clients send.
//!
//! It is one test, because a ledger can be pruned only after 65,536 envelopes.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use clap::Parser as _;
use fabric_channel::Certificate;
use fabric_proto::common::Block;
use integration::administration::ready;
use integration::binary::orderer_node;
use integration::client::{Load, LoadPlan, broadcast, key_of};
use integration::material::{self, Cutting, ORDERER_MSP_ID, PEER_MSP_ID};
use integration::network::{CHANNEL, Network};
use integration::site::{NodeId, wait_until};
use orderer_node::client::{ClientError, Content, DeliverClient, Position, Seek};
use prost::Message as _;

#[tokio::test(flavor = "multi_thread")]
async fn nodes_are_pruned_while_clients_send_and_one_that_was_away_or_lost_its_disk_begins_at_the_lowest_start() {
    let mut network = Network::prepare(&Cutting { message_count_max: 500, ..Cutting::default() }).await.unwrap();
    network.set("verification", "frontends").unwrap();
    network.set("ordering", toml::toml! { checkpoint_interval = 20 }).unwrap();
    network.start_all().unwrap();
    network.wait_until_open().await.unwrap();
    let (config, height) = fill(&mut network).await;
    let load = Load::start(&network, &[2, 3], LoadPlan { rate_per_s: 20, data_bytes: 100 }).unwrap();

    // Node 1 prunes by its bound.
    let before = ledger_bytes(&network, 1);
    network.kill(1).unwrap();
    configure(&network, 1, |file| {
        drop(file["ordering"].as_table_mut().unwrap().insert("ledger_mib_max".into(), 128.into()))
    });
    network.start_node(1).unwrap();
    wait_until("node 1 frees a block file", async || Ok(ledger_bytes(&network, 1) < before - (60 << 20)))
        .await
        .unwrap();
    let lowest = first_block(&network, 1).await.unwrap();

    // Nodes 2 and 3 prune by command, as far as they can.
    let refusal = prune(&network, 2, height, None).unwrap_err();
    assert!(refusal.contains("the last 65536 envelopes"), "{refusal}");
    let first: u64 = refusal.trim().rsplit_once("The highest possible number is ").unwrap().1.parse().unwrap();
    assert!(lowest < first && first < height, "{lowest}, {first}, {height}");
    let refusal = prune(&network, 2, first, Some(&file(&network, 2, "node.toml").join("archive"))).unwrap_err();
    assert!(refusal.contains("nothing is pruned") && first_block(&network, 2).await.is_none(), "{refusal}");
    let archives = tempfile::tempdir().unwrap();
    for (below, name, blocks) in [(first - 3, "old%", first - 3), (first, "new", 4)] {
        let done = prune(&network, 2, below, Some(&archives.path().join(name))).unwrap();
        let report = verify(done.lines().next().unwrap().split_once("check it with: ").unwrap().1);
        assert!(report.contains(&format!("blocks         {blocks} good")), "{report}");
    }
    prune(&network, 3, first, None).unwrap();
    assert!(prune(&network, 3, first, None).unwrap_err().contains("already"));
    check_statement(&archives.path().join(format!("new/pruned-{first}.json")), first);
    let status = run(&network, 2, &["status"]).unwrap();
    assert!(status.contains(&format!("channel {CHANNEL}: pruned, first block {first}\n")), "{status}");
    check_deliver(&network, &config, first).await;

    // A pruned node replays its journal.
    network.kill(2).unwrap();
    network.start_node(2).unwrap();
    network.wait_until_open().await.unwrap();

    // Node 4 has been away, and keeps its old blocks in an archive.
    starts_late(&mut network, lowest).await;
    let skipped = file(&network, 4, "data/skipped").join(CHANNEL).display().to_string();
    assert!(verify(&format!("channel verify {skipped} --genesis {skipped}/0.block")).contains("config blocks  2"));

    // Without its disk it is a consenter at once with the genesis block, and a follower first with a later one.
    fs::write(file(&network, 4, "config.block"), config.encode_to_vec()).unwrap();
    for join_block in ["../genesis.block", "config.block"] {
        network.kill(4).unwrap();
        network.wipe(4).unwrap();
        configure(&network, 4, |file| file["channels"] = vec![join_block].into());
        starts_late(&mut network, lowest).await;
    }

    let outcome = load.stop().await.unwrap();
    let end = network.wait_until_quiet(&network.ids()).await.unwrap();
    let mut chains = Vec::new();
    for id in network.ids() {
        let (blocks, _) = deliver(&network, id, Seek::range(height, end - 1)).await;
        chains.push(blocks.iter().flat_map(Block::entries).map(|entry| key_of(entry)).collect::<Vec<_>>());
    }
    assert!(chains.iter().all(|chain| *chain == chains[0]));
    let ordered: BTreeSet<_> = chains[0].iter().copied().collect();
    assert!(
        ordered.len() == chains[0].len()
            && !outcome.acknowledged.is_empty()
            && outcome.acknowledged.is_subset(&ordered)
    );
    change_consenters(&network, &config, end).await;
}

/// Removes node 4 with block `number`. The new group needs the votes of nodes that were pruned as far as they could be.
async fn change_consenters(network: &Network, config: &Block, number: u64) {
    let endpoint = network.endpoint(2).unwrap();
    broadcast(&endpoint, [update(&config.encode_to_vec(), &["consenter", "remove", "--id", "4"])]).await.unwrap();
    network.wait_for_height(2, number + 1).await.unwrap();
    broadcast(&endpoint, [network.user().transaction_of_size(100)]).await.unwrap();
    network.wait_for_height(2, number + 2).await.unwrap();
    let refusal = prune(network, 2, number + 1, None).unwrap_err();
    assert!(refusal.contains("its former group") && refusal.contains(&format!("around block {number} ")), "{refusal}");
}

fn update(config_block: &[u8], wish: &[&str]) -> Bytes {
    let administrator = (material::orderer_administrator_msp(), ORDERER_MSP_ID);
    ready(config_block, wish, &[administrator], (&material::user_msp(), PEER_MSP_ID)).unwrap()
}

/// Orders a config update, more than a block file of large envelopes, and then enough small ones that those may be
/// pruned. Node 4 is killed after the update. Returns the config block and the height.
async fn fill(network: &mut Network) -> (Block, u64) {
    let (endpoint, user) = (network.endpoint(2).unwrap(), network.user().clone());
    let send =
        async |count, bytes| broadcast(&endpoint, (0..count).map(|_| user.transaction_of_size(bytes))).await.unwrap();
    send(4, 1 << 20).await;
    let number = network.wait_until_quiet(&network.ids()).await.unwrap();
    broadcast(&endpoint, [update(network.genesis(), &["batch-size", "--max-messages", "501"])]).await.unwrap();
    let config = deliver(network, 2, Seek::range(number, number)).await.0.remove(0);
    assert!(config.is_config());
    network.wait_for_height(4, number + 1).await.unwrap();
    network.kill(4).unwrap();
    for (rounds, count, bytes) in [(17, 4, 1 << 20), (66, 1_000, 100)] {
        for _ in 0..rounds {
            send(count, bytes).await;
        }
    }
    (config, network.wait_until_quiet(&network.running()).await.unwrap())
}

/// Starts node 4, which must catch up from block `first` on.
async fn starts_late(network: &mut Network, first: u64) {
    network.start_node(4).unwrap();
    let height = network.height(3).await.unwrap();
    let has_caught_up = async || Ok(network.height(4).await.is_ok_and(|own| own > height));
    wait_until("node 4 catches up", has_caught_up).await.unwrap();
    assert_eq!(first_block(network, 4).await, Some(first));
}

/// What clients get from node 2, which begins at block `first`.
async fn check_deliver(network: &Network, config: &Block, first: u64) {
    let numbers = async |from, to| {
        let (blocks, status) = deliver(network, 2, Seek { from, to, content: Content::HeadersWithSignatures }).await;
        (blocks.into_iter().map(|block| block.header.unwrap().number).collect::<Vec<_>>(), status)
    };
    let (found, not_found) = (|numbers| (numbers, "SUCCESS".to_owned()), |numbers| (numbers, "NOT_FOUND".to_owned()));
    assert_eq!(numbers(Position::Number(0), Position::Never).await, not_found(vec![0]));
    assert_eq!(numbers(Position::Number(first - 2), Position::Never).await, not_found(vec![]));
    assert_eq!(numbers(Position::Oldest, Position::Number(2)).await, not_found(vec![]));
    assert_eq!(numbers(Position::Oldest, Position::Oldest).await, found(vec![0]));
    assert_eq!(numbers(Position::Oldest, Position::Number(first + 1)).await, found(vec![first, first + 1]));
    let number = config.header.as_ref().unwrap().number;
    assert_eq!(deliver(network, 2, Seek::range(number, number)).await.0, std::slice::from_ref(config));
}

fn check_statement(path: &Path, first: u64) {
    let statement: serde_json::Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
    let field = |name: &str| statement[name].as_str().unwrap();
    let last = Block::decode(&fs::read(path.with_file_name(format!("{}.block", first - 1))).unwrap()[..]).unwrap();
    let hash = hex::encode(last.header.unwrap().hash());
    let start = format!("pruned ledger\nchannel: {CHANNEL}\nfirst block: {first}\nprevious hash: {hash}\ntime: ");
    assert!(field("text").starts_with(&start), "{statement}");
    let certificate = Certificate::from_pem(field("certificate").as_bytes()).unwrap();
    certificate.public_key().verify(field("text").as_bytes(), &hex::decode(field("signature")).unwrap()).unwrap();
}

/// The blocks of a range, and the status that ends it.
async fn deliver(network: &Network, id: NodeId, seek: Seek) -> (Vec<Block>, String) {
    let connection = network.endpoint(id).unwrap().connect().await.unwrap();
    let (mut stream, mut blocks) = (DeliverClient::open(&connection, network.user(), seek).await.unwrap(), Vec::new());
    loop {
        match stream.next().await {
            Ok(Some(block)) => blocks.push(block),
            Ok(None) => return (blocks, "SUCCESS".to_owned()),
            Err(ClientError::Status { status, .. }) => return (blocks, status),
            Err(error) => panic!("node {id}: {error}"),
        }
    }
}

async fn first_block(network: &Network, id: NodeId) -> Option<u64> {
    let answers = async || Ok(network.status(id).await.is_ok());
    wait_until(&format!("node {id} answers"), answers).await.unwrap();
    network.status(id).await.unwrap().sections.get("pruned")?[0]["first_block"].as_u64()
}

fn prune(network: &Network, id: NodeId, below: u64, archive: Option<&Path>) -> Result<String, String> {
    let below = below.to_string();
    let mut arguments = vec!["prune", "--channel", CHANNEL, "--below", &below];
    arguments.extend(archive.iter().flat_map(|dir| ["--archive", dir.to_str().unwrap()]));
    run(network, id, &arguments)
}

/// Runs a command of `orderer-node` on the socket of a node. Returns its output, or its error.
fn run(network: &Network, id: NodeId, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(orderer_node().unwrap());
    let output = command.args(arguments).arg("--socket").arg(network.status_socket(id).unwrap()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

fn verify(command_line: &str) -> String {
    let mut report = String::new();
    channel_tool::run(channel_tool::arguments::Arguments::parse_from(command_line.split(' ')), &mut report).unwrap();
    report
}

fn configure(network: &Network, id: NodeId, change: impl FnOnce(&mut toml::Table)) {
    let path = file(network, id, "node.toml");
    let mut config: toml::Table = fs::read_to_string(&path).unwrap().parse().unwrap();
    change(&mut config);
    fs::write(path, toml::to_string(&config).unwrap()).unwrap();
}

fn ledger_bytes(network: &Network, id: NodeId) -> u64 {
    let files = fs::read_dir(file(network, id, "data/ledger").join(CHANNEL)).unwrap();
    files.filter_map(|entry| Some(entry.ok()?.metadata().ok()?.len())).sum()
}

fn file(network: &Network, id: NodeId, name: &str) -> PathBuf {
    network.status_socket(id).unwrap().with_file_name(name)
}
