//! A network at the sites of a small matrix orders envelopes with the delays that the matrix gives.

use std::time::{Duration, Instant};

use fabric_proto::common::Status;
use integration::dev_network::DevNetwork;
use integration::machine::ports::free_ports;
use integration::site::STEP_TIMEOUT;
use orderer_node::client::{BroadcastClient, DeliverClient, Endpoint, Seek};
use tokio::time::timeout;

/// The third node and the frontend are at the far site.
const MATRIX: &str = "site,near,middle,far\nnear,,10,20\nmiddle,10,,14\n";
/// A round trip between the first node and the far site.
const FAR: Duration = Duration::from_millis(20);

#[tokio::test(flavor = "multi_thread")]
async fn a_network_orders_over_emulated_distances() {
    let folder = tempfile::tempdir().unwrap();
    let matrix = folder.path().join("matrix.csv");
    std::fs::write(&matrix, format!("{MATRIX}far,,,\n")).unwrap();
    let port = free_ports(5).unwrap().to_string();
    let arguments = ["--nodes", "4", "--frontends", "1", "--base-port", &port, "--max-message-count", "1"];
    let wan = ["--wan", matrix.to_str().unwrap(), "--wan-sites", "near,middle,far,middle", "--wan-frontends", "far"];
    let network = DevNetwork::start(&[&arguments[..], &wan[..]].concat()).await.unwrap();
    let file = network.file();
    let sites: Vec<&str> = file.nodes.iter().map(|node| node.site.as_deref().unwrap()).collect();
    assert_eq!(sites, ["near", "middle", "far", "middle"]);
    let frontend = &file.frontends[0];
    assert_eq!(frontend.site.as_deref(), Some("far"));

    // The first node as the frontend reaches it, and as a client beside it does.
    let reached = orderer_node::config::load_file(&frontend.config).unwrap().addresses;
    assert_eq!(reached.len(), 3, "the node at its own site is dialled at once");
    let relay = &reached[&file.nodes[0].address];
    let slow = question(&network, relay, |answers, _| answers == 10).await;
    // A busy machine makes answers late but never early, so a single quick one shows that nothing delays this way.
    let fast = question(&network, &file.nodes[0].address, |_, quickest| quickest < FAR).await;
    assert!(slow >= FAR && fast < FAR, "{slow:?} from afar, {fast:?} beside it");

    // An envelope goes there, the nodes vote twice, and the block comes back.
    let endpoint = Endpoint::tls(&frontend.address, &frontend.tls_ca, None).unwrap();
    let connection = endpoint.connect().await.unwrap();
    let mut blocks = DeliverClient::open(&connection, network.user(), Seek::from(1)).await.unwrap();
    let sender = BroadcastClient::open(&connection);
    for number in 1..=3 {
        let since = Instant::now();
        let answer = sender.submit(network.user().transaction(&[number; 40])).await.unwrap();
        let block = timeout(STEP_TIMEOUT, blocks.next()).await.unwrap().unwrap().unwrap();
        assert_eq!(block.entries().len(), 1);
        assert!(since.elapsed() >= FAR, "{:?}", since.elapsed());
        assert_eq!(answer.answer().await.unwrap().status, Status::Success);
    }
    let said = network.stop().await.unwrap();
    assert!(said.contains("o1 near, o2 middle, o3 far, o4 middle, f1 far; no jitter"), "{said}");
}

/// The quickest answer to a question on one connection. Asks for a minute, or until the number of answers and the
/// quickest of them are enough.
async fn question(network: &DevNetwork, address: &str, is_enough: fn(u32, Duration) -> bool) -> Duration {
    let authority = &network.file().nodes[0].tls_ca;
    let connection = Endpoint::tls(address, authority, None).unwrap().connect().await.unwrap();
    let mut blocks = DeliverClient::open(&connection, network.user(), Seek::range(0, 0)).await.unwrap();
    timeout(STEP_TIMEOUT, blocks.next()).await.unwrap().unwrap();
    let (began, mut answers, mut quickest) = (Instant::now(), 0, Duration::MAX);
    while !is_enough(answers, quickest) && began.elapsed() < Duration::from_secs(60) {
        let since = Instant::now();
        while timeout(STEP_TIMEOUT, blocks.next()).await.unwrap().unwrap().is_some() {}
        blocks.seek(Seek::range(0, 0)).await.unwrap();
        assert!(timeout(STEP_TIMEOUT, blocks.next()).await.unwrap().unwrap().is_some());
        quickest = quickest.min(since.elapsed());
        answers += 1;
    }
    quickest
}
