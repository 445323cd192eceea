//! Operators raise the level of a group, node by node, while it orders.

use std::time::Duration;

use integration::site::wait_until;

use crate::admin::{get, join};
use crate::clients::Clients;
use crate::orderers::Orderers;

pub const LEVEL: &str = "ORDERER_BFT_ORDERING_LEVEL";

#[tokio::test(flavor = "multi_thread")]
async fn a_group_rises_when_its_last_operator_consents_and_stays_there() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.set(1..=3, LEVEL, "2");
    orderers.set(1..=4, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "8");
    for id in 1..=4 {
        orderers.start_again(id).await;
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    let clients = Clients::wandering(&orderers, &[1, 2, 3], 1, Duration::from_millis(50));
    wait_for_line(&orderers, 1, "level 1; level 2 waits for node 4 (level not set)").await;
    orderers.set(4..=4, LEVEL, "2");
    orderers.crash(4).await;
    for id in 1..=4 {
        wait_for_line(&orderers, id, "level 2").await;
    }
    // The level is in the state, which this one takes over from the others.
    orderers.kill(4);
    orderers.wipe(4);
    orderers.set(4..=4, LEVEL, "1");
    orderers.start_again(4).await;
    assert_eq!(join(orderers.admin(4), &orderers.genesis).await.status, 201);
    wait_for_line(&orderers, 4, "level 2").await;
    orderers.wait_until_ready(4).await;
    orderers.check_chain(&clients.stop().await).await;
    (1..=4).for_each(|id| assert!(!orderers.said(id).contains("no correct replica does this")));
}

async fn wait_for_line(orderers: &Orderers, id: u16, wanted: &str) {
    let is_shown = async || {
        let report = serde_json::from_value(get(orderers.operations(id), "/status.json").await.json())?;
        Ok(orderer_node::status::text(&report).lines().any(|line| line.trim() == wanted))
    };
    wait_until(wanted, is_shown).await.unwrap();
}
