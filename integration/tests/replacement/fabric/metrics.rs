//! Dashboards and alerts that were made for Fabric's orderers find their metrics, and the values follow the network.

use std::collections::{BTreeMap, BTreeSet};

use integration::client::serving::is_checked_at_every_step;
use integration::material::ORDERERS;
use integration::site::STEP_TIMEOUT;
use integration::site::wait_until;
use integration::skip::say_skipped;
use nix::sys::signal::Signal;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::admin::join;
use crate::fabric::osnadmin::Osnadmin;
use crate::fabric::release::{Fabric, Release};
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn the_metrics_of_smartbft_follow_blocks_and_a_change_of_leader() {
    let mut orderers = Orderers::prepare_cutting(5, false).await;
    orderers.set(1..=ORDERERS, "ORDERER_BFT_ORDERING_DECISIONTIME", "2s");
    for id in 1..=ORDERERS {
        orderers.start_again(id).await;
    }
    for id in 1..=ORDERERS {
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    let sent = orderers.order(2, 12).await;
    let height = orderers.check_chain(&sent).await as f64;
    let bytes = sent.iter().map(bytes::Bytes::len).sum::<usize>() as f64;
    let exact = [
        ("consensus_smartbft_view_count_batch_all", height - 1.0),
        ("consensus_smartbft_view_proposal_sequence", height),
        ("consensus_smartbft_view_count_txs_all", 12.0),
        ("consensus_smartbft_view_size_batch", bytes),
        ("blockcutter_block_fill_duration_count", height - 1.0),
        ("ledger_blockstorage_commit_time_count", height),
    ];
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    let seen = Scrape::showing(&orderers, 2, &exact).await;
    // It counts from the last change of leader, and a late or slow member causes one.
    let (view, decisions) = (seen.sum(VIEW), seen.sum(DECISIONS));
    assert!(decisions == height - 1.0 || (view > 0.0 && decisions < height), "{decisions} in view {view}");
    for name in [
        // The last block waited for its timeout.
        "blockcutter_block_fill_duration_sum",
        "ledger_blockstorage_commit_time_sum",
        "consensus_smartbft_view_latency_batch_processing_sum",
        "consensus_smartbft_pool_count_of_elements_all",
        "consensus_smartbft_pool_latency_of_elements_sum",
        "consensus_smartbft_wal_count_of_files",
        "cluster_comm_msg_send_time_count",
        "cluster_comm_egress_queue_capacity",
        "grpc_server_stream_messages_received",
    ] {
        assert!(seen.sum(name) > 0.0, "{name}");
    }

    let leader = seen.sum("consensus_smartbft_view_leader_id") as u16;
    orderers.stop(leader, Signal::SIGTERM).await;
    let other = leader % ORDERERS + 1;
    orderers.change(other, &["batch-size", "--max-messages", "3"]).await;
    let after =
        Scrape::showing(&orderers, other, &[("consensus_smartbft_consensus_reconfig", 1.0), (STREAMS, 2.0)]).await;
    let (changes, decisions) = (after.sum(VIEW) - view, after.sum(DECISIONS));
    assert!(changes > 0.0);
    assert_ne!(after.sum("consensus_smartbft_view_leader_id"), f64::from(leader));
    let is_explained = if decisions > 1.0 { is_checked_at_every_step() } else { changes > 1.0 };
    assert!(decisions == 1.0 || is_explained, "{decisions} after {changes} changes of leader");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_metric_of_a_stock_orderer_of_v3_is_there_in_the_same_shape() {
    let Some(fabric) = Fabric::v3(METRICS) else { return };
    compare(&fabric).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_metric_of_a_stock_orderer_of_v2_5_is_there_in_the_same_shape() {
    let Some(fabric) = Fabric::v2_5(METRICS) else { return };
    compare(&fabric).await;
}

async fn compare(fabric: &Fabric) {
    if !fabric.programs.join("orderer").exists() || fabric.sample_file().is_none() {
        return say_skipped(&format!(
            "{METRICS}: no program orderer, or FABRIC_CFG_PATH does not name its sample file"
        ));
    }
    let stock = {
        let orderers = Orderers::start_stock(fabric).await;
        work(fabric, &orderers).await;
        Scrape::of(&orderers, 1).await
    };
    let mut orderers = Orderers::start_with_new_keys(fabric).await;
    orderers.restart_with(&[("ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "4")]).await;
    work(fabric, &orderers).await;
    let (mut stock, mut ours) = (stock.shapes(), Scrape::of(&orderers, 1).await.shapes());
    // Ours has no quantiles, since it has no observations.
    let [theirs, stand_in] = [&mut stock, &mut ours].map(|shapes| shapes.remove("go_gc_duration_seconds").unwrap());
    assert_eq!(theirs.kind, stand_in.kind);
    assert!(stock.len() > 30, "{stock:?}");
    let is_given = |name: &str| !NOT_GIVEN.iter().any(|prefix| name.starts_with(prefix));
    let differing = stock.iter().filter(|(name, shape)| ours.get(*name) != is_given(name).then_some(shape));
    let differing: Vec<_> = differing.map(|(name, shape)| (name, shape, ours.get(name))).collect();
    assert!(differing.is_empty(), "name, Fabric's, ours: {differing:#?}");
    if fabric.release == Release::V2_5 {
        check_etcdraft(&mut orderers).await;
    }
}

/// Has the first node take envelopes and serve a block.
async fn work(fabric: &Fabric, orderers: &Orderers) {
    let (osnadmin, genesis) = (Osnadmin::new(&fabric.programs, orderers), orderers.file("genesis.block"));
    for id in 1..=ORDERERS {
        let said = osnadmin.run(id, &["join", "--channelID", CHANNEL, "--config-block", &genesis]);
        assert!(said.starts_with("Status: 201"), "{said}");
    }
    orderers.order(1, 12).await;
    let has_block = async || Ok(orderers.blocks(1).await.is_some_and(|blocks| blocks.len() > 1));
    wait_until("a block is served", has_block).await.unwrap();
}

/// One node leads until the quorum is lost, and checkpoints come to cover blocks.
async fn check_etcdraft(orderers: &mut Orderers) {
    let has_checkpoint = async || {
        orderers.order(1, 10).await;
        Ok(Scrape::of(orderers, 1).await.sum("consensus_etcdraft_snapshot_block_number") > 0.0)
    };
    wait_until("a checkpoint covers a block", has_checkpoint).await.unwrap();
    let seen = Scrape::of(orderers, 1).await;
    assert!(seen.sum("consensus_etcdraft_normal_proposals_received") >= 22.0);
    assert!(seen.sum("consensus_etcdraft_data_persist_duration_count") > 0.0);
    let mut leaders = Vec::new();
    for id in 1..=ORDERERS {
        leaders.extend((Scrape::of(orderers, id).await.sum(IS_LEADER) == 1.0).then_some(id));
    }
    let [leader] = leaders[..] else { panic!("leaders: {leaders:?}") };
    for id in (1..=ORDERERS).filter(|id| *id != leader).take(2) {
        orderers.stop(id, Signal::SIGTERM).await;
    }
    let has_stepped_down = async || Ok(Scrape::of(orderers, leader).await.sum(IS_LEADER) == 0.0);
    wait_until("no node says that it leads", has_stepped_down).await.unwrap();
}

/// The text of `/metrics`.
struct Scrape(String);

/// What a query can rely on in a family.
#[derive(Debug, Default, PartialEq, Eq)]
struct Shape {
    kind: String,
    labels: BTreeSet<String>,
    buckets: BTreeSet<String>,
}

impl Scrape {
    async fn of(orderers: &Orderers, id: u16) -> Self {
        // Over HTTP/1.1 Fabric answers in chunks.
        let mut stream = TcpStream::connect(("127.0.0.1", orderers.operations(id))).await.unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        timeout(STEP_TIMEOUT, stream.read_to_string(&mut answer)).await.unwrap().unwrap();
        Self(answer.split_once("\r\n\r\n").unwrap().1.to_owned())
    }

    /// Waits for these sums: a node counts what it has done a moment after its client has seen it.
    async fn showing(orderers: &Orderers, id: u16, sums: &[(&str, f64)]) -> Self {
        let mut seen = Self(String::new());
        let are_shown = async || {
            seen = Self::of(orderers, id).await;
            Ok(sums.iter().all(|&(name, value)| seen.sum(name) == value))
        };
        drop(wait_until("all is counted", are_shown).await);
        for &(name, value) in sums {
            assert_eq!(seen.sum(name), value, "{name}");
        }
        seen
    }

    /// The sum of all series of this name. There must be one.
    fn sum(&self, name: &str) -> f64 {
        let series = self.0.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
        let values = series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap());
        values.reduce(|sum, value| sum + value).unwrap_or_else(|| panic!("no {name} in\n{}", self.0))
    }

    /// The families that have a series.
    fn shapes(&self) -> BTreeMap<String, Shape> {
        let (mut shapes, mut family) = (BTreeMap::<String, Shape>::new(), ("", ""));
        for line in self.0.lines().filter(|line| !line.starts_with("# HELP")) {
            if let Some(typed) = line.strip_prefix("# TYPE ") {
                family = typed.split_once(' ').unwrap();
                continue;
            }
            let shape = shapes.entry(family.0.to_owned()).or_default();
            family.1.clone_into(&mut shape.kind);
            let labels = line.split_once('{').and_then(|(_, rest)| rest.rsplit_once("\"}")).unwrap_or_default().0;
            for (label, value) in labels.split("\",").filter_map(|pair| pair.split_once("=\"")) {
                shape.labels.insert(label.to_owned());
                shape.buckets.extend((label == "le").then(|| value.to_owned()));
            }
        }
        shapes
    }
}

const METRICS: &str = "the metrics of Fabric's orderer";
const IS_LEADER: &str = "consensus_etcdraft_is_leader";
const VIEW: &str = "consensus_smartbft_view_number";
const DECISIONS: &str = "consensus_smartbft_view_decisions";
const STREAMS: &str = "cluster_comm_egress_stream_count";

/// What has no meaning here, by the beginning of its name. docs/reference/metrics.md gives the reasons.
const NOT_GIVEN: [&str; 12] = [
    "etcd_",
    "go_",
    "promhttp_",
    "process_network_",
    "process_virtual_memory_max_bytes",
    "consensus_smartbft_view_phase",
    "consensus_smartbft_blacklist_count",
    "consensus_smartbft_node_id_in_blacklist",
    "consensus_smartbft_consensus_latency_sync",
    "consensus_smartbft_pool_count_leader_forward_request",
    "consensus_smartbft_pool_count_timeout_two_step",
    "consensus_smartbft_pool_count_of_delete_request",
];
