//! The procedures of docs/pruning.md, with real processes while clients send.
//!
//! Most share one test, because a ledger can be pruned only with 65,536 envelopes, and by its bound only with 128 MiB.

use std::fs;
use std::path::Path;
use std::process::Command;

use bytes::Bytes;
use fabric_channel::Certificate;
use fabric_proto::common::Block;
use integration::administration::{channel, ready};
use integration::binary::orderer;
use integration::client::{Load, LoadPlan, broadcast};
use integration::folder;
use integration::material::{self, Cutting, ORDERER_MSP_ID, PEER_MSP_ID};
use integration::network::long_chain::Filler;
use integration::network::pruning::{output_of, verify_archive};
use integration::network::{CHANNEL, Network};
use integration::site::{NodeId, STEP_TIMEOUT, in_time, wait_until};
use orderer_node::client::{ClientError, Content, DeliverClient, Position, Seek};
use prost::Message as _;
use tokio::time::timeout;

use crate::upgrades::earlier_release::earlier_programs;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn nodes_are_pruned_while_clients_send_and_one_that_was_away_or_lost_its_disk_begins_at_the_lowest_start() {
    let mut network = Network::prepare(&Cutting::default()).await.unwrap();
    network.set("BFT.Ordering.CheckpointInterval", 20).unwrap();
    let (config, height) = fill(&mut network, &orderer().unwrap()).await;
    let load = Load::start(&network, &[2, 3], LoadPlan { rate_per_s: 4, data_bytes: 100 }).unwrap();

    // Node 1 prunes by its bound, and then by command, so that a fast-forward has few large blocks to fetch.
    let before = network.ledger_bytes(1);
    network.kill(1).unwrap();
    network.set_at(1, "BFT.Ordering.LedgerMiBMax", 128).unwrap();
    network.start_node(1).unwrap();
    wait_until("node 1 frees a block file", async || Ok(network.ledger_bytes(1) < before - (60 << 20))).await.unwrap();
    let lowest = height - STAYING.blocks - 1;
    assert!((60..lowest).contains(&network.first_block(1).await.unwrap()));
    network.prune(1, lowest, None).unwrap();

    // Nodes 2 and 3 prune by command, as far as they can.
    let refusal = network.prune(2, height, None).unwrap_err().to_string();
    assert!(refusal.contains("the last 65536 envelopes"), "{refusal}");
    let first = network.highest_first_block(2).unwrap();
    assert!(lowest < first && first < height, "{lowest}, {first}, {height}");
    let refusal = network.prune(2, first, Some(&network.file(2, "orderer.yaml/archive"))).unwrap_err().to_string();
    assert!(refusal.contains("nothing is pruned") && network.first_block(2).await.unwrap() == 0, "{refusal}");
    let archives = tempfile::tempdir().unwrap();
    for (below, name, blocks) in [(first - 3, "old%", first - 3), (first, "new", 4)] {
        let report = verify_archive(&network.prune(2, below, Some(&archives.path().join(name))).unwrap()).unwrap();
        assert!(report.contains(&format!("blocks         {blocks} good")), "{report}");
    }
    network.wait_for_height(3, network.height(2).await.unwrap()).await.unwrap();
    // A script that gives up on the archive prunes without one.
    let slow = archives.path().join("slow");
    std::thread::scope(|scope| {
        let archiving = scope.spawn(|| network.prune(3, first, Some(&slow)));
        while !slow.exists() && !archiving.is_finished() {
            std::thread::yield_now();
        }
        assert!(network.prune(3, first, None).unwrap_err().to_string().contains("already"));
        archiving.join().unwrap().unwrap();
    });
    check_statement(&archives.path().join(format!("new/pruned-{first}.json")), first);
    let status = output_of(network.command(2, &["status"]).unwrap()).unwrap();
    assert!(status.contains(&format!("channel {CHANNEL}: pruned, first block {first}\n")), "{status}");
    check_deliver(&network, &config, first).await;

    // A pruned node replays its journal.
    network.kill(2).unwrap();
    network.start_node(2).unwrap();
    network.wait_until_open().await.unwrap();

    // Node 4 has been away, and keeps its old blocks in an archive.
    fast_forwards(&mut network, lowest).await;
    let skipped = network.file(4, "data/skipped").join(CHANNEL).display().to_string();
    let report = channel(&["verify", &skipped, "--genesis", &format!("{skipped}/0.block")]).unwrap();
    assert!(report.contains("config blocks  2"), "{report}");

    // Without its disk it is a consenter at once with the genesis block, and a follower first with a later one.
    fs::write(network.file(4, "config.block"), config.encode_to_vec()).unwrap();
    for join_block in ["../genesis.block", "config.block"] {
        network.kill(4).unwrap();
        network.wipe(4).unwrap();
        network.set_at(4, "BFT.Channels", [join_block]).unwrap();
        fast_forwards(&mut network, lowest).await;
    }

    let outcome = load.stop().await.unwrap();
    let end = network.check_ordered_since(height, &network.ids(), &outcome).await.unwrap();
    let config = restore_into_a_dead_group(&mut network, &config, end).await;
    change_consenters(&network, &config, end + 1).await;
    a_follower_at_an_endpoint_does_not_wait_for_itself(&mut network, end + 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_pruning_archives_unless_it_is_told_to_discard_and_the_last_node_with_the_blocks_refuses_that() {
    let mut network = Network::prepare(&Cutting::default()).await.unwrap();
    network.lengthen_chain(&[Filler { blocks: 12, envelopes: 1, data_bytes: 16 }, STAYING]).unwrap();
    network.start_all().unwrap();
    network.wait_until_open().await.unwrap();
    broadcast(&network.endpoint(1).unwrap(), [network.user().transaction_of_size(100)]).await.unwrap();
    network.wait_until_quiet(&network.ids()).await.unwrap();
    let command = |id, below: u64, flags: &[&str]| {
        network.command(id, &[&["prune", "--channel", CHANNEL, "--below", &below.to_string()], flags].concat()).unwrap()
    };

    let printed = output_of(command(1, 4, &[])).unwrap();
    assert!(network.file(1, "data/archive").join(CHANNEL).join("3.block").exists(), "{printed}");
    assert!(verify_archive(&printed).unwrap().contains("blocks         4 good"));
    assert!(printed.contains("the archive is on the disk of the ledger"), "{printed}");
    for id in [2, 3] {
        output_of(command(id, 4, &["--discard"])).unwrap();
        assert!(!network.file(id, "data/archive").exists());
    }
    let refusal = output_of(command(4, 4, &["--discard"])).unwrap_err().to_string();
    assert!(refusal.contains("no other orderer shows that it has blocks 0 to 3"), "{refusal}");
    let oldest = Seek { from: Position::Oldest, to: Position::Number(3), content: Content::Blocks };
    assert_eq!(deliver(&network, 4, oldest).await.0.len(), 4);
    output_of(command(4, 4, &["--discard", "--last-copy"])).unwrap();

    // A playbook runs the command on all nodes at once.
    let commands = [1, 2, 3, 4].map(|id| command(id, 8, &["--discard"]));
    let outcomes = commands.map(|command| std::thread::spawn(|| output_of(command))).map(|it| it.join().unwrap());
    assert!(outcomes.iter().any(Result::is_err), "{outcomes:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: upgrade"]
async fn ledgers_that_the_last_release_has_pruned_open_fill_a_node_that_was_away_and_are_pruned_further() {
    let Some(earlier) = earlier_programs().map(|programs| programs.join("orderer")) else { return };
    let mut network = Network::prepare(&Cutting::default()).await.unwrap();
    network.set("BFT.Ordering.CheckpointInterval", 20).unwrap();
    network.set("BFT.Ordering.Level", 4).unwrap();
    let (config, height) = fill(&mut network, &earlier).await;
    let (first, archives) = (height - STAYING.blocks - 10, tempfile::tempdir().unwrap());
    for id in 1..=3 {
        let (before, archive) = (network.ledger_bytes(id), archives.path().join(id.to_string()));
        let mut prune = Command::new(&earlier);
        prune.args(network.prune_command(id, first, Some(&archive)).unwrap().get_args());
        let report = verify_archive(&output_of(prune).unwrap()).unwrap();
        assert!(report.contains(&format!("blocks         {first} good")), "{report}");
        wait_until("a block file is freed", async || Ok(network.ledger_bytes(id) < before - (60 << 20))).await.unwrap();
    }
    network.kill_all().unwrap();

    (1..=3).for_each(|id| network.start_node(id).unwrap());
    network.wait_until_open().await.unwrap();
    check_deliver(&network, &config, first).await;
    let load = Load::start(&network, &[2, 3], LoadPlan { rate_per_s: 4, data_bytes: 100 }).unwrap();
    fast_forwards(&mut network, first).await;
    network.prune(2, first + 5, None).unwrap();
    check_deliver(&network, &config, first + 5).await;
    let outcome = load.stop().await.unwrap();
    network.check_ordered_since(height, &network.ids(), &outcome).await.unwrap();
}

/// Block `number` has removed node 4.
async fn a_follower_at_an_endpoint_does_not_wait_for_itself(network: &mut Network, number: u64) {
    let config = deliver(network, 2, Seek::range(number, number)).await.0.remove(0);
    fs::write(network.file(4, "config.block"), config.encode_to_vec()).unwrap();
    network.kill(4).unwrap();
    network.wipe(4).unwrap();
    network.set_at(4, "BFT.Channels", ["config.block"]).unwrap();
    let count = |network: &Network, words| network.log(4).matches(words).count();
    let (begins, waits) = ("this node goes on at their first one", "it waits for");
    let before = (count(network, begins), count(network, waits));
    network.start_node(4).unwrap();
    wait_until("node 4 fast-forwards", async || Ok(count(network, begins) > before.0)).await.unwrap();
    assert_eq!(count(network, waits), before.1);
}

/// Moves the channel with block `number`, which it returns. Node 4 then begins in the first group, which nobody has any
/// more.
async fn restore_into_a_dead_group(network: &mut Network, config: &Block, number: u64) -> Block {
    let groups = network.ids().into_iter().flat_map(|id| fs::read_dir(network.file(id, "data/groups")).unwrap());
    let folders: Vec<_> = groups.map(|entry| entry.unwrap().path()).collect();
    broadcast(&network.endpoint(2).unwrap(), [update(&config.encode_to_vec(), &["incarnation"])]).await.unwrap();
    for id in network.ids() {
        network.wait_for_height(id, number + 1).await.unwrap();
    }
    network.kill_all().unwrap();
    folders.iter().for_each(|folder| fs::remove_dir_all(folder).unwrap());
    network.wipe(4).unwrap();
    network.set_at(4, "BFT.Channels", ["../genesis.block"]).unwrap();
    network.start_all().unwrap();
    wait_until("node 4 has the move", async || Ok(network.height(4).await.is_ok_and(|own| own > number)))
        .await
        .unwrap();
    network.wait_until_open().await.unwrap();
    deliver(network, 2, Seek::range(number, number)).await.0.remove(0)
}

/// Removes node 4 with block `number`. The new group needs the votes of nodes that were pruned as far as they could be.
async fn change_consenters(network: &Network, config: &Block, number: u64) {
    let endpoint = network.endpoint(2).unwrap();
    broadcast(&endpoint, [update(&config.encode_to_vec(), &["consenter", "remove", "--id", "4"])]).await.unwrap();
    network.wait_for_height(2, number + 1).await.unwrap();
    broadcast(&endpoint, [network.user().transaction_of_size(100)]).await.unwrap();
    network.wait_for_height(2, number + 2).await.unwrap();
    // Clients wait while these blocks are read, so the trial has read all before the move. A late one reads that too.
    let vote = |read| format!("votes to open the channel channel={CHANNEL} after={number} blocks_read={read}\n");
    assert!((0..=1).any(|read| network.log(2).contains(&vote(read))), "{}", vote(1));
    let refusal = network.prune(2, number + 1, None).unwrap_err().to_string();
    assert!(refusal.contains("the last 65536 envelopes"), "{refusal}");
}

fn update(config_block: &[u8], wish: &[&str]) -> Bytes {
    let administrator = (material::orderer_administrator_msp(), ORDERER_MSP_ID);
    ready(config_block, wish, &[administrator], &material::user_msp(), PEER_MSP_ID).unwrap()
}

/// Orders two blocks and a config update, and puts the prepared blocks behind them. Node 4 ends up stopped, with the
/// ledger that it had after the update. Returns the config block and the height.
async fn fill(network: &mut Network, program: &Path) -> (Block, u64) {
    let start_all = |network: &mut Network| {
        network.ids().into_iter().for_each(|id| network.start_node_by(program, id).unwrap());
    };
    start_all(network);
    network.wait_until_open().await.unwrap();
    let endpoint = network.endpoint(2).unwrap();
    for height in [2, 3] {
        broadcast(&endpoint, [network.user().transaction_of_size(100)]).await.unwrap();
        network.wait_for_height(2, height).await.unwrap();
    }
    broadcast(&endpoint, [update(network.genesis(), &["batch-size", "--max-messages", "501"])]).await.unwrap();
    let config = deliver(network, 2, Seek::range(3, 3)).await.0.remove(0);
    assert!(config.is_config());
    for id in [1, 4] {
        network.wait_for_height(id, 4).await.unwrap();
    }
    network.kill_all().unwrap();
    let short = network.file(4, "short");
    folder::copy(&network.ledger_dir(4), &short).unwrap();
    let height = network.lengthen_chain(&[LARGE, STAYING]).unwrap();
    start_all(network);
    network.wait_until_open().await.unwrap();
    network.kill(4).unwrap();
    fs::remove_dir_all(network.ledger_dir(4)).unwrap();
    fs::rename(short, network.ledger_dir(4)).unwrap();
    (config, height)
}

/// Starts node 4, which must catch up from block `first` on.
async fn fast_forwards(network: &mut Network, first: u64) {
    network.start_node(4).unwrap();
    let height = network.height(3).await.unwrap();
    let has_caught_up = async || Ok(network.height(4).await.is_ok_and(|own| own > height));
    wait_until("node 4 catches up", has_caught_up).await.unwrap();
    assert_eq!(network.first_block(4).await.unwrap(), first);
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
    // The metadata may differ: each node collects a certificate of its own.
    let content = |block: &Block| (block.header.clone(), block.data.clone());
    let kept = deliver(network, 2, Seek::range(number, number)).await.0;
    assert_eq!(kept.iter().map(content).collect::<Vec<_>>(), [content(config)]);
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
    in_time("the range ends", async {
        loop {
            match timeout(STEP_TIMEOUT, stream.next()).await.unwrap() {
                Ok(Some(block)) => blocks.push(block),
                Ok(None) => return (blocks, "SUCCESS".to_owned()),
                Err(ClientError::Status { status, .. }) => return (blocks, status),
                Err(error) => panic!("node {id}: {error}"),
            }
        }
    })
    .await
}

/// With the others, more than the lowest bound.
const LARGE: Filler = Filler { blocks: 126, envelopes: 1, data_bytes: 1 << 20 };

/// Enough envelopes that the large blocks may be pruned.
const STAYING: Filler = Filler { blocks: 136, envelopes: 500, data_bytes: 16 };
