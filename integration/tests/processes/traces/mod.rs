//! The traces that nodes and a standalone frontend export, while clients send.

mod collector;

use std::time::SystemTime;

use bytes::Bytes;
use fabric_proto::Envelope;
use fabric_proto::common::Status;
use fabric_proto::orderer::BroadcastResponse;
use frontend_shim::api::service::BROADCAST_PATH;
use http_body_util::{BodyExt as _, Full};
use integration::administration::ready;
use integration::client::{Load, LoadPlan, one_chain};
use integration::material::{self, Cutting, ORDERER_MSP_ID, PEER_MSP_ID};
use integration::network::{CHANNEL, Network};
use integration::site::{STEP_TIMEOUT, wait_until};
use integration::standalone::StandaloneFrontend;
use nix::sys::signal::Signal;
use orderer_node::client::{DeliverClient, Endpoint, Seek};
use orderer_node::status::text;
use prost::Message as _;
use tokio_util::task::AbortOnDropHandle;
use tonic::codegen::Service as _;

use self::collector::{Collector, Span};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn each_stage_of_an_envelope_is_a_span_of_its_clients_trace_and_no_collector_holds_up_ordering() {
    let (mut network, collector) = (Network::prepare(&Cutting::default()).await.unwrap(), Collector::start().await);
    let authority = material::tls_authority();
    let http = [(ENDPOINT, collector.http.as_str()), HEADERS, LONG_TIMEOUT];
    let grpc = [(ENDPOINT, &*collector.grpc), (PROTOCOL, "grpc"), (CERTIFICATE, authority.to_str().unwrap()), HEADERS];
    network.set_variables(1, &[&http[..], &[(NAME, "node 1")]].concat());
    network.set_variables(2, &[&grpc[..], &[(NAME, "node 2"), ONLY_IF_ASKED, LONG_TIMEOUT]].concat());
    network.set_variables(3, &[&http[..], &[(NAME, "node 3"), (PROTOCOL, "http/json")]].concat());
    network.set_variables(4, &[(NAME, "node 4")]);
    network.start_all().unwrap();
    network.wait_until_open().await.unwrap();
    assert!(network.log(3).contains("traces are off: OTEL_EXPORTER_OTLP_PROTOCOL is"), "{}", network.log(3));
    let mut frontend = StandaloneFrontend::start(&network).unwrap();
    frontend.set_variables(&[&http[..], &[(NAME, "frontend"), ONLY_IF_ASKED]].concat());
    frontend.restart().unwrap();
    wait_until("the frontend is there", async || Ok(frontend.is_open(0).await)).await.unwrap();
    let load = Load::start(&network, &network.ids(), LoadPlan { rate_per_s: 20, data_bytes: 200 }).unwrap();
    let [tcp, _, socket] = frontend.endpoints().unwrap();
    let (first, second) = (network.endpoint(1).unwrap(), network.unix_endpoint(2).unwrap());
    let _readers = [read(&network, &first).await, read(&network, &second).await, read(&network, &tcp).await];
    let transaction = || network.user().transaction(b"the payload");

    // What leaves no span under its client's trace.
    for id in [3, 4] {
        assert_eq!(send(&network.endpoint(id).unwrap(), &parent(99, 1), &transaction()).await, Status::Success);
    }
    for traceparent in [parent(99, 0), parent(99, 1) + &"0".repeat(8000)] {
        assert_eq!(send(&first, &traceparent, &transaction()).await, Status::Success);
    }

    // The last envelope goes to two nodes at once, as from a gateway.
    let began = unix_ns();
    let routes = [(&first, "node 1"), (&second, "node 2"), (&tcp, "frontend"), (&socket, "frontend")];
    let mut sent: Vec<_> = routes.into_iter().map(|route| (route, transaction())).collect();
    sent.extend([routes[0], routes[1]].into_iter().zip(std::iter::repeat(transaction())));
    let sending = (1..).zip(&sent).map(async |(id, ((to, _), envelope))| send(to, &parent(id, 1), envelope).await);
    assert_eq!(futures::future::join_all(sending).await, [Status::Success; 6]);
    let mut blocks = Vec::new();
    for (id, ((_, service), envelope)) in (1..).zip(&sent) {
        let spans = collector.trace(&trace(id)).await;
        assert_eq!(names(&spans), "ProcessMessage WaitReady ProcessNormalMsg Order Decide Certify Deliver");
        let (call, stages) = spans.split_first().unwrap();
        assert_eq!((&*call.parent, &*call.attributes["fabric.response.status"]), (CLIENT_SPAN, "SUCCESS"));
        assert_eq!(call.times, (stages[0].times.0, stages[2].times.1));
        assert!(began <= call.times.0 && call.times.0 < call.times.1 && stages[5].times.1 <= unix_ns());
        assert!(stages.is_sorted_by(|a, b| a.times.0 <= a.times.1 && a.times.1 == b.times.0), "{spans:#?}");
        let tx_id = Envelope::decode(envelope.clone()).unwrap().channel_header().tx_id.clone();
        for Span { parent, state, attributes, error, .. } in stages {
            assert_eq!((parent, &**state, error), (&call.id, "vendor=1", &None));
            let named = ["service.name", "fabric.channel_id", "fabric.tx_id"].map(|key| &*attributes[key]);
            assert_eq!(named, [*service, CHANNEL, &tx_id]);
            assert!(!attributes.values().any(|value| value.contains("payload")));
        }
        blocks.push(block(&spans));
    }

    assert_eq!(send(&socket, &parent(10, 1), &sent[2].1).await, Status::Success);
    let copy = collector.trace(&trace(10)).await;
    assert_eq!((block(&copy), &*copy[0].attributes["ordering.duplicate"]), (blocks[2], "1"));

    let mut forged = transaction().to_vec();
    *forged.last_mut().unwrap() ^= 1;
    assert_eq!(send(&second, &parent(11, 1), &forged.into()).await, Status::Forbidden);
    let refused = collector.trace(&trace(11)).await;
    assert_eq!(names(&refused), "ProcessMessage WaitReady ProcessNormalMsg");
    let errors: Vec<_> = refused.iter().map(|span| span.error.as_deref()).collect();
    assert_eq!(errors, [Some("FORBIDDEN"), None, Some("FORBIDDEN")]);

    let (signers, user) = ([(material::orderer_administrator_msp(), ORDERER_MSP_ID)], material::user_msp());
    let update = ready(network.genesis(), &["batch-size", "--timeout", "300ms"], &signers, &user, PEER_MSP_ID);
    assert_eq!(send(&second, &parent(12, 1), &update.unwrap()).await, Status::Success);
    let updated = collector.trace(&trace(12)).await;
    assert_eq!(names(&updated), "ProcessMessage WaitReady ProcessConfigUpdateMsg Configure Decide Certify Deliver");

    // Only node 1 begins traces of its own, for the load.
    let is_root = |span: &&Span| span.parent.is_empty();
    let has_roots = async || Ok(collector.spans().iter().filter(is_root).count() > 1);
    wait_until("the load is traced", has_roots).await.unwrap();
    let spans = collector.spans();
    assert!(spans.iter().filter(is_root).all(|span| span.attributes["service.name"] == "node 1"));
    assert!(spans.iter().all(|span| span.trace != trace(99)));
    assert!(network.status(4).await.unwrap().traces().is_none());

    // From here on no single export matters, so the timeout may be short.
    network.set_variables(1, &[(TIMEOUT, "2000")]);
    network.kill(1).unwrap();
    network.start_node(1).unwrap();
    network.wait_until_open().await.unwrap();
    let is_shown = async |what: &str| {
        wait_until(what, async || Ok(text(&network.status(1).await?).contains(what))).await.unwrap();
    };
    collector.set_hanging(true);
    load.wait_for_more(10).await.unwrap();
    is_shown("no answer within 2s").await;
    collector.set_hanging(false);
    wait_until("exports go on", async || Ok(network.status(1).await?.traces().unwrap().failure.is_none()))
        .await
        .unwrap();
    let report = network.status(1).await.unwrap().traces().unwrap();
    assert!(report.exported > 0 && report.dropped > 0, "{report:?}");
    drop(collector);
    is_shown("Connection refused").await;
    load.wait_for_more(10).await.unwrap();

    load.stop().await.unwrap();
    let chain = one_chain(&network, &network.ids()).await.unwrap();
    let envelopes = |number: u64| &chain.iter().find(|block| block.number == number).unwrap().envelopes;
    for ((_, envelope), number) in sent.iter().zip(blocks) {
        assert!(envelopes(number).contains(&envelope.to_vec()), "block {number}");
    }
    assert!(Envelope::decode(envelopes(block(&updated))[0].clone().into()).unwrap().is_config());
    assert!(network.take(1).unwrap().stop(Signal::SIGTERM, STEP_TIMEOUT).unwrap().success());
}

/// One Broadcast call with one envelope.
async fn send(to: &Endpoint, traceparent: &str, envelope: &Bytes) -> Status {
    let framed = Bytes::from([&[0][..], &(envelope.len() as u32).to_be_bytes(), envelope].concat());
    let request = hyper::Request::post(BROADCAST_PATH)
        .header("content-type", "application/grpc")
        .header("traceparent", traceparent)
        .header("tracestate", "vendor=1");
    let mut channel = to.connect().await.unwrap().channel();
    std::future::poll_fn(|cx| channel.poll_ready(cx)).await.unwrap();
    let response = channel.call(request.body(tonic::body::Body::new(Full::new(framed))).unwrap()).await.unwrap();
    BroadcastResponse::decode(response.collect().await.unwrap().to_bytes().slice(5..)).unwrap().status()
}

/// Takes all blocks, as a peer does.
async fn read(network: &Network, from: &Endpoint) -> AbortOnDropHandle<()> {
    let mut stream = DeliverClient::open(&from.connect().await.unwrap(), network.user(), Seek::from(0)).await.unwrap();
    AbortOnDropHandle::new(tokio::spawn(async move { while let Ok(Some(_)) = stream.next().await {} }))
}

fn trace(id: u64) -> String {
    format!("{id:032x}")
}

fn parent(id: u64, flags: u8) -> String {
    format!("00-{}-{CLIENT_SPAN}-{flags:02x}", trace(id))
}

/// Without the part before the dot.
fn names(spans: &[Span]) -> String {
    spans.iter().map(|span| span.name.split_once('.').unwrap().1).collect::<Vec<_>>().join(" ")
}

fn block(spans: &[Span]) -> u64 {
    spans[0].attributes["fabric.block.number"].parse().unwrap()
}

fn unix_ns() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64
}

const CLIENT_SPAN: &str = "00000000000000c1";
const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
const PROTOCOL: &str = "OTEL_EXPORTER_OTLP_PROTOCOL";
const CERTIFICATE: &str = "OTEL_EXPORTER_OTLP_CERTIFICATE";
const NAME: &str = "OTEL_SERVICE_NAME";
const TIMEOUT: &str = "OTEL_EXPORTER_OTLP_TIMEOUT";
/// An export that times out is not repeated.
const LONG_TIMEOUT: (&str, &str) = (TIMEOUT, "60000");
const HEADERS: (&str, &str) = ("OTEL_EXPORTER_OTLP_HEADERS", "authorization=Bearer%20token");
const ONLY_IF_ASKED: (&str, &str) = ("OTEL_TRACES_SAMPLER", "parentbased_always_off");
