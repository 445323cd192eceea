//! The sources that an operator names to `recover gather`.

use std::fs;

use nix::sys::signal::Signal;

use super::operators::Recovery;
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn a_source_without_any_channel_fails_the_step_and_an_archive_fills_the_gap_before_the_folder() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.keep_quiet_between_steps();
    orderers.start_and_join(&[1, 2, 3, 4, 5]).await;
    let mut sent = orderers.order(1, 2).await;
    orderers.check_chain(&sent).await;
    orderers.stop(2, Signal::SIGTERM).await;
    sent.extend(orderers.order(1, 8).await);
    orderers.check_chain_at(&[1], &sent).await;
    let (blocks, archive) = (orderers.blocks(1).await.unwrap(), orderers.file("archive"));
    fs::create_dir_all(format!("{archive}/{CHANNEL}")).unwrap();
    for (number, block) in blocks.iter().enumerate().take(8) {
        fs::write(format!("{archive}/{CHANNEL}/{number}.block"), block).unwrap();
    }
    for id in [1, 3, 4] {
        orderers.stop(id, Signal::SIGTERM).await;
    }
    orderers.drop_below(1, 8);

    let recovery = Recovery::new(&orderers, "recovery");
    let follower = format!("--orderer {}", orderers.address(5));
    recovery.is_refused(&orderers, "gather", 1, &follower, "serves none of the channels");
    recovery.is_refused(&orderers, "gather", 1, &format!("--blocks {archive}/{CHANNEL}"), "none of the channels");
    recovery.take(&orderers, "gather", 1, "");
    recovery.is_refused(&orderers, "gather", 2, "", "name a source that has the blocks between");
    let said = recovery.take(&orderers, "gather", 2, &format!("--blocks {archive}"));
    assert!(said.contains(&format!("ends with block {} ", blocks.len() - 1)), "{said}");
}
