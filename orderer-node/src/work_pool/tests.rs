//! The pool by itself, and behind sessions of frontends over real connections.

#![allow(clippy::unwrap_used)]

use std::sync::atomic::{AtomicUsize, Ordering};

use frontend_shim::frame::{Bodies, Hello, ToFrontend, ToNode, VERSION};
use frontend_shim::framing::{FrameReader, encode_frame};
use frontend_shim::keys::{Credential, FrontendKey};
use frontend_shim::tls_identity::TlsIdentity;
use rustls_pki_types::CertificateDer;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpSocket;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::timeout;

use super::*;
use crate::block_catch_up::tests::world::World;
use crate::sessions::{self, Caller, SessionHost};

fn key(number: u8) -> Spki {
    Spki::from_der(vec![number].into())
}

#[tokio::test]
async fn a_job_that_panics_ends_itself_alone() {
    let pool = WorkPool::start("test", 1, 4).unwrap();
    assert_eq!(pool.run(|| -> u8 { panic!("a job that must not end the process") }).await, None);
    assert_eq!(pool.run(|| 7).await, Some(7));
}

#[tokio::test]
async fn the_work_of_others_and_of_this_node_does_not_wait_for_that_of_a_busy_client() {
    let pool = WorkPool::start("test", 1, 4).unwrap();
    let done = Arc::new(AtomicUsize::new(0));
    let busy = pool.client(key(1));
    for _ in 0..300 {
        let (room, done) = (busy.room(100).await.unwrap(), Arc::clone(&done));
        tokio::spawn(async move {
            let job = move || {
                std::thread::sleep(Duration::from_millis(5));
                done.fetch_add(1, Ordering::SeqCst);
            };
            room.run(job).await
        });
    }
    tokio::time::sleep(Duration::from_millis(20)).await;
    let before = done.load(Ordering::SeqCst);
    let room = pool.client(key(2)).room(100).await.unwrap();
    assert_eq!(room.run(|| 7).await, Some(7));
    assert_eq!(pool.run(|| 8).await, Some(8));
    let waited_for = done.load(Ordering::SeqCst) - before;
    assert!(waited_for <= 4, "{waited_for} of 300 jobs of another client");
}

#[tokio::test]
async fn large_work_leaves_a_thread_to_small_work() {
    let pool = WorkPool::start("test", 2, 4).unwrap();
    let (done, working) = std::sync::mpsc::channel::<()>();
    let working = Arc::new(Mutex::new(working));
    for client in [1, 2, 3] {
        let (room, working) = (pool.client(key(client)).room(20 << 20).await.unwrap(), Arc::clone(&working));
        tokio::spawn(async move { room.run(move || working.lock().unwrap().recv()).await });
    }
    tokio::time::sleep(Duration::from_millis(50)).await;
    let room = pool.client(key(4)).room(1 << 20).await.unwrap();
    assert_eq!(timeout(Duration::from_secs(10), room.run(|| 7)).await.unwrap(), Some(7));
    drop(done);
}

/// The system takes twice as many.
const SOCKET_BYTES: u32 = 128 << 10;

/// A frontend's end of a session.
struct Session {
    reader: FrameReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
}

impl Session {
    async fn begin(host: &Arc<SessionHost>, identity: &TlsIdentity, key: &FrontendKey) -> Self {
        // What lies in the buffers of sockets is not in the node's memory, and would be counted with it.
        let [listener, near] = [(); 2].map(|()| TcpSocket::new_v4().unwrap());
        listener.set_recv_buffer_size(SOCKET_BYTES).unwrap();
        near.set_send_buffer_size(SOCKET_BYTES).unwrap();
        listener.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = listener.listen(1).unwrap();
        let near = near.connect(listener.local_addr().unwrap()).await.unwrap();
        let far = listener.accept().await.unwrap().0;
        let caller = Caller::Tls(CertificateDer::from(identity.certificate().to_vec()));
        let hosts = [Arc::clone(host)];
        tokio::spawn(async move { sessions::serve(&hosts, far, caller).await });
        let (near, writer) = near.into_split();
        let mut session = Self { reader: FrameReader::new(near, 2 << 20), writer };
        let hello = Hello {
            version: VERSION,
            group: host.view.group(),
            credential: Credential::issue(host.view.group(), key.id(), identity).unwrap(),
            bodies: Bodies::SharedLedger,
            terms: host.terms.clone().into(),
        };
        session.writer.write_all(&ToNode::Hello(hello).encode()).await.unwrap();
        assert!(matches!(session.heard().await, Some(ToFrontend::Welcome(_))));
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

    /// Sends requests of this size until the node takes no more, or has taken far too much. Says how many bytes it has taken.
    async fn flood(&mut self, request_bytes: usize) -> usize {
        let request = ToNode::Submit(vec![0; request_bytes].into()).encode();
        let mut taken = 0;
        while taken < 120 << 20 {
            let rest = request.slice(taken % request.len()..);
            match timeout(Duration::from_secs(1), self.writer.write(&rest)).await {
                Ok(written) => taken += written.unwrap(),
                Err(_) => break,
            }
        }
        taken
    }
}

#[tokio::test]
async fn a_frontend_fills_neither_the_memory_of_a_node_nor_the_room_of_others_by_whatever_number_of_sessions() {
    let world = World::of_two_organizations(&[]);
    let host = world.host(1, &world.ledger());
    // Nothing is checked meanwhile.
    let (done, working) = std::sync::mpsc::channel::<()>();
    let checks = host.verify.clone();
    let checking = tokio::spawn(async move { checks.run(move || working.recv()).await });

    let greedy = world.tls_of(0);
    let (mut sessions, mut taken) = (Vec::new(), 0);
    for _ in 0..4 {
        let mut session = Session::begin(&host, &greedy, &FrontendKey::generate().unwrap()).await;
        taken += session.flood(24 << 20).await;
        sessions.push(session);
    }
    // One is under way, two wait for room, and the rest is in the buffers of sockets and readers.
    let expected = (1 + LARGE_FRAMES_MAX) * (24 << 20);
    assert!((expected..expected + (8 << 20)).contains(&taken), "{} MiB", taken >> 20);

    let mut other = Session::begin(&host, &world.tls_of(0), &FrontendKey::generate().unwrap()).await;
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
    let mut lost = Session::begin(&host, &identity, &key).await;
    let mut beside = Session::begin(&host, &identity, &FrontendKey::generate().unwrap()).await;
    let mut impostor = Session::begin(&host, &other, &key).await;
    assert!(lost.is_answered().await && beside.is_answered().await && impostor.is_answered().await);
    let mut newest = Session::begin(&host, &identity, &key).await;
    assert!(!lost.is_answered().await);
    assert!(newest.is_answered().await && beside.is_answered().await && impostor.is_answered().await);
    assert_eq!(host.table.count(), 3);
}

#[tokio::test]
async fn a_frame_of_any_size_is_read() {
    let client = WorkPool::start("test", 1, 4).unwrap().client(key(1));
    let sizes = [10, SMALL_BYTES_MAX + 1, 3, SMALL_BYTES_MAX - 1, 5 << 20];
    let bytes: Vec<u8> = sizes.iter().flat_map(|size| encode_frame(9, &[&vec![1; *size]])).collect();
    let mut reader = FrameReader::new(&bytes[..], 100);
    for size in sizes {
        let (frame, turn) = client.read_frame(&mut reader).await.unwrap();
        assert_eq!((frame.unwrap().payload.len(), turn.is_some()), (size, size >= SMALL_BYTES_MAX));
    }
    assert!(client.read_frame(&mut reader).await.unwrap().0.is_none());
}

#[tokio::test]
async fn many_certificates_have_few_large_frames_in_memory_and_members_do_not_wait_for_them() {
    let pool = WorkPool::start("test", 1, 4).unwrap();
    let frame = encode_frame(9, &[&vec![1; SMALL_BYTES_MAX]]);
    let read = async |client: ClientWork| client.read_frame(&mut FrameReader::new(&frame[..], 100)).await.unwrap();
    let mut held = Vec::new();
    for number in 0..client::COMMON_LARGE_FRAMES_MAX {
        held.push(read(pool.client(key(number as u8))).await);
    }
    assert!(timeout(Duration::from_millis(50), read(pool.client(key(100)))).await.is_err());
    assert!(read(pool.client(key(101)).of_member()).await.0.is_some());
    held.pop();
    assert!(read(pool.client(key(100))).await.0.is_some());
}

#[tokio::test]
async fn a_large_frame_that_stands_still_is_given_up() {
    let frame = encode_frame(9, &[&vec![1; SMALL_BYTES_MAX]]);
    let (mut near, far) = tokio::io::duplex(frame.len());
    near.write_all(&frame[..frame.len() / 2]).await.unwrap();
    let mut reader = FrameReader::new(far, frame.len());
    let error = client::read_while_it_goes_on(&mut reader, Duration::from_millis(20)).await.unwrap_err();
    assert!(error.to_string().contains("does not come"), "{error}");
}
