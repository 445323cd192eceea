//! Tests of read access over real connections.
#![allow(clippy::unwrap_used)]

mod enrolment;

use std::assert_matches;
use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;

use block_store::fetch::{FetchRequest, FetchResponse};
use block_store::ledger::Ledger;
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_client::message::{Bodies, Push};
use frontend_shim::identity::signing::SigningIdentity;
use frontend_shim::links::frame::{
    EnrolmentProof, HEARTBEAT, HEARTBEATS_WANTED, Hello, Read, Statement, ToFrontend, ToNode, VERSION,
};
use futures::FutureExt as _;
use replica_host::keys::frontend::{Credential, FrontendKey};
use replica_host::net::framing::{FRAME_BYTES_MAX, Frame, FrameReader, FrameWriter};
use replica_host::net::listener::{Acceptors, Listener, ListenerHandle, ListenerLimits, Security, acceptor};
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{self, ALPN_FRONTEND, ClientAuth, ConnectionBinding, ServerTrust};
use tokio::io::{AsyncRead, AsyncWrite, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;

use super::{Caller, Greeting, SessionEnd, SessionHost, serve, serve_among};
use crate::execution::catch_up::tests::world::{World, channel, entry};

/// The binding of a stream that has no TLS.
pub(super) const IN_MEMORY: ConnectionBinding = ConnectionBinding([7; 32]);

/// Serves a stream as the TLS connection with this binding.
pub(super) async fn serve_over<IO>(
    host: &Arc<SessionHost>,
    io: IO,
    caller: Caller,
    connection: ConnectionBinding,
) -> Result<(), SessionEnd>
where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    serve_among(|_| vec![Arc::clone(host)], Greeting::read(io).await?, caller, Some(connection)).await
}

/// The hello of a frontend that wants bodies, without a proof.
pub(super) fn hello(host: &SessionHost, caller: &TlsIdentity, key: &FrontendKey) -> Hello {
    let (group, terms) = (host.view.group(), Box::new(host.parameters.clone()));
    let credential = Credential::issue(group, key.id(), caller).unwrap();
    Hello { version: VERSION, group, credential, bodies: Bodies::Pushed, terms, proof: None }
}

/// The frame of a hello that proves this identity on this connection.
pub(super) fn proven(hello: Hello, enrolment: &SigningIdentity, connection: ConnectionBinding) -> Bytes {
    let proof = EnrolmentProof::sign(enrolment, &Statement::new(connection, &hello.credential.certificate)).unwrap();
    ToNode::Hello(Hello { proof: Some(proof), ..hello }).encode()
}

/// A node that listens, with one group.
struct Node {
    host: Arc<SessionHost>,
    identity: TlsIdentity,
    listener: ListenerHandle,
    /// The identity that its frontends prove, unless a test names another.
    reader: SigningIdentity,
}

/// A caller's end of a connection.
struct Connection {
    binding: ConnectionBinding,
    reader: FrameReader<ReadHalf<TlsStream<TcpStream>>>,
    writer: FrameWriter<WriteHalf<TlsStream<TcpStream>>>,
}

impl Node {
    async fn start(world: &World, ledger: &Arc<Ledger>) -> Self {
        Self::start_as(world, world.host(1, ledger)).await
    }

    async fn start_as(world: &World, host: Arc<SessionHost>) -> Self {
        let identity = world.tls[1].clone();
        let (frontend, mut accepted) = acceptor(16);
        let config = tls::server_config(&identity, &[ALPN_FRONTEND], ClientAuth::Requested).unwrap();
        let listener = Listener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let acceptors = Acceptors { frontend: Some(frontend), ..Acceptors::default() };
        let listener = listener.start(Security::Tls(config), acceptors, ListenerLimits::default());
        let (serving, following) = (Arc::clone(&host), Arc::clone(&host));
        tokio::spawn(async move { following.follow_configurations().await });
        tokio::spawn(async move {
            while let Some(accepted) = accepted.recv().await {
                let (host, caller) = (Arc::clone(&serving), Caller::Tls(accepted.certificates[0].clone()));
                let binding = accepted.socket.binding().unwrap();
                tokio::spawn(async move { serve_over(&host, accepted.socket, caller, binding).await });
            }
        });
        Self { host, identity, listener, reader: world.enrolment_of(0) }
    }

    /// Sends the first frame, which may depend on the connection.
    async fn dial(&self, caller: &TlsIdentity, first: impl FnOnce(ConnectionBinding) -> Bytes) -> Connection {
        let trust = ServerTrust::Pinned(self.identity.spki().unwrap());
        let config = tls::client_config(Some(caller), ALPN_FRONTEND, trust).unwrap();
        let stream = tls::dial(&self.listener.address().to_string(), config).await.unwrap();
        let binding = ConnectionBinding::of(stream.get_ref().1).unwrap();
        let (reading, writing) = tokio::io::split(stream);
        let (reader, writer) = (FrameReader::new(reading, FRAME_BYTES_MAX), FrameWriter::new(writing));
        let mut connection = Connection { binding, reader, writer };
        connection.send(first(binding)).await;
        connection
    }

    /// The session of a frontend that wants bodies, as far as its hello.
    async fn greet(&self, caller: &TlsIdentity) -> Connection {
        self.greet_as(caller, &self.reader).await
    }

    /// Like [`Self::greet`], proving the given enrolment identity.
    async fn greet_as(&self, caller: &TlsIdentity, enrolment: &SigningIdentity) -> Connection {
        let hello = hello(&self.host, caller, &FrontendKey::generate().unwrap());
        self.dial(caller, |connection| proven(hello, enrolment, connection)).await
    }

    /// A session without a proof, as the earlier release begins it.
    async fn greet_unproven(&self, caller: &TlsIdentity, bodies: Bodies) -> Connection {
        let hello = Hello { bodies, ..hello(&self.host, caller, &FrontendKey::generate().unwrap()) };
        self.dial(caller, |_| ToNode::Hello(hello).encode()).await
    }

    /// The session of a frontend that is welcome.
    async fn session(&self, caller: &TlsIdentity) -> Connection {
        self.greet(caller).await.welcomed().await
    }

    /// The session of the frontend inside a member.
    async fn members_session(&self, member: &TlsIdentity) -> Connection {
        self.greet_unproven(member, Bodies::SharedLedger).await.welcomed().await
    }

    /// A connection of a node that reads blocks.
    async fn reading(&self, caller: &TlsIdentity) -> Connection {
        let mut reading = self
            .dial(caller, |_| ToNode::Read(Read { version: VERSION, group: self.host.view.group() }).encode())
            .await;
        assert_eq!(reading.told().await, FetchResponse::Welcome);
        reading
    }

    /// Readers are checked against this configuration from now on.
    fn configure(&self, config: fabric_channel::ChannelConfig) {
        self.host.channels.get(config.channel_id()).unwrap().served.install_config(config);
    }

    /// The group has ordered its last block of the channel.
    fn move_away(&self, ledger: &Ledger) {
        self.host.channels.get(&channel()).unwrap().moved.send_replace(ledger.tip());
    }
}

impl Connection {
    async fn welcomed(mut self) -> Self {
        let first = self.receive().await;
        assert_matches!(first, ToFrontend::Welcome(_));
        self
    }

    async fn send(&mut self, frame: Bytes) {
        self.writer.write_frame(frame).await.unwrap();
        self.writer.flush().await.unwrap();
    }

    async fn frame(&mut self) -> Frame {
        timeout(TIMEOUT, self.reader.read_frame()).await.expect("an answer in time").unwrap().expect("an answer")
    }

    async fn subscribe(&mut self, channel: &ChannelId) {
        self.send(ToNode::Subscribe { channel: channel.clone(), from: 1, until: 100 }.encode()).await;
    }

    async fn fetch(&mut self, number: u64) {
        self.send(ToNode::FetchBlock { channel: channel(), number }.encode()).await;
    }

    /// The node's next message, skipping announcements of open channels.
    async fn receive(&mut self) -> ToFrontend {
        loop {
            match ToFrontend::decode(self.frame().await).unwrap() {
                ToFrontend::Opened(_) => {}
                said => return said,
            }
        }
    }

    async fn pushed(&mut self) -> Push {
        match self.receive().await {
            ToFrontend::Push(push) => push,
            other => panic!("{other:?} in the place of a block"),
        }
    }

    async fn pushed_numbers(&mut self, count: usize) -> Vec<u64> {
        let mut numbers = Vec::new();
        while numbers.len() < count {
            numbers.push(self.pushed().await.number);
        }
        numbers
    }

    /// Asserts that no message comes for a while.
    async fn is_quiet(&mut self) {
        let heard = timeout(QUIET, self.receive()).await;
        assert!(heard.is_err(), "{heard:?}");
    }

    /// The reason with which the node refuses this session.
    async fn refusal(&mut self) -> String {
        match self.receive().await {
            ToFrontend::Refused(reason) => reason,
            other => panic!("{other:?} in the place of a refusal"),
        }
    }

    async fn told(&mut self) -> FetchResponse {
        FetchResponse::decode(self.frame().await).unwrap()
    }

    /// The numbers of the blocks in the answer, and why it ended early if it did.
    async fn read(&mut self, from: u64) -> (Vec<u64>, Option<String>) {
        self.send(FetchRequest::Blocks { channel: channel(), from, count: 64 }.encode()).await;
        let mut numbers = Vec::new();
        loop {
            match self.told().await {
                FetchResponse::Block(block) => numbers.push(block.number),
                FetchResponse::End(_) => return (numbers, None),
                FetchResponse::Refused(reason) => return (numbers, Some(reason)),
                other => panic!("{other:?} in an answer"),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_organisation_that_a_config_block_removes_is_sent_neither_it_nor_what_follows() {
    let world = World::of_two_organizations(&[]);
    let ledger = world.ledger();
    world.grow(&ledger, 3, 0);
    let node = Node::start(&world, &ledger).await;
    let (staying, leaving) = (world.tls_of(0), world.tls_of(1));
    let (mut stays, mut leaves) = (node.session(&staying).await, node.session(&leaving).await);
    for session in [&mut stays, &mut leaves] {
        session.subscribe(&channel()).await;
        assert_eq!(session.pushed_numbers(2).await, [1, 2]);
    }

    let (config, removal) = world.changed(1, |profile| drop(profile.orderer_organizations.pop()));
    // A config block is in the ledger a moment before its configuration is in force.
    world.append(&ledger, 3, vec![removal]);
    world.append(&ledger, 3, vec![entry(4, 10)]);
    let reason = leaves.refusal().await;
    assert!(reason.contains("config sequence 1 of channel ch1"), "{reason}");
    node.configure(config);
    assert_eq!(stays.pushed_numbers(2).await, [3, 4]);
    let again = node.greet(&leaving).await.refusal().await;
    assert!(again.contains("organisation") && !again.contains("ch1"), "{again}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quiescent_group_does_not_bypass_the_configuration_of_today() {
    let world = World::of_two_organizations(&[4]);
    let ledger = world.ledger();
    world.grow(&ledger, 3, 0);
    let node = Node::start(&world, &ledger).await;
    let (staying, leaving) = (world.tls_of(0), world.tls_of(1));
    let mut from_before = node.session(&leaving).await;
    let (config, others) = world.changed(1, |profile| drop(profile.consenters.pop()));
    world.append(&ledger, 3, vec![others]);
    node.configure(config);
    node.move_away(&ledger);
    // Ordered by the next group.
    let (config, removal) = world.changed(2, |profile| {
        profile.consenters.pop();
        profile.orderer_organizations.pop();
    });
    world.append(&ledger, 4, vec![removal]);
    world.append(&ledger, 4, vec![entry(5, 10)]);
    node.configure(config);

    from_before.refusal().await;
    node.greet(&leaving).await.refusal().await;
    let mut stays = node.session(&staying).await;
    stays.subscribe(&channel()).await;
    assert_eq!(stays.pushed_numbers(3).await, [1, 2, 3]);
    stays.fetch(5).await;
    stays.is_quiet().await;
    stays.fetch(2).await;
    assert!(stays.pushed().await.body.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn each_channel_of_a_group_is_for_its_own_organisations_from_the_moment_that_it_names_them() {
    let world = World::of_two_organizations(&[]);
    let (ledger, other_ledger) = (world.ledger(), world.ledger());
    world.grow(&ledger, 3, 0);
    world.grow(&other_ledger, 3, 0);
    let node = Node::start(&world, &ledger).await;
    let other = ChannelId::new("ch2").unwrap();
    let (config, _) = world.changed(1, |profile| {
        profile.channel_id = ChannelId::new("ch2").unwrap();
        profile.orderer_organizations.pop();
    });
    node.host.channels.insert(other.clone(), world.joined(1, &other_ledger, config));

    let mut session = node.session(&world.tls_of(1)).await;
    session.subscribe(&other).await;
    session.is_quiet().await;
    session.subscribe(&channel()).await;
    assert_eq!(session.pushed_numbers(2).await, [1, 2]);
    let (config, _) = world.changed(2, |profile| profile.channel_id = ChannelId::new("ch2").unwrap());
    node.configure(config);
    let push = session.pushed().await;
    assert_eq!((push.channel, push.number), (other, 1));
}

/// A removed consenter needs these signatures to be sure of its removal, and then goes on as a follower.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_consenter_is_given_signatures_for_what_it_has_ordered_and_nothing_to_read() {
    let world = World::of_two_organizations(&[4]);
    let ledger = world.ledger();
    world.grow(&ledger, 9, 0);
    let node = Node::start(&world, &ledger).await;
    let mut from_before = node.members_session(&world.tls[3]).await;
    from_before.subscribe(&channel()).await;
    assert_eq!(from_before.pushed_numbers(8).await, [1, 2, 3, 4, 5, 6, 7, 8]);
    let (config, removal) = world.changed(1, |profile| {
        profile.consenters.pop();
        profile.orderer_organizations.pop();
    });
    node.configure(config);
    world.append(&ledger, 9, vec![removal]);
    node.move_away(&ledger);
    world.append(&ledger, 9, vec![entry(10, 10)]);
    let last = from_before.pushed().await;
    assert_eq!((last.number, last.body), (9, None));

    let mut late = node.members_session(&world.tls[3]).await;
    late.subscribe(&channel()).await;
    for number in 1..10 {
        let push = late.pushed().await;
        assert_eq!((push.number, push.body), (number, None));
    }
    for session in [&mut from_before, &mut late] {
        session.fetch(2).await;
        session.fetch(10).await;
        session.is_quiet().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consenter_reads_blocks_until_it_is_removed_and_a_new_key_of_another_ends_nothing() {
    let world = World::of_two_organizations(&[4]);
    let ledger = world.ledger();
    world.grow(&ledger, 4, 0);
    let node = Node::start(&world, &ledger).await;
    let (mut leaves, mut renews) = (node.reading(&world.tls[3]).await, node.reading(&world.tls[2]).await);
    for reading in [&mut leaves, &mut renews] {
        assert_eq!(reading.read(1).await, (vec![1, 2, 3], None));
    }
    let renewed = world.tls_pem_of(0);
    let (config, removal) = world.changed(1, |profile| {
        profile.consenters.pop();
        profile.orderer_organizations.pop();
        profile.consenters[2].client_tls_cert_pem = renewed.clone();
        profile.consenters[2].server_tls_cert_pem = renewed;
    });
    world.append(&ledger, 4, vec![removal]);
    let (numbers, refusal) = leaves.read(4).await;
    assert!(numbers.is_empty() && refusal.as_ref().is_some_and(|it| it.contains("config sequence 1")), "{refusal:?}");
    node.configure(config);
    assert_eq!(renews.read(4).await, (vec![4], None), "connections that stand stay");
    let mut again = node.reading(&world.tls[3]).await;
    assert!(again.read(1).await.1.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_consenter_reads_up_to_its_removal_while_that_may_need_its_signature() {
    let world = World::of_two_organizations(&[4]);
    let ledger = world.ledger();
    world.grow(&ledger, 4, 0);
    let node = Node::start(&world, &ledger).await;
    let (config, removal) = world.changed(1, |profile| {
        profile.consenters.pop();
        profile.orderer_organizations.pop();
    });
    node.configure(config);
    world.append(&ledger, 4, vec![removal]);
    node.move_away(&ledger);
    let mut reading = node.reading(&world.tls[3]).await;
    assert_eq!(reading.read(1).await, (vec![1, 2, 3, 4], None));
    world.append(&ledger, 4, vec![entry(5, 5)]);
    assert_matches!(reading.read(1).await, (numbers, Some(_)) if numbers.is_empty());
}

/// The runtime has one thread, so the node has tried block 2 before block 1 arrives.
#[tokio::test]
async fn a_block_that_cannot_be_read_for_a_while_is_pushed_afterwards() {
    let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
    let (truth, ledger) = (world.ledger(), Ledger::open(folder.path()).unwrap());
    world.grow(&truth, 5, 0);
    for number in 0..5 {
        ledger.append(number, truth.read(number).unwrap().unwrap().encoded()).unwrap();
        ledger.close_segment().unwrap();
    }
    drop(ledger);
    let node = Node::start(&world, &Arc::new(Ledger::open(folder.path()).unwrap())).await;
    let [file, aside] = ["blocks-000002.seg", "aside"].map(|name| folder.path().join(name));
    std::fs::rename(&file, &aside).unwrap();
    let mut session = node.session(&world.tls[0]).await;
    session.subscribe(&channel()).await;
    assert_eq!(session.pushed().await.number, 1);
    assert!(node.host.channels.get(&channel()).unwrap().ledger.read(2).is_err());
    std::fs::rename(&aside, &file).unwrap();
    assert_eq!([session.pushed().await.number, session.pushed().await.number], [2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tls_key_that_was_replaced_reads_nothing_through_a_group_that_remembers_it() {
    let world = World::of_two_organizations(&[]);
    let ledger = world.ledger();
    world.grow(&ledger, 3, 0);
    let node = Node::start(&world, &ledger).await;
    node.move_away(&ledger);
    let renewed = world.tls_pem_of(0);
    let (config, renewal) = world.changed(1, |profile| {
        profile.consenters.pop();
        profile.consenters[2].client_tls_cert_pem = renewed.clone();
        profile.consenters[2].server_tls_cert_pem = renewed;
    });
    world.append(&ledger, 3, vec![renewal]);
    node.configure(config);
    let (numbers, refusal) = node.reading(&world.tls[2]).await.read(1).await;
    assert!(numbers.is_empty() && refusal.is_some(), "{numbers:?}");
    assert_eq!(node.reading(&world.tls[0]).await.read(1).await, (vec![1, 2, 3], None), "a member that is late");
}

#[tokio::test]
async fn heartbeats_come_on_request_and_go_on_while_a_frame_is_incomplete() {
    let world = World::new();
    let node = Node::start(&world, &world.ledger()).await;
    let mut session = node.session(&world.tls[0]).await;
    session.is_quiet().await;
    session.send(ToNode::Ping(HEARTBEATS_WANTED).encode()).await;
    session.send(ToNode::Submit(vec![0; 1000].into()).encode().slice(..500)).await;
    for _ in 0..3 {
        assert_eq!(session.receive().await, ToFrontend::Pong(HEARTBEAT));
    }
}

/// Otherwise a frontend that connects again and again would pile up fetches, each with its block.
#[tokio::test]
async fn fetches_that_wait_for_a_signature_end_with_their_session() {
    let world = World::new();
    let ledger = world.ledger();
    world.grow(&ledger, 2, 0);
    let hosts = [world.host(2, &ledger)];
    let (host, caller) = (&hosts[0], &world.tls[0]);
    let (_done, working) = std::sync::mpsc::channel::<()>();
    assert!(host.sign.run(move || working.recv()).now_or_never().is_none());

    let hello = proven(hello(host, caller, &FrontendKey::generate().unwrap()), &world.enrolment_of(0), IN_MEMORY);
    let frames = [hello, ToNode::FetchBlock { channel: channel(), number: 1 }.encode()];
    let (far, near) = tokio::io::duplex(1);
    let reading = tokio::io::AsyncReadExt::chain(Cursor::new(frames.concat()), near);
    let serving = serve_over(
        host,
        tokio::io::join(reading, tokio::io::sink()),
        Caller::Tls(caller.certificate().clone()),
        IN_MEMORY,
    );
    let leaving = async {
        while host.push_signing_permits.available_permits() == super::PUSH_SIGNATURES_MAX {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        drop(far);
    };
    timeout(TIMEOUT, async { tokio::join!(serving, leaving) }).await.expect("it asks for a signature").0.unwrap();
    let ending = async {
        while Arc::strong_count(host) > 1 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, ending).await.expect("nothing of the session is left");
}

/// A node that is killed leaves its connections broken, and an operator must not mistake it for a faulty node.
#[tokio::test]
async fn a_reader_whose_connection_breaks_has_sent_no_garbage() {
    let world = World::new();
    let hosts = [world.host(1, &world.ledger())];
    let read = ToNode::Read(Read { version: VERSION, group: hosts[0].view.group() }).encode();
    let ask = FetchRequest::Blocks { channel: channel(), from: 0, count: 1 }.encode();
    let end_after = async |rest: &[u8]| {
        let connection = tokio::io::join(Cursor::new([&read[..], rest].concat()), tokio::io::sink());
        serve(&hosts, connection, Caller::Embedded).await
    };
    let end = end_after(&ask[..ask.len() - 1]).await;
    assert_matches!(end, Err(SessionEnd::Connection(_)));
    let end = end_after(&[0; 4]).await;
    assert_matches!(end, Err(SessionEnd::Garbage(_)));
}

/// The node drops a session whose connection has lost its place.
#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_is_dropped_leaves_the_table() {
    let world = World::of_two_organizations(&[]);
    let ledger = world.ledger();
    world.grow(&ledger, 3, 0);
    let node = Node::start(&world, &ledger).await;
    let identity = world.tls_of(0);
    let hello = proven(hello(&node.host, &identity, &FrontendKey::generate().unwrap()), &node.reader, IN_MEMORY);
    let (ours, theirs) = tokio::io::duplex(1 << 20);
    let mut writer = FrameWriter::new(ours);
    writer.write_frame(hello).await.unwrap();
    writer.flush().await.unwrap();
    let beginning = async {
        while node.host.table.count() == 0 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::select! {
        ended = serve_over(&node.host, theirs, Caller::Tls(identity.certificate().clone()), IN_MEMORY) => panic!("{ended:?}"),
        begun = timeout(TIMEOUT, beginning) => begun.unwrap(),
    }
    assert_eq!(node.host.table.count(), 0);
}

const TIMEOUT: Duration = Duration::from_secs(20);

/// How long a test waits to confirm that no message comes.
const QUIET: Duration = Duration::from_millis(300);
