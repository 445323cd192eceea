//! A consenter that returns after the others have pruned the blocks that it lacks.

use block_store::ledger::Ledger;
use integration::site::wait_until;
use nix::sys::signal::Signal;

use crate::orderers::{CHANNEL, Orderers};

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
        let has_caught_up = async || Ok(orderers.info(4).await["height"] == height);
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
