//! `orderer restore`.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::process::Command;

use integration::crypto_folder::PEER_MSP_ID;
use integration::site::{STEP_TIMEOUT, in_time, wait_until};
use integration::skip::say_skipped;
use nix::sys::signal::Signal;
use orderer_node::client::{DeliverClient, Seek};
use skips::deadline::InTime as _;
use tokio::time::timeout;

use super::{DocumentedCommand, Running};
use crate::admin::join;
use crate::faults::operators::joining;
use crate::orderers::{CHANNEL, Orderers, user_of};

const RESTORE: DocumentedCommand = DocumentedCommand { page: "backup-and-recovery.md", block: "restore" };

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn it_ends_only_when_the_node_votes_in_all_its_channels_and_refuses_what_would_harm() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 5).await;
    orderers.check_chain(&sent).await;
    Running::start(&orderers, RESTORE, 2, "").fails(&mut orderers, "holds no joined/*.block").await;
    orderers.back_up(2).await;
    let younger = orderers.genesis_of("younger");
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &younger).await.status, 201);
    }
    orderers.change(1, &["incarnation"]).await;
    sent.extend(orderers.order(1, 5).await);
    orderers.stop(2, Signal::SIGTERM).await;
    Running::start(&orderers, RESTORE, 2, "").fails(&mut orderers, "just start it").await;

    orderers.wipe(2);
    orderers.start_again(2).await;
    Running::start(&orderers, RESTORE, 2, "").fails(&mut orderers, "stop the node first").await;
    orderers.kill(2);
    orderers.stop(3, Signal::SIGTERM).await;
    Running::start(&orderers, RESTORE, 2, "").fails(&mut orderers, "none from consenter 3").await;
    assert!(!orderers.data(2).join("ledger").join(CHANNEL).exists());
    orderers.start_again(3).await;

    // As a copy leaves it that was killed.
    fs::create_dir_all(orderers.data(2).join("restoring")).unwrap();
    fs::write(orderers.data(2).join("restoring/blocks-000007.seg"), "half").unwrap();
    for _ in 0..2 {
        orderers.command(2, &["restore", "--from", orderers.backup(2).to_str().unwrap()]).unwrap();
    }
    orderers.start_again(2).await;
    let waiting = Running::start(&orderers, RESTORE, 2, "");
    waiting.says("channel younger: this node is one of its consenters, but has not joined it").await;
    assert_eq!(join(orderers.admin(2), &younger).await.status, 201);
    waiting.succeeds(&mut orderers).await;
    orderers.kill(4);
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_and_journals_from_a_snapshot_are_set_aside_and_the_ledger_stays() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    // Only the node knows where its socket is, as under systemd.
    orderers.set(2..=2, "ORDERER_BFT_SOCKETS_STATUS", &orderers.file("elsewhere.sock"));
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.set(2..=2, "ORDERER_BFT_SOCKETS_STATUS", "");
    let mut sent = orderers.order(1, 5).await;
    orderers.check_chain(&sent).await;
    orderers.command(2, &["status"]).unwrap();
    orderers.back_up(2).await;
    Running::start(&orderers, RESTORE, 2, "--set-aside").fails(&mut orderers, "the node runs").await;
    orderers.kill(2);
    let wal = orderers.environment(2)["ORDERER_CONSENSUS_WALDIR"].clone();
    orderers.set(2..=2, "ORDERER_CONSENSUS_WALDIR", &orderers.file("another"));
    Running::start(&orderers, RESTORE, 2, "--set-aside").fails(&mut orderers, "the node's Consensus.WALDir").await;
    orderers.set(2..=2, "ORDERER_CONSENSUS_WALDIR", &wal);
    let promises = [(orderers.data(2), "aa"), (orderers.backup(2), "bb")].map(|(dir, byte)| {
        fs::write(dir.join("joined/FENCED"), byte.repeat(32) + "\n").unwrap();
        byte.repeat(32) + "\n"
    });
    let printed = Running::start(&orderers, RESTORE, 2, "--set-aside").succeeds(&mut orderers).await;
    assert!(printed.matches("never move it back").count() == 2 && !printed.contains("copying"), "{printed}");
    assert_eq!(fs::read_to_string(orderers.data(2).join("joined/FENCED")).unwrap(), promises.concat());
    orderers.kill(1);
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain_at(&[2, 3, 4], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn no_journal_is_set_aside_while_the_others_run_but_too_few_of_them_vote() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 5).await;
    orderers.check_chain(&sent).await;
    orderers.back_up(3).await;
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    // Without node 4, nobody readmits node 3.
    [4, 3].into_iter().for_each(|id| orderers.kill(id));
    orderers.wipe(3);
    integration::folder::copy(&orderers.backup(3).join("joined"), &orderers.data(3).join("joined")).unwrap();
    orderers.start_again(3).await;
    for id in 1..=3 {
        assert_eq!(orderers.wait_for_page(id, "/readyz?all", "no quorum of its consenters votes").await, 503);
    }
    let said = orderers.command(4, &["restore", "--set-aside"]).unwrap_err();
    assert!(said.contains("too few of them vote") && !said.contains("never move it back"), "{said}");

    orderers.start_again(4).await;
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    sent.extend(orderers.order(1, 5).await);
    orderers.check_chain(&sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_config_block_leads_a_backup_to_consenters_that_it_does_not_know() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 5).await;
    orderers.check_chain(&sent).await;
    orderers.back_up(2).await;
    orderers.wait_until_ready(2).await;
    let newest = orderers.change(1, &["consenter", "remove", "--id", "4"]).await;
    fs::write(orderers.file("newest.block"), &newest).unwrap();
    sent.extend(orderers.order(1, 5).await);
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
    [2, 4].into_iter().for_each(|id| orderers.kill(id));
    orderers.wipe(2);
    Running::start(&orderers, RESTORE, 2, "").fails(&mut orderers, "give its newest config block with --join").await;
    Running::start(&orderers, RESTORE, 2, &joining(orderers.file("newest.block"))).succeeds(&mut orderers).await;
    assert_eq!(fs::read(orderers.data(2).join(format!("joined/{CHANNEL}.block"))).unwrap(), newest);
    orderers.kill(1);
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain_at(&[2, 3], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: image"]
async fn root_leaves_files_that_belong_to_the_owner_of_the_data_folder() {
    if !nix::unistd::geteuid().is_root() {
        return say_skipped("a restore as root: this test is not run by root");
    }
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.check_chain(&orderers.order(1, 5).await).await;
    orderers.back_up(2).await;
    orderers.kill(2);
    orderers.wipe(2);
    fs::create_dir_all(orderers.data(2)).unwrap();
    assert!(Command::new("chown").args(["-R", "7051:7051", &orderers.file("")]).status_in_time().unwrap().success());
    fs::set_permissions(orderers.file(""), fs::Permissions::from_mode(0o755)).unwrap();
    orderers.command(2, &["restore", "--from", orderers.backup(2).to_str().unwrap()]).unwrap();
    for file in [format!("joined/{CHANNEL}.block"), format!("ledger/{CHANNEL}"), "joined/lock".to_owned()] {
        assert_eq!(fs::metadata(orderers.data(2).join(file)).unwrap().uid(), 7051);
    }
    orderers.command(2, &["recover", "gather", "--folder", &orderers.file("recovery")]).unwrap();
    assert_eq!(fs::metadata(orderers.file("recovery")).unwrap().uid(), 7051);
    let ledger = orderers.data(2).join("ledger").join(CHANNEL);
    fs::remove_dir_all(&ledger).unwrap();
    let said = orderers.command(2, &["export", "--ahead", "--to", &orderers.file("export")]).unwrap_err();
    assert!(said.contains("let the node catch up"), "{said}");
    assert_eq!(fs::metadata(ledger).unwrap().uid(), 7051);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consenter_whose_join_block_does_not_name_it_is_not_restored_without_a_quorum_of_the_others() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1, 2]).await;
    let add = [vec!["consenter".to_owned(), "add".to_owned()], orderers.described(2, 2)].concat();
    orderers.change(1, &add.iter().map(String::as_str).collect::<Vec<_>>()).await;
    orderers.wait_for_relation(2, "consenter", "active").await;
    orderers.back_up(2).await;
    orderers.kill(2);
    orderers.wipe(2);
    fs::remove_dir_all(orderers.backup(2).join("ledger")).unwrap();
    let restore =
        |orderers: &Orderers| orderers.command(2, &["restore", "--from", orderers.backup(2).to_str().unwrap()]);
    assert!(restore(&orderers).unwrap_err().contains("are no quorum"));
    orderers.kill(1);
    assert!(restore(&orderers).unwrap_err().contains("whether it has become one"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_channel_of_one_consenter_is_left_out_and_the_others_are_restored() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let alone = orderers.bft_genesis_of("alone", &[2]);
    fs::write(orderers.file("alone.block"), &alone).unwrap();
    assert_eq!(join(orderers.admin(2), &alone).await.status, 201);
    let sent = orderers.order(1, 5).await;
    orderers.check_chain(&sent).await;
    wait_until_begun(&orderers, 2, 2).await;
    fs::write(orderers.data(2).join("joined/alone_old.block"), &alone).unwrap();
    orderers.back_up(2).await;
    orderers.kill(2);
    orderers.wipe(2);
    Running::start(&orderers, RESTORE, 2, "").fails(&mut orderers, "with --leave-out").await;
    let contradiction = joining(orderers.file("alone.block")) + "--leave-out alone";
    Running::start(&orderers, RESTORE, 2, &contradiction).fails(&mut orderers, "with channel alone all the same").await;
    let printed = Running::start(&orderers, RESTORE, 2, "--leave-out alone").succeeds(&mut orderers).await;
    assert!(printed.contains("alone: it is left out"), "{printed}");
    assert!(["joined/alone.block", "ledger/alone"].iter().all(|it| !orderers.data(2).join(it).exists()));
    orderers.check_chain(&sent).await;
    assert_eq!(join(orderers.admin(2), &alone).await.status, 400, "it would begin a second chain");
    Running::start(&orderers, RESTORE, 2, "").fails(&mut orderers, "name it with --leave-out").await;
    let wrong = format!("--leave-out alone --leave-out {CHANNEL}");
    Running::start(&orderers, RESTORE, 2, &wrong).fails(&mut orderers, "was to be left out").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_consenter_that_is_started_on_its_join_blocks_begins_no_second_chain() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    let sent = orderers.order(1, 2).await;
    orderers.check_chain_at(&[1], &sent).await;
    wait_until_begun(&orderers, 1, 1).await;
    orderers.back_up(1).await;
    orderers.kill(1);
    orderers.wipe(1);
    integration::folder::copy(&orderers.backup(1).join("joined"), &orderers.data(1).join("joined")).unwrap();
    orderers.start_again(1).await;
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", "no journal of its group").await, 503);
    assert_eq!(join(orderers.admin(1), &orderers.bft_genesis_of("second", &[1])).await.status, 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_consenter_that_has_begun_a_second_chain_warns_of_a_peer_that_is_ahead_and_goes_on() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    let height = orderers.check_chain_at(&[1], &orderers.order(1, 10).await).await;
    orderers.kill(1);
    orderers.wipe(1);
    orderers.start_and_join(&[1]).await;
    orderers.wait_until_ready(1).await;

    let peer = user_of(&(orderers.keys.peer().join("msp"), PEER_MSP_ID));
    let connection = orderers.endpoint(1).connect().await.unwrap();
    // The warning would name one of the first two if it counted.
    let (of_client, of_one_block) = ((&orderers.user, Seek::from(900)), (&peer, Seek::range(800, 800)));
    for (reader, seek) in [of_client, of_one_block, (&peer, Seek::from(height))] {
        assert!(
            timeout(STEP_TIMEOUT, DeliverClient::open(&connection, reader, seek).await.unwrap().next())
                .await
                .unwrap()
                .is_err()
        );
    }
    let metric = format!("ordering_channel_peer_ahead{{channel=\"{CHANNEL}\"}} 1");
    orderers.wait_for_page(1, "/metrics", &metric).await;
    let said = orderers.command(1, &["check", "--channel", CHANNEL]).unwrap_err();
    assert!(said.contains("nothing was sent, because a peer is ahead") && !said.contains("one envelope"), "{said}");

    in_time("the chain passes the peer's", async {
        while orderers.check_chain_at(&[1], &orderers.order(1, 5).await).await <= height {}
    })
    .await;
    orderers.wait_until_ready(1).await;
    let words = format!("asked for the blocks from {height} on, while the height here was 1.");
    let status = orderers.command(1, &["status"]).unwrap();
    let warning = status.lines().find(|line| line.contains(&words));
    assert!(warning.is_some_and(|line| line.starts_with("WARNING") && line.contains("peer0")), "{status}");
    orderers.wait_for_log(1, &words).await;
    assert_eq!(orderers.said(1).matches("a peer is ahead").count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_fellow_consenters_have_left_since_the_backup_is_not_restored() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1, 2, 3]);
    orderers.start_and_join(&[1, 2, 3]).await;
    orderers.back_up(1).await;
    for id in 1..=3 {
        orderers.wait_until_ready(id).await;
    }
    orderers.change(1, &["consenter", "remove", "--id", "3"]).await;
    let sent = orderers.order(1, 1).await;
    orderers.check_chain_at(&[1, 2], &sent).await;
    orderers.kill(1);
    orderers.wipe(1);
    Running::start(&orderers, RESTORE, 1, "").fails(&mut orderers, "are no quorum").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_consenter_without_channels_that_has_lost_its_journal_folder_refuses_a_join_that_would_be_stuck() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    orderers.order(1, 1).await;
    wait_until_begun(&orderers, 1, 1).await;
    assert_eq!(crate::admin::delete(orderers.admin(1), CHANNEL).await.status, 204);
    orderers.stop(1, Signal::SIGTERM).await;
    let wal = orderers.environment(1)["ORDERER_CONSENSUS_WALDIR"].clone();
    fs::read_dir(wal).unwrap().for_each(|group| drop(fs::remove_dir_all(group.unwrap().path())));
    orderers.start_again(1).await;
    let answer = join(orderers.admin(1), &orderers.bft_genesis_of("second", &[1])).await;
    assert!(answer.status == 400 && answer.text().contains("MOD_SMART_INCARNATION_"), "{}", answer.text());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_journal_folder_that_cannot_be_read_is_not_taken_for_a_lost_journal() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    orderers.order(1, 1).await;
    let group = fs::read_dir(orderers.data(1).join("groups")).unwrap().next().unwrap().unwrap();
    let has_decided = async || Ok(!group.path().join("undecided").exists());
    wait_until("the group has noted its first decision", has_decided).await.unwrap();
    assert_eq!(crate::admin::delete(orderers.admin(1), CHANNEL).await.status, 204);
    orderers.stop(1, Signal::SIGTERM).await;
    orderers.start_again(1).await;
    let wal = orderers.environment(1)["ORDERER_CONSENSUS_WALDIR"].clone();
    let journal = std::path::Path::new(&wal).join(group.file_name());
    let aside = journal.with_extension("aside");
    fs::rename(&journal, &aside).unwrap();
    // Root reads a folder whatever its permissions.
    std::os::unix::fs::symlink(&journal, &journal).unwrap();
    let second = orderers.bft_genesis_of("second", &[1]);
    let refusal = join(orderers.admin(1), &second).await.text();
    assert!(refusal.contains("let its user read that folder") && !refusal.contains("recover"), "{refusal}");
    fs::remove_file(&journal).unwrap();
    fs::rename(&aside, &journal).unwrap();
    assert_eq!(join(orderers.admin(1), &second).await.status, 201);
}

async fn wait_until_begun(orderers: &Orderers, id: u16, groups: usize) {
    let notes = orderers.data(id).join("joined/NOTES");
    let is_noted = async || Ok(fs::read_to_string(&notes).is_ok_and(|it| it.matches("begun").count() >= groups));
    wait_until("it notes that its groups have begun", is_noted).await.unwrap();
}
