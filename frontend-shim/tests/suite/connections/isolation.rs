//! An unauthorised client cannot take the memory or the slots of others.

use std::assert_matches;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, RwLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use fabric_proto::common::{HeaderType, Status};
use fabric_proto::orderer::BatchSize;
use frontend_shim::admission::authentication::Clock;
use frontend_shim::api::client::{AtomicBroadcastClient, broadcast_response};
use frontend_shim::api::deliver::ClientConnection;
use frontend_shim::api::service::{BROADCAST_PATH, ServiceLimits};
use frontend_shim::channels::traffic::Method;
use futures::StreamExt;
use futures::future::join_all;
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper_util::rt::{TokioExecutor, TokioIo};
use skips::deadline::InTime as _;
use tokio::net::TcpStream;
use tonic::Streaming;

use crate::api::broadcast::change_orderer_value;
use crate::support::chain::{CHANNEL, envelope, grow};
use crate::support::network::eventually;
use crate::support::server::{Accepting, Reader, Said, Server, TIMEOUT, envelopes, seek};

const MIB: usize = 1024 * 1024;

fn normal(bytes: usize) -> Bytes {
    envelope(CHANNEL, HeaderType::EndorserTransaction, &vec![7; bytes])
}

async fn open(client: &AtomicBroadcastClient, sent: Vec<Bytes>) -> Streaming<Bytes> {
    client.clone().broadcast(envelopes(sent)).await.unwrap()
}

async fn answer(stream: &mut Streaming<Bytes>) -> Status {
    let message = tokio::time::timeout(TIMEOUT, stream.message()).await.expect("an answer comes");
    broadcast_response(message.unwrap().unwrap()).unwrap().status()
}

fn client_at(server: &Server, address: &str) -> AtomicBroadcastClient {
    server.memory_client(ClientConnection::unbound(address), Server::memory_endpoint()).0
}

/// Nothing but fields that no envelope has: a long one, and very many short ones that take time to pass over.
fn slow_garbage(long: usize, short: usize) -> Bytes {
    let mut garbage = vec![0x1a];
    prost::encoding::encode_varint(long as u64, &mut garbage);
    garbage.resize(garbage.len() + long, 7);
    garbage.extend([0x1a, 0].repeat(short));
    garbage.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_takes_no_answers_keeps_no_quota_from_others() {
    let server = Server::new(1, Arc::new(Accepting));
    // The threads have something to do until all that follows has arrived.
    let busy = client_at(&server, "10.0.0.3:1");
    let slow = slow_garbage(0, 500_000);
    let mut slow = join_all((0..40).map(|_| open(&busy, vec![slow.clone()]))).await;
    let endpoint = Server::memory_endpoint().initial_stream_window_size(0);
    let (deaf, _) = server.memory_client(ClientConnection::unbound("10.0.0.1:1"), endpoint);
    // Of each stream the first envelope is refused, and the second has come to wait for capacity meanwhile.
    let garbage = vec![Bytes::from_static(&[0xff]), slow_garbage(2 * MIB, 0)];
    let _held = join_all((0..60).map(|_| open(&deaf, garbage.clone()))).await;
    for stream in &mut slow {
        // On a slow machine the last ones reach their deadline before their turn.
        let status = answer(stream).await;
        assert_matches!(status, Status::BadRequest | Status::ServiceUnavailable);
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    let client = client_at(&server, "10.0.0.2:1");
    for bytes in [100, 5 * MIB] {
        assert_eq!(answer(&mut open(&client, vec![normal(bytes)]).await).await, Status::Success, "{bytes}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[allow(clippy::await_holding_lock)]
async fn short_envelopes_do_not_wait_behind_long_ones() {
    let mut server = Server::new(1, Arc::new(Accepting));
    let (gate, is_reached) = (Arc::new(RwLock::new(())), Arc::new(AtomicBool::new(false)));
    // Every validation reads the clock. Those of long envelopes hang there while the gate is shut.
    let clock = Clock::new({
        let (gate, is_reached) = (Arc::clone(&gate), Arc::clone(&is_reached));
        move || {
            if std::thread::current().name().is_some_and(|name| name.starts_with("admission-long")) {
                is_reached.store(true, Ordering::SeqCst);
                drop(gate.read());
            }
            SystemTime::now()
        }
    });
    server.service = server.service.clone().with_clock(clock);
    let shut = gate.write().unwrap();
    let limits = BatchSize { max_message_count: 1, absolute_max_bytes: 99 << 20, preferred_max_bytes: 1 << 20 };
    change_orderer_value(&server.channel, "BatchSize", &limits);
    let busy = client_at(&server, "10.0.0.1:1");
    // They are more than there is capacity for, and an unauthorised connection may not wait.
    assert_eq!(answer(&mut open(&busy, vec![normal(100)]).await).await, Status::Success);
    let long = slow_garbage(33 * MIB, 0);
    let mut streams = join_all((0..4).map(|_| open(&busy, vec![long.clone()]))).await;
    eventually("the long ones have arrived, and one is being validated", || {
        let calls = server.counters.calls().into_iter().find(|calls| calls.method == Method::Broadcast).unwrap();
        calls.messages_received == 5 && is_reached.load(Ordering::SeqCst)
    })
    .await;
    // Only now: a connection that stays silent is closed.
    let client = client_at(&server, "10.0.0.2:1");
    assert_eq!(answer(&mut open(&client, vec![normal(100)]).await).await, Status::Success);
    drop(shut);
    for stream in &mut streams {
        assert_eq!(answer(stream).await, Status::BadRequest);
    }
}

/// It stays in memory until the client takes it.
#[tokio::test]
async fn a_refusal_is_short_whatever_it_quotes() {
    let server = Server::new(1, Arc::new(Accepting));
    let sent = envelope(&"x".repeat(MIB), HeaderType::EndorserTransaction, b"data");
    let refusal = open(&server.tcp_client().await, vec![sent]).await.message().await.unwrap().unwrap();
    assert!(refusal.len() < 10_000, "{} bytes", refusal.len());
}

/// Sends the beginning of a message of so many bytes, all but the last, and leaves the stream open. Ends when all is
/// sent, or the server takes no more.
async fn begin_message(sender: &mut hyper::client::conn::http2::SendRequest<RequestBody>, path: &str, length: usize) {
    let chunk = Bytes::from_static(&[0x1a; 64 * 1024]);
    let head = Bytes::from([&[0][..], &(length as u32).to_be_bytes()].concat());
    let (sent, all_sent) = tokio::sync::oneshot::channel::<()>();
    let chunks = (0..(length - 1) / chunk.len()).map(move |_| chunk.clone());
    let pieces = futures::stream::iter(std::iter::once(head).chain(chunks).map(|piece| Ok(Frame::data(piece))));
    let rest = futures::stream::once(async move {
        drop(sent);
        std::future::pending().await
    });
    let request = hyper::Request::post(format!("http://test{path}")).header("content-type", "application/grpc");
    let response = sender.send_request(request.body(StreamBody::new(pieces.chain(rest).boxed())).unwrap());
    tokio::spawn(async move {
        let _held = response.await;
        std::future::pending::<()>().await;
    });
    let _ = tokio::time::timeout(Duration::from_secs(1), all_sent).await;
}

type RequestBody = StreamBody<futures::stream::BoxStream<'static, Result<Frame<Bytes>, std::convert::Infallible>>>;

/// The most that this process has ever had.
fn peak_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    peak.trim().trim_end_matches(" kB").parse::<usize>().unwrap() * 1024
}

/// Runs a test of this file in a process of its own, where nothing else takes memory.
fn run_alone(name: &str) {
    let program = std::env::current_exe().unwrap();
    let (_, module) = module_path!().split_once("::").unwrap();
    let arguments = ["--exact", &format!("{module}::{name}"), "--ignored", "--nocapture"];
    let output = std::process::Command::new(program).args(arguments).output_in_time().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    print!("{said}");
    assert!(output.status.success() && said.contains("1 passed"), "{said}{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn messages_that_are_never_finished_take_a_bounded_part_of_the_memory() {
    run_alone("unfinished_messages");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "not a test: the process that `run_alone` measures"]
async fn unfinished_messages() {
    let server = Server::new(1, Arc::new(Accepting));
    let address = server.endpoint().await.uri().authority().unwrap().to_string();
    let before = peak_bytes();
    for (path, length, streams) in [
        (BROADCAST_PATH, 100 * MIB, 4),
        ("/orderer.AtomicBroadcast/Deliver", 100 * MIB, 4),
        ("/grpc.health.v1.Health/Check", 100 * MIB, 4),
        (BROADCAST_PATH, 9 * MIB, 20),
    ] {
        let io = TokioIo::new(TcpStream::connect(&address).await.unwrap());
        let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), io);
        let (mut sender, connection) = handshake.await.unwrap();
        tokio::spawn(connection);
        for _ in 0..streams {
            begin_message(&mut sender, path, length).await;
        }
        let taken = peak_bytes().saturating_sub(before) / MIB;
        println!("{streams} messages of {length} bytes at {path}: {taken} MiB more");
        assert!(taken < 250, "{taken} MiB");
    }
    let client = client_at(&server, "10.0.0.2:1");
    for bytes in [100, 5 * MIB] {
        assert_eq!(answer(&mut open(&client, vec![normal(bytes)]).await).await, Status::Success, "{bytes}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_streams_of_one_host_leave_places_to_others() {
    let server = Server::with_limits(ServiceLimits { connections_max: 10, streams_max: 200 });
    let mut held = Vec::new();
    for port in 1..=2 {
        let mut client = client_at(&server, &format!("10.0.0.1:{port}"));
        for _ in 0..100 {
            held.push(client.deliver(futures::stream::pending()).await);
        }
    }
    let other = client_at(&server, "10.0.0.2:1");
    assert_eq!(answer(&mut open(&other, vec![normal(100)]).await).await, Status::Success);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connections_give_way_to_new_ones_and_come_back_when_they_are_used() {
    let server = Server::with_limits(ServiceLimits { connections_max: 8, streams_max: 200 });
    let mut idle = Vec::new();
    for number in 0..4 {
        idle.push(server.tcp_client().await);
        idle.push(client_at(&server, &format!("10.1.0.{number}:1")));
    }
    idle.pop();
    for client in &mut idle {
        assert!(client.check_health(Bytes::new()).await.is_ok());
    }
    let busy = client_at(&server, "10.0.0.2:1");
    let mut reader = Reader::seek(&busy, &seek("1", "1")).await;
    tokio::time::sleep(Duration::from_millis(1200)).await;
    let mut newcomers = Vec::new();
    for number in 3..10 {
        let mut client = client_at(&server, &format!("10.0.0.{number}:1"));
        client.check_health(Bytes::new()).await.unwrap();
        newcomers.push(client);
    }
    tokio::time::sleep(Duration::from_millis(1200)).await;
    grow(server.ledger(), 2, 100);
    assert_matches!(reader.next(TIMEOUT).await, Said::Block { number: 1, .. }, "one that is in use stays");
    idle[0].check_health(Bytes::new()).await.unwrap();
}
