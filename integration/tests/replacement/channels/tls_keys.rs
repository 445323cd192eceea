//! Nodes of a channel of type BFT get new TLS keys, and no update says so.

use std::time::Duration;

use integration::client::{blocks, broadcast};
use integration::site::wait_until;
use nix::sys::signal::Signal;
use orderer_node::client::Endpoint;

use super::renewal::{expire_tls, renew_tls_key};
use crate::orderers::Orderers;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_channel_orders_heals_and_moves_after_all_tls_keys_have_changed_unannounced() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 5).await;
    for id in 1..=4 {
        orderers.stop(id, Signal::SIGTERM).await;
        renew_tls_key(&orderers.keys, id);
        orderers.start_again(id).await;
        orderers.wait_until_ready(id).await;
        sent.extend(orderers.order(id, 5).await);
    }

    orderers.kill(2);
    orderers.wipe(2);
    orderers.start_and_join(&[2]).await;
    orderers.wait_until_ready(2).await;
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain(&sent).await;

    orderers.change(1, &["consenter", "remove", "--id", "4"]).await;
    sent.extend(orderers.order(3, 5).await);
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_unnamed_tls_certificate_has_ended_still_takes_envelopes() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    renew_tls_key(&orderers.keys, 4);
    expire_tls(&orderers.keys, 4);
    orderers.expect_unreachable(4..=4);
    let socket = orderers.file("clients.sock");
    orderers.set(4..=4, "ORDERER_BFT_SOCKETS_BROADCAST", &socket);
    // Certificates end with a whole second.
    tokio::time::sleep(Duration::from_secs(2)).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    assert_eq!(orderers.wait_for_page(4, "/readyz?all", "TLS certificate is valid only from").await, 503);
    let (endpoint, envelope) = (Endpoint::unix(socket.as_ref()), orderers.user.transaction_of_size(10));
    wait_until("it takes one", async || Ok(broadcast(&endpoint, [envelope.clone()]).await.is_ok())).await.unwrap();
    assert_eq!(blocks(&endpoint, &orderers.user, 2).await.unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn an_unnamed_tls_key_stays_fine_when_a_channel_of_level_5_moves_without_a_member() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    renew_tls_key(&orderers.keys, 1);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.reach_level(5).await;
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    let add = [vec!["consenter".to_owned(), "add".to_owned()], orderers.described(5, 5)].concat();
    orderers.change(1, &add.iter().map(String::as_str).collect::<Vec<_>>()).await;
    // Only the new group can have ordered these.
    orderers.check_chain(&orderers.order(1, 5).await).await;
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", r#""status":"OK""#).await, 200);
}
