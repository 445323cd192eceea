//! `orderer check`.

use super::{Running, wait_for_warning};
use crate::admin::{delete, join};
use crate::orderers::{CHANNEL, Orderers};

pub(super) const CHECK: (&str, &str) = ("channels.md", "check");

#[tokio::test(flavor = "multi_thread")]
async fn a_channel_passes_only_when_every_consenter_and_endpoint_does_its_work() {
    let mut orderers = Orderers::start_with_spare_keys().await;
    Running::start(&orderers, CHECK, 1, "--wait 0").fails(&mut orderers, "it is not joined here").await;
    for id in 1..=4 {
        let block = if id == 4 { orderers.another_genesis() } else { orderers.genesis.clone() };
        assert_eq!(join(orderers.admin(id), &block).await.status, 201);
        // The fourth comes when the channel is open.
        if id == 3 {
            orderers.wait_until_ready(1).await;
        }
    }
    wait_for_warning(&orderers, 1, &format!("consenter 4 at {} signs none of its blocks", orderers.address(4))).await;
    let failure = format!("FAILED: {} takes no envelope", orderers.address(4));
    Running::start(&orderers, CHECK, 1, "--wait 10").fails(&mut orderers, &failure).await;

    assert_eq!(delete(orderers.admin(4), CHANNEL).await.status, 204);
    assert_eq!(join(orderers.admin(4), &orderers.genesis).await.status, 201);
    orderers.wait_until_ready(4).await;
    let printed = Running::start(&orderers, CHECK, 1, "").succeeds(&mut orderers).await;
    assert_eq!(printed.matches("has delivered them").count(), 4, "{printed}");

    // It need not be an endpoint.
    orderers.kill(4);
    let failure = format!("FAILED: consenter 4 at {} has no link", orderers.address(4));
    Running::start(&orderers, CHECK, 1, "--wait 10").fails(&mut orderers, &failure).await;
}
