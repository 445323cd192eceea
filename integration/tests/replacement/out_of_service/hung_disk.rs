//! What the calls of an administrator come to while the files of one channel hang.

use std::fs;
use std::process::Command;
use std::time::Duration;

use integration::site::{STEP_TIMEOUT, wait_until};
use integration::skip::say_skipped;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use skips::deadline::InTime as _;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::serving::delay;
use crate::admin::{delete, get, join, try_get};
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn commands_behind_a_step_that_hangs_are_refused_with_its_name_and_have_no_effect_later() {
    let orderers = lone_node(&[]).await;
    let (folder, genesis) = (orderers.data(1).join("ledger").join(OTHER), orderers.genesis_of(OTHER));
    fs::create_dir(&folder).unwrap();
    // Whoever opens it to write waits for a reader.
    let fifo = folder.join("lock");
    mkfifo(&fifo, Mode::S_IRWXU).unwrap();
    let (consent, prune) = (["level", "--consent", "5"], ["prune", "--channel", CHANNEL, "--below", "1"]);
    let commanding = async {
        let step = format!("channel {OTHER}: opening its ledger has taken");
        assert_eq!(orderers.wait_for_page(1, "/readyz?all", &step).await, 503);
        let (of_consent, of_prune) = tokio::join!(refusal(&orderers, &consent), refusal(&orderers, &prune));
        for said in [of_consent, of_prune] {
            assert!(said.contains("was not begun") && said.contains(&step), "{said}");
        }
    };
    let (joined, ()) = tokio::join!(join(orderers.admin(1), &genesis), commanding);
    assert!(joined.status == 503 && joined.text().contains("and goes on"), "{}", joined.text());
    let _reader = fs::File::options().read(true).write(true).open(&fifo).unwrap();
    // Its turn comes after that of every command that still waits.
    assert_eq!(delete(orderers.admin(1), OTHER).await.status, 204);
    let kept_consent = orderers.data(1).join("joined/LEVEL");
    assert!(!kept_consent.exists());
    orderers.command(1, &consent).unwrap();
    assert!(kept_consent.exists());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_join_that_hangs_at_its_first_look_at_the_disk_holds_up_no_probe() {
    let orderers = lone_node(&[("TOKIO_WORKER_THREADS", "1")]).await;
    let (folder, genesis) = (orderers.data(1).join("ledger").join(OTHER), orderers.genesis_of(OTHER));
    let Some(tracer) = delay(&orderers, 1, "statx,newfstatat", HANG, &[folder]).await else {
        return say_skipped("a hung disk needs strace, and the right to trace a process");
    };
    let watching = async {
        let step = format!("channel {OTHER}: checking its join has taken");
        let probed = timeout(STEP_TIMEOUT, orderers.wait_for_page(1, "/readyz?all", &step)).await;
        assert_eq!(probed.ok(), Some(503));
        assert_eq!(get(orderers.operations(1), "/readyz").await.status, 200);
        drop(tracer);
    };
    let (joined, ()) = tokio::join!(join(orderers.admin(1), &genesis), watching);
    assert_eq!(joined.status, 201, "{}", joined.text());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_fetch_from_a_ledger_that_hangs_is_answered_with_the_file() {
    let orderers = lone_node(&[]).await;
    // So many blocks that the first one is no longer in memory.
    for height in 2..=32_u64 {
        orderers.order_from(&orderers.user, 1, 1, 32 * 1024).await;
        wait_until("the block is stored", async || Ok(orderers.info(1).await["height"] == height)).await.unwrap();
    }
    let folder = fs::read_dir(orderers.data(1).join("ledger").join(CHANNEL)).unwrap();
    let files: Vec<_> = folder.map(|entry| entry.unwrap().path()).collect();
    let Some(tracer) = delay(&orderers, 1, "pread64", HANG, &files).await else {
        return say_skipped("a hung disk needs strace, and the right to trace a process");
    };
    let path = format!("/participation/v1/channels/{CHANNEL}/blocks/1");
    let fetched = try_get(orderers.admin(1), &path).await.expect("the connection was closed without an answer");
    assert_eq!(fetched.status, 503);
    assert!(fetched.text().contains(&format!("ledger/{CHANNEL}/")), "{}", fetched.text());
    drop(tracer);
    assert_eq!(get(orderers.admin(1), &path).await.status, 200);
}

/// A node with these variables that orders its channel alone, and is ready.
async fn lone_node(variables: &[(&str, &str)]) -> Orderers {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    variables.iter().for_each(|(name, value)| orderers.set(1..=1, name, value));
    orderers.start_and_join(&[1]).await;
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", "\"OK\"").await, 200);
    orderers
}

/// What a command for node 1 says as it fails.
async fn refusal(orderers: &Orderers, arguments: &[&str]) -> String {
    let mut command = Command::new(integration::binary::orderer().unwrap());
    command.args(arguments).env_clear().envs(orderers.environment(1));
    let running = spawn_blocking(move || command.output_in_time().unwrap());
    let output = timeout(STEP_TIMEOUT * 3, running).await.expect("the command hangs").unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!output.status.success(), "{said}");
    said
}

const HANG: Duration = Duration::from_secs(600);

const OTHER: &str = "other";
