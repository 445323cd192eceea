//! The gRPC health service.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use frontend_shim::api::client::AtomicBroadcastClient;
use frontend_shim::limits::HEALTH_WATCHERS_PER_CONNECTION_MAX;
use tokio::time::{sleep, timeout};
use tonic::{Code, Streaming};

use crate::support::server::{Accepting, SILENCE, Server, TIMEOUT};

const SERVING: &[u8] = b"\x08\x01";
const SERVICE_UNKNOWN: &[u8] = b"\x08\x03";

/// A watch, with its first message.
async fn watch(client: &AtomicBroadcastClient, request: &'static [u8]) -> Result<(Bytes, Streaming<Bytes>), Code> {
    let mut statuses = client.clone().watch_health(Bytes::from_static(request)).await.map_err(|it| it.code())?;
    let first = timeout(TIMEOUT, statuses.message()).await.unwrap().map_err(|it| it.code())?;
    Ok((first.unwrap(), statuses))
}

#[tokio::test]
async fn a_watch_gets_the_status_at_once_and_stays_open_even_for_an_unknown_service() {
    let server = Server::new(1, Arc::new(Accepting));
    let client = server.tcp_client().await;
    let cases = [(&b""[..], SERVING), (b"\x0a\x17orderer.AtomicBroadcast", SERVING), (b"\x0a\x01x", SERVICE_UNKNOWN)];
    for (request, expected) in cases {
        let (first, mut rest) = watch(&client, request).await.unwrap();
        assert_eq!(first, expected);
        assert!(timeout(SILENCE, rest.message()).await.is_err(), "neither a message nor the end");
    }
    assert_eq!(watch(&client, b"\xff").await.err(), Some(Code::Internal));
}

#[tokio::test]
async fn a_connection_has_a_bounded_number_of_watches_and_gets_back_those_that_it_leaves() {
    let server = Server::new(1, Arc::new(Accepting));
    let client = server.tcp_client().await;
    let mut watches = Vec::new();
    for _ in 0..HEALTH_WATCHERS_PER_CONNECTION_MAX {
        watches.push(watch(&client, b"").await.unwrap());
    }
    assert_eq!(watch(&client, b"").await.err(), Some(Code::ResourceExhausted));
    assert!(watch(&server.tcp_client().await, b"").await.is_ok(), "another connection has its own");
    watches.pop();
    let again = async {
        while watch(&client, b"").await.is_err() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TIMEOUT, again).await.expect("the place is free again");
}

#[tokio::test]
async fn the_list_names_every_service_as_serving() {
    #[derive(prost::Message)]
    struct List {
        #[prost(btree_map = "string, bytes", tag = "1")]
        statuses: std::collections::BTreeMap<String, Vec<u8>>,
    }
    let server = Server::new(1, Arc::new(Accepting));
    let list: List = prost::Message::decode(server.tcp_client().await.list_health().await.unwrap()).unwrap();
    let expected = ["", "grpc.health.v1.Health", "orderer.AtomicBroadcast"];
    assert_eq!(list.statuses, expected.map(|service| (service.to_owned(), SERVING.to_vec())).into());
}

#[tokio::test]
async fn health_is_told_over_both_sockets() {
    let server = Server::new(1, Arc::new(Accepting));
    for mut client in [server.tcp_client().await, server.unix_client()] {
        for service in ["", "orderer.AtomicBroadcast", "grpc.health.v1.Health"] {
            let request = if service.is_empty() {
                Bytes::new()
            } else {
                Bytes::from([&[0x0a, service.len() as u8], service.as_bytes()].concat())
            };
            assert_eq!(client.check_health(request).await.unwrap(), &[0x08, 0x01][..], "{service}");
        }
        let unknown = client.check_health(Bytes::from_static(b"\x0a\x01x")).await.unwrap_err();
        assert_eq!(unknown.code(), Code::NotFound);
        let garbage = client.check_health(Bytes::from_static(b"\xff")).await.unwrap_err();
        assert_eq!(garbage.code(), Code::Internal);
    }
}
