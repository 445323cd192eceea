//! The HTTP server below the participation API.

use std::time::Duration;

use axum::Router;
use axum::routing::get as route_get;
use orderer_node::http_server::{HttpHandle, HttpLimits, HttpServer};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::registrar::serve;
use crate::http::{TIMEOUT, get};

/// More than a connection holds that nobody reads.
const MUCH: usize = 64 << 20;

const SHORT: Duration = Duration::from_millis(150);
const NEVER: Duration = Duration::from_secs(3600);

const LAST_REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";

async fn start(limits: HttpLimits, stop: &CancellationToken) -> HttpHandle {
    let never = || async { std::future::pending::<&'static str>().await };
    let much = async || vec![b'x'; MUCH];
    let router = Router::new()
        .route("/", route_get(async || "here"))
        .route("/never", route_get(never))
        .route("/much", route_get(much));
    HttpServer::bind("localhost:0", None).await.unwrap().start(router, limits, stop.clone())
}

async fn closed(stream: &mut TcpStream) -> Vec<u8> {
    let mut rest = Vec::new();
    // A reset is an end as well.
    let _ = timeout(TIMEOUT, stream.read_to_end(&mut rest)).await.expect("the connection stands for ever");
    rest
}

#[tokio::test]
async fn it_listens_on_a_name_and_on_every_address_and_names_a_port_that_is_taken() {
    let stop = CancellationToken::new();
    let named = start(HttpLimits::default(), &stop).await;
    assert_eq!(get("/").send(named.address()).await.text(), "here");
    let everywhere = HttpServer::bind(":0", None).await.unwrap();
    assert!(everywhere.address().ip().is_unspecified());
    let taken = named.address().to_string();
    let text = HttpServer::bind(&taken, None).await.unwrap_err().to_string();
    assert!(text.starts_with(&format!("cannot listen on {taken}: ")), "{text}");
}

#[tokio::test]
async fn a_client_that_does_not_finish_its_request_is_let_go() {
    let stop = CancellationToken::new();
    let limits = HttpLimits { read_time_max: SHORT, ..HttpLimits::default() };
    let server = start(limits, &stop).await;
    for begun in ["", "GET / HTT"] {
        let mut stream = TcpStream::connect(server.address()).await.unwrap();
        stream.write_all(begun.as_bytes()).await.unwrap();
        assert!(!String::from_utf8(closed(&mut stream).await).unwrap().contains("200"));
    }
}

#[tokio::test]
async fn an_answer_that_does_not_come_to_its_end_is_given_up() {
    let stop = CancellationToken::new();
    let limits = HttpLimits { write_time_max: SHORT, ..HttpLimits::default() };
    let server = start(limits, &stop).await;
    let mut stream = TcpStream::connect(server.address()).await.unwrap();
    stream.write_all(b"GET /never HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    assert!(closed(&mut stream).await.is_empty());
}

#[tokio::test]
async fn a_client_that_does_not_take_its_answer_is_let_go() {
    let stop = CancellationToken::new();
    let limits = HttpLimits { write_time_max: Duration::from_secs(1), connections_max: 1, ..HttpLimits::default() };
    let server = start(limits, &stop).await;
    let mut stream = TcpStream::connect(server.address()).await.unwrap();
    stream.write_all(b"GET /much HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    // Only a connection that has got the one place is ended, by its answer or by the same deadline.
    let mut next = TcpStream::connect(server.address()).await.unwrap();
    next.write_all(LAST_REQUEST).await.unwrap();
    closed(&mut next).await;
    assert!(closed(&mut stream).await.len() < MUCH, "the answer was read to its end");
}

#[tokio::test]
async fn who_comes_when_all_places_are_taken_waits_for_one() {
    let stop = CancellationToken::new();
    let limits = HttpLimits { connections_max: 2, read_time_max: NEVER, ..HttpLimits::default() };
    let server = start(limits, &stop).await;
    let silent =
        [TcpStream::connect(server.address()).await.unwrap(), TcpStream::connect(server.address()).await.unwrap()];
    let mut waiting = TcpStream::connect(server.address()).await.unwrap();
    waiting.write_all(LAST_REQUEST).await.unwrap();
    assert!(timeout(SHORT, waiting.read_u8()).await.is_err(), "it did not wait");
    drop(silent);
    assert!(closed(&mut waiting).await.starts_with(b"HTTP/1.1 200"));
}

#[tokio::test]
async fn several_requests_share_a_connection() {
    let served = serve(&[]).await;
    let mut stream = TcpStream::connect(served.address).await.unwrap();
    for _ in 0..3 {
        stream.write_all(b"GET /participation/v1/channels HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
        let mut received = Vec::new();
        while !received.ends_with(b"}\n") {
            let mut buffer = [0; 512];
            let count = timeout(TIMEOUT, stream.read(&mut buffer)).await.unwrap().unwrap();
            assert!(count > 0, "the connection ended");
            received.extend_from_slice(&buffer[..count]);
        }
    }
}

#[tokio::test]
async fn a_server_that_stops_ends_busy_connections_and_accepts_no_more() {
    let stop = CancellationToken::new();
    let limits =
        HttpLimits { stop_time_max: SHORT, read_time_max: NEVER, write_time_max: NEVER, ..HttpLimits::default() };
    let server = start(limits, &stop).await;
    let address = server.address();
    let mut busy = TcpStream::connect(address).await.unwrap();
    busy.write_all(b"GET /never HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    assert_eq!(get("/").send(address).await.status, 200);
    stop.cancel();
    timeout(TIMEOUT, server.stopped()).await.expect("it does not stop");
    assert!(closed(&mut busy).await.is_empty());
    // A child process of another test has the socket until its exec.
    let refused = async {
        while TcpStream::connect(address).await.is_ok() {
            tokio::time::sleep(SHORT).await;
        }
    };
    timeout(TIMEOUT, refused).await.expect("it still accepts");
}
