//! The listeners of the real program under a memory limit.
//!
//! The tests bound what unauthenticated clients and a malicious node can consume, and check that a gateway gets what it
//! needs. All clients come from one address, as behind a proxy.

mod bare;
mod frontends;
mod readers;
mod updates;

use std::assert_matches;
use std::process::Command;
use std::time::Duration;

use block_store::group::OrderingGroup;
use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::common::Status;
use frontend_client::finality::Finality;
use frontend_client::message::Push;
use frontend_shim::api::client::{AtomicBroadcastClient, broadcast_response};
use frontend_shim::api::service::{BROADCAST_PATH, DELIVER_PATH, HEALTH_CHECK_PATH};
use frontend_shim::links::frame::{ToFrontend, ToNode, VERSION, Welcome};
use futures::future::join_all;
use futures::stream::{self, StreamExt as _};
use integration::binary;
use integration::crypto_folder::CryptoFolder;
use integration::machine::ports::free_ports;
use integration::material::{self, Cutting};
use integration::process::tail;
use integration::site::{STEP_TIMEOUT, in_time, wait_until};
use integration::standalone::StandaloneFrontend;
use replica_host::net::descriptors;
use replica_host::net::framing::{FRAME_BYTES_MAX, FrameReader};
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{self, ALPN_FRONTEND, ALPN_GRPC, ClientAuth, ServerTrust};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tonic::{Code, Streaming};

use self::bare::{Bare, Io};
use crate::admin::join;
use crate::caller::{Caller, first_group, tls_identity};
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_are_never_finished_take_little_memory_and_keep_no_envelope_out() {
    let node = Node::alone().await;
    let mut bare = node.bare().await.unwrap();
    let longest = [BROADCAST_PATH, DELIVER_PATH, HEALTH_CHECK_PATH].map(|path| (path, 100 * MIB, 2));
    for (path, length, count) in longest.into_iter().chain([(BROADCAST_PATH, 9 * MIB, 50)]) {
        for _ in 0..count {
            let stream = bare.open(path, 1).await.unwrap();
            bare.send(stream, length, length - 1).await.expect("the node lives");
        }
    }
    node.has_never_had(350);
    node.serves().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_are_only_announced_hold_up_no_ordinary_envelope() {
    let node = Node::alone().await;
    let mut bare = node.bare().await.unwrap();
    // The shorter ones take what the longer ones have left.
    for (length, count) in [(64 << 10, 2_100), (10, 300)] {
        let last = bare.open(BROADCAST_PATH, count).await.unwrap();
        for before in 0..count {
            bare.send(last - 2 * before, length, 0).await.unwrap();
        }
    }
    bare.open(BROADCAST_PATH, 1).await.unwrap();
    assert_eq!(ask(&node.client().await, node.0.user.transaction_of_size(3_000)).await, Ok(Status::Success));
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_on_a_stream_that_takes_no_answers_holds_up_nobody() {
    let node = Node::alone().await;
    let mut bare = node.bare().await.unwrap();
    let stream = bare.open(BROADCAST_PATH, 1).await.unwrap();
    bare.send(stream, 100 * MIB, 100 * MIB).await.unwrap();
    // It is not read if the first is refused by then.
    let _ = timeout(Duration::from_secs(2), bare.send(stream, 64 * MIB, 64 * MIB)).await;
    // The first may have come before the end of the garbage.
    for _ in 0..2 {
        node.serves().await;
    }
    node.has_never_had(150);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: idle-machine"]
async fn an_envelope_behind_a_hundred_mebibytes_of_garbage_does_not_wait_for_it() {
    let node = Node::alone().await;
    let (client, mut waits) = (node.client().await, Vec::new());
    // A busy machine may spoil some rounds; the garbage would spoil all.
    while waits.last().is_none_or(|wait| *wait > Duration::from_millis(250)) {
        assert!(waits.len() < 20, "{waits:?}");
        let mut bare = node.bare().await.unwrap();
        let stream = bare.open(BROADCAST_PATH, 1).await.unwrap();
        bare.send(stream, 100 * MIB, 100 * MIB).await.unwrap();
        // The end of the garbage is still in flight.
        let (sent, mut longest) = (std::time::Instant::now(), Duration::ZERO);
        while sent.elapsed() < Duration::from_millis(500) {
            let asked = std::time::Instant::now();
            assert_eq!(ask(&client, node.0.user.transaction_of_size(10)).await, Ok(Status::Success));
            longest = longest.max(asked.elapsed());
        }
        waits.push(longest);
    }
    println!("{waits:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn silent_streams_give_way_to_a_client_of_the_same_address() {
    let node = Node::alone().await;
    let mut held = Vec::new();
    for _ in 0..3 {
        let mut bare = node.bare().await.unwrap();
        for _ in 0..bare.streams_max() / 1_000 {
            bare.open(BROADCAST_PATH, 1_000).await.expect("the node lives");
        }
        held.push(bare);
    }
    node.serves().await;
    node.has_never_had(600);
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_of_strangers_give_way_and_that_of_a_client_stays() {
    // Fewer open files leave fewer places to fill.
    let node = Node::start(&[1], "ulimit -n 300;").await;
    node.serves().await;
    let (envelopes, sent) = futures::channel::mpsc::unbounded();
    let mut answers = node.client().await.broadcast(sent).await.unwrap();
    let mut is_served = async || {
        envelopes.unbounded_send(node.0.user.transaction_of_size(10)).unwrap();
        assert_eq!(answer(&mut answers).await, Ok(Status::Success));
    };
    is_served().await;
    let stranger = async |_| {
        let mut bare = node.bare().await?;
        bare.open(DELIVER_PATH, 1).await.map(|_| bare)
    };
    let held: Vec<_> = stream::iter(0..300).map(stranger).buffer_unordered(50).collect().await;
    assert!(held.iter().flatten().count() >= 60);
    node.serves().await;
    is_served().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_consenter_comes_in_past_a_thousand_connections_under_a_certificate_of_nobody() {
    descriptors::raise_limit();
    let node = Node::start(&[1, 2, 3, 4], "").await;
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap();
    let nobody = TlsIdentity::from_pem(certificate.pem().as_bytes(), key.serialize_pem().as_bytes()).unwrap();
    let dialled = stream::iter(0..1_030).map(|_| node.dial(Some(&nobody), ALPN_FRONTEND));
    let _held: Vec<_> = dialled.buffer_unordered(16).collect().await;
    node.caller().reading().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_clients_that_never_finish_their_handshake_keep_nobody_out_of_a_standalone_frontend() {
    connect_behind_silent_clients(STEP_TIMEOUT).await;
}

/// They are closed after five seconds, which no setting changes.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: idle-machine"]
async fn a_client_of_a_standalone_frontend_does_not_wait_until_unfinished_handshakes_time_out() {
    connect_behind_silent_clients(Duration::from_secs(3)).await;
}

async fn connect_behind_silent_clients(within: Duration) {
    descriptors::raise_limit();
    let genesis = material::genesis_of(CHANNEL, free_ports(1).unwrap(), &Cutting::default(), &[1]).unwrap();
    let frontend = StandaloneFrontend::for_channel(&genesis).unwrap();
    let [_, with_tls, _] = frontend.endpoints().unwrap();
    wait_until("the frontend listens", async || Ok(with_tls.connect().await.is_ok())).await.unwrap();
    let mut silent = Vec::new();
    for _ in 0..11 {
        for _ in 0..100 {
            silent.push(TcpStream::connect(frontend.tls_address()).await.unwrap());
        }
        let newcomer = timeout(within, with_tls.connect()).await.map(|connected| connected.map(drop));
        assert_matches!(newcomer, Ok(Ok(())), "behind {} silent ones: {newcomer:?}", silent.len());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_lying_node_pushes_does_not_stay_in_memory() {
    let node = Node::start(&[1, 2, 3, 4], "").await;
    let (reading, mut session) = tokio::io::split(node.session_with_node_2().await);
    let welcome = Welcome { version: VERSION, replica: node.group().replica_of(2).unwrap(), channels: Vec::new() };
    say(&mut session, ToFrontend::Welcome(welcome).encode()).await;
    let mut reader = FrameReader::new(reading, FRAME_BYTES_MAX);
    in_time("the frontend subscribes", async {
        while !matches!(ToNode::decode(reader.read_frame().await.unwrap().unwrap()), Ok(ToNode::Subscribe { .. })) {}
    })
    .await;
    let body = Bytes::from(vec![7; 4 * MIB]);
    for number in 2..80 {
        let push = Push {
            channel: ChannelId::new(CHANNEL).unwrap(),
            number,
            finality: Finality::Decided,
            previous_hash: [1; 32],
            data_hash: [2; 32],
            metadata_value: Bytes::from_static(b"value"),
            signature: Bytes::from_static(b"signature"),
            body: Some(body.clone()),
        };
        say(&mut session, ToFrontend::Push(push).encode()).await;
    }
    node.has_never_had(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_lying_node_says_is_no_line_of_the_log() {
    let node = Node::start(&[1, 2, 3, 4], "").await;
    let mut session = node.session_with_node_2().await;
    say(&mut session, ToFrontend::Refused("no\nforged".to_owned()).encode()).await;
    wait_until("the refusal is logged", async || Ok(node.0.said(1).contains("forged"))).await.unwrap();
    assert!(!node.0.said(1).contains("\nforged"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn ten_thousand_streams_of_one_gateway_are_served_at_a_time() {
    open_ten_thousand_streams(500).await;
}

/// The node has to confirm all envelopes within the deadline of one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: idle-machine"]
async fn ten_thousand_streams_that_one_gateway_opens_in_a_burst_are_served() {
    open_ten_thousand_streams(10_000).await;
}

async fn open_ten_thousand_streams(at_once: usize) {
    let node = Node::alone().await;
    let gateway = node.client().await;
    let envelopes = Vec::from_iter((0..10_000).map(|_| node.0.user.transaction_of_size(3_000)));
    // None is closed before the last is answered.
    let mut streams: Vec<Result<Streaming<Bytes>, Code>> = Vec::new();
    for burst in envelopes.chunks(at_once) {
        let answered = streams.len();
        streams.extend(join_all(burst.iter().map(|envelope| open(&gateway, envelope.clone()))).await);
        for stream in &mut streams[answered..] {
            assert_eq!(answer(stream.as_mut().unwrap()).await, Ok(Status::Success));
        }
    }
    node.has_never_had(600);
}

/// Those that wait for capacity share the window of their connection with those that have it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn more_long_messages_of_one_gateway_than_there_is_capacity_for_do_not_stop_each_other() {
    let node = Node::alone().await;
    let gateway = node.client().await;
    assert_eq!(ask(&gateway, node.0.user.transaction_of_size(10)).await, Ok(Status::Success));
    let long = Bytes::from(vec![0xff; 6 * MIB]);
    let answers = join_all((0..70).map(|_| ask(&gateway, long.clone()))).await;
    let count = |wanted| answers.iter().filter(|answer| **answer == wanted).count();
    let (judged, sent_away) = (count(Ok(Status::BadRequest)), count(Err(Code::Unavailable)));
    assert!(judged >= 45 && judged + sent_away == answers.len(), "{answers:?}");
}

/// Node 1, the only one that runs. The system ends it when it takes more memory than it may.
struct Node(Orderers);

impl Node {
    /// It orders a channel by itself.
    async fn alone() -> Self {
        let node = Self::start(&[1], "").await;
        node.serves().await;
        node
    }

    /// In a channel of these consenters, with these commands of the shell before it.
    async fn start(consenters: &[u16], before: &str) -> Self {
        let (port, cutting) = (free_ports(24).unwrap(), Cutting { message_count_max: 500, ..Cutting::default() });
        let genesis = material::genesis_of(CHANNEL, port, &cutting, consenters).unwrap();
        let mut orderers = Orderers::prepare(port, genesis).await;
        orderers.start_by(1, limited(before)).await;
        assert_eq!(join(orderers.admin(1), &orderers.genesis).await.status, 201);
        Self(orderers)
    }

    /// A client who comes now has an envelope taken; it may have to try again, as clients do.
    async fn serves(&self) {
        timeout(STEP_TIMEOUT, self.0.order(1, 1)).await.expect("an envelope is taken");
    }

    /// The most resident memory that it has had.
    fn peak_mib(&self) -> usize {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.process(1).id())).unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("the node lives");
        peak.trim().trim_end_matches(" kB").parse::<usize>().unwrap() >> 10
    }

    /// Its resident memory was below so many MiB all the time.
    fn has_never_had(&self, mib: usize) {
        let peak = self.peak_mib();
        println!("{peak} MiB at most");
        // Each thread has a heap of its own.
        assert!(peak < mib + 4 * std::thread::available_parallelism().unwrap().get(), "{peak} MiB");
    }

    fn group(&self) -> OrderingGroup {
        first_group(&self.0)
    }

    /// With the TLS key of node 2.
    fn caller(&self) -> Caller {
        Caller::new(&self.0, &self.0.keys, 2)
    }

    async fn client(&self) -> AtomicBroadcastClient {
        self.0.endpoint(1).connect().await.unwrap().channel().into()
    }

    async fn bare(&self) -> Option<Bare> {
        Bare::over(self.dial(None, ALPN_GRPC).await?).await
    }

    async fn dial(&self, identity: Option<&TlsIdentity>, protocol: &[u8]) -> Option<impl Io + use<>> {
        let trust = ServerTrust::Pinned(identity_of(1).spki().unwrap());
        tls::dial(&self.0.address(1), tls::client_config(identity, protocol, trust).unwrap()).await.ok()
    }

    /// Stands where node 2 should, with its key, until the frontend of node 1 has said hello.
    async fn session_with_node_2(&self) -> impl Io + use<> {
        let listener = TcpListener::bind(self.0.address(2)).await.unwrap();
        let config = tls::server_config(&identity_of(2), &[ALPN_FRONTEND], ClientAuth::Requested).unwrap();
        in_time("the frontend says hello", async {
            loop {
                let (stream, _) = timeout(STEP_TIMEOUT, listener.accept()).await.unwrap().unwrap();
                if let Ok(mut session) = tls::accept(stream, config.clone()).await
                    && let Ok(Some(first)) = FrameReader::new(&mut session, FRAME_BYTES_MAX).read_frame().await
                    && let Ok(ToNode::Hello(_)) = ToNode::decode(first)
                {
                    return session;
                }
            }
        })
        .await
    }
}

/// A node that the limit has ended shows as a broken connection; its log says more.
impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", tail(&self.0.said(1), 5));
        }
    }
}

/// The program under its limit, with these commands of the shell before it.
fn limited(before: &str) -> Command {
    // What is only reserved counts too: the stacks of threads, and what the allocator takes ahead, by default a GiB.
    let limit_kib = (MEMORY_MIB + 16 * std::thread::available_parallelism().unwrap().get()) << 10;
    let script =
        format!("set -e; {before} ulimit -c 0; ulimit -d {limit_kib}; MIMALLOC_ARENA_RESERVE=64MiB exec \"$0\"");
    let mut command = Command::new("/bin/sh");
    command.args(["-c", &script]).arg(binary::orderer().unwrap());
    command
}

fn identity_of(id: u32) -> TlsIdentity {
    tls_identity(&CryptoFolder::at(&material::crypto()), id)
}

async fn say(connection: &mut (impl AsyncWrite + Unpin), frame: Bytes) {
    connection.write_all(&frame).await.unwrap();
    connection.flush().await.unwrap();
}

/// A stream with one envelope, which stays open.
async fn open(client: &AtomicBroadcastClient, envelope: Bytes) -> Result<Streaming<Bytes>, Code> {
    client.clone().broadcast(stream::iter([envelope]).chain(stream::pending())).await.map_err(|status| status.code())
}

async fn answer(stream: &mut Streaming<Bytes>) -> Result<Status, Code> {
    let message = timeout(STEP_TIMEOUT, stream.message()).await.expect("an answer").map_err(|status| status.code())?;
    Ok(broadcast_response(message.unwrap()).unwrap().status())
}

async fn ask(client: &AtomicBroadcastClient, envelope: Bytes) -> Result<Status, Code> {
    answer(&mut open(client, envelope).await?).await
}

const MIB: usize = 1 << 20;

/// What the program may have, beside the stacks of its threads.
const MEMORY_MIB: usize = 1024;
