//! `orderer rehearse` and `orderer export`, on Fabric's files and without its programs.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use block_store::fabric_ledger::{FabricBlocks, FabricChainWriter};
use blockcutter::command::{Command, encode};
use fabric_proto::common::Block;
use fabric_proto::metadata::{parse_signatures_slot, signatures_slot};
use integration::binary;
use integration::client::broadcast;
use integration::material::{self, Cutting};
use integration::site::wait_until;
use nix::sys::signal::Signal;
use prost::Message as _;

use super::takeover::{prepare, stock_chain};
use crate::admin::{delete, get};
use crate::faults::operators::Recovery;
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn a_rehearsal_names_what_is_wrong_and_the_takeover_copies_only_the_rest() {
    let mut orderers = prepare(|id, length| if id == 1 { length / 2 } else { length }).await;
    let [first, second, third] = [1, 2, 3].map(|id| stock_chain(&orderers, id).join("blockfile_000000"));
    let [half, height] = [1, 2].map(|id| FabricBlocks::open(&stock_chain(&orderers, id)).count());
    let mut whole = fs::read(&second).unwrap();
    says(&orderers.command(1, &["rehearse"]).unwrap(), "ready for the takeover, as consenter 1 of 4");
    fs::write(first, &whole).unwrap();
    orderers.start_again(1).await;
    says(&orderers.said(1), &format!("{CHANNEL} height={half}"));
    assert_eq!(orderers.info(1).await["height"], height);
    says(&orderers.command(1, &["rehearse"]).unwrap_err(), "has been taken over already");

    // As if the channel had opened at the half, and the operators had rolled back.
    orderers.kill(1);
    fs::write(orderers.data(1).join(format!("joined/{CHANNEL}.taken-over")), format!("open {}", half - 1)).unwrap();
    does_not_start(&mut orderers, 1, "Fabric's orderer has gone on").await;
    let aside = orderers.data(1).join("rolled-back-1");
    fs::create_dir(&aside).unwrap();
    for name in ["joined", "groups", "ledger"] {
        fs::rename(orderers.data(1).join(name), aside.join(name)).unwrap();
    }
    says(&orderers.command(1, &["rehearse"]).unwrap_err(), "so it needs a new group");

    // Root reads a folder whatever its rights, but not through a loop.
    let unreadable = orderers.data(2).join("rolled-back-1");
    std::os::unix::fs::symlink(&unreadable, &unreadable).unwrap();
    says(&orderers.command(2, &["rehearse"]).unwrap_err(), "rolled-back-1/groups: let the node's user read it");
    fs::remove_file(unreadable).unwrap();

    // The chain is restored from a backup after the rehearsal.
    orderers.command(2, &["rehearse"]).unwrap();
    fs::write(second, &whole[..whole.len() / 2]).unwrap();
    orderers.start_again(2).await;
    assert_eq!(orderers.info(2).await["height"], half);

    let envelope = FabricBlocks::open(&stock_chain(&orderers, 3)).nth(1).unwrap().unwrap().entries()[0].clone();
    let at = whole.windows(envelope.len()).position(|bytes| bytes == envelope).unwrap();
    whole[at + envelope.len() - 1] ^= 1;
    fs::write(third, whole).unwrap();
    says(&orderers.command(3, &["rehearse"]).unwrap_err(), "TO DO: it cannot be taken over: block 1 in");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tls_key_that_the_channel_does_not_name_is_an_obstacle_on_etcdraft_alone() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    for name in ["ORDERER_GENERAL_CLUSTER_CLIENTCERTIFICATE", "ORDERER_GENERAL_CLUSTER_CLIENTPRIVATEKEY"] {
        let of_another = orderers.environment(5)[name].clone();
        orderers.set(4..=4, name, &of_another);
    }
    let pending = orderers.data(4).join(format!("pendingops/join/{CHANNEL}.join"));
    fs::create_dir_all(pending.parent().unwrap()).unwrap();
    fs::write(&pending, &orderers.genesis).unwrap();
    says(&orderers.command(4, &["rehearse"]).unwrap(), "ready for the takeover, as consenter 4");
    fs::write(&pending, orderers.raft_genesis(&[1, 2, 3, 4])).unwrap();
    says(&orderers.command(4, &["rehearse"]).unwrap_err(), "TO DO: the TLS client key of this node");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_join_that_fabrics_orderer_has_begun_is_finished_once() {
    let mut orderers = prepare(|id, length| if id == 1 { 0 } else { length }).await;
    let pending = orderers.data(1).join("pendingops/join");
    fs::create_dir_all(&pending).unwrap();
    fs::write(pending.join(format!("{CHANNEL}.join")), &orderers.genesis).unwrap();
    for id in 1..=4 {
        orderers.start_again(id).await;
    }
    orderers.check_chain(&orderers.order(1, 1).await).await;
    assert_eq!(delete(orderers.admin(1), CHANNEL).await.status, 204);
    orderers.crash(1).await;
    assert_eq!(get(orderers.admin(1), &format!("/participation/v1/channels/{CHANNEL}")).await.status, 404);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn an_export_is_whole_or_says_what_it_lacks_and_its_node_stays_down() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.keep_quiet_between_steps();
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let (mut sent, to) = (orderers.order(1, 3).await, orderers.file("export"));
    let export = |orderers: &Orderers, more: &[&str]| orderers.command(4, &[&["export", "--to", &to], more].concat());
    says(&export(&orderers, &[]).unwrap_err(), "stop the node first");
    let first_group = fs::read_dir(orderers.data(4).join("groups"))
        .unwrap()
        .map(|it| it.unwrap().path())
        .find(|it| it.is_dir())
        .unwrap();
    for update in ["incarnation", "portable-marks"] {
        orderers.reach_level_in_all_groups(5).await;
        orderers.change(1, &[update]).await;
        sent.extend(orderers.order(1, 1).await);
        orderers.check_chain(&sent).await;
        orderers.wait_until_ready(4).await;
        orderers.stop(4, Signal::SIGTERM).await;
        match update {
            "incarnation" => says(&export(&orderers, &["--ahead"]).unwrap_err(), "`channel update portable-marks`"),
            _ => says(&export(&orderers, &["--ahead"]).unwrap(), "height "),
        }
        orderers.start_again(4).await;
        orderers.wait_until_ready(4).await;
    }
    let (blocks, chain) = (orderers.blocks(4).await.unwrap(), Path::new(&to).join("chains").join(CHANNEL));
    orderers.stop(4, Signal::SIGTERM).await;
    let broken = orderers.data(4).join("chains/broken");
    fs::create_dir_all(&broken).unwrap();
    fs::write(broken.join("blockfile_000000"), [3, 0, 0, 9]).unwrap();
    let backlog =
        encode(&[Command::Envelopes { channel: CHANNEL.parse().unwrap(), sequence: 0, envelopes: sent.clone() }]);
    let spooled = first_group.join(format!("left-over/{:020}.left-over", 0));
    fs::write(&spooled, [&crc32c::crc32c(&backlog).to_be_bytes()[..], &backlog].concat()).unwrap();
    let said = export(&orderers, &[]).unwrap_err();
    for what in ["broken: TO DO: it was never taken over", "and keep it", "in no certified block yet"] {
        says(&said, what);
    }
    fs::remove_dir_all(broken).and_then(|()| fs::remove_file(spooled)).unwrap();

    let ledger = block_store::ledger::Ledger::open(&orderers.data(4).join("ledger").join(CHANNEL)).unwrap();
    ledger.prune(3, b"{}").unwrap();
    drop(ledger);
    says(&export(&orderers, &[]).unwrap_err(), "block 1 is pruned");
    let archive = orderers.data(4).join("archive").join(CHANNEL);
    fs::create_dir_all(&archive).unwrap();
    fs::write(archive.join("1.block"), &blocks[2]).unwrap();
    let anew = orderers.file("anew");
    says(&orderers.command(4, &["export", "--to", &anew]).unwrap_err(), "block 1 is not valid");
    assert!(!Path::new(&anew).join("chains").exists());
    fs::write(archive.join("1.block"), &blocks[1]).unwrap();
    for _ in 0..2 {
        export(&orderers, &["--abandon-waiting"]).unwrap();
        says(&export(&orderers, &["--ahead"]).unwrap_err(), "exported already");
        assert!(FabricBlocks::open(&chain).map(|block| block.unwrap().encode_to_vec()).eq(blocks.clone()));
    }
    // The export of a node that has gone on stands in for one on which Fabric's orderer has.
    sent.extend(orderers.order(1, 1).await);
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
    orderers.stop(3, Signal::SIGTERM).await;
    let longer = orderers.file("longer");
    orderers.command(3, &["export", "--to", &longer, "--abandon-waiting"]).unwrap();
    fs::write(orderers.data(4).join("exported"), longer + "\n").unwrap();
    says(&export(&orderers, &["--abandon-waiting"]).unwrap_err(), "a new export would be out of date");
    does_not_start(&mut orderers, 4, "this data folder would fork them").await;
    orderers.set(4..=4, "ORDERER_FILELEDGER_LOCATION", &to);
    as_if_fabric_had_run(Path::new(&to));
    says(&orderers.command(4, &["rehearse"]).unwrap_err(), "it needs a new group");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_of_ours_runs_on_a_fresh_export_and_the_return_can_still_be_called_off() {
    let (mut orderers, to) = exported_after(1).await;
    let (old, refusal) = (orderers.data(1), "is an export on which Fabric's orderer has not run");
    let old_wal = orderers.environment(1)["ORDERER_CONSENSUS_WALDIR"].clone();
    orderers.set(1..=1, "ORDERER_FILELEDGER_LOCATION", &to);
    orderers.set(1..=1, "ORDERER_CONSENSUS_WALDIR", &format!("{to}/wal"));
    // The second start would pass if the first had left `joined`.
    for _ in 0..2 {
        does_not_start(&mut orderers, 1, refusal).await;
    }
    let folder = orderers.file("recovery");
    for command in [&["rehearse"][..], &["restore"][..], &["recover", "gather", "--folder", folder.as_str()][..]] {
        says(&orderers.command(1, command).unwrap_err(), refusal);
    }
    orderers.set(1..=1, "ORDERER_FILELEDGER_LOCATION", old.to_str().unwrap());
    orderers.set(1..=1, "ORDERER_CONSENSUS_WALDIR", &old_wal);
    export_anyway(&orderers, &to).unwrap();

    fs::rename(to, orderers.file("moved")).unwrap();
    fs::remove_file(old.join("exported")).unwrap();
    orderers.start_again(1).await;
    orderers.wait_until_ready(1).await;
}

pub fn as_if_fabric_had_run(location: &Path) {
    fs::create_dir(location.join("index")).unwrap();
    fs::write(location.join("index/CURRENT"), "MANIFEST-000000\n").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_names_the_settings_for_fabric_and_the_logs_that_it_must_not_use() {
    let (mut orderers, to) = exported_once().await;
    let wal = orderers.file("old-wal");
    let log = Path::new(&wal).join(CHANNEL);
    fs::create_dir_all(&log).unwrap();
    fs::write(log.join("1.wal"), "").unwrap();
    orderers.set(1..=1, "ORDERER_CONSENSUS_WALDIR", &wal);
    let said = export_anyway(&orderers, &to).unwrap();
    says(&said, &format!("ORDERER_FILELEDGER_LOCATION={to}\n"));
    says(&said, &format!("ORDERER_CONSENSUS_WALDIR={to}/wal\n"));
    says(&said, &format!("ORDERER_CONSENSUS_SNAPDIR={to}/snapshots\n"));
    says(&said, "Fabric 3.1.6 serves only 100 readers of whole blocks");
    says(&said, &format!("must not use the old write-ahead log {}", log.display()));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_step_of_a_recovery_works_on_an_exported_data_folder() {
    let (orderers, to) = exported_after(1).await;
    let folder = orderers.file("recovery");
    let recover = |more: &[&str]| orderers.command(1, &[&["recover", "--folder", &folder], more].concat());
    let refusal = "this data folder would fork them";
    for step in ["gather", "propose", "sign", "apply"] {
        says(&recover(&[step]).unwrap_err(), refusal);
    }
    says(&recover(&["--wait", "0"]).unwrap_err(), refusal);
    says(&orderers.command(1, &["restore"]).unwrap_err(), refusal);
    says(&orderers.command(1, &["rehearse"]).unwrap_err(), refusal);
    assert!(!Path::new(&folder).exists());

    // The return is called off.
    fs::rename(to, orderers.file("moved")).unwrap();
    fs::remove_file(orderers.data(1).join("exported")).unwrap();
    recover(&["gather"]).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_is_refused_if_the_chain_has_gone_on_in_any_earlier_one() {
    let (orderers, first) = exported_after(1).await;
    let (mark, [second, third]) = (orderers.data(1).join("exported"), ["second", "third"].map(|it| orderers.file(it)));
    // The form in which a mark with one target is on disks.
    fs::write(&mark, format!("{first}\n")).unwrap();
    for to in [&second, &first, &second] {
        export_anyway(&orderers, to).unwrap();
    }
    for gone_on in [&first, &second] {
        let chain = Path::new(gone_on).join("chains").join(CHANNEL);
        let blocks = blocks_in(&chain);
        let mut next = blocks.last().unwrap().clone();
        let header = next.header.as_mut().unwrap();
        header.previous_hash = header.hash().to_vec().into();
        header.number += 1;
        write_over(&chain, &[blocks.clone(), vec![next]].concat());
        for to in [&first, &second, &third] {
            says(&export_anyway(&orderers, to).unwrap_err(), &format!("{gone_on} has more blocks of channel"));
        }
        write_over(&chain, &blocks);
    }
    assert!(!Path::new(&third).exists());
    says(&export_anyway(&orderers, &orderers.file("two\nlines")).unwrap_err(), "name another folder with --to");
    assert_eq!(fs::read_to_string(&mark).unwrap(), format!("{first}\n{second}\n"));

    // An export that is gone is no obstacle.
    fs::remove_dir_all(&first).unwrap();
    export_anyway(&orderers, &third).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_keeps_the_chain_of_a_channel_that_its_node_lacks() {
    let (orderers, to) = exported_once().await;
    let other = Path::new(&to).join("chains/other");
    fs::create_dir(&other).unwrap();
    fs::write(other.join("blockfile_000000"), "the only copy").unwrap();
    says(&export_anyway(&orderers, &to).unwrap_err(), "chains/other is no channel of this node");
    assert!(other.join("blockfile_000000").exists());
    fs::remove_dir_all(other).unwrap();
    fs::write(Path::new(&to).join("chains/.DS_Store"), "").unwrap();
    export_anyway(&orderers, &to).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_keeps_another_chain_of_the_same_name() {
    let (orderers, to) = exported_once().await;
    let chain = Path::new(&to).join("chains").join(CHANNEL);
    let mut other = FabricBlocks::open(&chain).next().unwrap().unwrap();
    other.header.as_mut().unwrap().data_hash = vec![7; 32].into();
    write_over(&chain, std::slice::from_ref(&other));
    says(&export_anyway(&orderers, &to).unwrap_err(), "holds another chain");
    assert!(FabricBlocks::open(&chain).map(Result::unwrap).eq([other]));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_begins_only_in_an_empty_folder() {
    let (orderers, to) = exported_once().await;
    // It looks like the chains of Fabric's orderer, which would take a new folder there for a channel.
    let chains = format!("{to}/chains");
    says(&export_anyway(&orderers, &chains).unwrap_err(), "name a new folder");
    assert_eq!(fs::read_dir(chains).unwrap().count(), 1);
    let volume = orderers.file("volume");
    fs::create_dir_all(Path::new(&volume).join("lost+found")).unwrap();
    export_anyway(&orderers, &volume).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_export_writes_damaged_files_again() {
    let (orderers, to) = exported_after(3).await;
    let chain = Path::new(&to).join("chains").join(CHANNEL);
    let (read, files) = (|| FabricBlocks::open(&chain).collect::<Result<Vec<_>, _>>(), in_three_files(&chain));
    let (blocks, [first, second, third]) = (read().unwrap(), files.each_ref().map(|file| Some(&file[..])));
    let (in_data, in_signature) = (flipped(&files[0], 1000), flipped(&files[1], files[1].len() - 30));
    for (what, damaged) in [
        ("cut short", [Some(&files[0][..1000]), second, third]),
        ("empty", [Some(&files[0][..0]), second, third]),
        ("data", [Some(&in_data[..]), second, third]),
        ("metadata", [first, Some(&in_signature[..]), third]),
        ("gap", [first, None, third]),
        ("twice", [first, first, third]),
    ] {
        lay_out(&chain, damaged);
        let said = export_anyway(&orderers, &to).unwrap();
        assert!(read().is_ok_and(|found| found == blocks), "{what}: {said}");
        assert!(!chain.join("blockfile_000002").exists(), "{what}");
        says(&said, "written again");
    }
    lay_out(&chain, [first, second, third]);
    assert!(!export_anyway(&orderers, &to).unwrap().contains("written again"));
    assert_eq!(fs::read(chain.join("blockfile_000000")).unwrap(), files[0]);
    assert_eq!(read().unwrap(), blocks);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_that_repairs_a_torn_chain_names_no_folder_that_is_gone_afterwards() {
    let (orderers, to) = exported_after(1).await;
    let file = Path::new(&to).join("chains").join(CHANNEL).join("blockfile_000000");
    let whole = fs::read(&file).unwrap();
    fs::write(&file, &whole[..whole.len() - 1]).unwrap();
    let said = export_anyway(&orderers, &to).unwrap();
    assert!(!said.contains("chains.unfinished"), "{said}");
    says(&said, &format!("its blockfile_000000 in the export {to} is damaged"));
    assert_eq!(fs::read(&file).unwrap(), whole);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_export_keeps_the_blocks_that_its_node_has_lost() {
    let (orderers, to) = exported_after(3).await;
    let chain = Path::new(&to).join("chains").join(CHANNEL);
    let files = in_three_files(&chain);
    lay_out(&chain, files.each_ref().map(|file| Some(&file[..])));
    let ledger = block_store::ledger::Ledger::open(&orderers.data(1).join("ledger").join(CHANNEL)).unwrap();
    ledger.prune(3, b"{}").unwrap();
    drop(ledger);
    let archive = orderers.data(1).join("archive").join(CHANNEL);
    fs::create_dir_all(&archive).unwrap();
    for name in ["1.block", "2.block"] {
        fs::write(archive.join(name), "junk").unwrap();
    }
    export_anyway(&orderers, &to).unwrap();

    fs::write(chain.join("blockfile_000000"), flipped(&files[0], 1000)).unwrap();
    says(&export_anyway(&orderers, &to).unwrap_err(), "copy the export of another node");
    assert!(!chain.exists());
    assert_eq!(FabricBlocks::open(&Path::new(&to).join("chains.unfinished").join(CHANNEL)).count(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_export_keeps_a_block_whose_archived_copy_has_changed() {
    let (orderers, to) = exported_after(3).await;
    let chain = Path::new(&to).join("chains").join(CHANNEL);
    let (blocks, files) = (blocks_in(&chain), in_three_files(&chain));
    let archive = archived_below(&orderers, 3, &blocks);
    let (mut in_data, mut in_header) = (blocks[1].clone(), blocks[1].clone());
    let (entry, header) = (&mut in_data.data.as_mut().unwrap().data[0], in_header.header.as_mut().unwrap());
    *entry = flipped(entry, entry.len() - 1).into();
    header.data_hash = flipped(&header.data_hash, 0).into();
    for damaged in [in_data, in_header] {
        fs::write(archive.join("1.block"), damaged.encode_to_vec()).unwrap();
        // With one file, the block is also the newest of the export.
        for earlier in [files.each_ref().map(|file| Some(&file[..])), [Some(&files[0][..]), None, None]] {
            lay_out(&chain, earlier);
            export_anyway(&orderers, &to).unwrap();
            assert_eq!(blocks_in(&chain), blocks);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_repeated_export_keeps_the_certificates_of_another_node_unless_they_are_damaged() {
    let (orderers, to) = exported_among(&[1, 2, 3, 4], 4).await;
    let chain = Path::new(&to).join("chains").join(CHANNEL);
    let ours = blocks_in(&chain);
    // Two nodes may have the same signatures by chance. In the opposite order they are sure to differ.
    let mut theirs = ours.clone();
    for block in &mut theirs[1..] {
        let metadata = block.metadata.as_mut().unwrap();
        let mut slot = parse_signatures_slot(metadata).unwrap();
        slot.signatures.reverse();
        metadata.metadata[0] = signatures_slot(slot.value, slot.signatures);
    }

    // Peers would take both blocks, but the node has a better one.
    let mut surplus = parse_signatures_slot(theirs[1].metadata.as_ref().unwrap()).unwrap();
    let mut wrong = surplus.signatures[0].clone();
    wrong.signature = flipped(&wrong.signature, 10).into();
    surplus.signatures.push(wrong);
    for (slot, bytes) in [(0, signatures_slot(surplus.value, surplus.signatures)), (2, vec![1].into())] {
        let mut damaged = theirs.clone();
        damaged[1].metadata.as_mut().unwrap().metadata[slot] = bytes;
        write_over(&chain, &damaged);
        says(&export_anyway(&orderers, &to).unwrap(), "written again");
        assert_eq!(blocks_in(&chain), ours, "slot {slot}");
    }

    fs::write(archived_below(&orderers, 4, &ours).join("2.block"), "junk").unwrap();
    fs::remove_dir_all(&chain).unwrap();
    says(&export_anyway(&orderers, &to).unwrap_err(), "copy the export of another node");
    write_over(&Path::new(&to).join("chains.unfinished").join(CHANNEL), &theirs);
    export_anyway(&orderers, &to).unwrap();
    assert_eq!(blocks_in(&chain), theirs);
}

pub fn blocks_in(chain: &Path) -> Vec<Block> {
    FabricBlocks::open(chain).map(Result::unwrap).collect()
}

pub fn write_over(chain: &Path, blocks: &[Block]) {
    let mut writer = FabricChainWriter::open(chain).unwrap();
    blocks.iter().for_each(|block| writer.append(block).unwrap());
    writer.finish().unwrap();
}

/// Prunes the ledger of node 1, which has these blocks, and returns its archive.
fn archived_below(orderers: &Orderers, first: usize, blocks: &[Block]) -> PathBuf {
    let ledger = block_store::ledger::Ledger::open(&orderers.data(1).join("ledger").join(CHANNEL)).unwrap();
    ledger.prune(first as u64, b"{}").unwrap();
    let archive = orderers.data(1).join("archive").join(CHANNEL);
    fs::create_dir_all(&archive).unwrap();
    for (number, block) in blocks[..first].iter().enumerate() {
        fs::write(archive.join(format!("{number}.block")), block.encode_to_vec()).unwrap();
    }
    archive
}

/// The four blocks of an exported chain, of which the first file gets two.
fn in_three_files(chain: &Path) -> [Vec<u8>; 3] {
    let whole = fs::read(chain.join("blockfile_000000")).unwrap();
    let after = |start: usize| {
        let length = prost::decode_length_delimiter(&whole[start..]).unwrap();
        start + prost::length_delimiter_len(length) + length
    };
    let second = after(after(0));
    let third = after(second);
    [&whole[..second], &whole[second..third], &whole[third..]].map(<[u8]>::to_vec)
}

fn lay_out(chain: &Path, files: [Option<&[u8]>; 3]) {
    fs::remove_dir_all(chain).and_then(|()| fs::create_dir(chain)).unwrap();
    for (number, bytes) in files.into_iter().enumerate() {
        if let Some(bytes) = bytes {
            fs::write(chain.join(format!("blockfile_{number:06}")), bytes).unwrap();
        }
    }
}

fn flipped(bytes: &[u8], at: usize) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    bytes[at] ^= 1;
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_an_export_nor_a_backup_may_lie_in_what_the_node_owns() {
    let (orderers, _) = exported_once().await;
    let (data, link) = (orderers.data(1), Path::new(&orderers.file("link")).to_owned());
    fs::create_dir_all(data.join("removed")).unwrap();
    std::os::unix::fs::symlink(data.join("removed"), &link).unwrap();
    let volume = Path::new(&orderers.file("volume")).to_owned();
    fs::create_dir(&volume).unwrap();
    std::os::unix::fs::symlink(&volume, data.join("rehearsal")).unwrap();
    let mut places = vec![link.join("x"), volume.join("x"), data.join("chains"), data.join("index.stale/x")];
    // Whatever a node leaves in its folder must be known as its own.
    places.extend(fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path().join("x")));
    for place in places.iter().map(|place| place.to_str().unwrap()) {
        says(&export_anyway(&orderers, place).unwrap_err(), "which belongs to the node");
        says(&orderers.command(1, &["restore", "--from", place]).unwrap_err(), "which belongs to the node");
        assert!(!Path::new(place).exists(), "{place}");
    }
    export_anyway(&orderers, data.join("next").to_str().unwrap()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_may_not_lie_in_what_another_node_owns() {
    let (orderers, _) = exported_once().await;
    let [other, link, plain] = ["other", "link", "plain"].map(|name| PathBuf::from(orderers.file(name)));
    for name in ["joined", "ledger"] {
        fs::create_dir_all(other.join(name)).unwrap();
    }
    fs::copy(orderers.data(1).join("joined/lock"), other.join("joined/lock")).unwrap();
    std::os::unix::fs::symlink(other.join("ledger"), &link).unwrap();
    for place in [other.join("ledger"), other.join("ledger/x"), other.join("removed/x"), link.join("x")] {
        says(&export_anyway(&orderers, place.to_str().unwrap()).unwrap_err(), "is the data folder of another node");
    }
    assert_eq!(fs::read_dir(other.join("ledger")).unwrap().count(), 0);
    // A name alone makes no folder a node's.
    for place in [other.join("next"), plain.join("ledger/x")] {
        export_anyway(&orderers, place.to_str().unwrap()).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_does_not_write_beside_another() {
    let (orderers, to) = exported_once().await;
    let other = fs::File::options().write(true).open(Path::new(&to).join("made-by-export")).unwrap();
    other.lock().unwrap();
    says(&export_anyway(&orderers, &to).unwrap_err(), "another export writes to");
    other.unlock().unwrap();
    export_anyway(&orderers, &to).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_to_a_file_asks_for_a_folder() {
    let (orderers, _) = exported_once().await;
    let file = orderers.file("plain");
    fs::write(&file, "").unwrap();
    for to in [file.clone(), format!("{file}/below")] {
        says(&export_anyway(&orderers, &to).unwrap_err(), "plain is no folder: name a new folder");
    }
}

/// An only consenter that is stopped, and the folder of its export.
async fn exported_once() -> (Orderers, String) {
    exported_after(0).await
}

/// The same with so many blocks after the first.
pub async fn exported_after(blocks: usize) -> (Orderers, String) {
    exported_among(&[1], blocks).await
}

/// The same for node 1 of these consenters.
async fn exported_among(consenters: &[u16], blocks: usize) -> (Orderers, String) {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.keep_quiet_between_steps();
    orderers.genesis = orderers.bft_genesis(consenters);
    orderers.start_and_join(consenters).await;
    orderers.wait_until_ready(1).await;
    let mut sent = Vec::new();
    for _ in 0..blocks {
        sent.extend(orderers.order(1, 1).await);
        orderers.check_chain_at(&[1], &sent).await;
    }
    orderers.stop(1, Signal::SIGTERM).await;
    let to = orderers.file("export");
    export_anyway(&orderers, &to).unwrap();
    (orderers, to)
}

fn export_anyway(orderers: &Orderers, to: &str) -> Result<String, String> {
    orderers.command(1, &["export", "--to", to, "--abandon-waiting"])
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_leaves_no_acknowledged_envelope_behind_unasked() {
    let orderers = killed_with_envelopes_that_wait().await;
    let refusal = |id| orderers.command(id, &["export", "--to", &orderers.file(&format!("export{id}"))]).err();
    assert!((1..=4).filter_map(refusal).filter(|said| said.contains("in no certified block yet")).count() >= 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn an_export_does_not_take_an_old_backup_for_the_whole_chain() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.keep_quiet_between_steps();
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 1).await;
    orderers.check_chain(&sent).await;
    let notes = orderers.data(4).join("joined/NOTES");
    let is_noted = async || Ok(fs::read_to_string(&notes).is_ok_and(|text| text.contains("begun")));
    wait_until("node 4 notes that its group has begun", is_noted).await.unwrap();
    orderers.back_up(4).await;
    orderers.wait_until_ready(4).await;
    sent.extend(orderers.order(1, 1).await);
    orderers.check_chain(&sent).await;
    (1..=4).for_each(|id| orderers.kill(id));
    orderers.wipe(4);
    integration::folder::copy(&orderers.backup(4), &orderers.data(4)).unwrap();
    let refusal = |orderers: &Orderers| orderers.command(4, &["export", "--to", &orderers.file("export")]).unwrap_err();
    says(&refusal(&orderers), "peers may have more blocks");

    // A start makes a journal, but nobody is there to readmit the node.
    orderers.start_again(4).await;
    orderers.wait_for_page(4, "/readyz?all", "no quorum of its consenters").await;
    orderers.stop(4, Signal::SIGTERM).await;
    says(&refusal(&orderers), "peers may have more blocks");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn an_export_does_not_wait_for_what_a_recovery_without_its_node_has_abandoned() {
    let mut orderers = killed_with_envelopes_that_wait().await;
    let recovery = Recovery::new(&orderers, "recovery");
    for (step, last) in [("gather", 4), ("authorise", 1), ("propose", 1), ("sign", 3), ("apply", 3)] {
        (1..=last).for_each(|id| drop(recovery.take(&orderers, step, id, "")));
    }
    for id in 1..=4 {
        orderers.start_again(id).await;
    }
    orderers.wait_until_ready(4).await;
    orderers.kill(4);
    let said = orderers.command(4, &["export", "--to", &orderers.file("export")]).unwrap_or_else(|refusal| refusal);
    assert!(said.contains("portable-marks") && !said.contains("in no certified block yet"), "{said}");
}

async fn killed_with_envelopes_that_wait() -> Orderers {
    let mut orderers = Orderers::prepare_with_spare_keys(100).await;
    orderers.keep_quiet_between_steps();
    let (port, timeout) = (orderers.port_of(1), Duration::from_secs(3600));
    let cutting = Cutting { timeout, ..Cutting::default() };
    let mut profile = material::profile_with(orderers.keys.path(), CHANNEL, port, &cutting, &[1, 2, 3, 4]).unwrap();
    let options = &mut profile.options;
    (options.request_batch_max_interval, options.request_forward_timeout) = (timeout, timeout);
    (options.request_complain_timeout, options.request_auto_remove_timeout) = (timeout, timeout);
    orderers.genesis = material::genesis_block(&profile).unwrap();
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.order(4, 1).await;
    orderers.order(1, 1).await;
    (1..=4).for_each(|id| orderers.kill(id));
    orderers
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn marks_become_portable_only_at_level_5() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.set(1..=4, "ORDERER_BFT_ORDERING_LEVEL", "4");
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.reach_level(4).await;
    let marked = orderers.change(1, &["incarnation"]).await;
    orderers.check_chain(&orderers.order(1, 1).await).await;
    let refused = broadcast(&orderers.endpoint(1), [orderers.update(&marked, &["portable-marks"])]).await.unwrap_err();
    says(&format!("{refused:#}"), "the first portable mark of a channel needs level 5");
}

pub async fn does_not_start(orderers: &mut Orderers, id: u16, why: &str) {
    orderers.launch(id, std::process::Command::new(binary::orderer().unwrap()));
    assert_eq!(orderers.wait_for_end(id).await.code(), Some(1));
    says(&orderers.said(id), why);
}

#[track_caller]
pub fn says(said: &str, what: &str) {
    assert!(said.contains(what), "{said}");
}
