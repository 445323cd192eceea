//! What is counted of gRPC calls.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fabric_proto::common::{HeaderType, Status};
use frontend_shim::channels::traffic::Method;
use tokio::time::{sleep, timeout};

use crate::support::chain::{CHANNEL, envelope};
use crate::support::server::{Accepting, Reader, Said, Server, TIMEOUT, seek};

/// Calls begun, messages received, messages sent; and calls ended by code.
fn counted(server: &Server, method: Method) -> ([u64; 3], Vec<(&'static str, u64)>) {
    let calls = server.counters.calls().into_iter().find(|calls| calls.method == method).unwrap();
    let ended = calls.ended.iter().map(|(code, durations)| (*code, durations.count())).collect();
    ([calls.begun, calls.messages_received, calls.messages_sent], ended)
}

#[tokio::test]
async fn calls_are_counted_with_their_messages_and_their_status_code() {
    let server = Server::new(1, Arc::new(Accepting));
    let mut client = server.tcp_client().await;
    let sent = vec![envelope(CHANNEL, HeaderType::EndorserTransaction, b"data"); 20];
    let mut answers = client.broadcast(futures::stream::iter(sent)).await.unwrap();
    while timeout(TIMEOUT, answers.message()).await.unwrap().unwrap().is_some() {}
    assert_eq!(counted(&server, Method::Broadcast), ([1, 20, 20], vec![("OK", 1)]));

    client.check_health(Bytes::new()).await.unwrap();
    client.check_health(Bytes::from_static(b"\x0a\x01x")).await.unwrap_err();
    client.check_health(Bytes::from_static(b"\xff")).await.unwrap_err();
    assert_eq!(counted(&server, Method::HealthCheck), ([3, 3, 1], vec![("OK", 1), ("NotFound", 1), ("Internal", 1)]));
    assert_eq!(counted(&server, Method::Deliver), ([0; 3], vec![]));
}

#[tokio::test]
async fn a_stream_that_its_client_leaves_ends_as_cancelled() {
    let server = Server::new(5, Arc::new(Accepting));
    let client = server.tcp_client().await;
    let mut reader = Reader::seek(&client, &seek("1", "3")).await;
    assert_eq!(reader.rest(TIMEOUT).await, (vec![1, 2, 3], Said::Status(Status::Success)));
    reader.send(crate::support::server::request(&seek("4", "5")));
    assert_matches!(reader.next(TIMEOUT).await, Said::Block { number: 4, .. });
    assert_eq!(counted(&server, Method::Deliver), ([1, 2, 5], vec![]));
    drop(reader);
    let left = async {
        while counted(&server, Method::Deliver).1.is_empty() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TIMEOUT, left).await.unwrap();
    assert_eq!(counted(&server, Method::Deliver).1, [("Canceled", 1)]);
}
