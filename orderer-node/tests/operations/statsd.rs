//! What a StatsD server gets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use orderer_node::config::{Statsd, StatsdNetwork};
use orderer_node::operations::{Observed, Operations, Snapshot, push};
use orderer_node::status::Omission;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::node::{Told, operations, well};

const TIMEOUT: Duration = Duration::from_secs(20);

/// A node that sends there until the guard is dropped.
fn sending(network: StatsdNetwork, address: std::net::SocketAddr, prefix: &str) -> (Arc<Told>, DropGuard) {
    let (operations, told, _) = operations(false);
    let (stop, prefix) = (CancellationToken::new(), prefix.to_owned());
    let address = address.to_string().parse().unwrap();
    let statsd = Statsd { network, address, write_interval: Duration::from_millis(100), prefix };
    tokio::spawn(push(statsd, operations, stop.clone()));
    (told, stop.drop_guard())
}

/// The values by name, of the lines of a report.
fn values(lines: &[String]) -> BTreeMap<String, String> {
    let each = lines.iter().map(|line| line.split_once(':').unwrap());
    each.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

async fn next_datagram(socket: &UdpSocket) -> Vec<String> {
    let mut buffer = [0; 65_536];
    let received = tokio::time::timeout(TIMEOUT, socket.recv(&mut buffer)).await.expect("a report").unwrap();
    assert!(received <= 1432);
    String::from_utf8(buffer[..received].to_vec()).unwrap().lines().map(str::to_owned).collect()
}

#[tokio::test]
async fn a_server_over_udp_is_told_everything_under_fabrics_names_and_of_counts_what_they_grew_by() {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let (told, _sending) = sending(StatsdNetwork::Udp, socket.local_addr().unwrap(), "orderer1");
    // A report begins with the version.
    let begins = |line: &String| line.starts_with("orderer1.fabric.version.1_2_3:1|g");
    let mut reports: Vec<Vec<String>> = Vec::new();
    let since = Instant::now();
    // The last one may not have come in full.
    while reports.len() < 6 {
        assert!(since.elapsed() < 6 * TIMEOUT, "six reports should begin with the version");
        let lines = next_datagram(&socket).await;
        if lines.iter().any(begins) {
            if reports.len() == 2 {
                told.0.lock().unwrap().node.client_side.counters.deliver_streams_opened += 5;
            }
            reports.push(Vec::new());
        }
        reports.last_mut().expect("it begins with the version").extend(lines);
    }
    let first = values(&reports[0]);
    for (name, value) in [
        ("orderer1.ledger.blockchain_height.mychannel", "42|g"),
        ("orderer1.consensus.BFT.leader_id.mychannel", "2|g"),
        ("orderer1.fabric_version.1_2_3", "1|g"),
        ("orderer1.consensus.etcdraft.cluster_size.other", "4|g"),
        ("orderer1.consensus.smartbft.view_count_txs_all.mychannel", "390|c"),
        ("orderer1.cluster.comm.egress_queue_length.o2_example_com_7050.consensus.other", "8|g"),
        ("orderer1.grpc.server.stream_requests_completed.orderer_AtomicBroadcast.Deliver.Canceled", "2|c"),
        ("orderer1.ledger.blockstorage_commit_time.mychannel", "0.012000000|ms"),
        ("orderer1.grpc.comm.conn_opened", "7|c"),
        ("orderer1.deliver.streams_opened", "9|c"),
        ("orderer1.ordering.disk_free_bytes", "53687091200|g"),
        // Two hundred syncs took half a second.
        ("orderer1.ordering.journal_sync_seconds.01234567", "0.002500000|ms|@0.005000000"),
    ] {
        assert_eq!(first.get(name).map(String::as_str), Some(value), "{name} in {first:?}");
    }
    let second = values(&reports[1]);
    assert_eq!(second.get("orderer1.ledger.blockchain_height.mychannel").map(String::as_str), Some("42|g"));
    assert!(!second.contains_key("orderer1.grpc.comm.conn_opened"), "nothing is new");
    let later: Vec<_> =
        reports[2..].iter().filter_map(|report| values(report).remove("orderer1.deliver.streams_opened")).collect();
    assert_eq!(later, ["5|c"]);
}

#[tokio::test]
async fn a_server_over_tcp_that_goes_away_is_found_again() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (_, _sending) = sending(StatsdNetwork::Tcp, address, "");
    let accept = async |listener: &TcpListener| -> Lines<BufReader<TcpStream>> {
        let (stream, _) = tokio::time::timeout(TIMEOUT, listener.accept()).await.expect("a connection").unwrap();
        BufReader::new(stream).lines()
    };
    let height = async |lines: &mut Lines<BufReader<TcpStream>>| {
        while let Some(line) = tokio::time::timeout(TIMEOUT, lines.next_line()).await.expect("a line").unwrap() {
            if line == "ledger.blockchain_height.mychannel:42|g" {
                return;
            }
        }
        panic!("the connection ended");
    };
    let mut lines = accept(&listener).await;
    height(&mut lines).await;
    height(&mut lines).await;
    drop((lines, listener));
    // A child process of another test has the old socket until its exec.
    let bind_again = async {
        loop {
            match TcpListener::bind(address).await {
                Ok(listener) => return listener,
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    let listener = tokio::time::timeout(TIMEOUT, bind_again).await.expect("the port");
    height(&mut accept(&listener).await).await;
}

/// What a server over TCP gets of this node, until the guard is dropped.
async fn lines_of(observed: Arc<dyn Observed>) -> (Lines<BufReader<TcpStream>>, DropGuard) {
    let (listener, stop) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), CancellationToken::new());
    let address = listener.local_addr().unwrap().to_string().parse().unwrap();
    // A report that is not sent within the interval costs the connection.
    let write_interval = Duration::from_secs(1);
    let statsd = Statsd { network: StatsdNetwork::Tcp, address, write_interval, prefix: String::new() };
    tokio::spawn(push(statsd, Operations { observed, ..operations(false).0 }, stop.clone()));
    let (stream, _) = tokio::time::timeout(TIMEOUT, listener.accept()).await.expect("a connection").unwrap();
    (BufReader::new(stream).lines(), stop.drop_guard())
}

/// Reads until each of these gauges of `ordering` has come with this value.
async fn wait_for(lines: &mut Lines<BufReader<TcpStream>>, gauges: &[&str], value: u8) {
    let mut missing: BTreeSet<_> = gauges.iter().map(|name| format!("ordering.{name}:{value}|g")).collect();
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    while !missing.is_empty() {
        let line = tokio::time::timeout_at(deadline, lines.next_line()).await;
        let line = line.unwrap_or_else(|_| panic!("{missing:?} did not come"));
        missing.remove(&line.unwrap().expect("a line"));
    }
}

#[tokio::test]
async fn a_node_that_cannot_report_takes_back_that_its_channels_are_served() {
    struct Failing(AtomicBool);

    impl Observed for Failing {
        fn snapshot(&self) -> Snapshot {
            if self.0.load(Ordering::Relaxed) {
                // It ends as a report that hangs does, without the wait.
                std::panic::resume_unwind(Box::new(()));
            }
            well()
        }
    }

    let node = Arc::new(Failing(AtomicBool::new(false)));
    let (mut lines, _sending) = lines_of(node.clone()).await;
    let gauges = ["healthy", "channel_open.mychannel", "channel_serving.mychannel.serving.none", "ready.disk"];
    for is_failing in [false, true, false] {
        node.0.store(is_failing, Ordering::Relaxed);
        wait_for(&mut lines, &gauges, u8::from(!is_failing)).await;
    }
}

#[tokio::test]
async fn a_part_that_is_listed_only_while_it_is_unready_does_not_stay_unready() {
    let (_, told, _) = operations(false);
    let (mut lines, _sending) = lines_of(told.clone()).await;
    // The process before this one may have left them at 0.
    wait_for(&mut lines, &["ready.changes", "ready.channels"], 1).await;
    let mut troubled = well();
    troubled.node.hold_up = Some("why".to_owned());
    troubled.node.omissions.insert("lost".to_owned(), Omission::Other("why".to_owned()));
    *told.0.lock().unwrap() = troubled;
    wait_for(&mut lines, &["ready.changes", "ready.channel_lost"], 0).await;
    *told.0.lock().unwrap() = well();
    wait_for(&mut lines, &["ready.changes", "ready.channel_lost"], 1).await;
}
