//! `orderer recover` without a step.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fabric_proto::common::{Block, BlockData};
use integration::client::broadcast;
use integration::folder;
use mod_smart::{GroupId, InstanceId, Record};
use prost::Message as _;
use replica_host::disk::DirDisk;
use replica_host::journal::{Journal, JournalOptions};

use super::check::CHECK;
use super::renew::{RENEW, sign_and_wrap};
use super::{DocumentedCommand, Running, all_succeed};
use crate::channels::renewal::{renew, renew_tls_key};
use crate::fabric::release::Fabric;
use crate::fabric::stage::Stage;
use crate::faults::operators::joining;
use crate::orderers::{CHANNEL, Orderers};

const RECOVER: DocumentedCommand = DocumentedCommand { page: "disaster-recovery.md", block: "recover" };

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn one_command_at_each_node_brings_two_channels_back_though_all_are_killed_on_the_way() {
    let (mut orderers, mut sent) = after_a_disaster().await;
    let options = joining(orderers.file("genesis.block")) + &joining(orderers.file("second.block")) + "--yes";
    for turn in 1..=4 {
        let interrupted: Vec<_> = (1..=3).map(|id| Running::start(&orderers, RECOVER, id, &options)).collect();
        tokio::time::sleep(Duration::from_millis(70 * turn)).await;
        drop(interrupted);
    }
    let mut all: Vec<_> = (1..=3).map(|id| Running::start(&orderers, RECOVER, id, &options)).collect();
    all[0].says("for consenter 4 to run this command").await;
    all.push(Running::start(&orderers, RECOVER, 4, &options));
    let printed = all_succeed(&mut orderers, all).await;
    assert!(
        printed[0].contains("proposed recovery block") && !printed[1..].concat().contains("proposed recovery block")
    );
    // A copy that does not show that the recovery was finished.
    folder::copy(orderers.file("recovery").as_ref(), orderers.file("early").as_ref()).unwrap();
    for channel in [CHANNEL, "second"] {
        fs::remove_file(orderers.file(&format!("early/{channel}/finished"))).unwrap();
    }
    sent.extend(orderers.order(1, 5).await);
    orderers.check_chain(&sent).await;
    let printed = Running::start(&orderers, RECOVER, 3, &options).succeeds(&mut orderers).await;
    assert!(printed.contains("the channels order again"), "{printed}");
    // Another proposal for the same number.
    let (other, file) = (orderers.file("other"), orderers.file(&format!("other/{CHANNEL}/proposal")));
    folder::copy(orderers.file("early").as_ref(), other.as_ref()).unwrap();
    let mut blocks = BlockData::decode(&fs::read(&file).unwrap()[..]).unwrap();
    let mut block = Block::decode(blocks.data.pop().unwrap()).unwrap();
    block.header.as_mut().unwrap().data_hash = Bytes::from_static(&[7; 32]);
    blocks.data.push(block.encode_to_vec().into());
    fs::write(&file, blocks.encode_to_vec()).unwrap();
    assert!(orderers.command(3, &["recover", "--folder", &other]).unwrap_err().contains("runs with another block"));

    (1..=4).for_each(|id| orderers.kill(id));
    orderers.wipe(1);
    for id in [1, 2] {
        Running::start(&orderers, RECOVER, id, &options)
            .fails(&mut orderers, "After another disaster, use a new folder")
            .await;
    }
    fs::remove_dir_all(orderers.file("recovery")).unwrap();
    orderers.wipe(1);
    folder::copy(orderers.file("early").as_ref(), orderers.file("recovery").as_ref()).unwrap();
    Running::start(&orderers, RECOVER, 1, &(options + " --wait 0"))
        .fails(&mut orderers, "for the nodes that have signed")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_folder_is_passed_round_and_nothing_is_signed_unasked_or_with_a_foreign_update() {
    let (mut orderers, mut sent) = after_a_disaster().await;
    let options = joining(orderers.file("genesis.block")) + &format!("--channel {CHANNEL} --wait 0 ");
    let turn = |orderers: &Orderers, id, more: &str| Running::start(orderers, RECOVER, id, &(options.clone() + more));
    // The first operator drafts an update that also removes a consenter.
    let folder = orderers.file("recovery");
    orderers.command(2, &["recover", "gather", "--folder", &folder, "--channel", CHANNEL, "--without", "4"]).unwrap();
    turn(&orderers, 3, "").fails(&mut orderers, "for consenters 1 and 4 to run").await;
    turn(&orderers, 1, "--absent 4").fails(&mut orderers, "it changes more than the incarnation").await;
    fs::remove_file(format!("{folder}/{CHANNEL}/update.pb")).unwrap();
    turn(&orderers, 3, "--absent 4").fails(&mut orderers, "for the proposal of consenter 1").await;
    turn(&orderers, 1, "--absent 4").fails(&mut orderers, "nobody has read a peer").await;
    assert!(!orderers.data(1).join("joined/FENCED").exists());
    // A file under its own id does not keep a node from signing.
    turn(&orderers, 1, "--yes").fails(&mut orderers, "Signed: consenter 1.").await;
    let mut files = fs::read_dir(format!("{folder}/{CHANNEL}")).unwrap().map(|file| file.unwrap().path());
    fs::write(files.find(|file| file.to_str().unwrap().contains("signatures-")).unwrap(), "").unwrap();
    turn(&orderers, 1, "--yes").fails(&mut orderers, "Signed: consenter 1. Not yet: consenters 2, 3 and 4").await;
    turn(&orderers, 2, "--yes").fails(&mut orderers, "Not yet: consenters 3 and 4").await;

    let options = joining(orderers.file("genesis.block")) + &format!("--channel {CHANNEL} --yes");
    let three = (1..=3).map(|id| Running::start(&orderers, RECOVER, id, &options)).collect();
    all_succeed(&mut orderers, three).await;
    sent.extend(orderers.order(1, 5).await);
    // The fourth comes when the others order.
    Running::start(&orderers, RECOVER, 4, &options).succeeds(&mut orderers).await;
    orderers.check_chain(&sent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_channel_is_marked_as_finished_by_a_node_that_serves_it_and_by_no_follower() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1, 2]).await;
    let second = orderers.bft_genesis_of("second", &[2]);
    for id in [1, 2] {
        assert_eq!(crate::admin::join(orderers.admin(id), &second).await.status, 201);
    }
    for id in [1, 2] {
        orderers.wait_until_ready(id).await;
    }
    (1..=2).for_each(|id| orderers.kill(id));
    let both = (1..=2).map(|id| Running::start(&orderers, RECOVER, id, "--yes")).collect();
    let printed = all_succeed(&mut orderers, both).await;
    assert!(printed[0].contains("only follows channel second"), "{}", printed[0]);
    let marks = [CHANNEL, "second"].map(|channel| orderers.file(&format!("recovery/{channel}/finished")));
    marks.iter().for_each(|mark| fs::remove_file(mark).unwrap());
    Running::start(&orderers, RECOVER, 1, "").succeeds(&mut orderers).await;
    assert_eq!(marks.map(|mark| fs::exists(mark).unwrap()), [true, false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordinary_move_of_the_channel_does_not_pass_for_a_recovery() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.keep_quiet_between_steps();
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.reach_level(5).await;
    let moved = orderers.change(1, &["incarnation"]).await;
    (1..=4).for_each(|id| orderers.kill(id));
    let folder = orderers.file("recovery");
    orderers.command(1, &["recover", "gather", "--folder", &folder]).unwrap();
    fs::write(format!("{folder}/{CHANNEL}/proposal"), BlockData { data: vec![moved.clone().into()] }.encode_to_vec())
        .unwrap();
    Running::start(&orderers, RECOVER, 1, "--yes --wait 0").fails(&mut orderers, "still waiting").await;
    assert!(
        orderers
            .command(1, &["recover", "apply", "--folder", &folder])
            .unwrap_err()
            .contains("the proposal is not valid")
    );
    assert!(!orderers.data(1).join("joined/FENCED").exists());

    // Nor does a proposal that begins with the move end the group before it.
    orderers.command(1, &["recover", "propose", "--folder", &folder]).unwrap();
    let file = format!("{folder}/{CHANNEL}/proposal");
    let mut blocks = BlockData::decode(&fs::read(&file).unwrap()[..]).unwrap();
    blocks.data.insert(0, moved.into());
    fs::write(&file, blocks.encode_to_vec()).unwrap();
    orderers.command(1, &["recover", "sign", "--folder", &folder]).unwrap();
    assert_eq!(fs::read_to_string(orderers.data(1).join("joined/FENCED")).unwrap().lines().count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_real_peer_follows_a_check_a_renewal_and_a_recovery() {
    let Some(fabric) = Fabric::v3(WITH_A_PEER) else { return };
    with_a_peer(&fabric).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_of_v2_5_follows_a_check_a_renewal_and_a_recovery() {
    let Some(fabric) = Fabric::v2_5(WITH_A_PEER) else { return };
    with_a_peer(&fabric).await;
}

async fn with_a_peer(fabric: &Fabric) {
    let mut stage = Stage::set(fabric).await;
    stage.orderers.reach_level(5).await;
    let ((msp, msp_id), address) = (stage.orderers.keys.user(), stage.peer.address().to_owned());
    let peer = format!("--peer {address} --reader-msp-dir {} --reader-msp-id {msp_id} ", msp.display());
    if fabric.release == crate::fabric::release::Release::V3 {
        renew_tls_key(&stage.orderers.keys, 1);
    }
    renew(&stage.orderers.keys, 1);
    Running::start(&stage.orderers, RENEW, 1, "").succeeds(&mut stage.orderers).await;
    broadcast(&stage.orderers.endpoint(1), [sign_and_wrap(&stage.orderers)]).await.unwrap();
    stage.order(1, 20).await;
    stage.check().await;
    let printed = Running::start(&stage.orderers, CHECK, 1, &peer).succeeds(&mut stage.orderers).await;
    assert!(printed.contains(&format!("{address} has delivered them")), "{printed}");

    stage.orderers.kill(2);
    stage.order(1, 20).await;
    let height = stage.check_at(&[1, 3, 4]).await;
    for id in [1, 3, 4] {
        stage.orderers.kill(id);
        stage.orderers.wipe(id);
    }
    let options = joining(stage.orderers.file("genesis.block")) + "--yes ";
    let with_sources = |id| options.clone() + if id == 3 { &peer } else { "" };
    let all = (1..=4).map(|id| Running::start(&stage.orderers, RECOVER, id, &with_sources(id))).collect();
    // A node that comes after the others have stored the block is shown no heights.
    let printed = all_succeed(&mut stage.orderers, all).await;
    let shown = printed.iter().filter(|it| it.contains(&format!("peer {address} had height "))).count();
    assert!(shown >= 3, "each signer sees the peer's height: {}", printed.join("\n---\n"));
    stage.order(3, 20).await;
    assert!(stage.check().await > height + 1);
}

/// Only node 2 has its disk. Returns what the test channel has ordered.
async fn after_a_disaster() -> (Orderers, Vec<Bytes>) {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let second = orderers.genesis_of("second");
    fs::write(orderers.file("second.block"), &second).unwrap();
    for id in 1..=4 {
        assert_eq!(crate::admin::join(orderers.admin(id), &second).await.status, 201);
    }
    let sent = orderers.order(1, 10).await;
    orderers.check_chain(&sent).await;
    let folder = orderers.file("recovery");
    assert!(orderers.command(2, &["recover", "--folder", &folder]).unwrap_err().contains("stop the node first"));
    (1..=4).for_each(|id| orderers.kill(id));
    [1, 3, 4].into_iter().for_each(|id| orderers.wipe(id));
    (orderers, sent)
}

const WITH_A_PEER: &str = "the guided procedures beside a peer";

#[tokio::test(flavor = "multi_thread")]
async fn an_id_that_means_another_node_in_each_channel_is_refused_and_the_address_works() {
    let orderers = Orderers::prepare_with_spare_keys(5).await;
    let (bft, raft, folder) = (orderers.file("bft.block"), orderers.file("raft.block"), orderers.file("recovery"));
    fs::write(&bft, orderers.genesis_of("other")).unwrap();
    fs::write(&raft, orderers.raft_genesis(&[2, 3, 4, 5])).unwrap();
    let gather = |lost: &str| {
        orderers
            .command(2, &["recover", "gather", "--folder", &folder, "--join", &bft, "--join", &raft, "--without", lost])
    };
    let refusal = gather("4").unwrap_err();
    assert!([4, 5].iter().all(|id| refusal.contains(&format!("{} in channel", orderers.address(*id)))), "{refusal}");
    assert!([CHANNEL, "other"].iter().all(|id| !fs::exists(format!("{folder}/{id}/update.pb")).unwrap()));
    assert!(gather("nowhere:1").unwrap_err().contains("no channel has a consenter at this address"));
    let said = gather(&orderers.address(4)).unwrap();
    assert!(said.contains(&format!("{CHANNEL}: the update removes consenter 3 at {}", orderers.address(4))), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_step_with_the_wrong_journal_folder_or_join_block_does_no_harm() {
    let (mut orderers, _) = after_a_disaster().await;
    let folder = orderers.file("recovery");
    let gather = |orderers: &Orderers, id, more: &[&str]| {
        orderers.command(id, &[&["recover", "gather", "--folder", &folder, "--channel", CHANNEL], more].concat())
    };
    let (wal, away) = (orderers.environment(2)["ORDERER_CONSENSUS_WALDIR"].clone(), orderers.file("away"));
    orderers.set(2..=2, "ORDERER_CONSENSUS_WALDIR", &away);
    assert!(gather(&orderers, 2, &[]).unwrap_err().contains("the node's Consensus.WALDir"));
    orderers.set(2..=2, "ORDERER_CONSENSUS_WALDIR", &wal);
    fs::rename(&wal, &away).unwrap();
    assert!(gather(&orderers, 2, &[]).unwrap().contains("not mounted"));
    drop(fs::remove_dir_all(&wal));
    fs::rename(&away, &wal).unwrap();
    assert!(!gather(&orderers, 2, &[]).unwrap().contains("lost its disk"));

    fs::write(orderers.file("wrong.block"), orderers.another_genesis()).unwrap();
    gather(&orderers, 1, &["--join", &orderers.file("wrong.block")]).unwrap_err();
    let right = ["--join", &orderers.file("genesis.block")];
    assert!(gather(&orderers, 1, &right).unwrap_err().contains("with another block 0"));
    fs::remove_file(orderers.data(1).join(format!("joined/{CHANNEL}.block"))).unwrap();
    fs::remove_dir_all(orderers.data(1).join("ledger").join(CHANNEL)).unwrap();
    gather(&orderers, 1, &right).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_journal_that_continues_a_lost_state_counts_as_a_lost_disk() {
    let (orderers, _) = after_a_disaster().await;
    let (wal, lost) = (orderers.environment(2)["ORDERER_CONSENSUS_WALDIR"].clone(), InstanceId(1_500_000));
    for entry in fs::read_dir(wal).unwrap().map(Result::unwrap).filter(|entry| entry.file_name().len() == 64) {
        let name = entry.file_name().into_string().unwrap();
        let group = GroupId(std::array::from_fn(|at| u8::from_str_radix(&name[2 * at..2 * at + 2], 16).unwrap()));
        let disk = Arc::new(DirDisk::open(entry.path()).unwrap());
        let (mut journal, _) = Journal::open(disk, group, JournalOptions::default(), lost).unwrap();
        journal.append(&Record::Mark(lost)).unwrap();
        journal.commit().unwrap();
    }
    let folder = orderers.file("recovery");
    let said = orderers.command(2, &["recover", "gather", "--folder", &folder, "--channel", CHANNEL]).unwrap();
    assert!(said.contains("counts as one that lost its disk"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_neither_works_without_a_volume_nor_hides_that_from_the_next_start() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    orderers.order(1, 1).await;
    orderers.kill(1);
    let (folder, genesis, to) = (orderers.file("recovery"), orderers.file("genesis.block"), orderers.file("export"));
    fs::write(&genesis, &orderers.genesis).unwrap();
    let gather = ["recover", "gather", "--folder", &folder, "--join", &genesis];
    let refuses = |arguments: &[&str], why: &str| {
        let said = orderers.command(1, arguments).unwrap_err();
        assert!(said.contains(why), "{said}");
    };
    let (groups, joined, away) =
        (orderers.data(1).join("groups"), orderers.data(1).join("joined"), orderers.file("away"));

    fs::rename(&groups, &away).unwrap();
    refuses(&gather, "has no groups");
    refuses(&["export", "--to", &to], "has no groups");
    fs::rename(&away, &groups).unwrap();

    fs::rename(&joined, &away).unwrap();
    fs::create_dir(&joined).unwrap();
    refuses(&gather, "missing or empty");
    refuses(&["export", "--to", &to], "holds no channel");
    refuses(&["restore", "--join", &genesis], "add --set-aside");
    refuses(&["restore", "--join", &genesis, "--set-aside"], "its only consenter");
    assert_eq!(fs::read_dir(&joined).unwrap().count(), 0);
    fs::rename(&away, &joined).unwrap();
    orderers.command(1, &gather).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_operators_folder_may_lie_in_the_data_folder_but_not_in_what_the_node_deletes() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    orderers.order(1, 1).await;
    orderers.kill(1);
    let place = |name: &str| orderers.data(1).join(name);
    let gather = |name: &str| orderers.command(1, &["recover", "gather", "--folder", place(name).to_str().unwrap()]);
    for name in ["removed/x", "restoring/x", &format!("ledger/{CHANNEL}/x")] {
        let said = gather(name).unwrap_err();
        assert!(said.contains("name another folder with --folder"), "{said}");
        assert!(!place(name).exists(), "{name}");
    }
    for name in ["recovery", "archive/recovery", "set-aside/recovery"] {
        gather(name).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_joins_the_configured_genesis_block_of_a_removed_channel() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    orderers.order(1, 1).await;
    assert_eq!(crate::admin::delete(orderers.admin(1), CHANNEL).await.status, 204);
    orderers.kill(1);
    let (folder, genesis) = (orderers.file("recovery"), orderers.file("genesis.block"));
    fs::write(&genesis, &orderers.genesis).unwrap();
    orderers.set(1..=1, "ORDERER_BFT_CHANNELS", &format!("[{genesis}]"));
    let said = orderers.command(1, &["recover", "gather", "--folder", &folder]).unwrap_err();
    assert!(said.contains("holds no channel"), "{said}");
    let said = orderers.command(1, &["restore", "--set-aside"]).unwrap_err();
    assert!(said.contains("no channel to restore"), "{said}");
    assert!(!orderers.data(1).join(format!("joined/{CHANNEL}.block")).exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_channel_that_is_left_out_is_named_only_if_the_fence_stops_it() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    for genesis in [orderers.bft_genesis_of("second", &[1]), orderers.bft_genesis_of("apart", &[1, 2])] {
        assert_eq!(crate::admin::join(orderers.admin(1), &genesis).await.status, 201);
    }
    orderers.order(1, 1).await;
    orderers.kill(1);
    let folder = orderers.file("recovery");
    let said = orderers.command(1, &["recover", "gather", "--folder", &folder, "--channel", CHANNEL]).unwrap();
    assert!(said.contains("second: WARNING: signing stops") && !said.contains("apart: WARNING: signing"), "{said}");
    assert!(!said.contains("cannot know"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_lost_its_disk_says_what_it_cannot_know_before_it_signs() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    orderers.order(1, 1).await;
    orderers.kill(1);
    let (blocks, folder) = (orderers.file("blocks"), orderers.file("recovery"));
    folder::copy(&orderers.data(1).join("ledger"), blocks.as_ref()).unwrap();
    orderers.wipe(1);
    fs::write(orderers.file("genesis.block"), &orderers.genesis).unwrap();
    let options = joining(orderers.file("genesis.block")) + &format!("--ledgers {blocks}");
    Running::start(&orderers, RECOVER, 1, &options).fails(&mut orderers, "cannot know whether a channel").await;
    orderers.command(1, &["recover", "propose", "--folder", &folder]).unwrap();
    assert!(!orderers.data(1).join("joined/FENCED").exists());
}
