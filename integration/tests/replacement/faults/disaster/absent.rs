//! A consenter was absent from a recovery, and has a block in the place of the recovery block.

use std::fs;

use bytes::Bytes;
use nix::sys::signal::Signal;

use crate::faults::operators::{Recovery, joining};
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_with_abandoned_blocks_is_told_to_move_its_ledger_away_and_then_recovers_without_a_start() {
    let (mut orderers, recovery, mut sent) = recovered_without_node_4().await;
    recovery.is_refused(&orderers, ("gather", 4, ""), "move the channel's folder out of `ledger`");
    fs::rename(orderers.data(4).join("ledger").join(CHANNEL), orderers.file("abandoned")).unwrap();
    ["gather", "apply"].into_iter().for_each(|step| drop(recovery.take(&orderers, step, 4, "")));

    // Its journal still has the abandoned blocks.
    orderers.start_again(4).await;
    orderers.wait_until_ready(4).await;
    sent.extend(orderers.order(4, 5).await);
    orderers.check_chain(&sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_that_starts_with_abandoned_blocks_says_that_the_chain_has_forked() {
    let (mut orderers, ..) = recovered_without_node_4().await;
    orderers.start_again(4).await;
    assert_eq!(orderers.wait_for_page(4, "/readyz?all", "the chain has forked").await, 503);
}

/// Node 4 is stopped, and alone has the first block 1. Also returns the envelopes in the recovered chain.
async fn recovered_without_node_4() -> (Orderers, Recovery, Vec<Bytes>) {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.keep_quiet_between_steps();
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let abandoned = orderers.order(1, 5).await;
    orderers.check_chain(&abandoned).await;
    orderers.stop(4, Signal::SIGTERM).await;
    for id in 1..=3 {
        orderers.kill(id);
        orderers.wipe(id);
    }
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    (1..=3).for_each(|id| drop(recovery.take(&orderers, "gather", id, &join)));
    recovery.finish(&mut orderers, &[1, 2, 3]).await;
    let sent = orderers.order(1, 5).await;
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
    (orderers, recovery, sent)
}
