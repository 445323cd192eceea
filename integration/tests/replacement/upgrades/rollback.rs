//! States in which an earlier release could fork a chain, and so must not start (docs/upgrading.md#roll-back).

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use integration::site::wait_until;
use nix::sys::signal::Signal;

use super::earlier_release::earlier_programs;
use crate::orderers::Orderers;

#[tokio::test(flavor = "multi_thread")]
async fn earlier_releases_are_barred_while_the_journals_are_lost() {
    let mut orderers = without_its_journal().await;
    for (dir, kept) in journal_folders(&orderers).into_iter().filter(|(_, kept)| kept.exists()) {
        drop(fs::remove_dir_all(&dir));
        fs::rename(kept, dir).unwrap();
    }
    // As the manual says for original disks that come back.
    drop(fs::remove_file(orderers.data(1).join("journal-folder")));
    orderers.start_again(1).await;
    wait_for_layout(&orderers.data(1), 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_releases_are_barred_from_both_folders_of_an_export_until_the_return_is_called_off() {
    let (mut orderers, to) = exported().await;
    assert_eq!((layout_of(&orderers.data(1)), layout_of(Path::new(&to))), (2, 2));
    fs::remove_dir_all(to).and_then(|()| fs::remove_file(orderers.data(1).join("exported"))).unwrap();
    orderers.start_again(1).await;
    wait_for_layout(&orderers.data(1), 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: upgrade"]
async fn the_last_release_starts_neither_without_the_journals_nor_after_an_export() {
    let Some(earlier) = earlier_programs() else { return };
    let is_refused = async |mut orderers: Orderers| {
        orderers.launch(1, Command::new(earlier.join("orderer")));
        assert_eq!(orderers.wait_for_end(1).await.code(), Some(1));
        assert!(orderers.said(1).lines().last().unwrap().contains("start that one"), "{}", orderers.said(1));
    };
    is_refused(without_its_journal().await).await;
    is_refused(exported().await.0).await;
}

/// A stopped node that is the only consenter of its channel.
async fn lone_node() -> Orderers {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.keep_quiet_between_steps();
    orderers.genesis = orderers.raft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    orderers.check_chain_at(&[1], &orderers.order(1, 1).await).await;
    orderers.stop(1, Signal::SIGTERM).await;
    assert_eq!(layout_of(&orderers.data(1)), 1);
    orderers
}

/// The folders that may hold the node's groups and journals, each with a place to keep it.
fn journal_folders(orderers: &Orderers) -> [(PathBuf, PathBuf); 2] {
    let kept = |name| PathBuf::from(orderers.file(name));
    [(orderers.data(1).join("groups"), kept("kept-groups")), (orderers.folder(1).join("wal"), kept("kept-wal"))]
}

/// It has run without those folders.
async fn without_its_journal() -> Orderers {
    let mut orderers = lone_node().await;
    for (dir, kept) in journal_folders(&orderers).into_iter().filter(|(dir, _)| dir.exists()) {
        fs::rename(dir, kept).unwrap();
    }
    orderers.start_again(1).await;
    orderers.wait_for_page(1, "/readyz?all", "have no journal").await;
    wait_for_layout(&orderers.data(1), 2).await;
    orderers.kill(1);
    orderers
}

/// With the folder of the export.
async fn exported() -> (Orderers, String) {
    let orderers = lone_node().await;
    let to = orderers.file("export");
    orderers.command(1, &["export", "--to", &to, "--abandon-waiting"]).unwrap();
    (orderers, to)
}

async fn wait_for_layout(dir: &Path, layout: i64) {
    wait_until(&format!("the layout is {layout}"), async || Ok(layout_of(dir) == layout)).await.unwrap();
}

fn layout_of(dir: &Path) -> i64 {
    let stamp: toml::Table = fs::read_to_string(dir.join("release.toml")).unwrap().parse().unwrap();
    stamp["layout"].as_integer().unwrap()
}
