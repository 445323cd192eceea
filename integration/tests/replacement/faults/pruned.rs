//! A consenter or a peer that returns after the others have pruned the blocks that it lacks.

use block_store::ledger::Ledger;
use integration::crypto_folder::PEER_MSP_ID;
use integration::site::{STEP_TIMEOUT, wait_until};
use nix::sys::signal::Signal;
use orderer_node::client::{DeliverClient, EnvelopeFactory, Seek};
use tokio::time::timeout;

use crate::orderers::{CHANNEL, Orderers, user_of};

#[tokio::test(flavor = "multi_thread")]
async fn it_pulls_them_from_an_endpoint_that_has_kept_them() {
    // More than one section of headers.
    assert_eq!(return_with_endpoint(5, 30).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn it_begins_at_the_start_of_the_consenters_if_it_reaches_no_endpoint() {
    assert!(return_with_endpoint(6, 20).await > 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_warns_of_a_peer_that_needs_pruned_blocks_until_it_has_them_and_of_no_other_reader() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.check_chain(&orderers.order(1, 7).await).await;
    orderers.stop(1, Signal::SIGTERM).await;
    orderers.drop_below(1, 6);
    orderers.start_again(1).await;
    orderers.wait_until_ready(1).await;

    let keys = (orderers.keys.peer().join("msp"), PEER_MSP_ID);
    // Without node OUs, only the best effort tells a follower from a peer.
    let (peer, follower) = (user_of(&keys), user_of(&keys).best_effort());
    let connection = orderers.endpoint(1).connect().await.unwrap();
    let is_refused = async |reader: &EnvelopeFactory, seek: Seek| {
        let refusal = timeout(STEP_TIMEOUT, DeliverClient::open(&connection, reader, seek).await.unwrap().next())
            .await
            .unwrap()
            .unwrap_err();
        format!("{refusal:?}").contains("NOT_FOUND")
    };
    // The log would name block 3 if one of these counted.
    for (reader, seek) in [(&peer, Seek::range(3, 3)), (&follower, Seek::from(3)), (&orderers.user, Seek::from(3))] {
        assert!(is_refused(reader, seek).await);
    }
    // The follower has the peer's name, so its request for a later block hides the refusals of the same look.
    let words = "asked for the blocks from 2 on, while the first block here is 6.";
    let is_logged = async || Ok(is_refused(&peer, Seek::from(2)).await && orderers.said(1).contains(words));
    wait_until("the peer that asks again and again is logged", is_logged).await.unwrap();
    orderers.wait_until_ready(1).await;
    orderers.wait_for_page(1, "/metrics", "ordering_warnings 0").await;
    let status = orderers.command(1, &["status"]).unwrap();
    let warning = status.lines().find(|line| line.contains(words)).unwrap_or_default();
    assert!(warning.starts_with("WARNING") && warning.contains("peer0") && warning.contains("snapshot"), "{status}");

    let mut blocks = DeliverClient::open(&connection, &peer, Seek::from(6)).await.unwrap();
    assert!(timeout(STEP_TIMEOUT, blocks.next()).await.unwrap().unwrap().is_some());
    let status = orderers.command(1, &["status"]).unwrap();
    assert!(!status.contains("a peer needs pruned blocks"), "{status}");
    assert_eq!(orderers.said(1).matches("a peer needs pruned blocks").count(), 1);
}

/// Node 5 follows the channel, and node 6 does not run. Returns the first block of node 4, once it is needed and works.
async fn return_with_endpoint(endpoint: u16, missed: usize) -> u64 {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.set(1..=5, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "4");
    orderers.set(5..=5, "ORDERER_BFT_ORDERING_SERVEFOLLOWED", "true");
    orderers.start_and_join(&[1, 2, 3, 4, 5]).await;
    let config = orderers.name_endpoint(endpoint).await;
    orderers.wait_for_config(4, &config).await;
    orderers.stop(4, Signal::SIGTERM).await;
    let mut sent = Vec::new();
    for _ in 0..missed {
        // One at a time, so that the journals are cut too.
        sent.extend(orderers.order(1, 1).await);
        orderers.wait_for_height(1, 2 + sent.len() as u64).await;
    }
    let height = orderers.check_chain_at(&[1, 2, 3, 5], &sent).await;
    for id in 1..=3 {
        orderers.stop(id, Signal::SIGTERM).await;
        orderers.drop_below(id, height as usize - 1);
        orderers.start_again(id).await;
    }
    orderers.start_again(4).await;
    // It waits a minute for a silent endpoint.
    for _ in 0..3 {
        let has_caught_up = async || Ok(orderers.info(4).await["height"].as_u64() >= Some(height));
        wait_until("it has caught up", has_caught_up).await.ok();
    }
    orderers.wait_until_ready(4).await;
    orderers.kill(3);
    orderers.wait_until_ready(4).await;
    orderers.order(4, 1).await;
    orderers.wait_for_height(4, height + 1).await;
    orderers.stop(4, Signal::SIGTERM).await;
    Ledger::open(&orderers.data(4).join("ledger").join(CHANNEL)).unwrap().first()
}

impl Orderers {
    async fn wait_for_height(&self, id: u16, height: u64) {
        let has_it = async || Ok(self.info(id).await["height"].as_u64() >= Some(height));
        wait_until("it has the block", has_it).await.unwrap();
    }
}
