//! Bits flip and sectors are zeroed in the files of nodes and frontends (docs/backup-and-recovery.md#damaged-files).
//!
//! The damage costs what it has hit and no more. It is found, reported, and repaired wherever somebody has the bytes.

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{assert_matches, fs};

use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use integration::material::{self, Cutting};
use integration::site::wait_until;
use integration::standalone::StandaloneFrontend;
use integration::{binary, client};
use nix::sys::signal::Signal;
use orderer_node::client::{ClientError, DeliverClient, EnvelopeFactory, Seek};
use prost::Message as _;
use skips::deadline::InTime as _;

use crate::admin::{get, join};
use crate::faults::disks::metric;
use crate::faults::operators::Recovery;
use crate::orderers::{CHANNEL, Orderers};
use crate::upgrades::levels::LEVEL;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn damage_costs_the_blocks_that_it_hits_and_they_are_fetched_while_the_node_runs() {
    let (mut orderers, mut sent) = four_with_blocks().await;
    let mut frontend = StandaloneFrontend::for_channel(&orderers.genesis).unwrap();
    let config = orderers.change(1, &["batch-size", "--preferred-bytes", "100000"]).await;
    sent.extend(order_blocks(&orderers, 1, 10).await);
    let height = orderers.check_chain(&sent).await;

    // Nobody reads the block, so only the scrub can find it.
    zero_in(&first_file(&orderers, 2), &sent[2]);
    wait_until("the block is back", async || Ok(of_channel(&orderers, 2, "ordering_ledger_repairs").await == 1.0))
        .await
        .unwrap();
    wait_for_damaged(&orderers, 2, 0.0).await;

    // The channel cannot be taken up without its newest configuration, and block 0 is hit too.
    orderers.stop(3, Signal::SIGTERM).await;
    assert!(verify(&orderers, 3).unwrap().contains("checkpoints are intact"));
    for block in [&config[..], &orderers.genesis] {
        zero_in(&first_file(&orderers, 3), &Block::decode(block).unwrap().entries()[0]);
    }
    let (before, findings) = (contents(&orderers.folder(3)), verify(&orderers, 3).unwrap_err());
    let number = Block::decode(&config[..]).unwrap().header.unwrap().number;
    assert!(
        findings.contains(&format!("blocks 0, {number} cannot be read")) && before == contents(&orderers.folder(3)),
        "{findings}"
    );
    orderers.start_again(3).await;
    assert!(verify(&orderers, 3).unwrap_err().contains("stop the node"));
    sent.extend(order_blocks(&orderers, 3, 1).await);
    orderers.check_chain(&sent).await;
    orderers.stop(3, Signal::SIGTERM).await;
    verify(&orderers, 3).unwrap();

    // A frontend that has nobody to pull from gets its blocks back when it starts.
    wait_until("the frontend has the blocks", async || Ok(frontend.height().await > height)).await.unwrap();
    [1, 2, 4].into_iter().for_each(|id| orderers.kill(id));
    frontend.restart().unwrap();
    wait_until("it answers", async || Ok(frontend.height().await > height)).await.unwrap();
    // The first file of a frontend holds only the block from its settings.
    let file = frontend.file(&format!("data/channels/{CHANNEL}/blocks-000001.seg"));
    let complains = async |frontend: &StandaloneFrontend| frontend.status().await.map(|it| it.complaints.join(""));
    zero_in(&file, &sent[2]);
    wait_until("it complains", async || Ok(complains(&frontend).await?.contains("block 3 cannot"))).await.unwrap();
    frontend.kill().unwrap();
    for id in [1, 2, 4] {
        orderers.start_again(id).await;
    }
    orderers.wait_until_ready(1).await;
    frontend.restart().unwrap();
    wait_until("it is back", async || Ok(frontend.is_open(1).await)).await.unwrap();
    assert!(!frontend.log().contains("the start cannot repair the ledger"), "{}", frontend.log());
    client::blocks(&frontend.endpoints().unwrap()[0], &orderers.user, height).await.unwrap();
    wait_until("it has no complaint", async || Ok(complains(&frontend).await?.is_empty())).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_passes_no_folder_that_it_has_not_checked_or_that_cannot_be_restored() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1]).await;
    let groups = || fs::read_dir(orderers.data(1).join("groups")).unwrap().map(|group| group.unwrap().path());
    let has_decided = async || Ok(groups().all(|group| !group.join("undecided").exists()));
    wait_until("the group has noted its first decision", has_decided).await.unwrap();
    orderers.back_up(1).await;
    orderers.kill(1);
    let verify = |dir: &Path| orderers.command(1, &["verify", dir.to_str().unwrap()]);
    assert!(verify(&orderers.data(1)).unwrap_err().contains("--journal-dir"));
    let backup = orderers.backup(1);
    assert!(!verify(&backup).unwrap().contains("WARNING"));
    let copy = backup.join(format!("joined/{CHANNEL}.old.block"));
    fs::copy(backup.join(format!("joined/{CHANNEL}.block")), &copy).unwrap();
    assert!(verify(&backup).unwrap_err().contains(&format!("{CHANNEL}.old.block is a block of channel {CHANNEL}")));
    fs::remove_file(copy).unwrap();
    fs::remove_file(backup.join("joined/NOTES")).unwrap();
    assert!(verify(&backup).unwrap().contains("WARNING: joined/NOTES"));
    fs::write(backup.join("joined").join(format!("{CHANNEL}.block")), orderers.bft_genesis(&[2])).unwrap();
    assert!(verify(&backup).unwrap_err().contains("its block 0 is not"));
    let (data, elsewhere) = (orderers.data(1).display().to_string(), orderers.file("no-journals"));
    assert!(
        orderers.command(1, &["verify", &data, "--journal-dir", &elsewhere]).unwrap_err().contains("has no journal")
    );
    fs::write(backup.join("joined/FENCED"), "half").unwrap();
    assert!(verify(&backup).unwrap_err().contains("joined/FENCED"));
    fs::remove_dir_all(backup.join("joined")).unwrap();
    assert!(verify(&backup).unwrap_err().contains(".block is missing"));
    fs::remove_dir_all(backup.join("ledger").join(CHANNEL)).unwrap();
    assert!(verify(&backup).unwrap_err().contains("nothing was checked"));
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_has_no_warning_for_a_healthy_follower() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.bft_genesis(&[1, 2, 3]);
    orderers.start_again(4).await;
    assert_eq!(join(orderers.admin(4), &orderers.genesis).await.status, 201);
    orderers.wait_for_relation(4, "follower", "active").await;
    orderers.stop(4, Signal::SIGTERM).await;
    let said = verify(&orderers, 4).unwrap();
    assert!(!said.contains("WARNING"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_ledger_that_is_gone_or_cut_short_fails_verify_and_raises_the_alert() {
    let (mut orderers, mut sent) = four_with_blocks().await;
    for id in [2, 3] {
        // A busy node may have left out the checkpoints so far, or taken them over.
        let before = orderers.section(id, "ordering").await[0]["delivered"].as_u64().max(Some(7));
        let is_stable = async || {
            sent.extend(order_blocks(&orderers, id, 1).await);
            Ok(orderers.section(id, "ordering").await[0]["stable_checkpoint"].as_u64() > before)
        };
        wait_until("a checkpoint", is_stable).await.unwrap();
    }
    orderers.check_chain(&sent).await;
    (2..=4).for_each(|id| orderers.kill(id));
    fs::remove_dir_all(ledger_dir(&orderers, 2)).unwrap();
    assert!(verify(&orderers, 2).unwrap_err().contains("ledger is gone"));
    let whole = fs::read(first_file(&orderers, 3)).unwrap();
    fs::write(first_file(&orderers, 3), &whole[..find(&whole, &sent[1])]).unwrap();
    let findings = verify(&orderers, 3).unwrap_err();
    assert!(findings.contains("cut short") && findings.contains("lacks blocks 2 to"), "{findings}");

    // This one is restored from its join blocks alone, as the manual allows.
    for dir in [orderers.data(4).join("ledger"), orderers.data(4).join("groups"), orderers.folder(4).join("wal")] {
        fs::remove_dir_all(dir).unwrap();
    }
    verify(&orderers, 4).unwrap();

    for id in 2..=4 {
        orderers.start_again(id).await;
    }
    orderers.check_chain(&sent).await;
    for (id, is_damaged) in [(1, false), (2, true), (3, true), (4, false)] {
        let is_counted = async || Ok((of_channel(&orderers, id, "ordering_ledger_repairs").await > 0.0) == is_damaged);
        wait_until(&format!("node {id} counts repairs: {is_damaged}"), is_counted).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn the_only_node_with_the_old_blocks_keeps_and_serves_all_that_the_damage_has_spared() {
    let (mut orderers, mut sent) = four_with_blocks().await;
    orderers.change(1, &["batch-size", "--preferred-bytes", "100000"]).await;
    sent.extend(order_blocks(&orderers, 1, 10).await);
    let height = orderers.check_chain(&sent).await;
    for id in 1..=4 {
        orderers.stop(id, Signal::SIGTERM).await;
    }
    for id in 2..=4 {
        orderers.drop_below(id, 14);
    }
    flip_in(&first_file(&orderers, 1), &sent[2]);
    zero_in(&first_file(&orderers, 1), &sent[5]);
    // Node 2 has lost what it kept below its first block, and node 3 a checkpoint.
    let base = ledger_dir(&orderers, 2).join("pruned");
    fs::write(&base, &fs::read(&base).unwrap()[..1_000]).unwrap();
    let (file, state) = contents(&orderers.data(3)).into_iter().rfind(|(path, _)| is_state(path)).unwrap();
    flip_in(&file, &state);
    assert!(verify(&orderers, 3).unwrap_err().contains("FAILED: checkpoint"));
    orderers.start_again(3).await;
    let is_found = async || Ok(journal_is_damaged(&orderers, 3).await == Some(true));
    wait_until("node 3 reports its checkpoint", is_found).await.unwrap();
    for id in [4, 1, 2] {
        orderers.start_again(id).await;
    }

    order_blocks(&orderers, 1, 20).await;
    assert_eq!(unreadable(&orderers, 1, height).await, [6]);
    wait_for_damaged(&orderers, 1, 1.0).await;
    let says_why = async || {
        let damage = orderers.section(1, "damage").await.to_string();
        Ok(damage.contains("block 6 cannot be read") && damage.contains("no other orderer gives block 6"))
    };
    wait_until("node 1 says which block is lost", says_why).await.unwrap();
    let is_replaced = async || Ok(journal_is_damaged(&orderers, 3).await == Some(false));
    wait_until("node 3 has new checkpoints", is_replaced).await.unwrap();
    order_blocks(&orderers, 2, 1).await;
    wait_for_damaged(&orderers, 2, 0.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_orders_in_every_channel_whose_newest_blocks_it_has() {
    let (mut orderers, second) = lone().await;
    let mut sent = order_blocks(&orderers, 1, 6).await;
    orderers.change(1, &["batch-size", "--preferred-bytes", "100000"]).await;
    sent.extend(order_blocks(&orderers, 1, 14).await);
    orderers.stop(1, Signal::SIGTERM).await;
    flip_in(&first_file(&orderers, 1), &sent[2]);
    flip_in(&first_file(&orderers, 1), &sent[19]);
    flip_in(&last_journal(&orderers), &sent[19]);
    // The block that names the configuration before the newest one.
    zero_in(&first_file(&orderers, 1), &sent[5]);
    let joins = [CHANNEL, SECOND].map(|channel| orderers.data(1).join(format!("joined/{channel}.block")));
    let joined = joins.each_ref().map(|file| fs::read(file).unwrap());
    flip_in(&joins[0], &joined[0]);
    fs::write(&joins[1], [&[0; 512], &joined[1][512..]].concat()).unwrap();
    assert!(verify(&orderers, 1).is_err());

    orderers.start_again(1).await;
    assert!(joins.map(|file| fs::read(file).unwrap()) == joined);
    order_blocks(&orderers, 1, 10).await;
    orderers.order_from(&second, 1, 1, 10).await;
    assert_eq!(unreadable(&orderers, 1, 31).await, [6]);
    wait_for_damaged(&orderers, 1, 1.0).await;
    assert_eq!(metric(&orderers, 1, &format!("ordering_ledger_damaged{{channel=\"{SECOND}\"}}")).await, 0.0);
    assert_eq!(get(orderers.operations(1), "/healthz").await.status, 200, "a restart would not help");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_ledger_that_cannot_be_opened_for_a_lost_file_counts_as_damaged_until_it_opens() {
    let (mut orderers, _) = lone().await;
    order_blocks(&orderers, 1, 1).await;
    orderers.stop(1, Signal::SIGTERM).await;
    // It is listed and cannot be read, as on a failing disk. An opening would get over that for a file of the chain.
    let lost = ledger_dir(&orderers, 1).join("damaged-0-blocks-000000.seg");
    std::os::unix::fs::symlink(orderers.file("nowhere"), &lost).unwrap();
    orderers.start_again(1).await;
    let damaged = |value: u8| format!("ordering_ledger_damaged{{channel=\"{CHANNEL}\"}} {value}");
    orderers.wait_for_page(1, "/metrics", &damaged(1)).await;
    let told = orderers.section(1, "damage").await.to_string();
    assert!(told.contains("damaged-0-blocks-000000.seg") && told.contains("copy the ledger"), "{told}");

    fs::remove_file(lost).unwrap();
    orderers.wait_for_page(1, "/metrics", &damaged(0)).await;
    order_blocks(&orderers, 1, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_channel_without_its_newest_blocks_fails_alone_and_keeps_what_was_ordered_behind_them() {
    let (mut orderers, second) = lone().await;
    let has_risen = async || Ok(orderers.section(1, "levels").await[0]["level"] == 5);
    wait_until("only envelopes make decisions", has_risen).await.unwrap();
    let mut sent = order_blocks(&orderers, 1, 10).await;
    let stable = async |orderers: &Orderers| orderers.section(1, "ordering").await[0]["stable_checkpoint"].as_u64();
    let delivered = async |orderers: &Orderers| orderers.section(1, "ordering").await[0]["delivered"].as_u64().unwrap();
    // No checkpoint follows the last block. A busy node may leave one out.
    let is_just_after_checkpoint = async || {
        sent.extend(order_blocks(&orderers, 1, 1).await);
        let last = delivered(&orderers).await;
        if last % 4 == 1 {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        Ok(stable(&orderers).await == Some(last - 1))
    };
    wait_until("a checkpoint", is_just_after_checkpoint).await.unwrap();
    let before = stable(&orderers).await;
    orderers.stop(1, Signal::SIGTERM).await;
    let (file, whole) = (first_file(&orderers, 1), fs::read(first_file(&orderers, 1)).unwrap());
    fs::write(&file, &whole[..find(&whole, &sent[3])]).unwrap();
    assert!(verify(&orderers, 1).unwrap_err().contains("lacks blocks 4 to"));

    orderers.start_again(1).await;
    orderers.wait_for_relation(1, "consenter", "failed").await;
    let told = get(orderers.operations(1), "/status.json").await.text();
    assert!(told.contains("its ledger holds 4 blocks") && told.contains("restore the ledger from a backup"), "{told}");
    let has_checkpoint = async || {
        orderers.order_from(&second, 1, 1, 10).await;
        Ok(stable(&orderers).await > before)
    };
    wait_until("the group takes checkpoints", has_checkpoint).await.unwrap();

    orderers.kill(1);
    fs::write(&file, &whole[..find(&whole, sent.last().unwrap())]).unwrap();
    orderers.start_again(1).await;
    sent.extend(order_blocks(&orderers, 1, 1).await);
    orderers.check_chain_at(&[1], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_reports_a_damaged_journal_while_it_runs_and_is_recovered_with_every_intact_block() {
    let (mut orderers, _) = lone().await;
    let mut sent = order_blocks(&orderers, 1, 4).await;
    let config = orderers.change(1, &["batch-size", "--preferred-bytes", "100000"]).await;
    let number = Block::decode(&config[..]).unwrap().header.unwrap().number;
    sent.extend(order_blocks(&orderers, 1, 5).await);
    zero_in(&last_journal(&orderers), &sent[7]);
    let is_found = async || Ok(journal_is_damaged(&orderers, 1).await == Some(true));
    wait_until("the scrub finds it", is_found).await.unwrap();
    for page in ["/readyz?all", "/ok-to-stop?may-pause"] {
        assert_eq!(orderers.wait_for_page(1, page, "would lose its vote at a restart").await, 503);
    }
    for page in ["/readyz", "/healthz"] {
        assert_eq!(get(orderers.operations(1), page).await.status, 200);
    }
    orderers.stop(1, Signal::SIGTERM).await;
    zero_in(&first_file(&orderers, 1), &sent[1]);
    zero_in(&first_file(&orderers, 1), &Block::decode(&config[..]).unwrap().entries()[0]);

    let recovery = Recovery::new(&orderers, "recovery");
    recovery.is_refused(&orderers, "gather", 1, "", &format!("blocks 2, {number} cannot be read"));
    assert!(contents(&ledger_dir(&orderers, 1)).keys().all(|path| !path.to_string_lossy().contains("damaged-")));
    let fetched = orderers.file("fetched");
    fs::create_dir_all(format!("{fetched}/{CHANNEL}")).unwrap();
    fs::write(format!("{fetched}/{CHANNEL}/{number}.block"), &config).unwrap();
    recovery.take(&orderers, "gather", 1, &format!("--blocks {fetched}"));
    recovery.finish(&mut orderers, &[1]).await;
    order_blocks(&orderers, 1, 1).await;
    assert_eq!(unreadable(&orderers, 1, number + 7).await, [2]);
}

/// The only consenter of two channels, and a user of the second.
async fn lone() -> (Orderers, EnvelopeFactory) {
    let mut orderers = Orderers::prepare_cutting(1, false).await;
    orderers.set(1..=1, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "4");
    orderers.set(1..=1, LEVEL, "5");
    orderers.start_again(1).await;
    let port = orderers.address(1).rsplit(':').next().unwrap().parse().unwrap();
    for channel in [SECOND, CHANNEL] {
        let cutting = Cutting { message_count_max: 1, ..Cutting::default() };
        orderers.genesis = material::genesis_of(channel, port, &cutting, &[1]).unwrap();
        assert_eq!(join(orderers.admin(1), &orderers.genesis).await.status, 201);
    }
    let (user, id) = (orderers.keys.user(), ChannelId::new(SECOND).unwrap());
    let second = EnvelopeFactory::load(id, &user.0, user.1).unwrap();
    (orderers, second)
}

fn last_journal(orderers: &Orderers) -> PathBuf {
    contents(&orderers.folder(1)).into_keys().rfind(|path| path.extension().is_some_and(|it| it == "log")).unwrap()
}

/// A start compares only the blocks behind the newest checkpoint, so checkpoints are frequent.
async fn four_with_blocks() -> (Orderers, Vec<Bytes>) {
    let mut orderers = Orderers::prepare_cutting(1, false).await;
    orderers.set(1..=4, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "4");
    orderers.set(1..=4, LEVEL, "5");
    let orderers = orderers.started().await;
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    let sent = order_blocks(&orderers, 1, 10).await;
    (orderers, sent)
}

/// One envelope for each block and decision.
async fn order_blocks(orderers: &Orderers, id: u16, count: usize) -> Vec<Bytes> {
    let mut sent = Vec::new();
    for _ in 0..count {
        orderers.wait_for_relation(id, "consenter", "active").await;
        let height = orderers.info(id).await["height"].as_u64();
        sent.extend(orderers.order(id, 1).await);
        wait_until("a block", async || Ok(orderers.info(id).await["height"].as_u64() > height)).await.unwrap();
    }
    sent
}

async fn unreadable(orderers: &Orderers, id: u16, height: u64) -> Vec<u64> {
    let (connection, mut numbers) = (orderers.endpoint(id).connect().await.unwrap(), Vec::new());
    for number in 0..height {
        let read =
            async { DeliverClient::open(&connection, &orderers.user, Seek::range(number, number)).await?.next().await };
        if let Err(end) = read.await {
            assert_matches!(&end, ClientError::Status { status, .. } if status == "SERVICE_UNAVAILABLE", "{end}");
            numbers.push(number);
        }
    }
    numbers
}

async fn of_channel(orderers: &Orderers, id: u16, family: &str) -> f64 {
    metric(orderers, id, &format!("{family}{{channel=\"{CHANNEL}\"}}")).await
}

async fn wait_for_damaged(orderers: &Orderers, id: u16, value: f64) {
    let is_shown = async || Ok(of_channel(orderers, id, "ordering_ledger_damaged").await == value);
    wait_until(&format!("ordering_ledger_damaged is {value} at node {id}"), is_shown).await.unwrap();
}

async fn journal_is_damaged(orderers: &Orderers, id: u16) -> Option<bool> {
    let text = get(orderers.operations(id), "/metrics").await.text();
    let samples: Vec<_> = text.lines().filter(|line| line.starts_with("ordering_journal_damaged{")).collect();
    (samples.len() == 1).then(|| samples[0].ends_with(" 1"))
}

/// What `orderer verify` prints under a node's configuration, by its exit code.
fn verify(orderers: &Orderers, id: u16) -> Result<String, String> {
    let mut command = Command::new(binary::orderer().unwrap());
    let output = command.arg("verify").env_clear().envs(orderers.environment(id)).output_in_time().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let of = |path: PathBuf| match path.is_dir() {
        true => contents(&path),
        false => fs::read(&path).map(|bytes| (path, bytes)).into_iter().collect(),
    };
    paths.flat_map(of).collect()
}

fn is_state(path: &Path) -> bool {
    path.file_name().unwrap().to_string_lossy().starts_with("checkpoint-")
}

fn ledger_dir(orderers: &Orderers, id: u16) -> PathBuf {
    orderers.data(id).join("ledger").join(CHANNEL)
}

fn first_file(orderers: &Orderers, id: u16) -> PathBuf {
    ledger_dir(orderers, id).join("blocks-000000.seg")
}

/// Changes one bit of these bytes of a file.
fn flip_in(file: &Path, bytes: &[u8]) {
    overwrite(file, bytes, |old| vec![old ^ 1]);
}

/// Destroys more of them than a checksum can restore.
fn zero_in(file: &Path, bytes: &[u8]) {
    overwrite(file, bytes, |_| vec![0; 64]);
}

fn overwrite(file: &Path, bytes: &[u8], new: impl Fn(u8) -> Vec<u8>) {
    let content = fs::read(file).unwrap();
    let at = find(&content, bytes);
    fs::File::options().write(true).open(file).unwrap().write_all_at(&new(content[at]), at as u64).unwrap();
}

/// A place within these bytes: their middle, or their end or beginning if their certificates are packed.
fn find(content: &[u8], bytes: &[u8]) -> usize {
    let start_of = |part: &[u8]| content.windows(part.len()).position(|window| window == part);
    let middle = start_of(bytes).map(|start| start + bytes.len() / 2);
    middle.or_else(|| start_of(&bytes[bytes.len() - 64..])).or_else(|| start_of(&bytes[..64])).expect("they are stored")
}

const SECOND: &str = "second";
