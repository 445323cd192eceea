//! `orderer check`.

use std::time::Duration;

use integration::client::answer;
use integration::material::{self, Cutting};

use super::{DocumentedCommand, Running, wait_for_warning};
use crate::admin::{delete, join};
use crate::orderers::{CHANNEL, EMBEDDED_FRONTEND, Orderers};

pub(super) const CHECK: DocumentedCommand = DocumentedCommand { page: "channels.md", block: "check" };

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

#[tokio::test(flavor = "multi_thread")]
async fn settings_that_may_shut_out_peers_are_named_and_fail_nothing() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.set(1..=1, "ORDERER_GENERAL_TLS_CLIENTAUTHREQUIRED", "true");
    orderers.expect_unreachable(1..=1);
    orderers.set(1..=1, "ORDERER_GENERAL_MAXRECVMSGSIZE", "20000");
    orderers.start_and_join(&[1]).await;
    for _ in 0..5 {
        assert!(answer(&orderers.endpoint(1), "no envelope".into()).await.is_err());
    }
    wait_for_warning(&orderers, 1, "showed no TLS client certificate").await;
    orderers.wait_until_ready(1).await;
    let printed = Running::start(&orderers, CHECK, 1, "").succeeds(&mut orderers).await;
    for words in ["showed no TLS client certificate", "raise General.MaxRecvMsgSize", "NOT SHOWN: that peers have"] {
        assert!(printed.contains(words), "{printed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_batch_timeout_is_announced() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    // Every block is full, so nothing waits here.
    let (port, timeout) = (orderers.port_of(1), Duration::from_secs(1200));
    let cutting = Cutting { message_count_max: 1, timeout, ..Cutting::default() };
    let mut profile = material::profile_with(orderers.keys.path(), CHANNEL, port, &cutting, &[1]).unwrap();
    let options = &mut profile.options;
    (options.request_batch_max_interval, options.request_forward_timeout) = (timeout, timeout);
    (options.request_complain_timeout, options.request_auto_remove_timeout) = (timeout, timeout);
    orderers.genesis = material::genesis_block(&profile).unwrap();
    orderers.start_and_join(&[1]).await;
    orderers.wait_until_ready(1).await;
    let check = Running::start(&orderers, CHECK, 1, "");
    check.says("the check waits up to 20m30s").await;
    check.succeeds(&mut orderers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_frontend_warns_of_an_endpoint_at_its_address() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.set(1..=1, EMBEDDED_FRONTEND, "false");
    orderers.expect_unreachable(1..=1);
    orderers.start_and_join(&[1]).await;
    wait_for_warning(&orderers, 1, "which serves no clients").await;
}
