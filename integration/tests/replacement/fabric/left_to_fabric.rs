//! What a start and the commands do with a data folder on which Fabric's orderer has gone on, without its programs.

use std::fs;
use std::path::{Path, PathBuf};

use integration::folder;

use super::migration::{as_if_fabric_had_run, blocks_in, does_not_start, exported_after, says, write_over};
use super::takeover::prepare;
use crate::admin::join;
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn an_export_on_which_fabric_has_run_is_taken_over_only_after_a_rehearsal() {
    let mut orderers = prepare(|_, length| length).await;
    let data = orderers.data(1);
    as_if_returned(&data);
    is_refused(&mut orderers).await;
    orderers.command(1, &["rehearse"]).unwrap();
    orderers.start_again(1).await;
    // The manual allows that after the takeover.
    orderers.kill(1);
    for name in ["index", "rehearsal"] {
        fs::remove_dir_all(data.join(name)).unwrap();
    }
    orderers.start_again(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rehearsal_with_lines_to_do_lets_no_node_start_on_an_export() {
    let (mut orderers, _) = returned().await;
    says(&orderers.command(1, &["rehearse"]).unwrap_err(), "it needs a new group");
    is_refused(&mut orderers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_last_rehearsal_counts_and_only_for_its_channels_and_one_takeover() {
    let mut orderers = prepare(|_, length| length).await;
    let data = orderers.data(1);
    as_if_returned(&data);
    orderers.command(1, &["rehearse"]).unwrap();
    let other = add_other_chain(&data);
    is_refused(&mut orderers).await;
    says(&orderers.command(1, &["rehearse"]).unwrap_err(), "other: TO DO");
    fs::remove_dir_all(other).unwrap();
    is_refused(&mut orderers).await;

    orderers.command(1, &["rehearse"]).unwrap();
    orderers.start_again(1).await;
    orderers.kill(1);
    let aside = data.join("rolled-back-1");
    fs::create_dir(&aside).unwrap();
    for name in ["joined", "groups", "ledger", "wal"].into_iter().filter(|name| data.join(name).exists()) {
        fs::rename(data.join(name), aside.join(name)).unwrap();
    }
    is_refused(&mut orderers).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_does_not_pass_over_the_chains_of_an_export_on_which_fabric_has_run() {
    let (mut orderers, to) = returned().await;
    let (folder, genesis, old) = (orderers.file("recovery"), genesis_file(&orderers), orderers.data(1).join("ledger"));
    let gather = ["recover", "gather", "--folder", &folder, "--join", &genesis, "--ledgers", old.to_str().unwrap()];
    says(&orderers.command(1, &gather).unwrap_err(), REFUSAL);
    assert!(!to.join("joined").exists());
    is_refused(&mut orderers).await;

    fs::rename(to.join("chains").join(CHANNEL), orderers.file("kept")).unwrap();
    orderers.command(1, &gather).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_restore_leaves_no_chain_to_a_takeover_that_nobody_has_asked_for() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.check_chain(&orderers.order(1, 1).await).await;
    orderers.kill(4);
    let (data, genesis, export) = (orderers.data(4), genesis_file(&orderers), orderers.file("export"));
    orderers.command(4, &["export", "--to", &export, "--abandon-waiting"]).unwrap();
    orderers.wipe(4);
    let other = add_other_chain(&data);
    fs::rename(Path::new(&export).join("chains").join(CHANNEL), data.join("chains").join(CHANNEL)).unwrap();
    let restore = |more: &[&str]| orderers.command(4, &[&["restore", "--join", &genesis], more].concat());
    says(&restore(&["--leave-out", "other"]).unwrap_err(), "the node would take channel other over");
    as_if_returned(&data);
    says(&restore(&[]).unwrap_err(), REFUSAL);
    assert!(!data.join("joined").exists());

    // The chain of a channel that the others order may stay, and needs no rehearsal.
    fs::remove_dir_all(other).unwrap();
    restore(&[]).unwrap();
    orderers.start_again(4).await;
    orderers.wait_until_ready(4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_works_on_a_ledger_that_fabric_has_left_behind_since_the_takeover() {
    let mut orderers = prepare(|_, length| length).await;
    orderers.start_again(1).await;
    orderers.kill(1);
    let (to, folder) = (orderers.file("export"), orderers.file("recovery"));
    let commands: [&[&str]; 3] =
        [&["export", "--to", &to, "--abandon-waiting"], &["recover", "gather", "--folder", &folder], &["restore"]];
    // As if the chain had ended there, and the operators had started Fabric's orderer again.
    for mark in ["open 0", "asking 0"] {
        fs::write(orderers.data(1).join(format!("joined/{CHANNEL}.taken-over")), mark).unwrap();
        for command in commands {
            says(&orderers.command(1, command).unwrap_err(), "Fabric's orderer has gone on after block 0");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_from_before_the_return_does_not_hide_the_blocks_of_an_export() {
    let (mut orderers, to) = returned().await;
    add_fabrics_block(&to.join("chains").join(CHANNEL));
    for part in ["joined", "ledger"] {
        folder::copy(&orderers.data(1).join(part), &to.join(part)).unwrap();
    }
    let (again, recovery) = (orderers.file("again"), orderers.file("recovery"));
    let commands: [&[&str]; 2] =
        [&["export", "--to", &again, "--abandon-waiting"], &["recover", "gather", "--folder", &recovery]];
    // A channel that began with this service has no mark.
    for mark in [None, Some("open 0"), Some("asking 0")] {
        if let Some(mark) = mark {
            fs::write(to.join(format!("joined/{CHANNEL}.taken-over")), mark).unwrap();
        }
        for command in commands {
            says(&orderers.command(1, command).unwrap_err(), "a backup from before the return");
        }
        let before = orderers.said(1).len();
        does_not_start(&mut orderers, 1, "a backup from before the return").await;
        says(&orderers.said(1)[before..], "a backup from before the return");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spent_mark_does_not_hide_the_blocks_of_an_export_from_a_recovery_or_an_export() {
    let (orderers, to) = returned().await;
    add_fabrics_block(&to.join("chains").join(CHANNEL));
    for part in ["joined", "ledger"] {
        folder::copy(&orderers.data(1).join(part), &to.join(part)).unwrap();
    }
    fs::write(to.join(format!("joined/{CHANNEL}.taken-over")), "removed").unwrap();
    let (again, recovery, genesis) = (orderers.file("again"), orderers.file("recovery"), genesis_file(&orderers));
    let (gather, refusal) = (["recover", "gather", "--folder", &recovery, "--join", &genesis], "ledger lacks");
    says(&orderers.command(1, &["export", "--to", &again, "--abandon-waiting"]).unwrap_err(), refusal);
    says(&orderers.command(1, &gather).unwrap_err(), refusal);

    // Nor does a backup that lacks the channel.
    let join_block = to.join(format!("joined/{CHANNEL}.block"));
    fs::remove_file(&join_block).unwrap();
    says(&orderers.command(1, &gather).unwrap_err(), refusal);
    assert!(!join_block.exists());

    fs::rename(to.join("chains").join(CHANNEL), orderers.file("kept")).unwrap();
    orderers.command(1, &gather).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_ledger_does_not_make_an_export_look_used() {
    let (mut orderers, to) = returned().await;
    add_fabrics_block(&to.join("chains").join(CHANNEL));
    folder::copy(&orderers.data(1).join("ledger"), &to.join("ledger")).unwrap();
    let (recovery, genesis) = (orderers.file("recovery"), genesis_file(&orderers));
    says(&orderers.command(1, &["recover", "gather", "--folder", &recovery, "--join", &genesis]).unwrap_err(), REFUSAL);
    is_refused(&mut orderers).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_is_restored_on_an_export_from_a_backup_from_before_the_return() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.check_chain(&orderers.order(1, 1).await).await;
    orderers.back_up(4).await;
    orderers.kill(4);
    let (data, backup, export) = (orderers.data(4), orderers.backup(4), orderers.file("export"));
    orderers.command(4, &["export", "--to", &export, "--abandon-waiting"]).unwrap();
    add_fabrics_block(&Path::new(&export).join("chains").join(CHANNEL));
    // After the last mark, this service has ordered no block before the return.
    for mark in [None, Some("open 0"), Some("open 1")] {
        if let Some(mark) = mark {
            fs::write(backup.join(format!("joined/{CHANNEL}.taken-over")), mark).unwrap();
        }
        orderers.wipe(4);
        folder::copy(Path::new(&export), &data).unwrap();
        as_if_returned(&data);
        for _ in 0..2 {
            orderers.command(4, &["restore", "--from", backup.to_str().unwrap()]).unwrap();
        }
    }
    orderers.start_again(4).await;
    orderers.wait_until_ready(4).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_channel_that_is_joined_after_a_failed_takeover_of_an_export_stops_no_restart() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.check_chain(&orderers.order(1, 1).await).await;
    let newest_config = orderers.change(4, &["batch-size", "--max-messages", "3"]).await;
    orderers.kill(4);
    let (data, export) = (orderers.data(4), orderers.file("export"));
    orderers.command(4, &["export", "--to", &export, "--abandon-waiting"]).unwrap();
    orderers.wipe(4);
    folder::copy(Path::new(&export), &data).unwrap();
    as_if_returned(&data);
    fs::create_dir(data.join("rehearsal")).unwrap();
    fs::write(data.join("rehearsal/passed"), CHANNEL).unwrap();
    // No other node has this block, so the ledger stays shorter than the chain however fast it catches up.
    let chain = data.join("chains").join(CHANNEL);
    add_fabrics_block(&chain);
    let mut blocks = blocks_in(&chain);
    blocks[1].data.as_mut().unwrap().data[0] = "damaged".into();
    write_over(&chain, &blocks);

    orderers.start_again(4).await;
    says(&orderers.said(4), "cannot be taken over");
    assert_ne!(join(orderers.admin(4), &orderers.genesis).await.status, 201);
    assert!(!data.join(format!("joined/{CHANNEL}.taken-over")).exists(), "a restart must try the takeover again");
    assert_eq!(join(orderers.admin(4), &newest_config).await.status, 201);
    orderers.kill(4);
    orderers.start_again(4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_refusal_of_an_export_asks_who_has_ordered_last_before_it_names_fabrics_program() {
    let (orderers, _) = returned().await;
    let said = orderers.command(1, &["recover", "gather", "--folder", &orderers.file("recovery")]).unwrap_err();
    let (condition, _) = said.split_once("Fabric's program").unwrap();
    says(condition, "peer channel getinfo");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rehearsal_refuses_a_rollback_after_this_service_has_ordered() {
    let (orderers, to) = returned().await;
    let (chain, ledger) = (to.join("chains").join(CHANNEL), to.join("rolled-back-1/ledger"));
    folder::copy(&orderers.data(1).join("ledger"), &ledger).unwrap();
    let (rehearse, refusal) = (|| orderers.command(1, &["rehearse"]).unwrap_err(), "the rollback came too late");
    assert!(!rehearse().contains(refusal));
    write_over(&chain, &blocks_in(&chain)[..1]);
    says(&rehearse(), refusal);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_remembers_the_groups_that_no_block_shows() {
    let (mut orderers, to) = exported_after(0).await;
    fs::create_dir_all(orderers.data(1).join("rolled-back-1/groups").join("a".repeat(64))).unwrap();
    orderers.command(1, &["export", "--to", &to, "--abandon-waiting"]).unwrap();
    orderers.set(1..=1, "ORDERER_FILELEDGER_LOCATION", &to);
    as_if_fabric_had_run(Path::new(&to));
    says(&orderers.command(1, &["rehearse"]).unwrap_err(), "it needs a new group");
    says(&fs::read_to_string(Path::new(&to).join("former-groups")).unwrap(), &"a".repeat(64));
}

/// An only consenter whose settings name its export, and that folder.
async fn returned() -> (Orderers, PathBuf) {
    let (mut orderers, to) = exported_after(1).await;
    orderers.set(1..=1, "ORDERER_FILELEDGER_LOCATION", &to);
    orderers.set(1..=1, "ORDERER_CONSENSUS_WALDIR", &format!("{to}/wal"));
    as_if_fabric_had_run(Path::new(&to));
    (orderers, to.into())
}

fn as_if_returned(location: &Path) {
    fs::write(location.join("made-by-export"), "").unwrap();
    as_if_fabric_had_run(location);
}

/// Only its header is valid.
fn add_fabrics_block(chain: &Path) {
    let mut blocks = blocks_in(chain);
    let mut next = blocks.last().unwrap().clone();
    let header = next.header.as_mut().unwrap();
    header.previous_hash = header.hash().to_vec().into();
    header.number += 1;
    next.metadata.as_mut().unwrap().metadata[0].clear();
    blocks.push(next);
    write_over(chain, &blocks);
}

/// It cannot be taken over.
fn add_other_chain(location: &Path) -> PathBuf {
    let chain = location.join("chains/other");
    fs::create_dir_all(&chain).unwrap();
    fs::write(chain.join("blockfile_000000"), [3, 0, 0, 9]).unwrap();
    chain
}

fn genesis_file(orderers: &Orderers) -> String {
    let file = orderers.file("first.block");
    fs::write(&file, &orderers.genesis).unwrap();
    file
}

/// The log of node 1 holds its earlier refusals too.
async fn is_refused(orderers: &mut Orderers) {
    let before = orderers.said(1).len();
    does_not_start(orderers, 1, REFUSAL).await;
    says(&orderers.said(1)[before..], REFUSAL);
}

const REFUSAL: &str = "Fabric's orderer has run on the export";
