//! Tests of which dispatch messages get from a session to the node's frontend, seen by the requests that reach the
//! replica.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use blockcutter::command::{self, Command};
use blockcutter::{Configurations, Level, Ordering, Verification};
use bytes::Bytes;
use fabric_channel::{ApplicationOrganizationProfile, OrdererOrganizationProfile};
use fabric_proto::ChannelId;
use fabric_proto::common::HeaderType;
use frontend_client::message::{Bodies, RequestAnswer};
use frontend_shim::channels::known::Known;
use frontend_shim::identity::signing::SigningIdentity;
use frontend_shim::links::frame::{Hello, ToFrontend, ToNode};
use frontend_shim::links::frontend::{FrontendHandle, FrontendSetup, MemberFrontend, NodeAddress, NodeEndpoint};
use frontend_shim::links::hint::{Abridged, COOPERATES, Hint, reference};
use frontend_shim::release::Notice;
use mod_smart::id::Sponsor;
use mod_smart::{Answer, Client, Event, Limits, ReplicaId, Request, RequestId, Sealed, Sequence, SessionId};
use replica_host::disk::DirDisk;
use replica_host::keys::frontend::FrontendKey;
use replica_host::net::framing::{FIRST_NOTICE, FRAME_BYTES_MAX, FrameReader};
use replica_host::tls::identity::TlsIdentity;
use tokio::io::{AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::execution::catch_up::tests::world::{World, channel};
use crate::execution::observer::Observer;
use crate::execution::resubmission::{SPOOLED_BYTES_MAX, Spool, resubmissions};
use crate::execution::validator::{BodyValidator, InForce};
use crate::sessions::intake::Sender;
use crate::sessions::tests::{IN_MEMORY, hello, proven, serve_over};
use crate::sessions::{Caller, SessionHost, serve};

/// The sessions and the frontend of replica [`ME`]. The test stands in for the replica.
struct Node {
    host: Arc<SessionHost>,
    frontend: FrontendHandle,
    inbox: mpsc::Receiver<Event>,
    in_force: InForce,
    /// The enrolment identity that the other frontends prove.
    enrolment: SigningIdentity,
}

/// Another frontend's end of a session.
struct Session {
    key: FrontendKey,
    reader: FrameReader<ReadHalf<DuplexStream>>,
    writer: WriteHalf<DuplexStream>,
    /// Has the node said that it takes dispatch messages?
    cooperates: bool,
}

impl Node {
    fn start(world: &World, leader: ReplicaId) -> Self {
        Self::verifying(world, leader, Verification::Full)
    }

    fn verifying(world: &World, leader: ReplicaId, verification: Verification) -> Self {
        let (in_force, validator) = BodyValidator::new(verification);
        // Without an application organisation, anybody satisfies the Writers policy.
        let (config, _) = world.changed(IN_FORCE, |profile| {
            let OrdererOrganizationProfile { name, msp, .. } = profile.orderer_organizations[0].clone();
            let organization = ApplicationOrganizationProfile { name, msp, anchor_peers: Vec::new() };
            profile.application_organizations.push(organization);
        });
        in_force.set(Configurations::from([(channel(), Arc::new(config))]).into());
        let (events, inbox) = mpsc::channel(16);
        let host = Arc::into_inner(world.host(ME.0, &world.ledger())).unwrap();
        let (ours, theirs) = tokio::io::duplex(1 << 20);
        let setup = FrontendSetup {
            group: (*world.group).clone(),
            nodes: vec![NodeEndpoint { replica: ME, address: NodeAddress::InProcess(ours) }],
            identity: world.tls[ME.index()].clone(),
            enrolment: world.enrolment_of(ME.index()),
            bodies: Bodies::SharedLedger,
            session_window: Limits::default().session_window,
        };
        let frontend = MemberFrontend::prepare(setup, ME).unwrap();
        let observer = Observer::of(frontend.dispatch());
        let host = Arc::new(SessionHost { validator, inbox: events, observer, ..host });
        let hosts = [Arc::clone(&host)];
        tokio::spawn(async move { serve(&hosts, theirs, Caller::Embedded).await });
        let frontend = frontend.start(Box::new(move || Some(leader)));
        Self { host, frontend, inbox, in_force, enrolment: world.enrolment_of(0) }
    }

    async fn session(&self, caller: &TlsIdentity) -> Session {
        let (reader, writer) = tokio::io::split(connect(&self.host, Caller::Tls(caller.certificate().clone())));
        let key = FrontendKey::generate().unwrap();
        let hello = Hello { bodies: Bodies::SharedLedger, ..hello(&self.host, caller, &key) };
        let mut session = Session { key, reader: FrameReader::new(reader, FRAME_BYTES_MAX), writer, cooperates: false };
        session.send(proven(hello, &self.enrolment, IN_MEMORY)).await;
        session.send(Notice::in_session(Level::FIRST).encode()).await;
        assert_eq!(session.answers().await, []);
        session
    }

    async fn next_request(&mut self) -> Sealed<Request> {
        match timeout(TIMEOUT, self.inbox.recv()).await.expect("a request in time") {
            Some(Event::Request(request)) => request,
            other => panic!("{other:?} in the place of a request"),
        }
    }

    /// The frontend's next request must be its `count`th, and hold this envelope alone.
    async fn submits_only(&mut self, count: u64, envelope: Bytes) {
        let began = std::time::Instant::now();
        let mut request = self.next_request().await;
        // Nobody answers the earlier requests, so the frontend may repeat them.
        while (1..count).any(|earlier| request.value().id.sequence == Sequence(earlier)) {
            assert!(began.elapsed() < TIMEOUT, "request {count} does not come");
            request = self.next_request().await;
        }
        let Request { id, body } = request.value();
        assert_eq!((id.client, id.sequence), (Client::Frontend(self.frontend.id()), Sequence(count)));
        assert!(command::decode(body.clone()).unwrap() == [envelopes(IN_FORCE, envelope)], "request {count} differs");
    }
}

impl Session {
    async fn send(&mut self, frame: Bytes) {
        self.writer.write_all(&frame).await.unwrap();
    }

    async fn forward(&mut self, commands: &[Command]) {
        self.send(Hint::Forward(command::encode(commands)).encode()).await;
    }

    /// The node's answers to all requests sent so far. The node must keep the session open.
    async fn answers(&mut self) -> Vec<RequestAnswer> {
        self.send(ToNode::Ping(7).encode()).await;
        let mut answers = Vec::new();
        loop {
            let frame = timeout(TIMEOUT, self.reader.read_frame()).await.unwrap().unwrap().expect("the session lasts");
            self.cooperates |= frame.kind == COOPERATES;
            match (frame.kind < FIRST_NOTICE).then(|| ToFrontend::decode(frame).unwrap()) {
                Some(ToFrontend::Pong(7)) => return answers,
                Some(ToFrontend::Answer(answer)) => answers.push(answer),
                _ => {}
            }
        }
    }

    /// Sends a request abridged by an envelope that the node lacks, and returns the whole one.
    async fn abridge(&mut self, world: &World) -> Sealed<Request> {
        let body = |envelope| command::encode(&[envelopes(IN_FORCE, envelope)]);
        let id = RequestId { client: Client::Frontend(self.key.id()), session: SessionId(5), sequence: Sequence(9) };
        let request =
            Request { id, body: body(world.writer().transaction(b"absent")) }.seal(world.group.id(), &self.key);
        self.send(Hint::Abridged(Abridged::new(&request, body(reference(&[7; 32])))).encode()).await;
        request
    }
}

#[tokio::test]
async fn dispatch_messages_of_a_caller_that_is_no_member_are_ignored() {
    let world = World::new();
    let mut node = Node::start(&world, ME);
    let (mut stranger, mut member) = (node.session(&world.tls_of(0)).await, node.session(&world.tls[2]).await);
    assert!(!stranger.cooperates && member.cooperates);
    stranger.forward(&[envelopes(IN_FORCE, world.writer().transaction(b"of a stranger"))]).await;
    stranger.abridge(&world).await;
    assert_eq!(stranger.answers().await, []);

    let envelope = world.writer().transaction(b"of a member");
    member.forward(&[envelopes(IN_FORCE, envelope.clone())]).await;
    node.submits_only(1, envelope).await;
}

/// The node trusts its own frontend with signatures, so nothing later would stop a forged one.
#[tokio::test]
async fn only_envelopes_that_the_configuration_in_force_permits_are_taken_from_a_forward() {
    let world = World::new();
    let (mut node, writer) = (Node::start(&world, ME), world.writer());
    let mut member = node.session(&world.tls[2]).await;
    let config = writer.envelope(HeaderType::Config, b"config");
    let config_at = |sequence| Command::Config { channel: channel(), sequence, envelope: config.clone() };
    let invalid = [
        envelopes(IN_FORCE, forged(&world)),
        envelopes(IN_FORCE + 1, writer.transaction(b"early")),
        envelopes(IN_FORCE, config.clone()),
        config_at(IN_FORCE),
    ];
    for command in invalid {
        member.forward(&[command]).await;
    }
    // Validation passes over these, so the envelope beside each is taken. Forwards keep their order.
    let outdated = [envelopes(IN_FORCE - 1, writer.transaction(b"outdated")), config_at(IN_FORCE - 1)];
    for (count, command) in (1..).zip(outdated) {
        let valid = writer.transaction(b"valid");
        member.forward(&[command, envelopes(IN_FORCE, valid.clone())]).await;
        node.submits_only(count, valid).await;
    }
}

/// The other members may verify what this one does not, and would refuse its clients' envelopes with the forged one.
#[tokio::test]
async fn a_node_that_trusts_frontends_takes_no_forged_envelope_from_a_forward() {
    let world = World::new();
    let mut node = Node::verifying(&world, ME, Verification::Frontends);
    let mut member = node.session(&world.tls[2]).await;
    let valid = world.writer().transaction(b"valid");
    member.forward(&[envelopes(IN_FORCE, forged(&world))]).await;
    member.forward(&[envelopes(IN_FORCE, valid.clone())]).await;
    node.submits_only(1, valid).await;
}

#[tokio::test]
async fn an_envelope_of_a_writer_with_a_teletex_unit_is_taken_from_a_forward_at_level_1() {
    let world = World::new();
    let mut node = Node::start(&world, ME);
    let mut member = node.session(&world.tls[2]).await;
    let envelope = world.writer_with_teletex_unit().transaction(b"new");
    member.forward(&[envelopes(IN_FORCE, envelope.clone())]).await;
    node.submits_only(1, envelope).await;
}

#[tokio::test]
async fn an_abridged_request_with_a_missing_envelope_gets_overloaded_and_the_whole_one_is_taken() {
    let world = World::new();
    let mut node = Node::start(&world, ReplicaId(0));
    let mut leader = node.session(&world.tls[0]).await;
    let request = leader.abridge(&world).await;
    let RequestId { session, sequence, .. } = request.value().id;
    let overloaded = RequestAnswer { session, sequence, digest: request.digest(), answer: Answer::Overloaded };
    assert_eq!(leader.answers().await, [overloaded]);
    assert!(node.inbox.is_empty());

    leader.send(ToNode::Submit(request.bytes().clone()).encode()).await;
    assert_eq!(node.next_request().await.digest(), request.digest());
}

/// A forged envelope that gets through shows that it was not verified again.
#[tokio::test]
async fn of_an_arriving_request_exactly_the_envelopes_that_were_admitted_here_are_not_verified_again() {
    let world = World::new();
    let node = Node::start(&world, ReplicaId(0));
    let (forged, valid) = (forged(&world), world.writer().transaction(b"valid"));
    let second = Command::Envelopes { channel: channel(), sequence: IN_FORCE, envelopes: vec![forged.clone(); 2] };
    let body = command::encode(&[envelopes(IN_FORCE - 1, valid), envelopes(IN_FORCE, forged), second]);
    let client = Client::Frontend(node.frontend.id());
    let refused = |admitted: &[bool]| match node.host.validator.validate_arriving(&body, client, admitted) {
        Ok(_) => None,
        Err(blockcutter::Objection::NotPermitted { index, .. }) => Some(index),
        Err(other) => panic!("{other}"),
    };
    assert_eq!(refused(&[false, true, true, true]), None);
    assert_eq!(refused(&[true, true, true, false]), Some(1));
    assert_eq!(refused(&[true, false, true, true]), Some(0));
    assert_eq!(refused(&[]), Some(0));
}

/// A forged envelope shows what is not verified. No node would come to know one.
#[tokio::test]
async fn of_a_fetched_body_only_what_is_known_under_the_configuration_in_force_is_not_verified_again() {
    let world = World::new();
    let (node, key) = (Node::start(&world, ReplicaId(0)), FrontendKey::generate().unwrap());
    let validator = node.host.validator.clone().with_known_envelopes(&node.host.channels);
    let is_valid = |pair: [&Bytes; 2]| {
        let body = command::encode(&pair.map(|envelope| envelopes(IN_FORCE, envelope.clone())));
        let id = RequestId { client: Client::Frontend(key.id()), session: SessionId(5), sequence: Sequence(1) };
        validator.validate_all(&[Request { id, body }.seal(world.group.id(), &key)]).is_ok()
    };
    let (forged, valid) = (forged(&world), world.writer().transaction(b"valid"));
    let mut unknown = valid.to_vec();
    *unknown.last_mut().unwrap() ^= 1;
    let (joined, rules) = (node.host.channels.get(&channel()).unwrap(), validator.rules());
    let known = joined.served.known();
    known.enable();

    known.keep(vec![Known::new(forged.clone(), [0; 32], &joined.served.config())], forged.len());
    assert!(!is_valid([&valid, &forged]));
    known.keep(vec![Known::new(forged.clone(), [0; 32], rules.in_force(&channel(), IN_FORCE).unwrap())], forged.len());
    assert!(is_valid([&valid, &forged]));
    assert!(!is_valid([&forged, &Bytes::from(unknown)]));
}

/// Tasks that hold the validator may outlast a stop, and a ledger is locked for as long as it lives.
#[tokio::test]
async fn a_validator_keeps_no_channel_alive() {
    let world = World::new();
    let node = Node::start(&world, ReplicaId(0));
    let joined = node.host.channels.get(&channel()).unwrap();
    let holders = Arc::strong_count(&joined);
    let channels = std::iter::once((channel(), Arc::clone(&joined))).collect();
    let validator = node.host.validator.clone().with_known_envelopes(&channels);
    drop(channels);
    assert_eq!(Arc::strong_count(&joined), holders);
    drop(validator);
}

/// Both channels have moved, since only then does a group spool their envelopes.
#[tokio::test]
async fn a_request_is_not_taken_while_the_spool_of_its_channel_is_full() {
    let world = World::new();
    let mut node = Node::start(&world, ME);
    let (session, host) = (node.session(&world.tls[2]).await, Arc::clone(&node.host));
    let (full, other) = (channel(), ChannelId::new("ch2").unwrap());
    let mut state = Ordering::new(host.view.clone());
    world.open_and_move(&mut state, &full);
    let config = world.open_and_move(&mut state, &other);
    host.channels.insert(other.clone(), world.joined(ME.0, &world.ledger(), config));
    node.in_force.set(state.rules());

    let sender = Sender { frontend: session.key.id(), is_ours: false, sponsor: Sponsor::named(["late"]) };
    let permit = host.verify.client(world.tls[2].spki().unwrap()).room(1).await.unwrap();
    let mut is_taken = async |channel: &ChannelId, number: u64| {
        let envelopes = vec![world.writer_to(channel.clone()).transaction(b"late")];
        let body = command::encode(&[Command::Envelopes { channel: channel.clone(), sequence: 0, envelopes }]);
        let id =
            RequestId { client: Client::Frontend(sender.frontend), session: SessionId(5), sequence: Sequence(number) };
        let request = Request { id, body }.seal(world.group.id(), &session.key);
        host.take(&permit, sender, request.bytes().clone().into()).await.unwrap();
        // What is taken is in the inbox by now.
        std::iter::from_fn(|| node.inbox.try_recv().ok())
            .any(|event| matches!(event, Event::Request(it) if it.value().id == id))
    };

    let folder = tempfile::tempdir().unwrap();
    let mut spool = Spool::open(Arc::new(DirDisk::open(folder.path().join("spool")).unwrap()), TIMEOUT).unwrap();
    spool.index = host.spooled.clone();
    spool.index.insert(full.clone(), 0, [0; 32], SPOOLED_BYTES_MAX);
    assert!(!is_taken(&full, 1).await);
    assert!(is_taken(&other, 2).await);
    resubmissions().0.discard(&full, &spool).unwrap();
    assert!(is_taken(&full, 1).await);
}

fn connect(host: &Arc<SessionHost>, caller: Caller) -> DuplexStream {
    let ((near, far), host) = (tokio::io::duplex(1 << 20), Arc::clone(host));
    tokio::spawn(async move { serve_over(&host, far, caller, IN_MEMORY).await });
    near
}

fn forged(world: &World) -> Bytes {
    let mut forged = world.writer().transaction(b"forged").to_vec();
    // The signature is the last field.
    *forged.last_mut().unwrap() ^= 1;
    forged.into()
}

fn envelopes(sequence: u64, envelope: Bytes) -> Command {
    Command::Envelopes { channel: channel(), sequence, envelopes: vec![envelope] }
}

const ME: ReplicaId = ReplicaId(1);

/// The config sequence at the node.
const IN_FORCE: u64 = 1;

const TIMEOUT: Duration = Duration::from_secs(60);
