//! Channels whose first groups are gone, or whose beginning a malicious node forges.

use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use integration::client::broadcast;
use integration::site::STEP_TIMEOUT;
use nix::sys::signal::Signal;

use crate::admin::{delete, join};
use crate::faults::lies::Lie;
use crate::faults::misleading::Misleading;
use crate::faults::proxy::Misbehaviour;
use crate::orderers::{CHANNEL, Orderers};

/// Found by reading: the group was born again, and three nodes of four certified another block 1.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_group_whose_folder_was_deleted_does_not_begin_its_channels_anew() {
    let mut orderers = Orderers::start(false).await;
    let genesis = orderers.genesis.clone();
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &genesis).await.status, 201);
    }
    let mut sent = orderers.order(1, 20).await;
    let first = only_group(&orderers.data(1));
    orderers.change(1, &["consenter", "remove", "--id", "4"]).await;
    orderers.wait_for_relation(4, "follower", "active").await;
    sent.extend(orderers.order(2, 20).await);
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
    for id in 1..=4 {
        orderers.delete_group(id, &first).await;
    }
    sent.extend(orderers.order(2, 5).await);
    let height = orderers.blocks(2).await.unwrap().len();
    for id in 1..=3 {
        assert_eq!(delete(orderers.admin(id), CHANNEL).await.status, 204);
        assert_eq!(join(orderers.admin(id), &genesis).await.status, 201);
        orderers.wait_for_log(id, "this node has ordered later blocks of the channel").await;
        orderers.wait_for_relation(id, "consenter", "active").await;
        let since = Instant::now();
        while orderers.blocks(id).await.is_none_or(|blocks| blocks.len() < height) {
            assert!(since.elapsed() < STEP_TIMEOUT, "orderer {id}: {}", orderers.info(id).await);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    sent.extend(orderers.order(1, 5).await);
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
}

/// Backups are older than moves, and operators delete what others still need.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_restored_from_before_a_move_finds_its_channel_though_the_old_group_is_gone() {
    miss_a_move(Orderers::prepare_cutting(5, false).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_that_missed_a_move_finds_its_channel_though_one_signature_makes_a_block() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.raft_genesis(&[1, 2, 3, 4]);
    miss_a_move(orderers).await;
}

async fn miss_a_move(mut orderers: Orderers) {
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 20).await;
    orderers.back_up(4).await;
    let first = only_group(&orderers.data(1));
    sent.extend(orderers.order(4, 20).await);
    orderers.change(1, &["consenter", "remove", "--id", "3"]).await;
    orderers.wait_for_relation(3, "follower", "active").await;
    sent.extend(orderers.order(2, 20).await);
    // The old group may have acknowledged these, and must not be deleted before it has passed them on.
    orderers.check_chain_at(&[1, 2, 4], &sent).await;
    // All at once, or each would get the group back from the others.
    for id in [1, 2, 3, 4] {
        orderers.stop(id, Signal::SIGTERM).await;
        orderers.delete_folders_of(id, &first);
    }
    for id in [1, 2, 3, 4] {
        orderers.start_again(id).await;
    }
    sent.extend(orderers.order(1, 5).await);
    // Three consenters tolerate no fault: what is acknowledged may be on the lost disk alone.
    orderers.check_chain_at(&[1, 2, 4], &sent).await;
    orderers.restore(4).await;
    sent.extend(orderers.order(4, 5).await);
    orderers.check_chain_at(&[1, 2, 4], &sent).await;
    orderers.wait_for_log(4, "its old group does not bring this node there").await;
    orderers.wait_until_ready(4).await;
}

/// Found by reading: the wrong block stayed, and what the others gave did not fit behind it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_that_is_given_a_wrong_first_block_begins_again_with_another_source() {
    let mut orderers = Orderers::start(false).await;
    let genesis = orderers.genesis.clone();
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &genesis).await.status, 201);
    }
    let mut sent = orderers.order(1, 20).await;
    let newest_config = orderers.change(1, &["batch-size", "--max-messages", "3"]).await;
    // Who joins asks the first node first.
    let misleading = Misleading::new(&orderers, 1, &[Lie::First], 0);
    orderers.lie(1, Misbehaviour::Misleads(Arc::new(misleading))).await;
    assert_eq!(delete(orderers.admin(4), CHANNEL).await.status, 204);
    assert_eq!(join(orderers.admin(4), &newest_config).await.status, 201);
    orderers.wait_for_relation(4, "consenter", "active").await;
    sent.extend(orderers.order(4, 20).await);
    orderers.check_chain(&sent).await;
    assert!(orderers.lies(1) > 0);
}

/// Of the old group one member is gone and one has lost its disk: the other two can hold a request, and never order it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_restored_from_before_a_move_acknowledges_nothing_in_a_group_without_a_quorum() {
    let mut orderers = Orderers::start(false).await;
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    orderers.back_up(1).await;
    let mut sent = orderers.order(2, 500).await;
    orderers.change(2, &["consenter", "remove", "--id", "4"]).await;
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
    orderers.kill(4);
    let send = |turn: u32| {
        let (endpoint, envelope) = (orderers.endpoint(1), orderers.user.transaction_of_size(10));
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(10) * (turn + 5)).await;
            let answer = tokio::time::timeout(Duration::from_secs(1), broadcast(&endpoint, [envelope.clone()])).await;
            matches!(answer, Ok(Ok(()))).then_some(envelope)
        })
    };
    let clients: Vec<_> = (0..100).map(send).collect();
    orderers.restore(1).await;
    for client in clients {
        sent.extend(client.await.unwrap());
    }
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_restored_node_does_not_wait_for_a_former_group_that_cannot_readmit_it() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.bft_genesis(&[1, 2, 3, 4, 5]);
    orderers.start_and_join(&[1, 2, 3, 4, 5]).await;
    for id in 1..=5 {
        orderers.wait_until_ready(id).await;
    }
    orderers.back_up(1).await;
    orderers.wait_until_ready(1).await;
    orderers.change(2, &["consenter", "remove", "--id", "5"]).await;
    orderers.check_chain(&orderers.order(2, 1).await).await;
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    orderers.kill(5);
    orderers.restore(1).await;
    // By itself it gives up only after as long as this waits.
    orderers.wait_until_ready(1).await;
}

/// The proofs in all journals hold votes of the node that is gone, and only it had ever told its vote key.
#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_restarts_without_its_leader_finds_another() {
    let mut orderers = Orderers::start(false).await;
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    // Without it every proof needs the first node.
    orderers.kill(4);
    let mut sent = orderers.order(2, 5).await;
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
    (1..=3).for_each(|id| orderers.kill(id));
    for id in 2..=4 {
        orderers.start_again(id).await;
    }
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain_at(&[2, 3, 4], &sent).await;
}

fn only_group(data: &Path) -> OsString {
    let groups: Vec<_> = std::fs::read_dir(data.join("groups")).unwrap().map(|it| it.unwrap().file_name()).collect();
    let [group] = &groups[..] else { panic!("{groups:?}") };
    group.clone()
}
