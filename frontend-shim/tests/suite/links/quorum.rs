//! What a frontend does when nodes fall silent.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use frontend_client::message::Bodies;
use frontend_shim::admission::order::{Order, Submission, Submit as _, SubmitError};
use frontend_shim::channels::Outage;
use frontend_shim::links::frame::{HEARTBEAT, HEARTBEAT_INTERVAL, HEARTBEATS_WANTED, ToFrontend, ToNode};
use frontend_shim::links::frontend::FrontendHandle;
use frontend_shim::links::router::Router;
use mod_smart::ReplicaId;
use replica_host::net::framing::{FIRST_NOTICE, encode_frame};
use tokio::io::DuplexStream;

use crate::support::network::{FakeNode, LocalChannel, Network, channel_id, eventually};

#[tokio::test]
async fn a_channel_of_type_etcdraft_is_out_of_service_only_while_too_few_nodes_are_in_reach() {
    use Manner::{Beats, Busy, Falls, Gone, Trickles};
    // With the number of members that the node is linked with; none for a frontend of its own.
    let table: [(&[Manner], _, _); 11] = [
        (&[Beats, Beats, Beats, Falls], Some(4), (false, false)),
        (&[Busy, Busy, Busy, Busy], Some(4), (false, false)),
        (&[Busy, Busy, Busy, Busy], None, (false, false)),
        (&[Trickles, Trickles, Trickles, Gone], None, (false, false)),
        (&[Busy], Some(1), (false, false)),
        (&[Beats, Beats, Gone, Falls], None, (false, false)),
        (&[Beats, Falls, Gone, Gone], None, (true, true)),
        (&[Busy, Falls], Some(2), (true, false)),
        (&[Falls, Gone], None, (true, true)),
        (&[Beats, Beats, Beats, Beats], Some(2), (true, true)),
        (&[Beats, Beats, Falls, Falls], Some(4), (true, true)),
    ];
    let networks = table.map(|(manners, ..)| Network::new(&PORTS[..manners.len()]).on_etcdraft());
    // Before any frontend runs: opening a ledger waits for the disk.
    let locals = networks.each_ref().map(Network::channel);
    let of_bft = Case::start(&Network::new(&PORTS), &[Gone; 4], Some(1)).await;
    let starts = networks
        .iter()
        .zip(locals)
        .zip(table)
        .map(|((network, local), (manners, linked, _))| Case::over(network, local, manners, linked));
    let since = Instant::now();
    let mut cases = futures::future::join_all(starts).await;
    eventually("an outage begins", || cases.iter().any(|case| case.outages() != (false, false))).await;
    assert!(since.elapsed() > Duration::from_secs(3), "none before the election timeout");
    let all = || cases.iter().zip(table);
    eventually("the quorum is missed", || all().all(|(case, (.., expected))| case.outages().0 || !expected.0)).await;
    tokio::time::sleep(Duration::from_millis(600)).await;
    for (case, (manners, linked, expected)) in all() {
        assert_eq!(case.outages(), expected, "{manners:?}, {linked:?}");
    }
    assert_eq!(of_bft.outages(), (false, false));
    let mut last = cases.pop().unwrap();
    tokio::spawn(beat(last.silent.pop().unwrap()));
    eventually("the quorum is back", || last.outages() == (false, false)).await;
}

#[tokio::test]
async fn an_envelope_that_no_node_acknowledges_is_refused_before_a_gateway_gives_up() {
    let case = Case::start(&Network::new(&PORTS), &[Manner::Busy; 4], None).await;
    let order = Order::Envelope { sequence: 0, envelope: Bytes::from_static(b"envelope") };
    // Of two timers of one runtime the earlier one wins, however late both are looked at.
    let answer =
        tokio::time::timeout(Duration::from_secs(10), case.frontend.submit(Submission::new(&channel_id(), order)))
            .await;
    assert_eq!(answer, Ok(Err(SubmitError::TimedOut)));
}

#[tokio::test]
async fn the_relay_keeps_the_deadline_that_it_is_given() {
    let case = Case::start(&Network::new(&PORTS), &[Manner::Busy; 4], None).await;
    let router = Router::new();
    router.add(channel_id(), Arc::new(case.frontend.clone()));
    let (since, order) = (Instant::now(), Order::Envelope { sequence: 0, envelope: Bytes::from_static(b"envelope") });
    let deadline = (since + Duration::from_millis(100)).into();
    let answer = tokio::time::timeout(
        Duration::from_secs(5),
        router.submit(Submission { deadline, ..Submission::new(&channel_id(), order) }),
    )
    .await;
    assert_eq!(answer, Ok(Err(SubmitError::TimedOut)));
    assert_eq!(case.frontend.counters().envelopes_timed_out, 1);
}

/// What a node does after its Welcome.
#[derive(Clone, Copy, Debug)]
enum Manner {
    /// Sends heartbeats once it is asked.
    Beats,
    /// Reads nothing and sends nothing, like a node of the first release under load.
    Busy,
    /// Sends a heartbeat, and then nothing.
    Falls,
    /// Sends a heartbeat, and then a frame that takes longer than the test.
    Trickles,
    /// Closes the connection.
    Gone,
}

struct Case {
    frontend: FrontendHandle,
    local: LocalChannel,
    /// Their sessions stand.
    silent: Vec<FakeNode<DuplexStream>>,
}

impl Case {
    async fn start(network: &Network, manners: &[Manner], linked: Option<u16>) -> Self {
        Self::over(network, network.channel(), manners, linked).await
    }

    async fn over(network: &Network, local: LocalChannel, manners: &[Manner], linked: Option<u16>) -> Self {
        let (frontend, nodes) = network.welcomed(Bodies::Pushed).await;
        if let Some(count) = linked {
            frontend.follow_links(move || (0..count).map(ReplicaId).collect());
        }
        let mut silent = Vec::new();
        frontend.add_channel(local.channel.clone()).unwrap();
        frontend.wait_until_taking(&channel_id()).await;
        for (mut node, manner) in nodes.into_iter().zip(manners) {
            if matches!(manner, Manner::Falls | Manner::Trickles) {
                node.send(ToFrontend::Pong(HEARTBEAT)).await;
            }
            match manner {
                Manner::Beats => drop(tokio::spawn(beat(node))),
                Manner::Trickles => drop(tokio::spawn(trickle(node))),
                Manner::Busy | Manner::Falls => silent.push(node),
                Manner::Gone => {}
            }
        }
        Self { frontend, local, silent }
    }

    /// Are envelopes refused, and are readers?
    fn outages(&self) -> (bool, bool) {
        (self.local.channel.has_outage(Outage::NoQuorum), self.local.channel.has_outage(Outage::CutOff))
    }
}

async fn beat(mut node: FakeNode<DuplexStream>) {
    while !matches!(node.next().await, ToNode::Ping(HEARTBEATS_WANTED)) {}
    loop {
        node.send(ToFrontend::Pong(HEARTBEAT)).await;
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    }
}

async fn trickle(mut node: FakeNode<DuplexStream>) {
    let frame = encode_frame(FIRST_NOTICE, &[&[0; 1000]]);
    for at in 0..frame.len() {
        node.send_bytes(frame.slice(at..=at)).await;
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    }
}

const PORTS: [u16; 4] = [7050, 7051, 7052, 7053];
