//! What a frontend of its own does when nodes fall silent.

use std::time::{Duration, Instant};

use bytes::Bytes;
use frontend_client::message::Bodies;
use frontend_shim::admission::order::{Order, Submit as _, SubmitError};
use frontend_shim::channels::Outage;
use frontend_shim::links::frame::{ToFrontend, ToNode};
use frontend_shim::links::frontend::FrontendHandle;
use tokio::io::DuplexStream;

use crate::support::network::{FakeNode, LocalChannel, Network, channel_id, eventually};

#[tokio::test]
async fn a_channel_of_type_etcdraft_is_out_of_service_only_while_no_quorum_answers() {
    let raft = |n: usize| Network::new(&PORTS[..n]).on_etcdraft();
    let mut cases = Vec::new();
    for (network, answering, expected) in [
        (raft(4), 3, (false, false)),
        (Network::new(&PORTS), 0, (false, false)),
        (raft(2), 1, (true, false)),
        (raft(2), 0, (true, true)),
        (raft(4), 2, (true, true)),
    ] {
        cases.push((Case::start(&network, answering).await, expected));
    }
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert!(cases.iter().all(|(case, _)| case.outages() == (false, false)), "before the election timeout");
    let (last, _) = cases.last().unwrap();
    eventually("the quorum is missed", || last.outages().0).await;
    tokio::time::sleep(Duration::from_millis(600)).await;
    for (at, (case, expected)) in cases.iter().enumerate() {
        assert_eq!(case.outages(), *expected, "case {at}");
    }
    let (mut last, _) = cases.pop().unwrap();
    tokio::spawn(answer_pings(last.silent.pop().unwrap()));
    eventually("the quorum is back", || last.outages() == (false, false)).await;
}

#[tokio::test]
async fn an_envelope_that_no_node_acknowledges_is_refused_before_a_gateway_gives_up() {
    let case = Case::start(&Network::new(&PORTS), 4).await;
    let (since, order) = (Instant::now(), Order::Envelope { sequence: 0, envelope: Bytes::from_static(b"envelope") });
    assert_eq!(case.frontend.submit(&channel_id(), order).await, Err(SubmitError::TimedOut));
    assert!(since.elapsed() < Duration::from_secs(10));
}

struct Case {
    frontend: FrontendHandle,
    local: LocalChannel,
    /// Their sessions stand.
    silent: Vec<FakeNode<DuplexStream>>,
}

impl Case {
    async fn start(network: &Network, answering: usize) -> Self {
        let (frontend, mut silent) = network.welcomed(Bodies::Pushed).await;
        let local = network.channel();
        frontend.add_channel(local.channel.clone()).unwrap();
        frontend.is_taking(&channel_id()).await;
        for node in silent.drain(..answering) {
            tokio::spawn(answer_pings(node));
        }
        Self { frontend, local, silent }
    }

    /// Are envelopes refused, and are readers?
    fn outages(&self) -> (bool, bool) {
        (self.local.channel.has_outage(Outage::NoQuorum), self.local.channel.has_outage(Outage::CutOff))
    }
}

async fn answer_pings(mut node: FakeNode<DuplexStream>) {
    loop {
        if let ToNode::Ping(number) = node.next().await {
            node.send(ToFrontend::Pong(number)).await;
        }
    }
}

const PORTS: [u16; 4] = [7050, 7051, 7052, 7053];
