//! Groups with nodes of the last release: channels move, its data opens, and an upgrade leaves the way back open.
//!
//! `EARLIER_BIN` names the folder with that release's programs. `.ci/long upgrade` builds them.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

use nix::sys::signal::Signal;

use super::levels::{LEVEL, wait_for_line};
use crate::admin::join;
use crate::orderers::Orderers;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: upgrade"]
async fn a_group_with_two_nodes_of_the_last_release_moves_a_channel_by_an_update_at_either() {
    let Some(mut orderers) = founded_with_earlier(&[1, 4]).await else { return };
    let mut sent = Vec::new();
    for at in [2, 1] {
        orderers.change(at, &["incarnation"]).await;
        for id in 1..=4 {
            sent.extend(orderers.order(id, 3).await);
        }
    }
    orderers.check_chain(&sent).await;
    (1..=4).for_each(|id| assert_eq!(groups(&orderers, id).len(), 3));
    // Each release votes in the last group: no three nodes are of one.
    orderers.kill(3);
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain_at(&[1, 2, 4], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: upgrade"]
async fn the_data_of_the_last_release_opens_however_many_operators_deleted_a_former_group() {
    for deleters in 1..=4 {
        let Some(mut orderers) = founded_with_earlier(&[1, 2, 3, 4]).await else { return };
        let (first, mut sent) = (groups(&orderers, 1), orderers.order(1, 5).await);
        orderers.change(1, &["incarnation"]).await;
        sent.extend(orderers.order(2, 5).await);
        orderers.check_chain(&sent).await;
        for id in 1..=4 {
            orderers.stop(id, Signal::SIGTERM).await;
        }
        (1..=deleters).for_each(|id| first.iter().for_each(|group| orderers.delete_folders_of(id, group)));
        for id in 1..=4 {
            orderers.start_again(id).await;
        }
        for id in 1..=4 {
            orderers.wait_until_ready(id).await;
            sent.extend(orderers.order(id, 3).await);
        }
        orderers.change(3, &["incarnation"]).await;
        sent.extend(orderers.order(4, 5).await);
        orderers.check_chain(&sent).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: upgrade"]
async fn a_group_that_both_releases_have_founded_rises_with_nothing_set_and_is_upgraded() {
    let Some(mut orderers) = joined_with_earlier(&[1, 4], None).await else { return };
    orderers.wait_until_ready(2).await;
    orderers.reach_level(5).await;
    let mut sent = orderers.order(2, 5).await;
    orderers.check_chain(&sent).await;
    for id in [1, 4] {
        orderers.stop(id, Signal::SIGTERM).await;
        orderers.start_again(id).await;
        orderers.wait_until_ready(id).await;
        sent.extend(orderers.order(id, 5).await);
    }
    orderers.check_chain(&sent).await;
    wait_for_line(&orderers, 4, "level 5").await;
}

/// Four nodes at the level that lets an update mark a channel. These run the last release.
async fn founded_with_earlier(earlier: &[u16]) -> Option<Orderers> {
    let orderers = joined_with_earlier(earlier, Some("4")).await?;
    orderers.reach_level(4).await;
    Some(orderers)
}

async fn joined_with_earlier(earlier: &[u16], level: Option<&str>) -> Option<Orderers> {
    let programs = earlier_programs()?;
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    if let Some(level) = level {
        orderers.set(1..=4, LEVEL, level);
    }
    for id in 1..=4 {
        match earlier.contains(&id) {
            true => orderers.start_by(id, Command::new(programs.join("orderer"))).await,
            false => orderers.start_again(id).await,
        }
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    Some(orderers)
}

/// The folder of the last release's programs. Without one, the test is skipped.
pub fn earlier_programs() -> Option<PathBuf> {
    let programs = std::env::var_os("EARLIER_BIN");
    if programs.is_none() {
        skips::missing("EARLIER_BIN names no folder with the programs of the last release");
    }
    programs.map(PathBuf::from)
}

fn groups(orderers: &Orderers, id: u16) -> BTreeSet<OsString> {
    std::fs::read_dir(orderers.data(id).join("groups")).unwrap().map(|entry| entry.unwrap().file_name()).collect()
}
