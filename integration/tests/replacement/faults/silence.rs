//! What clients are answered while nodes are silent, or leave.

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::common::{Block, Status};
use integration::client::answer;
use integration::site::wait_until;
use prost::Message as _;

use crate::orderers::Orderers;

/// A channel of these consenters, which all serve it at the highest level.
async fn serving(ids: &[u16]) -> Orderers {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(ids);
    orderers.start_and_join(ids).await;
    for &id in ids {
        orderers.wait_until_ready(id).await;
        let has_risen = async || Ok(orderers.section(id, "levels").await[0]["level"] == blockcutter::Level::HIGHEST.0);
        wait_until("the group is at the highest level", has_risen).await.unwrap();
    }
    orderers
}

/// Sends the same bytes until the answer is final, as a client should.
async fn final_answer(orderers: &Orderers, at: u16, envelope: &Bytes) -> (Status, String) {
    let last = std::cell::RefCell::new(None);
    let is_final = async || {
        let (status, info) = answer(&orderers.endpoint(at), envelope.clone()).await?;
        last.replace(Some((status, info)));
        Ok(status != Status::ServiceUnavailable)
    };
    drop(wait_until("the answer is final", is_final).await);
    last.take().unwrap()
}

async fn wait_for_sequence(orderers: &Orderers, id: u16, sequence: u64) {
    let read = |block: Vec<u8>| ChannelConfig::from_block(&Block::decode(&block[..]).unwrap()).unwrap().sequence();
    let is_reached = async || Ok(orderers.config_block(id).await.map(read) == Some(sequence));
    wait_until("the node serves the config block", is_reached).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_of_three_promises_nothing_by_itself() {
    let orderers = serving(&[1, 2, 3]).await;
    let envelope = orderers.user.transaction_of_size(10);
    (2..=3).for_each(|id| orderers.process(id).pause().unwrap());
    let (status, info) = answer(&orderers.endpoint(1), envelope.clone()).await.unwrap();
    orderers.process(2).resume().unwrap();
    let with_two = final_answer(&orderers, 1, &envelope).await;
    orderers.process(3).resume().unwrap();
    assert_eq!(status, Status::ServiceUnavailable, "the envelope would be lost with one disk: {info}");
    assert_eq!(with_two, (Status::Success, String::new()));
    orderers.check_chain_at(&[1, 2, 3], &[envelope]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_nodes_do_not_make_a_move_invalid() {
    let orderers = serving(&[1, 2, 3, 4]).await;
    let update = orderers.update(&orderers.genesis, &["incarnation"]);
    (3..=4).for_each(|id| orderers.process(id).pause().unwrap());
    let (status, info) = answer(&orderers.endpoint(1), update.clone()).await.unwrap();
    (3..=4).for_each(|id| orderers.process(id).resume().unwrap());
    assert!(status == Status::ServiceUnavailable && !info.contains("key"), "{status:?}: {info}");
    assert_eq!(final_answer(&orderers, 1, &update).await, (Status::Success, String::new()));
    wait_for_sequence(&orderers, 1, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn an_update_that_is_stored_and_not_decided_gets_no_success_until_it_is_sent_again() {
    let orderers = serving(&[1, 2, 3, 4]).await;
    let update = orderers.batch_size_update(&orderers.genesis);
    (3..=4).for_each(|id| orderers.process(id).pause().unwrap());
    let (status, info) = answer(&orderers.endpoint(1), update.clone()).await.unwrap();
    (3..=4).for_each(|id| orderers.process(id).resume().unwrap());
    assert_eq!(status, Status::ServiceUnavailable, "{info}");
    for id in [2, 1] {
        assert_eq!(final_answer(&orderers, id, &update).await, (Status::Success, String::new()));
    }
    wait_for_sequence(&orderers, 1, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_confirms_the_update_that_removes_it() {
    let orderers = serving(&[1, 2]).await;
    let update = orderers.update(&orderers.genesis, &["consenter", "remove", "--id", "2"]);
    for id in [2, 1] {
        assert_eq!(final_answer(&orderers, id, &update).await, (Status::Success, String::new()), "node {id}");
    }
    wait_for_sequence(&orderers, 1, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_updates_of_one_element_at_two_nodes_only_one_gets_success() {
    let orderers = serving(&[1, 2, 3]).await;
    let [one, other] =
        ["3", "4"].map(|count| orderers.update(&orderers.genesis, &["batch-size", "--max-messages", count]));
    let (first, second) = tokio::join!(final_answer(&orderers, 1, &one), final_answer(&orderers, 2, &other));
    let mut statuses = [first.0, second.0];
    statuses.sort();
    assert_eq!(statuses, [Status::Success, Status::BadRequest], "{first:?} {second:?}");
}
