//! The loopback network in which the mesh's tests run.

use std::assert_matches;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mod_smart::codec::{CodecError, Reader};
use tokio::io::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::*;
use crate::keys::{PinnedKey, VoteKey, VoteKeys};
use crate::net::directory::{Contact, Contacts, Directory};
use crate::net::framing::{FIRST_NOTICE, FRAME_BYTES_MAX, Frame, FrameReader, FrameWriter};
use crate::net::listener::{Acceptors, Listener, ListenerHandle, ListenerLimits, Security, acceptor};
use crate::test_keys::{TestKey, certificate, pinned};
use crate::tls::identity::TlsIdentity;
use crate::tls::{self, ALPN_MESH, ClientAuth, ServerTrust, Spki};

const DEADLINE: Duration = Duration::from_secs(60);

pub(crate) const GROUP: GroupId = GroupId([7; 32]);

/// Everything that the group's configuration would say, and the private keys.
pub(crate) struct World {
    pub(crate) members: Vec<Member>,
    pub(crate) limits: MeshLimits,
    contacts: Arc<Mutex<Arc<Contacts>>>,
    directory: Arc<Directory>,
    reserved: Vec<TcpSocket>,
}

pub(crate) struct Member {
    pub(crate) identity: TlsIdentity,
    pub(crate) pinned: TestKey,
    public: PinnedKey,
    address: SocketAddr,
}

/// A node of the world. Dropping it closes everything.
pub(crate) struct Node {
    pub(crate) mesh: MeshHandle,
    pub(crate) events: mpsc::Receiver<MeshEvent>,
    pub(crate) keyring: Arc<VoteKeys>,
    pub(crate) mesh_acceptor: MeshAcceptor,
    _running: AbortOnDropHandle<()>,
    _listener: ListenerHandle,
}

/// Reads control messages, and sends none.
#[derive(Debug)]
struct Listening;

impl Announcements for Listening {
    /// The first kind of control message must have content.
    fn on_notice(&self, _: ReplicaId, _: ReplicaId, message: Frame) -> Result<Option<String>, CodecError> {
        if message.kind == FIRST_NOTICE {
            Reader::new(message.payload).u64()?;
        }
        Ok(None)
    }
}

impl World {
    /// A world of so many members that are all down.
    pub(crate) fn new(members: usize) -> Self {
        let contacts = Arc::new(Mutex::new(Arc::new(vec![Vec::new(); members])));
        let told = Arc::clone(&contacts);
        let directory = Arc::new(Directory::new(move || Arc::clone(&told.lock().unwrap())));
        let mut world = Self { members: Vec::new(), limits: quick(), contacts, directory, reserved: Vec::new() };
        for number in 0..members {
            let (pinned, public) = pinned();
            let address = world.reserve_address();
            let identity = certificate(&format!("node {number}"));
            world.tell(number as u16, identity.spki().unwrap(), address.to_string());
            world.members.push(Member { identity, pinned, public, address });
        }
        world
    }

    /// A socket that is bound and does not listen keeps the port from other tests while its member is down.
    fn reserve_address(&mut self) -> SocketAddr {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        // Other systems let no listener share the port.
        if cfg!(target_os = "linux") {
            self.reserved.push(socket);
        }
        address
    }

    pub(crate) fn address(&self, member: u16) -> String {
        self.members[usize::from(member)].address.to_string()
    }

    pub(crate) fn binding(&self, member: u16) -> VoteBinding {
        self.binding_in(GROUP, member)
    }

    /// Gives a member that is down another certificate and address; the configurations do not say so yet.
    pub(crate) fn renew(&mut self, member: u16) {
        let address = self.reserve_address();
        let identity = certificate("renewed");
        let member = &mut self.members[usize::from(member)];
        (member.identity, member.address) = (identity, address);
    }

    fn binding_in(&self, group: GroupId, member: u16) -> VoteBinding {
        let pinned = &self.members[usize::from(member)].pinned;
        VoteBinding::sign(group, ReplicaId(member), &VoteKey::derive(pinned), pinned)
    }

    pub(crate) fn setup(&self, me: u16) -> MeshSetup {
        self.setup_in(GROUP, me)
    }

    /// The same members can be more than one group.
    pub(crate) fn setup_in(&self, group: GroupId, me: u16) -> MeshSetup {
        let pins = self.members.iter().map(|member| member.public.clone()).collect();
        let others = (0..self.members.len() as u16).filter(|&other| other != me);
        MeshSetup {
            group,
            terms: HandshakeParameters::plain(group),
            me: ReplicaId(me),
            identity: self.members[usize::from(me)].identity.clone(),
            binding: self.binding_in(group, me),
            peers: others.map(ReplicaId).collect(),
            directory: Arc::clone(&self.directory),
            keyring: Arc::new(VoteKeys::new(group, pins)),
            announcements: Arc::new(Listening),
            limits: self.limits.clone(),
        }
    }

    /// Makes the configurations name this key and address for a member.
    pub(crate) fn tell(&self, member: u16, key: Spki, address: String) {
        let contact = Contact { address, server_key: key.clone(), client_key: key };
        let mut contacts = self.contacts.lock().unwrap();
        let mut told = Contacts::clone(&contacts);
        told[usize::from(member)] = vec![contact];
        *contacts = Arc::new(told);
    }

    pub(crate) async fn start(&self, me: u16) -> Node {
        self.start_with(self.setup(me)).await
    }

    pub(crate) async fn start_with(&self, setup: MeshSetup) -> Node {
        let (of_mesh, accepted) = acceptor(100);
        let acceptors = Acceptors { mesh: Some(of_mesh), ..Acceptors::default() };
        let tls = tls::server_config(&setup.identity, &[ALPN_MESH], ClientAuth::Requested).unwrap();
        let listener = self.bind(setup.me.0).await;
        let listener = listener.start(Security::Tls(tls), acceptors, ListenerLimits::default());
        let keyring = Arc::clone(&setup.keyring);
        let (mesh, events) = Mesh::start(setup).unwrap();
        let mesh_acceptor = MeshAcceptor::new();
        mesh_acceptor.open(&mesh);
        let running = AbortOnDropHandle::new(tokio::spawn(mesh_acceptor.clone().run(accepted)));
        Node { mesh, events, keyring, mesh_acceptor, _running: running, _listener: listener }
    }

    async fn bind(&self, member: u16) -> Listener {
        for _ in 0..500 {
            if let Ok(listener) = Listener::bind(self.members[usize::from(member)].address).await {
                return listener;
            }
            pause().await;
        }
        panic!("the port stays busy");
    }

    /// All members, each connected with all others.
    pub(crate) async fn all(&self) -> Vec<Node> {
        let mut nodes = Vec::new();
        for me in 0..self.members.len() as u16 {
            nodes.push(self.start(me).await);
        }
        for (me, node) in nodes.iter_mut().enumerate() {
            node.connected((0..self.members.len() as u16).filter(|&other| usize::from(other) != me)).await;
        }
        nodes
    }

    /// Connects to a member with the certificate of another, and says nothing yet.
    pub(crate) async fn dial_as(&self, identity: &TlsIdentity, to: u16) -> Fake {
        let trust = ServerTrust::Pinned(self.members[usize::from(to)].identity.spki().unwrap());
        let config = tls::client_config(Some(identity), ALPN_MESH, trust).unwrap();
        let stream = tls::dial(&self.address(to), config).await.unwrap();
        Fake::over(FakeStream::Left(Box::new(stream)))
    }

    /// Connects as a member, and says Hello.
    pub(crate) async fn join_as(&self, member: u16, to: u16) -> Fake {
        let mut fake = self.dial_as(&self.members[usize::from(member)].identity, to).await;
        fake.say(self.hello(member)).await;
        fake
    }

    pub(crate) fn hello(&self, member: u16) -> frame::MeshFrame {
        let binding = self.binding(member);
        let terms = HandshakeParameters::plain(GROUP);
        frame::MeshFrame::Hello(frame::Hello { group: GROUP, replica: ReplicaId(member), binding, terms })
    }

    /// Listens in the place of a member.
    pub(crate) async fn listen_as(&self, member: u16) -> FakeListener {
        let identity = &self.members[usize::from(member)].identity;
        let tls = tls::server_config(identity, &[ALPN_MESH], ClientAuth::Requested).unwrap();
        let address = self.members[usize::from(member)].address;
        FakeListener { tcp: TcpListener::bind(address).await.unwrap(), tls, hello: self.hello(member) }
    }
}

/// Mesh limits with short waits, which keep tests fast.
fn quick() -> MeshLimits {
    let redial = Duration::from_millis(20);
    MeshLimits {
        redial_min: redial,
        redial_max: redial * 2,
        penalty: Duration::from_millis(400),
        ..MeshLimits::default()
    }
}

impl Node {
    pub(crate) async fn event(&mut self) -> MeshEvent {
        timeout(DEADLINE, self.events.recv()).await.expect("an event in time").unwrap()
    }

    /// Takes events until the links to these replicas are up.
    pub(crate) async fn connected(&mut self, replicas: impl IntoIterator<Item = u16>) {
        let mut missing: Vec<_> = replicas.into_iter().map(ReplicaId).collect();
        while !missing.is_empty() {
            if let MeshEvent::Connected(replica) = self.event().await {
                missing.retain(|&other| other != replica);
            }
        }
    }

    /// The next message, whatever else is told before it.
    pub(crate) async fn message(&mut self) -> (u16, Bytes, Credit) {
        loop {
            if let MeshEvent::Frame { from, message, credit } = self.event().await {
                return (from.0, message, credit);
            }
        }
    }

    /// The next `count` messages, by sender.
    pub(crate) async fn messages(&mut self, count: usize) -> BTreeMap<u16, Vec<Bytes>> {
        let mut by_sender: BTreeMap<u16, Vec<Bytes>> = BTreeMap::new();
        for _ in 0..count {
            let (from, message, _) = self.message().await;
            by_sender.entry(from).or_default().push(message);
        }
        by_sender
    }

    pub(crate) fn counters(&self, peer: u16) -> PeerCounters {
        self.mesh.counters().into_iter().find(|counters| counters.replica == peer).unwrap()
    }
}

/// Waits until something holds.
pub(crate) async fn until(mut holds: impl FnMut() -> bool) {
    for _ in 0..6000 {
        if holds() {
            return;
        }
        pause().await;
    }
    panic!("it never came to hold");
}

pub(crate) async fn pause() {
    tokio::time::sleep(Duration::from_millis(10)).await;
}

/// The other end of a link, in the hands of the test.
pub(crate) struct Fake {
    pub(crate) reader: FrameReader<ReadHalf<FakeStream>>,
    pub(crate) writer: FrameWriter<WriteHalf<FakeStream>>,
}

pub(crate) type FakeStream = tokio_util::either::Either<
    Box<tokio_rustls::client::TlsStream<TcpStream>>,
    Box<tokio_rustls::server::TlsStream<TcpStream>>,
>;

impl Fake {
    fn over(stream: FakeStream) -> Self {
        let (near, far) = tokio::io::split(stream);
        Self { reader: FrameReader::new(near, FRAME_BYTES_MAX), writer: FrameWriter::new(far) }
    }

    pub(crate) async fn say(&mut self, frame: frame::MeshFrame) {
        self.say_bytes(frame.encode()).await;
    }

    pub(crate) async fn say_bytes(&mut self, bytes: Bytes) {
        self.writer.write_frame(bytes).await.unwrap();
        self.writer.flush().await.unwrap();
    }

    /// The next frame; `None` when the connection is closed or broken.
    pub(crate) async fn receive(&mut self) -> Option<frame::MeshFrame> {
        let frame = timeout(DEADLINE, self.reader.read_frame()).await.expect("a frame in time");
        frame.ok().flatten().map(|frame| frame::MeshFrame::decode(frame).unwrap())
    }

    pub(crate) async fn receive_refusal(&mut self) -> String {
        match self.receive().await {
            Some(frame::MeshFrame::Refused(refusal)) => refusal.reason,
            other => panic!("{other:?}"),
        }
    }
}

pub(crate) struct FakeListener {
    tcp: TcpListener,
    tls: Arc<rustls::ServerConfig>,
    hello: frame::MeshFrame,
}

impl FakeListener {
    /// Accepts the next link: reads the Hello and answers it.
    pub(crate) async fn accept(&self) -> Fake {
        let (stream, _) = timeout(DEADLINE, self.tcp.accept()).await.unwrap().unwrap();
        let stream = timeout(DEADLINE, tls::accept(stream, Arc::clone(&self.tls))).await.unwrap().unwrap();
        let mut fake = Fake::over(FakeStream::Right(Box::new(stream)));
        assert_matches!(fake.receive().await, Some(frame::MeshFrame::Hello(_)));
        fake.say(self.hello.clone()).await;
        fake
    }
}
