//! Disks fill up.
//!
//! The affected node logs it, and exits or refuses what it cannot do. The other nodes continue.
//! Afterwards no node misses anything.

use std::process::Command;

use integration::binary;
use integration::process::tail;
use integration::site::wait_until;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::admin::{get, join};
use crate::faults::small_disk::SmallDisk;
use crate::orderers::Orderers;

/// A limit on the size of files meets the same places as a full disk, and needs no rights.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_that_cannot_write_ends_with_a_clear_line_the_others_go_on_and_it_catches_up_once_it_can() {
    let mut orderers = started().await;
    let mut sent = orderers.order(1, 20).await;
    orderers.check_chain(&sent).await;
    orderers.stop(4, Signal::SIGTERM).await;
    orderers.start_by(4, with_files_limited()).await;

    // Twice what fits into its files.
    sent.extend(orderers.order_from(&orderers.user, 1, 64, 32 * 1024).await);
    must_have_ended(&mut orderers, "File too large").await;
    sent.extend(orderers.order(2, 20).await);

    // Started again without more space, it ends again and does no harm to what it has.
    orderers.launch(4, with_files_limited());
    must_have_ended(&mut orderers, "File too large").await;
    sent.extend(orderers.order(3, 20).await);

    orderers.start_again(4).await;
    sent.extend(orderers.order(4, 20).await);
    orderers.check_chain(&sent).await;
    nothing_was_lost(&orderers, "a file has reached the limit on its size: raise `ulimit -f` or `LimitFSIZE`");
    for id in 1..=4 {
        let resident = orderers.process(id).resident_bytes().unwrap();
        assert!(resident < RESIDENT_BYTES_MAX, "orderer {id} holds {resident} bytes");
    }
}

/// A file system of its own, where the system lets us have one.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_disk_is_full_warns_before_waits_and_goes_on_by_itself_when_there_is_space_again() {
    let mut orderers = started().await;
    let mut sent = orderers.order(1, 20).await;
    orderers.check_chain(&sent).await;
    orderers.stop(4, Signal::SIGTERM).await;
    let Some(disk) = SmallDisk::over(&orderers.folder(4), DISK_BYTES.into()) else { return };
    orderers.start_by(4, disk.command(&binary::orderer().unwrap())).await;

    // Before it is full, its probe and its metrics tell.
    let part = part_of_readyz(&orderers, 4, "disk").await;
    assert!(part["ready"] == false && part["reasons"][0].as_str().unwrap().contains("bytes are free"), "{part}");
    let free = metric(&orderers, 4, "ordering_disk_free_bytes").await;
    assert!(free < f64::from(DISK_BYTES), "{free}");
    sent.extend(orderers.order(4, 20).await);
    orderers.check_chain(&sent).await;

    assert_eq!(orderers.wait_for_page(1, "/ok-to-stop", r#""status":"OK""#).await, 200);
    disk.fill();
    // It is still linked and votes, and would stop at the next block.
    assert_eq!(orderers.wait_for_page(1, "/ok-to-stop", "do no work for it (node 4)").await, 503);
    sent.extend(orderers.order_from(&orderers.user, 1, 20, 32 * 1024).await);
    wait_until("node 4 waits for space", async || Ok(orderers.said(4).contains("begins by itself once there is")))
        .await
        .unwrap();
    // An orchestrator must not take it for dead.
    assert_eq!(orderers.wait_for_page(4, "/readyz", "begins by itself once there is").await, 503);
    assert_eq!(get(orderers.operations(4), "/healthz").await.status, 200);
    sent.extend(orderers.order(2, 20).await);
    for id in 1..=3 {
        wait_until(&format!("orderer {id} is ready"), async || Ok(group_is_ready(&orderers, id).await)).await.unwrap();
    }
    // Whoever waits can be told to stop, and waits again when it is started.
    orderers.stop(4, Signal::SIGTERM).await;
    orderers.launch(4, disk.command(&binary::orderer().unwrap()));

    orderers.serves_again(4, || disk.free_space()).await;
    sent.extend(orderers.order(4, 20).await);
    orderers.check_chain(&sent).await;
    nothing_was_lost(&orderers, "there is no space on its disk");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_inodes_warns_refuses_waits_and_goes_on_by_itself() {
    let mut orderers = Orderers::prepare_cutting(1, false).await;
    orderers.set(1..=4, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "4");
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 1).await;
    orderers.check_chain(&sent).await;
    orderers.stop(4, Signal::SIGTERM).await;
    // Its bytes are no reason for a warning.
    let Some(disk) = SmallDisk::over(&orderers.folder(4), 2 << 30) else { return };
    orderers.start_by(4, disk.command(&binary::orderer().unwrap())).await;
    orderers.wait_until_ready(4).await;

    disk.use_up_inodes();
    assert_eq!(orderers.wait_for_page(4, "/readyz?all", "inodes are").await, 503);
    orderers.wait_for_log(4, "inodes are missing: this node takes no more envelopes").await;
    // The next checkpoint needs a file.
    for _ in 0..8 {
        sent.extend(orderers.order(1, 1).await);
        orderers.check_chain_at(&[1], &sent).await;
    }
    orderers.wait_for_log(4, "inodes are missing: this node waits").await;
    orderers.serves_again(4, || disk.free_inodes()).await;
    sent.extend(orderers.order(4, 1).await);
    orderers.check_chain(&sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_follower_leaves_the_last_space_of_its_disk_and_goes_on_when_there_is_more() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.keep_quiet_between_steps();
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_and_join(&[1, 2]).await;
    orderers.stop(2, Signal::SIGTERM).await;
    let sent = orderers.order_from(&orderers.user, 1, 80, 32 * 1024).await;
    let height = orderers.check_chain_at(&[1], &sent).await;
    orderers.stop(1, Signal::SIGTERM).await;
    let Some(disk) = SmallDisk::over(&orderers.folder(2), DISK_BYTES.into()) else { return };
    disk.leave(1200 << 10);
    orderers.start_by(2, disk.command(&binary::orderer().unwrap())).await;
    orderers.wait_for_log(2, "takes no more envelopes").await;
    orderers.start_again(1).await;
    orderers.wait_until_ready(1).await;
    orderers.wait_for_log(2, "pulling blocks ended: there is no space").await;
    assert_eq!(orderers.wait_for_page(2, "/readyz?all", "Free space").await, 503);
    assert!(metric(&orderers, 2, "ordering_disk_free_bytes").await > 600_000.0);
    // The channel would stop, because node 2 would not learn that it is a consenter.
    let add = [vec!["consenter".to_owned(), "add".to_owned()], orderers.described(2, 2)].concat();
    let update = orderers.update(&orderers.genesis, &add.iter().map(String::as_str).collect::<Vec<_>>());
    let (_, why) = integration::client::answer(&orderers.endpoint(1), update).await.unwrap();
    assert!(why.contains("there is no space"), "{why}");
    disk.free_space();
    wait_until("it has all blocks", async || Ok(orderers.info(2).await["height"] == height)).await.unwrap();
}

/// Whoever connects again and again takes no descriptor that the next file of the journal needs.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_whose_clients_take_all_connections_still_opens_its_own_files() {
    let mut orderers = started().await;
    orderers.stop(4, Signal::SIGTERM).await;
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "ulimit -n 300; exec \"$0\""]).arg(binary::orderer().unwrap());
    orderers.start_by(4, command).await;
    let address = orderers.endpoint(4).name().to_owned();
    let connecting = tokio::spawn(async move {
        let mut held = std::collections::VecDeque::new();
        loop {
            held.push_back(tokio::net::TcpStream::connect(&address).await);
            if held.len() > 400 {
                held.pop_front();
                tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            }
        }
    });
    let is_full = async || Ok(orderers.said(4).contains("file descriptors are kept for this program's own files"));
    wait_until("connections are refused", is_full).await.unwrap();
    // More than a file of the journal holds.
    let sent = orderers.order_from(&orderers.user, 1, 640, 32 * 1024).await;
    connecting.abort();
    orderers.check_chain(&sent).await;
    let log = orderers.said(4);
    assert!(!log.contains("this node stops"), "{}", tail(&log, 20));
}

async fn started() -> Orderers {
    let orderers = Orderers::start(false).await;
    join_all(&orderers).await;
    orderers
}

async fn join_all(orderers: &Orderers) {
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
}

/// The program, with files of one MiB at most.
fn with_files_limited() -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "ulimit -f 2048; exec \"$0\""]).arg(binary::orderer().unwrap());
    command
}

/// Node 4 ends with 1, after it has said why and what to do.
async fn must_have_ended(orderers: &mut Orderers, why: &str) {
    let status = orderers.wait_for_end(4).await;
    let log = orderers.said(4);
    assert_eq!(status.code(), Some(1), "{}", tail(&log, 20));
    let last = log.lines().last().unwrap_or_default();
    assert!(last.starts_with("orderer: ") && last.contains(why), "{}", tail(&log, 20));
}

/// Node 4 was stopped by the lack of space each time, and found everything as it had left it.
fn nothing_was_lost(orderers: &Orderers, why: &str) {
    let log = orderers.said(4);
    assert!(log.contains(&format!("this node stops: {why}; nothing is lost")), "{log}");
    assert!(!log.contains("damaged"), "{log}");
}

async fn part_of_readyz(orderers: &Orderers, id: u16, name: &str) -> Value {
    let told = get(orderers.operations(id), "/readyz").await.json();
    let mut parts = told["components"].as_array().unwrap().iter();
    parts.find(|part| part["component"] == name).unwrap_or_else(|| panic!("no {name} in {told}")).clone()
}

/// Is everything ready that does not depend on the disk of this machine?
async fn group_is_ready(orderers: &Orderers, id: u16) -> bool {
    let told = get(orderers.operations(id), "/readyz").await.json();
    told["components"].as_array().unwrap().iter().all(|part| part["component"] == "disk" || part["ready"] == true)
}

pub(super) async fn metric(orderers: &Orderers, id: u16, name: &str) -> f64 {
    let text = get(orderers.operations(id), "/metrics").await.text();
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {name} in\n{text}")).parse().unwrap()
}

const DISK_BYTES: u32 = 64 << 20;

/// Far more than four nodes under this load need, and far less than what would pile up without bounds on a machine for
/// one.
const RESIDENT_BYTES_MAX: u64 = 512 << 20;
