//! The rules of docs/backup-and-recovery.md, tested with real processes.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::ensure;
use block_store::ledger::Ledger;
use bytes::Bytes;
use fabric_proto::common::{Block, Status};
use fabric_proto::metadata::{parse_signatures_slot, signatures_slot};
use integration::client::serving::is_probe;
use integration::client::{Load, LoadPlan, Outcome, answer, blocks, broadcast, one_chain};
use integration::folder;
use integration::material::Cutting;
use integration::network::Network;
use integration::site::{NodeId, STEP_TIMEOUT, wait_until};
use nix::sys::signal::Signal;
use prost::Message as _;

use super::chains::chain_after;

/// How many blocks node 1 has made, without those that hold only envelopes of the checks of "serving".
async fn own_blocks(network: &Network) -> u64 {
    let is_of_checks = |entries: &[Vec<u8>]| !entries.is_empty() && entries.iter().all(|entry| is_probe(entry));
    let chain = one_chain(network, &[1]).await.unwrap();
    network.height(1).await.unwrap() - chain.iter().filter(|block| is_of_checks(&block.envelopes)).count() as u64
}

/// The data folder of a node.
fn data(network: &Network, id: NodeId) -> PathBuf {
    network.status_socket(id).unwrap().parent().unwrap().join("data")
}

/// May it not vote? Nothing while it does not tell.
async fn is_silent(network: &Network, id: NodeId) -> Option<bool> {
    Some(network.ordering(id).await.ok()?.is_silent)
}

/// Starts a node, and waits until it tells that it lost its disk. If its silence ends between two polls, its log tells.
async fn starts_silent(network: &mut Network, id: NodeId) {
    let silences = |log: &str| log.matches("this replica speaks").count();
    let before = silences(&network.log(id));
    network.start_node(id).unwrap();
    let is_so = async || Ok(is_silent(network, id).await == Some(true) || silences(&network.log(id)) > before);
    wait_until(&format!("node {id} is silent"), is_so).await.unwrap();
}

/// Waits until a node votes again. That needs the next checkpoint, which a busy machine reaches late. So the limit is
/// in decisions, and that in time is generous while there are any.
async fn speaks_again(network: &Network, id: NodeId) {
    let (mut delivered, mut is_silent, since) = (0, true, Instant::now());
    while is_silent {
        assert!(since.elapsed() < 20 * STEP_TIMEOUT, "node {id} is still silent, at decision {delivered}");
        assert!(delivered <= u64::from(2 * LONG_INTERVAL), "node {id} is silent after {delivered} decisions");
        let goes_on = async || {
            let Ok(report) = network.ordering(id).await else { return Ok(false) };
            let before = std::mem::replace(&mut delivered, report.delivered);
            is_silent = report.is_silent;
            Ok(!is_silent || delivered > before)
        };
        wait_until(&format!("node {id} speaks, or delivers"), goes_on).await.unwrap();
    }
}

fn together(outcomes: impl IntoIterator<Item = Outcome>) -> Outcome {
    let both = |mut one: Outcome, other: Outcome| {
        one.sent.extend(other.sent);
        one.acknowledged.extend(other.acknowledged);
        one
    };
    outcomes.into_iter().reduce(both).unwrap()
}

/// "Back up" and "Restore": blocks and join blocks from an older copy, nothing of what the replica said.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_is_restored_from_an_older_copy_of_its_blocks_without_its_groups() {
    let mut network = Network::start(&Cutting::default()).await.unwrap();
    let ids = network.ids();
    let load = Load::start(&network, &ids, LOAD).unwrap();
    network.wait_for_height(RESTORED, 20).await.unwrap();
    let stopped = network.take(RESTORED).unwrap().stop(Signal::SIGTERM, STEP_TIMEOUT).unwrap();
    assert!(stopped.success());
    let backup = tempfile::tempdir().unwrap();
    for folder in ["ledger", "joined"] {
        folder::copy(&data(&network, RESTORED).join(folder), &backup.path().join(folder)).unwrap();
    }
    network.start_node(RESTORED).unwrap();
    let height = network.height(1).await.unwrap();
    network.wait_for_height(RESTORED, height + 40).await.unwrap();

    network.kill(RESTORED).unwrap();
    network.wipe(RESTORED).unwrap();
    folder::copy(backup.path(), &data(&network, RESTORED)).unwrap();
    starts_silent(&mut network, RESTORED).await;
    speaks_again(&network, RESTORED).await;
    let outcome = load.stop().await.unwrap();
    outcome.check(&chain_after(&network, &ids, &outcome).await).unwrap();
}

/// Two members are no quorum, as when a third has pruned the blocks and a fourth withholds its signatures.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn certificates_that_no_quorum_signs_again_come_from_one_member_that_has_them() {
    let mut network = Network::start(&Cutting::default()).await.unwrap();
    let load = Load::start(&network, &[1], LOAD).unwrap();
    for id in [1, 2] {
        network.wait_for_height(id, 4).await.unwrap();
    }
    load.stop().await.unwrap();
    network.kill_all().unwrap();
    let (dir, aside) = (network.ledger_dir(2), network.file(2, "aside"));
    fs::rename(&dir, &aside).unwrap();
    let (certified, bare) = (Ledger::open(&aside).unwrap(), Ledger::open(&dir).unwrap());
    for number in 0..certified.height() {
        let mut block = Block::decode(certified.read(number).unwrap().unwrap().encoded()).unwrap();
        if let Some(metadata) = block.metadata.as_mut().filter(|_| number > 0) {
            metadata.metadata[0] = signatures_slot(parse_signatures_slot(metadata).unwrap().value, Vec::new());
        }
        bare.append(number, block.encode_to_vec().into()).unwrap();
    }
    assert_eq!(bare.certified_height(), 1);
    bare.sync().unwrap();
    drop(bare);
    [1, 2].into_iter().for_each(|id| network.start_node(id).unwrap());
    network.wait_for_height(2, 4).await.unwrap();
}

/// What the manual forbids, done by mistake: a snapshot of the volume is started, and the node has voted since. The
/// others tell it so.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn an_older_copy_of_a_data_folder_is_noticed_and_its_node_comes_back_like_one_that_lost_its_disk() {
    let mut network = Network::prepare(&Cutting::default()).await.unwrap();
    // A state transfer could skip all proofs that hold the forgotten votes.
    network.set("BFT.Ordering.CheckpointInterval", LONG_INTERVAL).unwrap();
    network.start_all().unwrap();
    network.wait_until_open().await.unwrap();
    let ids = network.ids();
    let load = Load::start(&network, &ids, LOAD).unwrap();
    network.wait_for_height(RESTORED, 10).await.unwrap();
    // A copy of a node that does not vote yet would be silent without being told.
    speaks_again(&network, RESTORED).await;
    network.kill(RESTORED).unwrap();
    let snapshot = tempfile::tempdir().unwrap();
    folder::copy(&data(&network, RESTORED), snapshot.path()).unwrap();
    network.start_node(RESTORED).unwrap();
    let height = network.height(1).await.unwrap();
    network.wait_for_height(RESTORED, height + 10).await.unwrap();
    // It may have come so far without a vote. Without node 3 every proof holds one of it.
    let third = network.node(3).unwrap();
    third.pause().unwrap();
    let delivered = network.ordering(1).await.unwrap().delivered;
    wait_until("it has voted", async || Ok(network.ordering(1).await?.delivered > delivered + 5)).await.unwrap();
    third.resume().unwrap();

    network.kill(RESTORED).unwrap();
    network.wipe(RESTORED).unwrap();
    folder::copy(snapshot.path(), &data(&network, RESTORED)).unwrap();
    starts_silent(&mut network, RESTORED).await;
    wait_until("it says why", async || Ok(network.log(RESTORED).contains("does not know of it"))).await.unwrap();
    speaks_again(&network, RESTORED).await;
    let outcome = load.stop().await.unwrap();
    outcome.check(&chain_after(&network, &ids, &outcome).await).unwrap();
}

/// Two of four: nothing is acknowledged or ordered, and nothing is lost. With one of the two back as it was all goes on.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn more_than_f_lost_disks_stop_the_group_until_one_is_had_back() {
    let mut network = Network::start(&Cutting::default()).await.unwrap();
    let ids = network.ids();
    let load = Load::start(&network, &ids, LOAD).unwrap();
    network.wait_for_height(1, 10).await.unwrap();
    let before = load.stop().await.unwrap();
    // A node that has started late may not vote yet, and would count as a third loss.
    for &id in &ids {
        speaks_again(&network, id).await;
    }
    chain_after(&network, &ids, &before).await;
    let ordered = own_blocks(&network).await;

    network.kill_all().unwrap();
    let kept = data(&network, FOUND_AGAIN).with_extension("kept");
    fs::rename(data(&network, FOUND_AGAIN), &kept).unwrap();
    network.wipe(GONE).unwrap();
    network.start_all().unwrap();
    let refuses = async |id: NodeId| {
        let answered = answer(&network.endpoint(id)?, network.user().transaction_of_size(10)).await;
        let Ok((status, info)) = answered else { return Ok(false) };
        ensure!(status == Status::ServiceUnavailable, "node {id} takes what nobody can order");
        Ok(info.contains("no quorum of its consenters votes"))
    };
    for &id in &ids {
        wait_until("the node says why it refuses envelopes", async || refuses(id).await).await.unwrap();
    }
    tokio::time::sleep(STANDSTILL).await;
    for id in [FOUND_AGAIN, GONE] {
        assert_eq!(is_silent(&network, id).await, Some(true), "node {id}");
    }
    assert_eq!(own_blocks(&network).await, ordered, "two nodes of four have ordered something");

    network.kill(FOUND_AGAIN).unwrap();
    network.wipe(FOUND_AGAIN).unwrap();
    fs::rename(kept, data(&network, FOUND_AGAIN)).unwrap();
    network.start_node(FOUND_AGAIN).unwrap();
    let load = Load::start(&network, &ids, LOAD).unwrap();
    speaks_again(&network, GONE).await;
    load.wait_for_more(50).await.unwrap();
    let after = load.stop().await.unwrap();
    let chain = chain_after(&network, &ids, &after).await;
    together([before, after]).check(&chain).unwrap();
}

/// Nobody sends anything: it makes the decisions come about that it needs.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_that_lost_its_disk_speaks_again_in_an_idle_network() {
    let mut network = Network::start(&Cutting::default()).await.unwrap();
    let load = Load::start(&network, &network.ids(), LOAD).unwrap();
    network.wait_for_height(1, 5).await.unwrap();
    let outcome = load.stop().await.unwrap();
    chain_after(&network, &network.ids(), &outcome).await;
    let ordered = own_blocks(&network).await;
    network.kill(GONE).unwrap();
    network.wipe(GONE).unwrap();
    starts_silent(&mut network, GONE).await;
    speaks_again(&network, GONE).await;
    assert_eq!(own_blocks(&network).await, ordered, "what it asked for is in no block");
    outcome.check(&one_chain(&network, &network.ids()).await.unwrap()).unwrap();
}

/// "A volume is missing". The other cases take the same path, and are tested on folders alone.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_groups_and_without_its_notes_on_them_does_not_start() {
    let mut network = Network::start(&Cutting::default()).await.unwrap();
    speaks_again(&network, GONE).await;
    network.kill(GONE).unwrap();
    let joined = data(&network, GONE).join("joined");
    fs::remove_dir_all(&joined).unwrap();
    network.start_node(GONE).unwrap();
    wait_until("it says why", async || Ok(network.log(GONE).contains("`joined` is missing"))).await.unwrap();
    assert!(!joined.exists(), "the next start would pass");
}

/// What the manual warns of: empty disks that are a quorum, while nobody is up who remembers, are a new group.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_quorum_of_empty_disks_begins_again_when_the_rest_is_down() {
    let mut network = Network::start(&Cutting::default()).await.unwrap();
    let first_block = async |network: &Network, id: NodeId| {
        let envelope: Bytes = network.user().transaction_of_size(LOAD.data_bytes);
        broadcast(&network.endpoint(id).unwrap(), [envelope]).await.unwrap();
        network.wait_for_height(id, 2).await.unwrap();
        blocks(&network.endpoint(id).unwrap(), network.user(), 2).await.unwrap().remove(1)
    };
    let of_old = first_block(&network, 1).await;
    network.kill_all().unwrap();
    for id in [2, 3, 4] {
        network.wipe(id).unwrap();
        network.start_node(id).unwrap();
    }
    network.wait_until_open().await.unwrap();
    let of_new = first_block(&network, 2).await;
    assert_ne!(of_old, of_new, "the blocks of the old group were kept by somebody");
}

const LOAD: LoadPlan = LoadPlan { rate_per_s: 50, data_bytes: 200 };
const RESTORED: NodeId = 4;
const FOUND_AGAIN: NodeId = 3;
const GONE: NodeId = 4;
/// The most decisions between two checkpoints in these tests.
const LONG_INTERVAL: u32 = 1000;
/// Long enough for the members of a new group to have begun to vote.
const STANDSTILL: Duration = Duration::from_secs(5);
