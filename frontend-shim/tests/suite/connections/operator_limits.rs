//! The operator's limits for clients: message sizes, timeouts, pings, rates.

use std::assert_matches;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fabric_proto::common::{HeaderType, Status};
use frontend_shim::api::client::{AtomicBroadcastClient, broadcast_response};
use frontend_shim::api::deliver::ClientConnection;
use frontend_shim::api::service::{Throttling, TransportLimits};
use rcgen::{CertificateParams, DnType, KeyPair};
use tokio::io::AsyncWriteExt as _;
use tonic::Code;

use crate::support::chain::{CHANNEL, envelope, grow};
use crate::support::clock::{with_clock_held, within_real_time};
use crate::support::network::eventually;
use crate::support::server::{Accepting, Reader, SILENCE, Said, Server, TIMEOUT, envelopes, seek};

fn normal(bytes: usize) -> Bytes {
    envelope(CHANNEL, HeaderType::EndorserTransaction, &vec![7; bytes])
}

fn server_with(transport: TransportLimits) -> Server {
    let mut server = Server::new(1, Arc::new(Accepting));
    server.service = server.service.clone().with_transport(transport);
    server
}

/// Sends so many envelopes on one stream, and waits until all are taken.
async fn send(client: &AtomicBroadcastClient, count: usize) {
    let mut answers = client.clone().broadcast(envelopes(vec![normal(10); count])).await.unwrap();
    for _ in 0..count {
        let answer = tokio::time::timeout(TIMEOUT, answers.message()).await.expect("an answer comes");
        assert_eq!(broadcast_response(answer.unwrap().unwrap()).unwrap().status(), Status::Success);
    }
}

#[tokio::test]
async fn messages_over_the_operators_bounds_end_their_stream_in_fabrics_words_and_shorter_ones_pass() {
    let server = server_with(TransportLimits {
        receive_bytes_max: 20_000,
        send_bytes_max: 30_000,
        ..TransportLimits::default()
    });
    let client = server.tcp_client().await;
    for (bytes, expected) in [(15_000, Ok(Status::Success)), (25_000, Err(Code::ResourceExhausted))] {
        let mut answers = client.clone().broadcast(envelopes(vec![normal(bytes)])).await.unwrap();
        let answer = tokio::time::timeout(TIMEOUT, answers.message()).await.expect("an answer comes");
        let answer = answer.map(|message| broadcast_response(message.unwrap()).unwrap().status());
        assert_eq!(answer.map_err(|status| status.code()), expected, "{bytes}");
    }
    grow(server.ledger(), 2, 25_000);
    grow(server.ledger(), 3, 35_000);
    let mut reader = Reader::seek(&client, &seek("1", "2")).await;
    assert_eq!(reader.next(TIMEOUT).await, Said::Block { number: 1, entries: 1 });
    assert_eq!(reader.next(TIMEOUT).await, Said::Broken(Code::ResourceExhausted));
}

#[tokio::test]
async fn who_connects_and_says_nothing_is_let_go_after_the_operators_timeout() {
    let server =
        server_with(TransportLimits { preface_timeout: Duration::from_millis(50), ..TransportLimits::default() });
    let (_silent, theirs) = tokio::io::duplex(1024);
    let connection = ClientConnection::unbound("silent");
    let served = server.service.serve_connection(theirs, connection, server.shutdown.clone());
    tokio::time::timeout(TIMEOUT, served).await.expect("it is let go");
    assert_eq!(server.counters.report().connections_opened, 0);
}

#[tokio::test]
async fn tls_at_a_port_without_it_is_counted_until_a_reader_is_admitted() {
    let server = server_with(TransportLimits::default());
    let (mut ours, theirs) = tokio::io::duplex(1024);
    ours.write_all(&[22, 3, 1, 0, 0]).await.unwrap();
    drop(ours);
    let connection = server.service.serve_connection(theirs, ClientConnection::unbound("tls"), server.shutdown.clone());
    tokio::time::timeout(TIMEOUT, connection).await.expect("it ends");
    assert_eq!(server.counters.tls_hellos(), 1);
    served(&server.tcp_client().await).await;
    assert_eq!(server.counters.tls_hellos(), 0);
}

/// A stream that has got the first block.
async fn served(client: &AtomicBroadcastClient) -> Reader {
    let mut reader = Reader::seek(client, &seek("0", "0")).await;
    assert_matches!(reader.next(TIMEOUT).await, Said::Block { number: 0, .. });
    reader
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_answer_pings_is_let_go_and_one_that_does_stays() {
    let (interval, timeout) = (Duration::from_millis(50), Duration::from_millis(200));
    let limits =
        TransportLimits { keepalive_interval: interval, keepalive_timeout: timeout, ..TransportLimits::default() };
    let server = server_with(limits);
    let memory = || server.memory_client(ClientConnection::unbound("idle"), Server::memory_endpoint());
    let ((living, _open), (dead, valve)) = (memory(), memory());
    let _reader = with_clock_held(served(&living)).await;
    let _gone = with_clock_held(served(&dead)).await;
    valve.shut();
    eventually("one is let go", || server.counters.report().connections_closed > 0).await;
    // The one that answers has been asked as often.
    with_clock_held(served(&living)).await;
    assert_eq!(server.counters.report().connections_closed, 1);
}

#[tokio::test(start_paused = true)]
async fn a_client_with_a_certificate_sends_no_faster_than_its_share_and_nobody_is_refused() {
    let rate = NonZeroU32::new(10).unwrap();
    let mut server = Server::new(1, Arc::new(Accepting));
    let throttling = Throttling { rate, inactivity_timeout: Duration::from_secs(60) };
    server.service = server.service.clone().throttling(throttling);
    let certificate = |name: &str| {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        // The issuer determines the organisation; each client is alone in its own.
        params.distinguished_name.push(DnType::CommonName, name);
        params.self_signed(&key).unwrap().der().to_vec()
    };
    let client = |connection| server.memory_client(connection, Server::memory_endpoint()).0;
    let (alice, bob) = (certificate("alice"), certificate("bob"));
    let (one, other) =
        (client(ClientConnection::over_tls("a", &alice)), client(ClientConnection::over_tls("b", &alice)));
    let nobody = client(ClientConnection::unbound("nobody"));
    let bob = client(ClientConnection::over_tls("b", &bob));
    let waits_for_the_next_second = async |client: &AtomicBroadcastClient| {
        let mut sent = Box::pin(send(client, 1));
        tokio::time::advance(Duration::from_millis(900)).await;
        assert!(within_real_time(SILENCE, &mut sent).await.is_none(), "the share is used up");
        tokio::time::advance(Duration::from_millis(110)).await;
        sent.await;
    };

    with_clock_held(Box::pin(async {
        // Two connections of one certificate have one share.
        send(&one, 6).await;
        send(&other, 4).await;
        // Without a certificate there is no bound, as with Fabric's orderer.
        send(&nobody, 200).await;
        waits_for_the_next_second(&other).await;
        // Another one has a share of its own, and each is now half the rate.
        send(&bob, 5).await;
        send(&one, 4).await;
        waits_for_the_next_second(&one).await;
    }))
    .await;
}
