//! Tests of the listener over loopback.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::*;
use crate::net::test_clock::HeldClock;
use crate::test_keys::certificate;
use crate::tls::identity::TlsIdentity;
use crate::tls::{self, ALPN_FRONTEND, ALPN_GRPC, ALPN_MESH, ClientAuth, ServerTrust, Spki, TlsError};

const DEADLINE: Duration = Duration::from_secs(60);

struct World {
    listener: ListenerHandle,
    server: TlsIdentity,
    client: TlsIdentity,
    grpc: mpsc::Receiver<Accepted>,
    mesh: mpsc::Receiver<Accepted>,
    frontend: mpsc::Receiver<Accepted>,
}

fn config(identity: &TlsIdentity) -> Arc<rustls::ServerConfig> {
    tls::server_config(identity, &[ALPN_GRPC, ALPN_MESH, ALPN_FRONTEND], ClientAuth::Requested).unwrap()
}

async fn world(limits: ListenerLimits, connections_max: usize) -> World {
    let (server, client) = (certificate("server"), certificate("client"));
    let (acceptors, [grpc, mesh, frontend]) = acceptors(connections_max);
    let listener = Listener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let listener = listener.start(Security::Tls(config(&server)), acceptors, limits);
    World { listener, server, client, grpc, mesh, frontend }
}

fn acceptors(connections_max: usize) -> (Acceptors, [mpsc::Receiver<Accepted>; 3]) {
    let ((grpc, a), (mesh, b), (frontend, c)) =
        (acceptor(connections_max), acceptor(connections_max), acceptor(connections_max));
    (Acceptors { grpc: Some(grpc), mesh: Some(mesh), frontend: Some(frontend) }, [a, b, c])
}

type Dialled = tokio_rustls::client::TlsStream<TcpStream>;

impl World {
    async fn dial(&self, identity: Option<&TlsIdentity>, alpn: &[u8]) -> Result<Dialled, TlsError> {
        let trust = ServerTrust::Pinned(self.server.spki().unwrap());
        let mut config = tls::client_config(identity, alpn, trust).unwrap();
        if alpn.is_empty() {
            Arc::make_mut(&mut config).alpn_protocols.clear();
        }
        tls::dial(&self.listener.address().to_string(), config).await
    }

    async fn wait_for(&self, reached: impl Fn(ListenerCounters) -> bool) {
        for _ in 0..6000 {
            if reached(self.listener.counters()) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("{:?}", self.listener.counters());
    }
}

async fn next(acceptor: &mut mpsc::Receiver<Accepted>) -> Accepted {
    timeout(DEADLINE, acceptor.recv()).await.unwrap().unwrap()
}

/// Asserts that `dialled` and `accepted` are the two ends of one connection.
async fn assert_joined(mut dialled: Dialled, mut accepted: Accepted) {
    dialled.write_all(b"ping").await.unwrap();
    dialled.flush().await.unwrap();
    let mut bytes = [0; 4];
    timeout(DEADLINE, accepted.socket.read_exact(&mut bytes)).await.unwrap().unwrap();
    assert_eq!(&bytes, b"ping");
    accepted.socket.write_all(b"pong").await.unwrap();
    accepted.socket.flush().await.unwrap();
    timeout(DEADLINE, dialled.read_exact(&mut bytes)).await.unwrap().unwrap();
    assert_eq!(&bytes, b"pong");
    assert_eq!(accepted.peer, dialled.get_ref().0.local_addr().unwrap());
}

#[tokio::test]
async fn each_protocol_comes_out_of_its_own_door_with_the_certificate() {
    let mut world = world(ListenerLimits::default(), 10).await;
    let key = world.client.spki().unwrap();
    for alpn in [ALPN_GRPC, ALPN_MESH, ALPN_FRONTEND, b""] {
        let dialled = world.dial(Some(&world.client), alpn).await.unwrap();
        let accepted = match alpn {
            ALPN_MESH => next(&mut world.mesh).await,
            ALPN_FRONTEND => next(&mut world.frontend).await,
            _ => next(&mut world.grpc).await,
        };
        assert!(accepted.socket.is_tls());
        assert_eq!(Spki::of_certificate(&accepted.certificates[0]).unwrap(), key);
        assert_joined(dialled, accepted).await;
    }
    for acceptor in [&mut world.grpc, &mut world.mesh, &mut world.frontend] {
        assert!(acceptor.try_recv().is_err(), "nothing came out twice");
    }
    assert_eq!(world.listener.counters(), ListenerCounters { accepted: 4, ..ListenerCounters::default() });
}

#[tokio::test]
async fn only_grpc_comes_in_without_a_certificate() {
    let mut world = world(ListenerLimits::default(), 10).await;
    let dialled = world.dial(None, ALPN_GRPC).await.unwrap();
    let accepted = next(&mut world.grpc).await;
    assert!(accepted.certificates.is_empty());
    assert_joined(dialled, accepted).await;
    for alpn in [ALPN_MESH, ALPN_FRONTEND] {
        let mut dialled = world.dial(None, alpn).await.unwrap();
        assert_eq!(timeout(DEADLINE, dialled.read(&mut [0])).await.unwrap().unwrap_or(0), 0, "closed");
    }
    world.wait_for(|counters| counters.without_certificate == 2).await;
    assert!(world.mesh.try_recv().is_err() && world.frontend.try_recv().is_err());
}

#[tokio::test]
async fn a_plain_listener_serves_grpc_only() {
    let (acceptors, [mut grpc, mut mesh, _]) = acceptors(10);
    let listener = Listener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let listener = listener.start(Security::Plain, acceptors, ListenerLimits::default());
    let mut dialled = TcpStream::connect(listener.address()).await.unwrap();
    dialled.write_all(b"PRI").await.unwrap();
    let mut accepted = next(&mut grpc).await;
    let mut bytes = [0; 3];
    timeout(DEADLINE, accepted.socket.read_exact(&mut bytes)).await.unwrap().unwrap();
    assert_eq!(&bytes, b"PRI");
    assert!(!accepted.socket.is_tls() && accepted.certificates.is_empty());
    assert!(mesh.try_recv().is_err());
}

#[tokio::test]
async fn a_protocol_without_a_door_is_not_served() {
    let (server, client) = (certificate("server"), certificate("client"));
    let (mesh_door, mut mesh) = acceptor(10);
    let acceptors = Acceptors { mesh: Some(mesh_door), ..Acceptors::default() };
    let listener = Listener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let listener = listener.start(Security::Tls(config(&server)), acceptors, ListenerLimits::default());
    let (_, [grpc, unused, frontend]) = self::acceptors(1);
    let world = World { listener, server, client, grpc, mesh: unused, frontend };
    let mut dialled = world.dial(Some(&world.client), ALPN_GRPC).await.unwrap();
    assert_eq!(timeout(DEADLINE, dialled.read(&mut [0])).await.unwrap().unwrap_or(0), 0, "closed");
    world.wait_for(|counters| counters.not_served == 1).await;
    let dialled = world.dial(Some(&world.client), ALPN_MESH).await.unwrap();
    assert_joined(dialled, next(&mut mesh).await).await;
}

#[tokio::test]
async fn a_busy_port_is_named() {
    let first = Listener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let error = Listener::bind(first.address()).await.unwrap_err();
    let text = error.to_string();
    assert!(text.starts_with(&format!("cannot listen on {}: ", first.address())), "{text}");
    assert_eq!(error.source.kind(), io::ErrorKind::AddrInUse);
}

/// The runtime has one thread, so no task runs between the close and the next bind.
#[tokio::test]
async fn the_address_of_a_closed_listener_is_free_at_once() {
    let listener = Listener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let address = listener.address();
    listener.start(Security::Plain, Acceptors::default(), ListenerLimits::default()).close().await;
    std::net::TcpListener::bind(address).unwrap();
}

#[tokio::test]
async fn silent_visitors_hold_nobody_up() {
    let limits = ListenerLimits {
        handshake_time_max: Duration::from_secs(60),
        handshakes_max: 3,
        handshake_fair_time: Duration::from_millis(50),
    };
    let mut world = world(limits, 10).await;
    let _clock = HeldClock::hold();
    let mut silent = Vec::new();
    for _ in 0..12 {
        silent.push(TcpStream::connect(world.listener.address()).await.unwrap());
    }
    let dialling = async { world.dial(Some(&world.client), ALPN_MESH).await.unwrap() };
    // Time passes only until the last visitor has its turn, so that its own fair time cannot run out.
    let waiting = async {
        let since = std::time::Instant::now();
        while world.listener.counters().handshakes_displaced < 10 {
            assert!(since.elapsed() < DEADLINE, "{:?}", world.listener.counters());
            tokio::time::advance(Duration::from_millis(10)).await;
        }
    };
    let (dialled, ()) = tokio::join!(dialling, waiting);
    assert_joined(dialled, next(&mut world.mesh).await).await;
    let displaced = world.listener.counters().handshakes_displaced;
    assert!((10..=12).contains(&displaced), "{displaced}");
}

#[tokio::test]
async fn a_handshake_ends_in_time_and_garbage_at_once() {
    let limits = ListenerLimits { handshake_time_max: Duration::from_millis(50), ..ListenerLimits::default() };
    let world = world(limits, 10).await;
    let mut silent = TcpStream::connect(world.listener.address()).await.unwrap();
    assert_eq!(timeout(DEADLINE, silent.read(&mut [0])).await.unwrap().unwrap_or(0), 0, "closed");
    world.wait_for(|counters| counters.handshakes_timed_out == 1).await;
    // With the short limit, the garbage might come too late.
    let world = self::world(ListenerLimits::default(), 10).await;
    let mut garbage = TcpStream::connect(world.listener.address()).await.unwrap();
    garbage.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    world.wait_for(|counters| counters.handshakes_failed == 1).await;
}

#[tokio::test]
async fn connections_of_a_door_are_bounded_and_those_of_others_not_touched() {
    let mut world = world(ListenerLimits::default(), 2).await;
    let mut open = Vec::new();
    for _ in 0..2 {
        let dialled = world.dial(None, ALPN_GRPC).await.unwrap();
        open.push((dialled, next(&mut world.grpc).await));
    }
    let mut third = world.dial(None, ALPN_GRPC).await.unwrap();
    assert_eq!(timeout(DEADLINE, third.read(&mut [0])).await.unwrap().unwrap_or(0), 0, "closed");
    world.wait_for(|counters| counters.overloaded == 1).await;
    let dialled = world.dial(Some(&world.client), ALPN_MESH).await.unwrap();
    assert_joined(dialled, next(&mut world.mesh).await).await;
    open.pop();
    let dialled = world.dial(None, ALPN_GRPC).await.unwrap();
    assert_joined(dialled, next(&mut world.grpc).await).await;
}

#[tokio::test]
async fn a_connection_that_neither_reads_nor_writes_learns_that_it_has_lost_its_place() {
    let mut world = world(ListenerLimits::default(), 1).await;
    let limits = PlaceLimits { per_client_max: 1, ..FRONTEND_PLACES };
    let (frontend, mut accepted) =
        classifying_acceptor(limits, Arc::new(|_: &CertificateDer<'static>| Priority::Client));
    let acceptors = Acceptors { frontend: Some(frontend), ..Acceptors::default() };
    let listener = Listener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    world.listener = listener.start(Security::Tls(config(&world.server)), acceptors, ListenerLimits::default());
    let _first = world.dial(Some(&world.client), ALPN_FRONTEND).await.unwrap();
    let earlier = next(&mut accepted).await;
    let eviction = earlier.socket.eviction();
    assert!(!eviction.is_cancelled());
    let _second = world.dial(Some(&world.client), ALPN_FRONTEND).await.unwrap();
    let later = next(&mut accepted).await;
    assert!(eviction.is_cancelled() && !later.socket.eviction().is_cancelled());
}

/// Self-signed certificates, for more frontends than there are places.
#[tokio::test]
async fn strangers_take_no_place_from_frontends_nor_from_members() {
    crate::net::descriptors::raise_limit();
    let [server, member, client] = ["server", "member", "client"].map(certificate);
    let (member_key, client_key) = (member.spki().unwrap(), client.spki().unwrap());
    let classify = move |certificate: &CertificateDer<'static>| match Spki::of_certificate(certificate).unwrap() {
        key if key == member_key => Priority::Member,
        key if key == client_key => Priority::Client,
        _ => Priority::Stranger,
    };
    let (frontend, accepted) = classifying_acceptor(FRONTEND_PLACES, Arc::new(classify));
    let acceptors = Acceptors { frontend: Some(frontend), ..Acceptors::default() };
    let listener = Listener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let listener = listener.start(Security::Tls(config(&server)), acceptors, ListenerLimits::default());
    let (_, [grpc, mesh, _]) = self::acceptors(1);
    let mut world = World { listener, server, client, grpc, mesh, frontend: accepted };

    let stranger = certificate("client");
    let (mut dialled, mut strangers) = (Vec::new(), Vec::new());
    for _ in 0..FRONTEND_CONNECTIONS_MAX + 6 {
        dialled.push(world.dial(Some(&stranger), ALPN_FRONTEND).await.unwrap());
        strangers.extend(world.frontend.try_recv().ok());
    }
    for identity in [&world.client, &member] {
        let connection = world.dial(Some(identity), ALPN_FRONTEND).await.unwrap();
        let accepted = loop {
            let accepted = next(&mut world.frontend).await;
            if accepted.priority > Priority::Stranger {
                break accepted;
            }
            strangers.push(accepted);
        };
        assert_joined(connection, accepted).await;
    }
    let counters = world.listener.counters();
    assert_eq!((counters.overloaded, counters.accepted), (0, FRONTEND_CONNECTIONS_MAX as u64 + 8));
    assert_eq!(
        counters.connections_displaced,
        FRONTEND_CONNECTIONS_MAX as u64 + 6 - FRONTEND_PLACES.strangers_max as u64
    );
}

/// Clients need no certificate, so they are told apart by address.
#[tokio::test]
async fn idle_connections_from_one_address_keep_nobody_out_who_comes_from_another() {
    let (acceptors, [mut grpc, ..]) = acceptors(100);
    let listener = Listener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let listener = listener.start(Security::Plain, acceptors, ListenerLimits::default());
    let dial = async |from: &str| {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(from.parse().unwrap()).unwrap();
        socket.connect(listener.address()).await.unwrap()
    };
    let mut idle = Vec::new();
    for _ in 0..100 {
        let dialled = dial("127.0.0.2:0").await;
        idle.push((dialled, next(&mut grpc).await));
    }
    let mut client = dial("127.0.0.1:0").await;
    client.write_all(b"PRI").await.unwrap();
    let mut accepted = next(&mut grpc).await;
    let mut bytes = [0; 3];
    timeout(DEADLINE, accepted.socket.read_exact(&mut bytes)).await.unwrap().unwrap();
    // The oldest idle connection is evicted, and its server notices at once.
    let (_, served) = &mut idle[0];
    assert_eq!(
        timeout(DEADLINE, served.socket.read(&mut bytes)).await.unwrap().unwrap_err().kind(),
        io::ErrorKind::ConnectionAborted
    );
    assert!(timeout(Duration::from_millis(50), idle[1].1.socket.read(&mut bytes)).await.is_err(), "the others stay");
    assert_eq!(listener.counters().connections_displaced, 1);
}

#[tokio::test]
async fn a_replaced_configuration_counts_for_new_connections() {
    let mut world = world(ListenerLimits::default(), 10).await;
    let renewed = certificate("renewed");
    world.listener.replace_tls(config(&renewed));
    assert!(world.dial(None, ALPN_GRPC).await.is_err(), "no longer the pinned key");
    world.server = renewed;
    let dialled = world.dial(None, ALPN_GRPC).await.unwrap();
    assert_joined(dialled, next(&mut world.grpc).await).await;
}
