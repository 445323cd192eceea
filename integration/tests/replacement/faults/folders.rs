//! Folders that other users of the machine can look into, and one that goes with its container.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use integration::binary;
use nix::sys::signal::Signal;
use skips::deadline::InTime as _;

use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn other_users_cannot_read_what_a_node_and_its_commands_store_whatever_the_umask() {
    let mut orderers = lone_consenter().await;
    let home = orderers.folder(1);
    let at = |name: &str| home.join(name).display().to_string();
    orderers.set(1..=1, "ORDERER_BFT_AUDIT_DIR", &at("audit"));
    orderers.set(1..=1, "ORDERER_BFT_SOCKETS_BROADCAST", &at("run/broadcast.sock"));
    orderers.start_by(1, without_umask()).await;
    assert_eq!(crate::admin::join(orderers.admin(1), &orderers.genesis).await.status, 201);
    orderers.wait_until_ready(1).await;
    let sent = orderers.order(1, 5).await;
    orderers.check_chain_at(&[1], &sent).await;
    orderers.stop(1, Signal::SIGTERM).await;
    let (export, recovery) = (at("export"), at("recovery"));
    for arguments in [
        &["export", "--ahead", "--to", &export][..],
        &["recover", "gather", "--channel", CHANNEL, "--folder", &recovery],
    ] {
        let output =
            without_umask().args(arguments).env_clear().envs(orderers.environment(1)).output_in_time().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let stored = all_in(&home);
    for part in
        ["journal-0", "blocks-0", "blockfile_0", "broadcast.sock", "administrators.log", "recovery/testchannel/ledger"]
    {
        assert!(stored.iter().any(|path| path.to_string_lossy().contains(part)), "no {part} in {stored:#?}");
    }
    assert_eq!(open_to_others(&home), [] as [PathBuf; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_closes_what_an_earlier_release_and_fabric_left_open_and_follows_no_link() {
    let mut orderers = lone_consenter().await;
    orderers.start_and_join(&[1]).await;
    let sent = orderers.order(1, 5).await;
    orderers.check_chain_at(&[1], &sent).await;
    orderers.stop(1, Signal::SIGTERM).await;
    let home = orderers.folder(1);
    for file in ["ledger/index/000001.log", "ledger/archive/ch/1.block", "snapshots/ch/1.snap", "other/file"] {
        fs::create_dir_all(home.join(file).parent().unwrap()).unwrap();
        fs::write(home.join(file), "").unwrap();
    }
    symlink(home.join("other"), home.join("ledger/archive/link")).unwrap();
    for path in all_in(&home).into_iter().filter(|path| path.is_dir() || path.is_file()) {
        fs::set_permissions(&path, Permissions::from_mode(if path.is_dir() { 0o755 } else { 0o644 })).unwrap();
    }
    orderers.start_again(1).await;
    assert_eq!(open_to_others(&home), [home.join("other"), home.join("other/file")]);
    orderers.check_chain_at(&[1], &sent).await;
}

/// Fabric's BFT orderers survive this, so deployers give that folder no volume.
#[tokio::test(flavor = "multi_thread")]
async fn a_channel_orders_after_all_nodes_have_lost_fabrics_wal_folder() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    // Nodes 3 and 4 begin with their journals in that folder, as release 0.3.0 kept them.
    orderers.set(1..=2, JOURNAL_DIR, "");
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 5).await;
    orderers.check_chain(&sent).await;
    for id in 3..=4 {
        orderers.kill(id);
        orderers.set(id..=id, JOURNAL_DIR, "");
        orderers.command(id, &["verify"]).expect("a command finds the journals before they have moved");
        orderers.start_again(id).await;
        orderers.wait_for_log(id, "moved the journal").await;
    }
    for id in 1..=4 {
        orderers.kill(id);
        drop(fs::remove_dir_all(orderers.folder(id).join("wal")));
    }
    for id in 1..=4 {
        orderers.start_again(id).await;
    }
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
        assert!(!orderers.folder(id).join("wal").exists());
    }
    sent.extend(orderers.order(1, 5).await);
    orderers.check_chain(&sent).await;
}

async fn lone_consenter() -> Orderers {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers
}

fn without_umask() -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", r#"umask 0 && exec "$0" "$@""#]).arg(binary::orderer().unwrap());
    command
}

/// Everything below a folder, in order and without links.
fn all_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path());
    let below = |path: PathBuf| all_in(&path).into_iter().chain([path]);
    let mut all: Vec<_> = entries.filter(|path| !path.is_symlink()).flat_map(below).collect();
    all.sort();
    all
}

fn open_to_others(folder: &Path) -> Vec<PathBuf> {
    let is_open = |path: &PathBuf| path.metadata().is_ok_and(|found| found.permissions().mode() & 0o007 != 0);
    all_in(folder).into_iter().filter(is_open).collect()
}

const JOURNAL_DIR: &str = "ORDERER_BFT_JOURNALDIR";
