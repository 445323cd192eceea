//! Administrators join with a wrong block, then undo it.

use std::time::{Duration, Instant};

use integration::site::STEP_TIMEOUT;
use orderer_node::channel_table::info::ChannelStatus as Status;

use super::nodes::{Nodes, with_another_previous_hash};

/// Found by reading: the next attempt of the withdrawn join threw away what the right one had fetched.
#[tokio::test(flavor = "multi_thread")]
async fn a_join_that_was_taken_back_does_not_come_back() {
    let nodes = Nodes::start(&[1, 2, 3, 4]).await;
    let genesis = nodes.genesis("first", &[1, 2, 3]);
    for id in [1, 2, 3] {
        nodes.at(id).join(genesis.clone()).await.unwrap();
    }
    nodes.order(1, "first", 40).await;
    let later = nodes.update_batch_size(1, "first", 7).await;
    nodes.order(1, "first", 10).await;
    let first = nodes.id("first");
    nodes.at(4).join(with_another_previous_hash(&later)).await.unwrap();
    // By then another chain was pulled, and the next attempt is due half a second later.
    tokio::time::sleep(Duration::from_millis(500)).await;
    nodes.at(4).remove(&first).await.unwrap();
    nodes.at(4).join(later).await.unwrap();
    let (since, mut height) = (Instant::now(), 0);
    let is_active = || nodes.at(4).info(&first).unwrap().status == Status::Active;
    while since.elapsed() < if is_active() { Duration::from_secs(2) } else { STEP_TIMEOUT } {
        let now = nodes.at(4).info(&first).unwrap();
        assert!(now.height >= height, "{now:?} after {height}");
        height = now.height;
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    assert_eq!(nodes.at(4).info(&first).unwrap().status, Status::Active);
}

/// Found by reading: that node ended with the first block, and at every start after it. Here a fault of a node is a
/// failed test.
#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_first_block_at_one_node_costs_it_that_channel_until_the_right_one_is_joined() {
    let nodes = Nodes::start(&[1, 2, 3, 4]).await;
    let all = [1, 2, 3, 4];
    let (second, wrong, first) =
        (nodes.genesis("second", &all), nodes.another_genesis("first", &all), nodes.genesis("first", &all));
    for id in all {
        nodes.at(id).join(second.clone()).await.unwrap();
    }
    nodes.at(4).join(wrong).await.unwrap();
    for id in [1, 2, 3] {
        nodes.at(id).join(first.clone()).await.unwrap();
    }
    nodes.order(1, "first", 20).await;
    let (id, since) = (nodes.id("first"), Instant::now());
    while nodes.at(4).info(&id).unwrap().status != Status::Failed {
        assert!(since.elapsed() < STEP_TIMEOUT, "{:?}", nodes.at(4).info(&id));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let why = nodes.at(4).failure(&id).unwrap();
    assert!(why.contains("remove it here and join it again"), "{why}");
    nodes.order(4, "second", 20).await;
    nodes.one_chain("second", &all).await;

    nodes.at(4).remove(&id).await.unwrap();
    nodes.at(4).join(first).await.unwrap();
    nodes.order(4, "first", 20).await;
    nodes.one_chain("first", &all).await;
}
