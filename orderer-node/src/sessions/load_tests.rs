//! What the sessions of one frontend can take of a node, over real connections.
#![allow(clippy::unwrap_used)]

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use frontend_shim::links::frame::{ToFrontend, ToNode};
use replica_host::keys::frontend::FrontendKey;
use replica_host::net::framing::FrameReader;
use replica_host::tls::identity::TlsIdentity;
use replica_host::work_pool::{CLIENT_BYTES_MAX, LARGE_FRAMES_MAX};
use rustls_pki_types::CertificateDer;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpSocket;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::timeout;

use crate::channels::catch_up::tests::world::World;
use crate::sessions::tests::{IN_MEMORY, hello, proven, serve_over};
use crate::sessions::{Caller, SessionHost};
use crate::tasks::spawn;

/// The size requested for socket buffers. The kernel doubles it.
const SOCKET_BYTES: u32 = 128 << 10;

/// A frontend's end of a session.
struct Session {
    reader: FrameReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
}

impl Session {
    async fn begin(world: &World, host: &Arc<SessionHost>, identity: &TlsIdentity, key: &FrontendKey) -> Self {
        // What is in the buffers of sockets is not in the node's memory, and would be counted with it.
        let [listener, near] = [(); 2].map(|()| TcpSocket::new_v4().unwrap());
        listener.set_recv_buffer_size(SOCKET_BYTES).unwrap();
        near.set_send_buffer_size(SOCKET_BYTES).unwrap();
        listener.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = listener.listen(1).unwrap();
        let near = near.connect(listener.local_addr().unwrap()).await.unwrap();
        let far = listener.accept().await.unwrap().0;
        let caller = Caller::Tls(CertificateDer::from(identity.certificate().to_vec()));
        let serving = Arc::clone(host);
        spawn(async move { serve_over(&serving, far, caller, IN_MEMORY).await });
        let (near, writer) = near.into_split();
        let mut session = Self { reader: FrameReader::new(near, 2 << 20), writer };
        let hello = proven(hello(host, identity, key), &world.enrolment_of(0), IN_MEMORY);
        session.writer.write_all(&hello).await.unwrap();
        assert_matches!(session.heard().await, Some(ToFrontend::Welcome(_)));
        session
    }

    /// `None` when the node has closed the connection.
    async fn heard(&mut self) -> Option<ToFrontend> {
        let frame = timeout(Duration::from_secs(20), self.reader.read_frame()).await.expect("an answer");
        frame.ok().flatten().map(|frame| ToFrontend::decode(frame).unwrap())
    }

    async fn is_answered(&mut self) -> bool {
        drop(self.writer.write_all(&ToNode::Ping(7).encode()).await);
        loop {
            match self.heard().await {
                Some(ToFrontend::Opened(_)) => {}
                answer => return answer == Some(ToFrontend::Pong(7)),
            }
        }
    }

    /// Sends requests of this size until the node takes no more, or has taken far too much. Says how many bytes it has
    /// taken.
    async fn flood(&mut self, request_bytes: usize) -> usize {
        let request = ToNode::Submit(vec![0; request_bytes].into()).encode();
        let (mut taken, mut idle_turns) = (0, 0);
        // The node runs on this thread, so a stall of any length costs it one turn only.
        while taken < 120 << 20 && idle_turns < 20 {
            let rest = request.slice(taken % request.len()..);
            match timeout(Duration::from_millis(50), self.writer.write(&rest)).await {
                Ok(written) => (taken, idle_turns) = (taken + written.unwrap(), 0),
                Err(_) => idle_turns += 1,
            }
        }
        taken
    }
}

#[tokio::test]
async fn a_frontend_fills_neither_the_memory_of_a_node_nor_the_quota_of_others_by_whatever_number_of_sessions() {
    let world = World::of_two_organizations(&[]);
    let host = world.host(1, &world.ledger());
    // Block the verify pool, so that no request is checked meanwhile.
    let (done, working) = std::sync::mpsc::channel::<()>();
    let checks = host.verify.clone();
    let checking = spawn(async move { checks.run(move || working.recv()).await });

    let greedy = world.tls_of(0);
    let (mut sessions, mut taken) = (Vec::new(), 0);
    for _ in 0..4 {
        let mut session = Session::begin(&world, &host, &greedy, &FrontendKey::generate().unwrap()).await;
        taken += session.flood(24 << 20).await;
        sessions.push(session);
    }
    // One request is in flight, two wait for capacity, and the rest is in the buffers of sockets and readers.
    let expected = (1 + LARGE_FRAMES_MAX) * (24 << 20);
    assert!((expected..expected + (8 << 20)).contains(&taken), "{} MiB", taken >> 20);

    let mut other = Session::begin(&world, &host, &world.tls_of(0), &FrontendKey::generate().unwrap()).await;
    let taken = other.flood(1 << 20).await;
    assert!((CLIENT_BYTES_MAX..CLIENT_BYTES_MAX + (8 << 20)).contains(&taken), "{} MiB", taken >> 20);
    drop(done);
    checking.await.unwrap();
}

#[tokio::test]
async fn the_newest_session_of_a_frontend_wins_and_those_of_others_stay() {
    let world = World::of_two_organizations(&[]);
    let host = world.host(1, &world.ledger());
    let (identity, other) = (world.tls_of(0), world.tls_of(0));
    let key = FrontendKey::generate().unwrap();
    let mut lost = Session::begin(&world, &host, &identity, &key).await;
    let mut beside = Session::begin(&world, &host, &identity, &FrontendKey::generate().unwrap()).await;
    let mut impostor = Session::begin(&world, &host, &other, &key).await;
    assert!(lost.is_answered().await && beside.is_answered().await && impostor.is_answered().await);
    let mut newest = Session::begin(&world, &host, &identity, &key).await;
    assert!(!lost.is_answered().await);
    assert!(newest.is_answered().await && beside.is_answered().await && impostor.is_answered().await);
    assert_eq!(host.table.count(), 3);
}
