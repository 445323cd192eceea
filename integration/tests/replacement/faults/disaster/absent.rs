//! A consenter was absent from a recovery, and has a block in the place of the recovery block.

use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use integration::folder;
use nix::sys::signal::Signal;

use crate::admin::{delete, join};
use crate::faults::operators::{Recovery, joining};
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_with_abandoned_blocks_is_told_to_move_its_ledger_away_and_then_recovers_without_a_start() {
    let (orderers, recovery, sent) = recovered_without_node_4().await;
    recovery.is_refused(&orderers, "gather", 4, "", "move the channel's folder out of `ledger`");
    mend_node_4(orderers, &recovery, sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_that_starts_with_abandoned_blocks_says_that_the_chain_has_forked() {
    let (mut orderers, ..) = recovered_without_node_4().await;
    orderers.start_again(4).await;
    assert_eq!(orderers.wait_for_page(4, "/readyz?all", "the chain has forked").await, 503);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_whose_journal_makes_an_abandoned_block_again_is_mended_as_its_status_says() {
    let (mut orderers, recovery, sent) = recovered_without_node_4().await;
    start_node_4_after_a_power_loss(&mut orderers).await;
    assert_eq!(orderers.wait_for_page(4, "/readyz?all", "disaster-recovery.md#a-higher-block-turns-up").await, 503);
    orderers.stop(4, Signal::SIGTERM).await;
    mend_node_4(orderers, &recovery, sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_whose_journal_makes_an_abandoned_block_again_is_mended_as_its_log_says() {
    let (mut orderers, _, mut sent) = recovered_without_node_4().await;
    start_node_4_after_a_power_loss(&mut orderers).await;
    orderers.wait_for_log(4, "remove it here and join it with the newest config block").await;
    assert_eq!(delete(orderers.admin(4), CHANNEL).await.status, 204);
    assert_eq!(join(orderers.admin(4), &orderers.config_block(1).await.unwrap()).await.status, 201);
    orderers.wait_until_ready(4).await;
    sent.extend(orderers.order(4, 5).await);
    orderers.check_chain(&sent).await;
}

/// Only the journal was synced, so the abandoned block comes back without its certificate.
async fn start_node_4_after_a_power_loss(orderers: &mut Orderers) {
    fs::remove_dir_all(ledger_of_node_4(orderers)).unwrap();
    fs::rename(orderers.file("early-ledger"), ledger_of_node_4(orderers)).unwrap();
    orderers.start_again(4).await;
    assert_eq!(orderers.wait_for_page(4, "/readyz?all", "the chain has forked").await, 503);
}

/// By docs/disaster-recovery.md#a-higher-block-turns-up.
async fn mend_node_4(mut orderers: Orderers, recovery: &Recovery, mut sent: Vec<Bytes>) {
    fs::rename(ledger_of_node_4(&orderers), orderers.file("abandoned")).unwrap();
    ["gather", "apply"].into_iter().for_each(|step| drop(recovery.take(&orderers, step, 4, "")));

    // Its journal still has the abandoned blocks.
    orderers.start_again(4).await;
    orderers.wait_until_ready(4).await;
    sent.extend(orderers.order(4, 5).await);
    orderers.check_chain(&sent).await;
}

fn ledger_of_node_4(orderers: &Orderers) -> PathBuf {
    orderers.data(4).join("ledger").join(CHANNEL)
}

/// Node 4 is stopped, and alone has the first block 1. `early-ledger` is a copy of its ledger from before that. Also
/// returns the envelopes in the recovered chain.
async fn recovered_without_node_4() -> (Orderers, Recovery, Vec<Bytes>) {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.keep_quiet_between_steps();
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    folder::copy(&ledger_of_node_4(&orderers), orderers.file("early-ledger").as_ref()).unwrap();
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
