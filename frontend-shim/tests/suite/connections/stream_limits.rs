//! The operator's limits on the number of streams.

use std::assert_matches;
use std::num::NonZeroU32;
use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::common::{HeaderType, Status};
use fabric_proto::orderer::SeekInfo;
use fabric_proto::orderer::seek_info::SeekContentType;
use frontend_shim::api::client::{AtomicBroadcastClient, broadcast_response};
use frontend_shim::api::deliver::ClientConnection;
use frontend_shim::api::service::StreamLimits;
use frontend_shim::channels::traffic::Pool;
use frontend_shim::limits::BROADCAST_IDLE_TIMEOUT;
use tonic::{Code, Streaming};

use crate::support::chain::{CHANNEL, envelope};
use crate::support::clock::skip;
use crate::support::network::eventually;
use crate::support::server::{Accepting, Reader, SILENCE, Said, Server, TIMEOUT, envelopes, request, seek};

const ONE: Option<NonZeroU32> = NonZeroU32::new(1);
const UNAVAILABLE: Said = Said::Status(Status::ServiceUnavailable);

fn server_with(limits: StreamLimits) -> Server {
    let mut server = Server::new(1, Arc::new(Accepting));
    server.service = server.service.clone().with_stream_limits(limits);
    server
}

/// Waits until the pool holds and has rejected so many streams.
async fn counts(server: &Server, pool: Pool, held: u64, rejected: u64) {
    let is_so = || server.counters.pools().iter().any(|it| (it.pool, it.held, it.rejected) == (pool, held, rejected));
    eventually(&format!("{pool:?} holds {held} and has rejected {rejected}"), is_so).await;
}

/// A reader that has got the only block and waits for the next.
async fn following(client: &AtomicBroadcastClient, content: SeekContentType) -> Result<Reader, Said> {
    let mut reader = Reader::seek(client, &SeekInfo { content_type: content.into(), ..seek("0", "9") }).await;
    match reader.next(TIMEOUT).await {
        Said::Block { number: 0, .. } => Ok(reader),
        other => Err(other),
    }
}

fn consenter(server: &Server) -> AtomicBroadcastClient {
    let config = server.channel.config();
    let connection = ClientConnection::showing("consenter", config.consenters()[0].client_tls_cert.der());
    server.memory_client(connection, Server::memory_endpoint()).0
}

/// A stream that has had one envelope taken, and stays open.
async fn writing(client: &AtomicBroadcastClient) -> Result<Streaming<Bytes>, Code> {
    let sent = envelopes(vec![envelope(CHANNEL, HeaderType::EndorserTransaction, b"data")]);
    let mut answers = client.clone().broadcast(sent).await.map_err(|status| status.code())?;
    let answer = tokio::time::timeout(TIMEOUT, answers.message()).await.unwrap().map_err(|status| status.code())?;
    assert_eq!(broadcast_response(answer.unwrap()).unwrap().status(), Status::Success);
    Ok(answers)
}

#[tokio::test]
async fn readers_of_blocks_readers_of_headers_and_consenters_each_have_their_own_limit() {
    let limits =
        StreamLimits { deliver_blocks: ONE, deliver_headers: ONE, replication: ONE, ..StreamLimits::default() };
    let server = server_with(limits);
    let (client, consenter) = (server.tcp_client().await, consenter(&server));
    let kinds = [
        (Pool::DeliverBlocks, &client, SeekContentType::Block),
        (Pool::DeliverHeaders, &client, SeekContentType::HeaderWithSig),
        (Pool::Replication, &consenter, SeekContentType::Block),
    ];
    let mut readers = Vec::new();
    for (pool, client, content) in kinds {
        readers.push(following(client, content).await.unwrap());
        assert_eq!(following(client, content).await.err(), Some(UNAVAILABLE), "{pool:?}");
        counts(&server, pool, 1, 1).await;
    }
    drop(readers);
    for (pool, client, content) in kinds {
        counts(&server, pool, 0, 1).await;
        following(client, content).await.unwrap();
    }
}

#[tokio::test]
async fn a_stream_between_two_requests_counts_as_waiting_and_keeps_no_consenter_out() {
    let server = server_with(StreamLimits { deliver_waiting: ONE, deliver_blocks: ONE, ..StreamLimits::default() });
    let client = server.tcp_client().await;
    let mut idle = Reader::seek(&client, &seek("0", "0")).await;
    assert_eq!(idle.rest(TIMEOUT).await, (vec![0], Said::Status(Status::Success)));
    counts(&server, Pool::DeliverWaiting, 1, 0).await;
    counts(&server, Pool::DeliverBlocks, 0, 0).await;
    assert_eq!(following(&client, SeekContentType::Block).await.err(), Some(UNAVAILABLE));
    following(&consenter(&server), SeekContentType::Block).await.unwrap();
    idle.send(request(&seek("0", "9")));
    assert_matches!(idle.next(TIMEOUT).await, Said::Block { number: 0, .. });
    counts(&server, Pool::DeliverWaiting, 0, 1).await;
}

#[tokio::test]
async fn the_seek_timeout_ends_a_stream_without_a_request_and_none_that_waits_for_a_block() {
    let time = 10 * TIMEOUT;
    let server = server_with(StreamLimits { seek_timeout: Some(time), ..StreamLimits::default() });
    let client = server.tcp_client().await;
    let mut silent = Reader::open(&client).await;
    let mut served = following(&client, SeekContentType::Block).await.unwrap();
    skip(time).await;
    assert_eq!(silent.next(TIMEOUT).await, Said::Broken(Code::Unknown));
    assert_eq!(served.next(SILENCE).await, Said::Nothing);
}

#[tokio::test]
async fn silent_and_active_broadcast_streams_are_limited_apart_and_lose_their_places_when_idle() {
    let server = server_with(StreamLimits { broadcast_waiting: ONE, broadcast_active: ONE, ..StreamLimits::default() });
    let client = server.tcp_client().await;
    let active = writing(&client).await.unwrap();
    assert_eq!(writing(&client).await.err(), Some(Code::ResourceExhausted));
    counts(&server, Pool::BroadcastActive, 1, 1).await;
    counts(&server, Pool::BroadcastWaiting, 0, 0).await;
    let silent = client.clone().broadcast(envelopes(Vec::new())).await.unwrap();
    assert_eq!(writing(&client).await.err(), Some(Code::ResourceExhausted));
    counts(&server, Pool::BroadcastWaiting, 1, 1).await;

    skip(BROADCAST_IDLE_TIMEOUT).await;
    for mut idle in [active, silent] {
        let ended = tokio::time::timeout(TIMEOUT, idle.message()).await.unwrap();
        assert_eq!(ended.unwrap_err().code(), Code::DeadlineExceeded);
    }
    counts(&server, Pool::BroadcastActive, 0, 1).await;
    counts(&server, Pool::BroadcastWaiting, 0, 1).await;
    writing(&client).await.unwrap();
}

#[tokio::test]
async fn a_stream_beyond_the_limit_of_its_connection_waits_at_the_client() {
    let server = server_with(StreamLimits { per_connection: ONE, ..StreamLimits::default() });
    let client = server.tcp_client().await;
    let first = following(&client, SeekContentType::Block).await.unwrap();
    let mut second = Box::pin(following(&client, SeekContentType::Block));
    assert!(tokio::time::timeout(SILENCE, &mut second).await.is_err());
    drop(first);
    tokio::time::timeout(TIMEOUT, second).await.unwrap().unwrap();
}
