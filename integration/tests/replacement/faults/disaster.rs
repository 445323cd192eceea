//! A group loses more disks than it tolerates and is recovered, and a group that lives cannot be forked that way.

mod absent;
mod endpoints;
mod sources;

use std::fs;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use integration::client::serving::is_checked_at_every_step;
use integration::client::{blocks, broadcast};
use integration::folder;
use integration::site::wait_until;
use nix::sys::signal::Signal;
use orderer_node::client::EnvelopeFactory;
use prost::Message as _;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::operators::{Recovery, joining};
use crate::admin::join;
use crate::fabric::release::Fabric;
use crate::fabric::stage::Stage;
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn four_nodes_lose_three_disks_and_order_again_and_nobody_forks_them_afterwards() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    let audit = orderers.file("audit");
    orderers.set(SURVIVOR..=SURVIVOR, "ORDERER_BFT_AUDIT_DIR", &audit);
    let mut orderers = orderers.started().await;
    let second_genesis = orderers.genesis_of(SECOND);
    fs::write(orderers.file("second.block"), &second_genesis).unwrap();
    for id in 1..=4 {
        for genesis in [&orderers.genesis, &second_genesis] {
            assert_eq!(join(orderers.admin(id), genesis).await.status, 201);
        }
    }
    let (msp, msp_id) = orderers.keys.user();
    let second = EnvelopeFactory::load(ChannelId::new(SECOND).unwrap(), &msp, msp_id).unwrap();
    let mut second_before = Vec::new();
    for height in [2, 3] {
        orderers.order_from(&second, SURVIVOR, 1, 10).await;
        second_before = blocks(&orderers.endpoint(SURVIVOR), &second, height).await.unwrap();
    }
    let mut sent = orderers.order(1, 5).await;
    orderers.check_chain(&sent).await;
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }

    let enough = CancellationToken::new();
    let client = keep_sending(&orderers, enough.clone());
    orderers.kill(SURVIVOR);
    sent.extend(orderers.order(1, 10).await);
    orderers.check_chain_at(&[3], &sent).await;
    let certified = orderers.blocks(3).await.unwrap();
    [1, 3, 4].into_iter().for_each(|id| orderers.kill(id));
    // The highest blocks of one channel are only in a copy, and those of the other only in the survivor's journal.
    let copy = orderers.file("copy");
    folder::copy(&orderers.data(3).join("ledger").join(CHANNEL), format!("{copy}/{CHANNEL}").as_ref()).unwrap();
    fs::remove_dir_all(orderers.data(SURVIVOR).join("ledger").join(SECOND)).unwrap();
    [1, 3, 4].into_iter().for_each(|id| orderers.wipe(id));

    let since = Instant::now();
    recover_with_mistakes(&mut orderers, &copy).await;
    sent.extend(orderers.order(1, 5).await);
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
    println!("the group orders again after {:.1} s, with the operators' mistakes", since.elapsed().as_secs_f64());
    assert!(since.elapsed() < Duration::from_secs(600));
    assert_eq!(headers(&orderers.blocks(1).await.unwrap()[..certified.len()]), headers(&certified));
    orderers.order_from(&second, 3, 1, 10).await;
    let second_after = blocks(&orderers.endpoint(1), &second, 5).await.unwrap();
    assert_eq!(headers(&second_after[..3]), headers(&second_before));
    assert_eq!(groups_started(&orderers, 1).len(), 2, "the old one, then one for both");
    let audited = fs::read_to_string(format!("{audit}/administrators.log")).unwrap();
    assert!(["recover-sign", "recover-apply", "\"failed\""].iter().all(|it| audited.contains(it)), "{audited}");

    let refused = join(orderers.admin(1), &orderers.genesis_of("third")).await;
    assert!(refused.status == 400 && refused.text().contains("MOD_SMART_INCARNATION_"), "{}", refused.text());
    // The fourth operator took no part, and begins in the dead group.
    orderers.start_again(4).await;
    assert_eq!(join(orderers.admin(4), &orderers.genesis).await.status, 201);
    enough.cancel();
    // Whatever became of them, each is in the chain once afterwards.
    let acknowledged = client.await.unwrap();
    let are_taken = async || Ok(broadcast(&orderers.endpoint(1), acknowledged.clone()).await.is_ok());
    wait_until("they are taken again", are_taken).await.unwrap();
    sent.extend(acknowledged);
    orderers.check_chain(&sent).await;
    orderers.wait_until_ready(SURVIVOR).await;

    try_to_fork(&mut orderers, sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_channel_is_not_recovered_into_the_group_that_another_has_lost() {
    let mut orderers = Orderers::start_cutting(5, false).await;
    let second_genesis = orderers.genesis_of(SECOND);
    fs::write(orderers.file("second.block"), &second_genesis).unwrap();
    for id in 1..=4 {
        for genesis in [&orderers.genesis, &second_genesis] {
            assert_eq!(join(orderers.admin(id), genesis).await.status, 201);
        }
    }
    orderers.reach_level(5).await;
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    // Without it, the next group does not rise.
    orderers.kill(4);
    orderers.change(1, &["incarnation"]).await;
    let mut sent = orderers.order(1, 5).await;
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
    (1..=3).for_each(|id| orderers.kill(id));
    [1, 3, 4].into_iter().for_each(|id| orderers.wipe(id));

    let joins = joining(orderers.file("genesis.block")) + &joining(orderers.file("second.block"));
    let recovery = Recovery::new(&orderers, "recovery");
    // An empty node drafts first, and knows of no move.
    (1..=4).for_each(|id| drop(recovery.take(&orderers, "gather", id, &joins)));
    recovery.finish(&mut orderers, &[1, 2, 3, 4]).await;
    sent.extend(orderers.order(1, 5).await);
    orderers.check_chain(&sent).await;
    orderers.reach_level_in_all_groups(5).await;
    let (msp, msp_id) = orderers.keys.user();
    let second = EnvelopeFactory::load(ChannelId::new(SECOND).unwrap(), &msp, msp_id).unwrap();
    orderers.order_from(&second, 3, 1, 10).await;
    assert_eq!(blocks(&orderers.endpoint(1), &second, 3).await.unwrap().len(), 3);
}

/// Nodes 1 to 3 recover.
async fn recover_with_mistakes(orderers: &mut Orderers, copy: &str) {
    let joins = joining(orderers.file("genesis.block")) + &joining(orderers.file("second.block"));
    let low = Recovery::new(orderers, "low");
    low.is_refused(orderers, "gather", 1, "", "holds no channel");
    low.is_refused(orderers, "gather", 1, "--channel other", "has not joined channel other");
    low.take(orderers, "gather", 1, &joins);
    low.is_refused(orderers, "propose", 1, "", "administrators sign it");
    low.take(orderers, "authorise", 1, "");
    low.take(orderers, "propose", 1, "");
    low.is_refused(orderers, "sign", SURVIVOR, "", "knows another block 1");

    let recovery = Recovery::new(orderers, "recovery");
    let said = recovery.take(orderers, "gather", SURVIVOR, "");
    assert!(said.contains("second: the certified chain ends with block 0") && said.contains("and 2 blocks"), "{said}");
    recovery.is_refused(orderers, "gather", 3, "", "with --join");
    recovery.take(orderers, "gather", 3, &format!("{joins} --ledgers {copy}"));
    recovery.take(orderers, "gather", 1, "");
    recovery.take(orderers, "authorise", 1, "");
    recovery.take(orderers, "propose", 1, "");
    let file = recovery.folder.join(SECOND).join("proposal");
    let proposal = fs::read(&file).unwrap();
    recovery.take(orderers, "propose", 3, "");
    assert_eq!(fs::read(&file).unwrap(), proposal, "a second operator keeps the proposal");
    let mut tampered = proposal.clone();
    tampered[500] ^= 1;
    fs::write(&file, tampered).unwrap();
    recovery.is_refused(orderers, "sign", 1, "", "the proposal is not valid");
    fs::write(&file, proposal).unwrap();
    [1, 1, SURVIVOR].into_iter().for_each(|id| drop(recovery.take(orderers, "sign", id, "")));
    recovery.is_refused(orderers, "apply", 1, "", "valid signatures of 2 of 4");
    recovery.take(orderers, "sign", 3, "");
    [1, 1, 2, 3].into_iter().for_each(|id| drop(recovery.take(orderers, "apply", id, "")));
    for id in 1..=3 {
        orderers.start_again(id).await;
    }
}

/// The administrators and the operator of node 4 work against a group that lives.
async fn try_to_fork(orderers: &mut Orderers, mut sent: Vec<Bytes>) {
    let (fork, rival) = (Recovery::new(orderers, "fork"), Recovery::new(orderers, "rival"));
    fork.is_refused(orderers, "gather", 4, "", "stop the node first");
    orderers.stop(4, Signal::SIGTERM).await;
    for recovery in [&fork, &rival] {
        ["gather", "authorise", "propose"].into_iter().for_each(|step| drop(recovery.take(orderers, step, 4, "")));
    }
    fork.is_refused(orderers, "sign", 4, "", "its group may be alive");
    orderers.change_keys(4, 1);
    fork.is_refused(orderers, "sign", 4, "", "this consenter runs at");
    orderers.change_keys(4, 4);
    // They get its signature while the others are out of its reach.
    // Node 1 would tell of the blocks that the checks before these steps add.
    let first_stopped = if is_checked_at_every_step() { 1 } else { 2 };
    for id in first_stopped..=3 {
        orderers.stop(id, Signal::SIGTERM).await;
    }
    fork.take(orderers, "sign", 4, "");
    rival.is_refused(orderers, "sign", 4, "", "has signed another block");
    fork.is_refused(orderers, "apply", 4, "", "valid signatures of 1 of 4");

    let living = groups_started(orderers, 1).remove(1);
    let starts = |orderers: &Orderers| groups_started(orderers, 4).iter().filter(|group| **group == living).count();
    let starts_before = starts(orderers);
    assert!(starts_before > 0);
    for id in first_stopped..=4 {
        orderers.start_again(id).await;
    }
    sent.extend(orderers.order(1, 5).await);
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
    let height = orderers.info(1).await["height"].clone();
    wait_until("the fenced node follows", async || Ok(orderers.info(4).await["height"] == height)).await.unwrap();
    assert_eq!(orderers.info(4).await["consensusRelation"], "follower");
    assert_eq!(starts(orderers), starts_before);

    // A correct node that reaches nobody still remembers.
    (1..=4).for_each(|id| orderers.kill(id));
    // It names its newest block, which is in the proposal's place or beyond it, as the envelopes were cut.
    fork.is_refused(orderers, "sign", 3, "", "does-not-sign): this node knows ");
    // So does one that has lost its blocks, if the proposal is for a group that the channel has left.
    fs::remove_dir_all(orderers.data(1).join("ledger")).unwrap();
    Recovery::new(orderers, "low").is_refused(orderers, "sign", 1, "", "move to a later group");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_real_peer_gives_the_highest_chain_and_commits_the_recovery_block_and_what_follows() {
    let Some(fabric) = Fabric::v3(FROM_A_PEER) else { return };
    recover_from_a_peer(&fabric).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_of_v2_5_gives_the_highest_chain_and_commits_the_recovery_block_and_what_follows() {
    let Some(fabric) = Fabric::v2_5(FROM_A_PEER) else { return };
    recover_from_a_peer(&fabric).await;
}

async fn recover_from_a_peer(fabric: &Fabric) {
    let mut stage = Stage::set(fabric).await;
    stage.check().await;
    stage.orderers.kill(SURVIVOR);
    stage.order(1, 20).await;
    let height = stage.check_at(&[1, 3, 4]).await;
    for id in [1, 3, 4] {
        stage.orderers.kill(id);
        stage.orderers.wipe(id);
    }
    let (recovery, peer) = (Recovery::new(&stage.orderers, "recovery"), stage.peer.address().to_owned());
    let (msp, msp_id) = stage.orderers.keys.user();
    recovery.is_refused(&stage.orderers, "gather", SURVIVOR, &format!("--peer {peer}"), "FORBIDDEN");
    let sources = format!("--peer {peer} --reader-msp-dir {} --reader-msp-id {msp_id}", msp.display());
    let said = recovery.take(&stage.orderers, "gather", SURVIVOR, &sources);
    let at_peer = said.split_once(&format!("{peer} has height ")).expect(&said).1;
    let at_peer: u64 = at_peer.split(|letter: char| !letter.is_ascii_digit()).next().unwrap().parse().unwrap();
    assert!(at_peer == height || (at_peer > height && is_checked_at_every_step()), "{said}");
    for id in [1, 3, 4] {
        recovery.take(&stage.orderers, "gather", id, &joining(stage.orderers.file("genesis.block")));
    }
    recovery.finish(&mut stage.orderers, &[1, 2, 3, 4]).await;
    stage.order(3, 20).await;
    assert!(stage.check().await > height + 1);
}

/// A client that goes on whatever happens. Returns what was acknowledged.
fn keep_sending(orderers: &Orderers, enough: CancellationToken) -> JoinHandle<Vec<Bytes>> {
    let (endpoint, user) = (orderers.endpoint(3), orderers.user.clone());
    tokio::spawn(async move {
        let mut acknowledged = Vec::new();
        while !enough.is_cancelled() {
            let envelope = user.transaction_of_size(10);
            if broadcast(&endpoint, [envelope.clone()]).await.is_ok() {
                acknowledged.push(envelope);
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        acknowledged
    })
}

/// By its log, oldest first.
fn groups_started(orderers: &Orderers, id: u16) -> Vec<String> {
    let said = orderers.said(id);
    let lines = said.lines().filter(|line| line.contains("hosting an ordering group"));
    lines.map(|line| line.split(' ').find(|word| word.starts_with("group=")).expect(line).to_owned()).collect()
}

fn headers(blocks: &[Vec<u8>]) -> Vec<[u8; 32]> {
    blocks.iter().map(|block| Block::decode(&block[..]).unwrap().header.unwrap().hash()).collect()
}

const SURVIVOR: u16 = 2;
const SECOND: &str = "second";
const FROM_A_PEER: &str = "a recovery from a peer's blocks";
