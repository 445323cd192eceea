//! Nodes of a channel of type BFT get new TLS keys, and no update says so.

use nix::sys::signal::Signal;

use super::renewal::renew_tls_key;
use crate::orderers::Orderers;

#[tokio::test(flavor = "multi_thread")]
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
