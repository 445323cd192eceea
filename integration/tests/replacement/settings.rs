//! Optional settings of Fabric's `orderer.yaml` take effect when the environment gives them.

use std::assert_matches;
use std::time::{Duration, Instant};

use bytes::Bytes;
use frontend_shim::api::client::AtomicBroadcastClient;
use integration::client::broadcast;
use integration::process::tail;
use integration::site::{STEP_TIMEOUT, wait_until};
use integration::skip::say_skipped;
use orderer_node::client::{DeliverClient, Seek};
use tokio::net::UdpSocket;

use crate::admin::{delete, get, join};
use crate::fabric::release::Fabric;
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn bounds_on_clients_and_a_statsd_server_are_taken_from_the_environment() {
    let statsd = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = statsd.local_addr().unwrap().to_string();
    let mut orderers = Orderers::start(false).await;
    let settings = [
        ("ORDERER_GENERAL_TLS_CLIENTAUTHREQUIRED", "true"),
        ("ORDERER_GENERAL_THROTTLING_RATE", "10"),
        ("ORDERER_GENERAL_MAXRECVMSGSIZE", "20000"),
        ("ORDERER_METRICS_PROVIDER", "statsd"),
        ("ORDERER_METRICS_STATSD_ADDRESS", &address),
        ("ORDERER_METRICS_STATSD_WRITEINTERVAL", "200ms"),
        ("ORDERER_METRICS_STATSD_PREFIX", "net"),
    ];
    orderers.expect_unreachable(1..=4);
    orderers.restart_with(&settings).await;
    for id in 1..=4 {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    // A certificate is required, and any that the channel knows is taken.
    let endpoint = orderers.endpoint_with_certificate(1, 3);
    let envelopes =
        |count: usize, bytes| (0..count).map(move |_| bytes).map(|bytes| orderers.user.transaction_of_size(bytes));
    let since = Instant::now();
    while broadcast(&endpoint, envelopes(1, 10)).await.is_err() {
        assert!(since.elapsed() < STEP_TIMEOUT, "{}", tail(&orderers.said(1), 20));
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(broadcast(&orderers.endpoint(1), envelopes(1, 10)).await.is_err(), "without a certificate");

    let since = Instant::now();
    // The second that is in progress may be nearly over.
    broadcast(&endpoint, envelopes(31, 10)).await.unwrap();
    assert!(since.elapsed() > Duration::from_secs(2), "ten in a second: {:?}", since.elapsed());
    broadcast(&endpoint, envelopes(1, 15_000)).await.unwrap();
    let refused = broadcast(&endpoint, envelopes(1, 25_000)).await.unwrap_err();
    assert!(format!("{refused:#}").contains("larger than max"), "{refused:#}");

    let (since, mut buffer) = (Instant::now(), [0; 65_536]);
    loop {
        let received =
            tokio::time::timeout(STEP_TIMEOUT, statsd.recv(&mut buffer)).await.expect("metrics come").unwrap();
        let text = String::from_utf8_lossy(&buffer[..received]);
        let mut lines = text.lines();
        if lines.any(|line| line.starts_with("net.ledger.blockchain_height.testchannel:") && line.ends_with("|g")) {
            break;
        }
        assert!(since.elapsed() < STEP_TIMEOUT, "{text}");
    }
    // A node names every variable that it does not know or ignores.
    let said = orderers.said(1);
    assert!(settings.iter().all(|(name, _)| !said.contains(name)), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_client_that_shows_a_certificate_unasked_is_throttled_and_the_log_names_the_gap() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.set(1..=1, "ORDERER_GENERAL_THROTTLING_RATE", "10");
    for id in 1..=4 {
        orderers.start_again(id).await;
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    orderers.order(1, 1).await;
    let since = Instant::now();
    let envelopes = (0..25).map(|_| orderers.user.transaction_of_size(10));
    broadcast(&orderers.endpoint_with_certificate(1, 3), envelopes).await.unwrap();
    assert!(since.elapsed() > Duration::from_secs(2), "ten in a second: {:?}", since.elapsed());
    let gap = "General.Throttling limits only clients that choose to show a TLS certificate";
    assert!(orderers.said(1).contains(gap) && !orderers.said(2).contains(gap), "{}", orderers.said(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bound_on_connections_is_the_operators() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.set(1..=1, "ORDERER_BFT_CONNECTIONSMAX", "4");
    let mut open = Vec::new();
    for id in [1, 2] {
        orderers.start_again(id).await;
        let mut clients = Vec::new();
        for _ in 0..8 {
            let Ok(connection) = orderers.endpoint(id).connect().await else { continue };
            let mut client = AtomicBroadcastClient::new(connection.channel());
            clients.extend(client.watch_health(Bytes::new()).await.map(|watch| (client, watch)));
        }
        let counters = get(orderers.operations(id), "/status.json").await.json()["counters"].take();
        let count = |name: &str| counters[name].as_u64().unwrap();
        open.push(count("connections_opened") - count("connections_closed"));
    }
    assert_matches!(open[..], [1..=4, 8], "{open:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_expiry_of_certificates_is_logged_as_fabric_logs_it() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    // A century.
    orderers.set(1..=1, "ORDERER_GENERAL_CLUSTER_CERTEXPIRATIONWARNINGTHRESHOLD", "876000h");
    orderers.start_again(1).await;
    let has_line = |level: &str, text: &str| {
        orderers.said(1).lines().any(|line| line.contains(level) && line.contains("certmonitor") && line.contains(text))
    };
    let is_logged = async || {
        Ok(has_line("INFO", "The enrollment certificate will expire on 2")
            && has_line("WARN", "The server TLS certificate expires within "))
    };
    wait_until("the expiry is logged", is_logged).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_above_the_operators_limit_is_refused_and_counted() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.raft_genesis(&[1]);
    orderers.keep_quiet_between_steps();
    orderers.set(1..=1, "ORDERER_GENERAL_LIMITS_CONCURRENCY_DELIVERSERVICE", "2");
    orderers.start_and_join(&[1]).await;
    orderers.wait_until_ready(1).await;
    let connection = orderers.endpoint(1).connect().await.unwrap();
    let mut readers = Vec::new();
    for is_served in [true, true, false] {
        let mut reader = DeliverClient::open(&connection, &orderers.user, Seek::from(0)).await.unwrap();
        let first = tokio::time::timeout(STEP_TIMEOUT, reader.next()).await.unwrap();
        assert_eq!(first.is_ok(), is_served, "{first:?}");
        readers.push(reader);
    }
    for sample in ["deliver_sessions_rejected{pool=\"block\"} 1", "deliver_sessions_held{pool=\"block\"} 2"] {
        orderers.wait_for_page(1, "/metrics", sample).await;
    }
    drop(readers);
    orderers.wait_for_page(1, "/metrics", "deliver_sessions_held{pool=\"block\"} 0").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sample_files_of_fabric_have_no_unknown_key() {
    let what = "Fabric's sample orderer.yaml";
    for fabric in [Fabric::v3(what), Fabric::v2_5(what)].into_iter().flatten() {
        let Some(sample) = fabric.sample_file() else {
            return say_skipped(&format!("{what}: FABRIC_CFG_PATH or FABRIC_CFG_PATH_25 does not name its folder"));
        };
        let mut orderers = Orderers::prepare_with_spare_keys(1).await;
        orderers.genesis = orderers.raft_genesis(&[1]);
        orderers.set(1..=1, "FABRIC_CFG_PATH", &sample.display().to_string());
        orderers.start_and_join(&[1]).await;
        orderers.check_chain_at(&[1], &orderers.order(1, 1).await).await;
        let said = orderers.said(1);
        assert!(said.contains("Consensus.SnapDir") && !said.contains("unknown key"), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_names_the_setting_that_keeps_it_from_sending_a_block() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.genesis = orderers.raft_genesis(&[1]);
    orderers.set(1..=1, "ORDERER_GENERAL_MAXSENDMSGSIZE", "20000");
    orderers.start_and_join(&[1]).await;
    let remedy = "raise General.MaxSendMsgSize above that";
    let warns = async || orderers.section(1, "warnings").await.to_string().contains(remedy);
    assert!(!warns().await);

    orderers.order_from(&orderers.user, 1, 1, 30_000).await;
    let is_refused = async || Ok(orderers.blocks(1).await.is_none() && warns().await);
    wait_until("it warns of the block", is_refused).await.unwrap();
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", remedy).await, 503);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_node_warns_of_a_block_that_it_may_not_send_and_of_checkpoints_that_nobody_shares() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    // Its policy is weak, which the metric leaves out.
    orderers.genesis = orderers.raft_genesis(&[1, 2, 3, 4]);
    // The first block must fit, since a node that joins late may ask for it.
    let size_max = orderers.genesis.len() + 5_000;
    orderers.set(1..=1, "ORDERER_GENERAL_MAXSENDMSGSIZE", &size_max.to_string());
    orderers.set(1..=1, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "1");
    orderers.set(2..=4, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "4294967295");
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.wait_for_log(2, "journals grow for 4294967295 decisions").await;
    orderers.wait_for_page(1, "/metrics", "ordering_warnings 0").await;
    let warns = async |words: &str| orderers.section(1, "warnings").await.to_string().contains(words);

    orderers.order_from(&orderers.user, 1, 1, size_max + 5_000).await;
    let remedy = "raise General.MaxSendMsgSize above that";
    let is_refused = async || Ok(orderers.blocks(1).await.is_none() && warns(remedy).await);
    wait_until("it warns of the block", is_refused).await.unwrap();
    assert_eq!(orderers.wait_for_page(1, "/readyz?all", remedy).await, 503);
    assert!(orderers.command(1, &["check", "--channel", CHANNEL]).unwrap_err().contains("MaxSendMsgSize"));
    let is_stalled = async || {
        orderers.order(1, 1).await;
        Ok(warns("no checkpoint has become stable").await)
    };
    wait_until("it warns of the checkpoints", is_stalled).await.unwrap();
    orderers.wait_for_page(1, "/metrics", "ordering_warnings 2").await;
    assert_eq!(delete(orderers.admin(1), CHANNEL).await.status, 204);
    wait_until("the warning goes with its channel", async || Ok(!warns(remedy).await)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn status_says_which_address_override_matches_nothing() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    let own = orderers.address(1);
    orderers.set(1..=1, "ORDERER_BFT_ADDRESSOVERRIDES", &format!("[{own}={own}, mistyped.invalid:7050={own}]"));
    orderers.start_and_join(&[1]).await;
    orderers.order(1, 1).await;
    let shown = orderers.command(1, &["status"]).unwrap();
    assert!(shown.contains(&format!("address override: {own} is dialled at {own}")), "{shown}");
    assert!(shown.contains("address override: mistyped.invalid:7050 MATCHES NOTHING"), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_sends_nothing_to_an_endpoint_that_is_overridden_and_says_so() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    let (own, idle) = (orderers.address(1), orderers.address(2));
    orderers.set(1..=1, "ORDERER_BFT_ADDRESSOVERRIDES", &format!("[{own}={idle}]"));
    orderers.start_and_join(&[1]).await;
    orderers.order(1, 1).await;
    let said = orderers.command(1, &["check", "--channel", CHANNEL]).unwrap_err();
    assert!(said.contains(&format!("WARNING: {own} is overridden and tried at {idle}")), "{said}");
    assert!(said.contains(&format!("FAILED: {own} takes no envelope")), "{said}");
}
