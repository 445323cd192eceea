//! A frontend as a process of its own, from its configuration file to a client that reads a certified block.
#![allow(clippy::unwrap_used)]

// This program uses a part of the frontend's test network.
#[allow(dead_code, unused_imports)]
#[path = "../../../frontend-shim/tests/suite/support"]
mod support {
    pub mod chain;
    pub mod network;
}

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use block_store::ledger::LedgerError;
use block_store::limits::LEDGER_SEGMENT_BYTES;
use bytes::Bytes;
use fabric_channel::{ApplicationOrganizationProfile, MspMaterial};
use fabric_proto::canonical;
use fabric_proto::common::{Block, BlockData, HeaderType, Status};
use fabric_proto::metadata::metadata_value;
use fabric_proto::orderer::deliver_response::Type;
use frontend_client::message::{Push, body_source};
use frontend_shim::api::client::{AtomicBroadcastClient, broadcast_response, deliver_response};
use frontend_shim::identity::signing::{SigningIdentity, SigningKey};
use frontend_shim::links::frame::{Opened, ToFrontend, ToNode};
use frontend_shim::status;
use futures::StreamExt as _;
use hyper_util::rt::TokioIo;
use mod_smart::Answer;
use orderer_node::config::{self, Program, SettingsFile};
use orderer_node::operations::FixedLogSpec;
use orderer_node::standalone::Standalone;
use prost::Message as _;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair};
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{self, ALPN_FRONTEND, ALPN_GRPC, ClientAuth, ServerTrust, client_config, server_config};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tonic::transport::Endpoint;

use crate::support::chain;
use crate::support::network::{FakeNode, Network, TIMEOUT, Unsigned, authority, channel_id, eventually, flat, leaf};

struct World {
    network: Network,
    listeners: Vec<TcpListener>,
    /// Takes the place of the channel's endpoint, from which a frontend pulls.
    _endpoint: TcpListener,
    dir: tempfile::TempDir,
    settings: SettingsFile,
}

/// Four nodes that listen, and a folder with a configuration that leads to them.
async fn world(listen: &[Value]) -> World {
    world_with(listen, Vec::new()).await
}

/// The same, with organizations that run peers.
async fn world_with(listen: &[Value], organizations: Vec<ApplicationOrganizationProfile>) -> World {
    let mut listeners = Vec::new();
    for _ in 0..4 {
        listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
    }
    let ports: Vec<u16> = listeners.iter().map(|listener| listener.local_addr().unwrap().port()).collect();
    let network = Network::with_organizations(&ports, organizations);
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, bytes: &[u8]| std::fs::write(dir.path().join(name), bytes).unwrap();
    write("ch1.block", &network.genesis.encode_to_vec());
    for (at, (certificate, key)) in network.tls_pem.iter().enumerate() {
        write(&format!("{at}.crt"), certificate);
        write(&format!("{at}.key"), key);
    }
    let endpoint = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut settings = SettingsFile::default();
    settings
        .set("FileLedger.Location", "data")
        .set("General.LocalMSPID", "OrdererMSP")
        .set("General.Cluster", json!({"ClientCertificate": "3.crt", "ClientPrivateKey": "3.key"}))
        .set("BFT.Sockets.Status", "status.sock")
        .set("BFT.AddressOverrides", [format!("127.0.0.1:7050={}", endpoint.local_addr().unwrap())])
        .set("BFT.Channels", ["ch1.block"])
        .set("BFT.Listeners", listen);
    let world = World { network, listeners, _endpoint: endpoint, dir, settings };
    for (name, content) in world.network.writers_msp() {
        world.write(&format!("msp/{name}"), content);
    }
    world
}

impl World {
    async fn start(&self) -> anyhow::Result<Standalone> {
        self.write("orderer.yaml", self.settings.text()?);
        let loaded = config::load_for(Program::Frontend, &Default::default(), self.dir.path())?;
        Standalone::start(loaded.config, Arc::new(FixedLogSpec(String::new()))).await
    }

    /// Starts after an earlier one has ended, whose ledgers may be busy with their last sync for a moment.
    async fn start_again(&self) -> anyhow::Result<Standalone> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.start().await {
                Err(error) if is_in_use(&error) && Instant::now() < deadline => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                outcome => return outcome,
            }
        }
    }

    async fn accept(&self, replica: usize) -> FakeNode<TlsStream<TcpStream>> {
        self.accept_at(replica, 1).await
    }

    /// As a node with so many blocks. A frontend that has ended may have left a connection waiting.
    async fn accept_at(&self, replica: usize, height: u64) -> FakeNode<TlsStream<TcpStream>> {
        let config = server_config(&self.network.tls[replica], &[ALPN_FRONTEND], ClientAuth::Requested).unwrap();
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        loop {
            let accepted = tokio::time::timeout_at(deadline, self.listeners[replica].accept()).await;
            if let Ok(stream) = tls::accept(accepted.expect("no session begins").unwrap().0, config.clone()).await {
                return FakeNode::welcome(stream, replica, vec![Opened { height, ..self.network.opened() }]).await;
            }
        }
    }

    /// The frontend asks every node for this block first, and certifies it. Returns the nodes.
    async fn go_on_with(&self, running: &Standalone, block: &Unsigned) -> Vec<FakeNode<TlsStream<TcpStream>>> {
        let mut nodes = futures::future::join_all((0..4).map(|replica| self.accept_at(replica, block.number))).await;
        for node in &mut nodes {
            let first = loop {
                if let ToNode::Subscribe { from, .. } = node.next().await {
                    break from;
                }
            };
            assert_eq!(first, block.number);
        }
        let frontend = running.frontends().remove(0);
        let source = body_source(frontend.id(), block.number, &flat(4)).index();
        for (replica, node) in nodes.iter_mut().enumerate() {
            let body = (replica == source).then(|| block.body.clone());
            node.send(ToFrontend::Push(Push { body, ..self.network.push(replica, block) })).await;
        }
        eventually("one block is certified", || frontend.counters().channels.iter().any(|it| it.certified == 1)).await;
        let deadline = Instant::now() + TIMEOUT;
        while self.status().await.channels[0].certified_height != block.number + 1 {
            assert!(Instant::now() < deadline, "block {} is not the newest", block.number);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        nodes
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }

    /// The frontend serves for as long as these nodes are kept.
    async fn accept_all(&self) -> Vec<FakeNode<TlsStream<TcpStream>>> {
        let nodes = futures::future::join_all((0..4).map(|replica| self.accept(replica))).await;
        let deadline = Instant::now() + TIMEOUT;
        while self.status().await.sections["service"][0]["state"] != "serving" {
            assert!(Instant::now() < deadline, "the channel is not served");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        nodes
    }

    async fn status(&self) -> status::StatusReport {
        status::fetch(&self.dir.path().join("status.sock")).await.unwrap()
    }

    async fn warnings(&self) -> String {
        self.status().await.sections.get("warnings").map(ToString::to_string).unwrap_or_default()
    }

    /// Why this probe fails, if it does.
    async fn unready(&self, route: &str) -> Option<String> {
        status::query(&self.dir.path().join("status.sock"), route).await.unwrap().err()
    }
}

/// A listener that shows the certificate of this name.
fn listener_with(name: &str) -> Value {
    json!({"Address": "127.0.0.1:0", "TLS": {"Certificate": format!("{name}.crt"), "PrivateKey": format!("{name}.key")}})
}

fn on_socket() -> Value {
    json!({"Socket": "clients.sock"})
}

fn without_tls() -> Value {
    json!({"Address": "127.0.0.1:0"})
}

fn is_in_use(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(LedgerError::InUse { .. }))
}

async fn over_unix(path: &Path) -> AtomicBroadcastClient {
    let path = path.to_owned();
    let connect = tower::service_fn(move |_| {
        let path = path.clone();
        async move { tokio::net::UnixStream::connect(path).await.map(TokioIo::new) }
    });
    Endpoint::from_static("http://unix").connect_with_connector(connect).await.unwrap().into()
}

async fn over_tls(
    address: std::net::SocketAddr,
    config: Arc<rustls::ClientConfig>,
) -> Result<AtomicBroadcastClient, tonic::transport::Error> {
    let connect = tower::service_fn(move |_| {
        let config = config.clone();
        async move { tls::dial(&address.to_string(), config).await.map(TokioIo::new) }
    });
    Ok(Endpoint::from_static("http://tls").connect_with_connector(connect).await?.into())
}

/// A seek for block 1 by a client of the channel.
fn seek_1(reader: &SigningIdentity, tls_cert_hash: &[u8]) -> Bytes {
    seek(reader, 1, 1, tls_cert_hash)
}

fn seek(reader: &SigningIdentity, start: u64, stop: u64, tls_cert_hash: &[u8]) -> Bytes {
    use fabric_proto::common::ChannelHeader;
    use fabric_proto::orderer::{SeekInfo, SeekPosition, SeekSpecified, seek_position};
    let position = |number| SeekPosition { r#type: Some(seek_position::Type::Specified(SeekSpecified { number })) };
    let seek = SeekInfo { start: Some(position(start)), stop: Some(position(stop)), ..SeekInfo::default() };
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    let header = ChannelHeader {
        r#type: HeaderType::DeliverSeekInfo.into(),
        channel_id: channel_id().as_str().to_owned(),
        timestamp: Some(prost_types::Timestamp { seconds: now.as_secs() as i64, nanos: 0 }),
        tls_cert_hash: Bytes::copy_from_slice(tls_cert_hash),
        ..ChannelHeader::default()
    };
    chain::signed(reader, header, &seek.encode_to_vec())
}

async fn deliver_1(
    client: &mut AtomicBroadcastClient,
    reader: &SigningIdentity,
    tls_cert_hash: &[u8],
) -> Result<Block, Status> {
    let request = seek_1(reader, tls_cert_hash);
    let requests = futures::stream::iter([request]).chain(futures::stream::pending());
    let mut answers = client.deliver(requests).await.unwrap();
    let answer = timeout(TIMEOUT, answers.next()).await.unwrap().unwrap().unwrap();
    match deliver_response(answer).unwrap().r#type.unwrap() {
        Type::Block(block) => Ok(block),
        Type::Status(status) => Err(Status::try_from(status).unwrap()),
    }
}

#[tokio::test]
async fn an_envelope_goes_in_and_its_block_comes_out() {
    let mut closed = listener_with("2");
    closed["TLS"]["ClientAuthRequired"] = true.into();
    let world = world(&[on_socket(), closed]).await;
    let running = world.start().await.unwrap();
    let mut nodes = Vec::new();
    for replica in [0, 2, 3] {
        nodes.push((replica, world.accept(replica).await));
    }
    let status_socket = world.dir.path().join("status.sock");
    let deadline = Instant::now() + TIMEOUT;
    while status::fetch(&status_socket).await.unwrap().channels[0].state != "open" {
        assert!(Instant::now() < deadline, "the channel does not open");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    let mut client = over_unix(&world.dir.path().join("clients.sock")).await;
    let header = chain::header_of("ch1", HeaderType::EndorserTransaction);
    let envelope = chain::signed(&world.network.writer(), header, b"transaction");
    let mut answers = client.broadcast(futures::stream::iter([envelope.clone()])).await.unwrap();
    for (_, node) in &mut nodes[..2] {
        let request = node.next_request().await;
        node.answer(&request, Answer::Held).await;
    }
    let answer = broadcast_response(timeout(TIMEOUT, answers.next()).await.unwrap().unwrap().unwrap()).unwrap();
    assert_eq!(answer.status(), Status::Success);

    let entries = vec![canonical::canonicalize(envelope).unwrap()];
    let data_hash = fabric_proto::block::data_hash(&entries);
    let block = Unsigned {
        number: 1,
        previous_hash: world.network.genesis_hash(),
        data_hash,
        value: metadata_value(0, Bytes::new()),
        body: BlockData { data: entries.clone() }.encode_to_vec().into(),
    };
    let source = body_source(running.frontends()[0].id(), 1, &flat(4)).index();
    for (replica, node) in &mut nodes {
        let body = (*replica == source).then(|| block.body.clone());
        node.send(ToFrontend::Push(Push { body, ..world.network.push(*replica, &block) })).await;
    }
    if source == 1 {
        // Replica 1 is down: one of the others is asked.
        let asked = nodes.iter_mut().map(|(replica, node)| {
            Box::pin(async move {
                node.next_fetch().await;
                (*replica, node)
            })
        });
        let (replica, node) = futures::future::select_all(asked).await.0;
        let push = Push { body: Some(block.body.clone()), ..world.network.push(replica, &block) };
        node.send(ToFrontend::Push(push)).await;
    }
    let reader = world.network.writer();
    let delivered = deliver_1(&mut client, &reader, b"").await.unwrap();
    assert_eq!(delivered.entries(), entries);
    fabric_channel::BlockVerifier::new(&world.network.config)
        .verify_block(&delivered, 1, Some(&world.network.genesis_hash()))
        .unwrap();

    let pin = ServerTrust::Pinned(world.network.tls[2].spki().unwrap());
    let identity = &world.network.tls[0];
    let config = client_config(Some(identity), ALPN_GRPC, pin.clone()).unwrap();
    let mut bound = over_tls(running.addresses()[0], config).await.unwrap();
    let hash = <sha2::Sha256 as sha2::Digest>::digest(identity.certificate());
    assert_eq!(deliver_1(&mut bound, &reader, &hash).await.unwrap().entries(), entries);
    assert_eq!(deliver_1(&mut bound, &reader, b"").await, Err(Status::BadRequest), "bound to its certificate");
    let nobody = over_tls(running.addresses()[0], client_config(None, ALPN_GRPC, pin).unwrap()).await;
    let refused = match nobody {
        Ok(mut client) => client.check_health(Bytes::new()).await.is_err(),
        Err(_) => true,
    };
    assert!(refused, "a certificate is required");

    let report = status::fetch(&status_socket).await.unwrap();
    assert_eq!((report.channels[0].height, report.channels[0].certified_height), (2, 2));
    assert_eq!(report.sections["frontends"][0]["envelopes_held"], 1);
    assert!(world.start().await.is_err_and(|error| is_in_use(&error)), "one process for a data folder");
    running.stop().await;
    assert!(!status_socket.exists());
}

#[tokio::test]
async fn sockets_that_are_deleted_come_back() {
    let world = world(&[on_socket()]).await;
    let running = world.start().await.unwrap();
    let sockets = ["clients.sock", "status.sock"].map(|name| world.dir.path().join(name));
    for socket in &sockets {
        std::fs::remove_file(socket).unwrap();
    }
    let answers = |socket: &Path| std::os::unix::net::UnixStream::connect(socket).is_ok();
    eventually("both are back", || answers(&sockets[0]) && answers(&sockets[1])).await;
    assert_eq!(world.status().await.channels.len(), 1);
    running.stop().await;
    assert!(!sockets[0].exists() && !sockets[1].exists());
}

#[tokio::test]
async fn it_starts_again_where_it_was_and_not_on_another_channel_of_that_name() {
    let mut world = world(&[on_socket()]).await;
    for block in world.network.chain(2, 10) {
        let running = world.start_again().await.unwrap();
        let _nodes = world.go_on_with(&running, &block).await;
        running.stop().await;
    }
    std::fs::write(world.dir.path().join("clients.sock"), b"").unwrap();
    assert!(world.start_again().await.is_err(), "a file is in the way of the socket");
    std::fs::remove_file(world.dir.path().join("clients.sock")).unwrap();

    world.network = Network::new(&[7050, 7051, 7052, 7053]);
    std::fs::write(world.dir.path().join("ch1.block"), world.network.genesis.encode_to_vec()).unwrap();
    let error = format!("{:#}", world.start_again().await.err().unwrap());
    assert!(error.contains("fork"), "{error}");
}

#[tokio::test]
async fn a_frontend_that_listens_only_with_a_certificate_for_clients_is_not_ready() {
    for other in [vec![], vec![on_socket()], vec![without_tls()]] {
        let (world, key) = (
            world(&[vec![listener_with("client")], other.clone()].concat()).await,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        let mut params = CertificateParams::default();
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        world.write("client.crt", params.signed_by(&key, &authority().1).unwrap().pem());
        world.write("client.key", key.serialize_pem());
        let (running, _nodes) = (world.start().await.unwrap(), world.accept_all().await);
        let is_refused = other.is_empty();
        let why = world.unready("/readyz").await;
        assert_eq!(why.is_some(), is_refused, "{other:?}: {why:?}");
        assert!(why.iter().all(|why| why.contains("serverAuth") && why.contains("General.TLS.Certificate")), "{why:?}");
        assert_eq!(world.status().await.complaints.concat().contains("serverAuth"), is_refused);
        running.stop().await;
    }
}

#[tokio::test]
async fn a_foreign_authority_is_no_fault_once_a_peer_has_come_in() {
    let ((root, issuer), key) = (authority(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let msp = MspMaterial {
        msp_id: "Org1MSP".to_owned(),
        root_certs: vec![root.clone()],
        tls_root_certs: vec![root.clone()],
        node_ou_certifier: Some(root),
        ..MspMaterial::default()
    };
    let organization = ApplicationOrganizationProfile { name: "Org1".to_owned(), msp, anchor_peers: Vec::new() };
    let world = world_with(&[listener_with("foreign")], vec![organization]).await;
    let (foreign, key_pem) = (leaf(&key, &authority().1, "tls"), key.serialize_pem());
    world.write("foreign.crt", &foreign);
    world.write("foreign.key", &key_pem);
    let (running, _nodes) = (world.start().await.unwrap(), world.accept_all().await);
    let fault = "no orderer organisation has the authority";
    assert!(world.unready("/readyz?all").await.unwrap_or_default().contains(fault));

    let shown = TlsIdentity::from_pem(foreign.as_bytes(), key_pem.as_bytes()).unwrap();
    let config = client_config(None, ALPN_GRPC, ServerTrust::Pinned(shown.spki().unwrap())).unwrap();
    let mut proxy = over_tls(running.addresses()[0], config).await.unwrap();
    let certificate = fabric_channel::Certificate::from_pem(leaf(&key, &issuer, "peer").as_bytes()).unwrap();
    let peer =
        SigningIdentity::new("Org1MSP", certificate, Arc::new(SigningKey::from_pem(key_pem.as_bytes()).unwrap()));
    let requests = futures::stream::iter([seek(&peer, 0, u64::MAX, b"")]).chain(futures::stream::pending());
    let mut answers = proxy.deliver(requests).await.unwrap();
    let answer = deliver_response(timeout(TIMEOUT, answers.next()).await.unwrap().unwrap().unwrap()).unwrap();
    assert_matches!(answer.r#type, Some(Type::Block(_)), "{answer:?}");
    assert!(!world.unready("/readyz?all").await.unwrap_or_default().contains(fault));
    drop((answers, proxy));
    running.stop().await;
}

#[tokio::test]
async fn a_frontend_says_when_no_listener_has_an_authority_of_the_channel_and_keeps_its_clients() {
    for (listeners, is_refused) in [(&["foreign"][..], true), (&["foreign", "2"][..], false)] {
        let listen: Vec<_> = listeners.iter().copied().map(listener_with).collect();
        let (world, key) = (world(&listen).await, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        world.write("foreign.crt", leaf(&key, &authority().1, "tls"));
        world.write("foreign.key", key.serialize_pem());
        let (running, _nodes) = (world.start().await.unwrap(), world.accept_all().await);
        assert_eq!(world.unready("/readyz").await, None);
        let why = world.unready("/readyz?all").await.unwrap_or_default();
        assert_eq!(why.contains("no orderer organisation has the authority"), is_refused, "{listeners:?}: {why:?}");
        running.stop().await;
    }
}

#[tokio::test]
async fn a_frontend_warns_when_handshakes_fail_and_no_peer_has_come() {
    let world = world(&[listener_with("2")]).await;
    let (running, deadline) = (world.start().await.unwrap(), Instant::now() + TIMEOUT);
    let of_another = ServerTrust::Pinned(world.network.tls[1].spki().unwrap());
    let config = client_config(None, ALPN_GRPC, of_another).unwrap();
    assert!(!world.warnings().await.contains("TLS handshake"));
    while !world.warnings().await.contains("failed in the TLS handshake") {
        assert!(Instant::now() < deadline, "it does not warn");
        assert!(tls::dial(&running.addresses()[0].to_string(), config.clone()).await.is_err());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    running.stop().await;
}

#[tokio::test]
async fn a_frontend_warns_of_an_identity_that_may_not_write_or_is_of_another_network() {
    let ((root, issuer), key) = (authority(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let msp = MspMaterial {
        msp_id: "Org1MSP".to_owned(),
        root_certs: vec![root.clone()],
        tls_root_certs: vec![root.clone()],
        node_ou_certifier: Some(root.clone()),
        ..MspMaterial::default()
    };
    let organization = ApplicationOrganizationProfile { name: "Org1".to_owned(), msp, anchor_peers: Vec::new() };
    for (id, unit, organizations, remedy) in [
        ("Org1MSP", "client", vec![organization.clone()], None),
        ("Org1MSP", "peer", vec![organization], Some("/Channel/Writers")),
        ("OrdererMSP", "orderer", Vec::new(), Some("General.LocalMSPDir")),
    ] {
        let mut world = world_with(&[on_socket()], organizations).await;
        world.settings.set("General.LocalMSPID", id);
        world.write("msp/cacerts/ca.pem", &root);
        world.write("msp/signcerts/own.pem", leaf(&key, &issuer, unit));
        world.write("msp/keystore/key.pem", key.serialize_pem());
        let running = world.start().await.unwrap();
        let warnings = world.warnings().await;
        assert_eq!(warnings.contains("does not accept the identity"), remedy.is_some(), "{unit}: {warnings}");
        assert!(remedy.is_none_or(|remedy| warnings.contains(remedy)), "{unit}: {warnings}");
        running.stop().await;
    }
}

#[tokio::test]
async fn a_frontend_names_the_limit_at_which_it_refuses_connections_and_stays_ready() {
    let mut world = world(&[without_tls()]).await;
    world.settings.set("BFT.ConnectionsMax", 2);
    let (running, _nodes) = (world.start().await.unwrap(), world.accept_all().await);
    let (address, deadline) = (running.addresses()[0], Instant::now() + TIMEOUT);
    while !world.warnings().await.contains("BFT.ConnectionsMax") {
        assert!(Instant::now() < deadline, "it does not warn");
        let _both = (TcpStream::connect(address).await.unwrap(), TcpStream::connect(address).await.unwrap());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(world.warnings().await.contains("one IP address"));
    assert!(world.status().await.sections["refused_connections"]["address"].as_u64().unwrap() > 0);
    assert_eq!(world.unready("/readyz").await, None);
    running.stop().await;
}

#[tokio::test]
async fn a_write_that_fails_is_the_verdict_storage_until_its_cause_is_gone() {
    let world = world(&[on_socket()]).await;
    // It fills the first file, so its certificate needs the next. A file that is open already cannot be made to fail.
    let block = world.network.chain(1, LEDGER_SEGMENT_BYTES as usize).remove(0);
    let pushes: Vec<Push> = (0..4).map(|replica| world.network.push(replica, &block)).collect();
    let (running, mut nodes) = (world.start().await.unwrap(), world.accept_all().await);
    // Unlike permissions, this stops root too.
    let in_the_way = world.dir.path().join("data/channels/ch1/blocks-000001.seg");
    std::fs::create_dir(&in_the_way).unwrap();
    let source = body_source(running.frontends()[0].id(), 1, &flat(4)).index();

    // The nodes keep talking throughout, because the frontend would give up silent ones.
    let mut sender = nodes.remove(source);
    {
        let push = ToFrontend::Push(Push { body: Some(block.body), ..pushes[source].clone() });
        let (mut sending, deadline) = (Box::pin(sender.send(push)), Instant::now() + TIMEOUT);
        while tokio::time::timeout(Duration::from_millis(50), &mut sending).await.is_err() {
            assert!(Instant::now() < deadline, "the block is not read");
            for node in &mut nodes {
                node.send(ToFrontend::Pong(0)).await;
            }
        }
    }
    nodes.insert(source, sender);
    let mut wait_for = async |key: &str, value: &str, height_min: u64| {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            for (node, push) in nodes.iter_mut().zip(&pushes) {
                node.send(ToFrontend::Push(push.clone())).await;
            }
            let report = world.status().await;
            let (service, height) = (report.sections["service"][0].clone(), report.channels[0].certified_height);
            if service[key] == value && height >= height_min {
                return service;
            }
            assert!(Instant::now() < deadline, "no {key} {value} from height {height_min} on: {service} at {height}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let service = wait_for("reason", "storage", 1).await;
    assert_eq!(service["state"], "stuck");
    let why = world.unready("/readyz").await.unwrap_or_default();
    assert!(why.contains("channel ch1: cannot write") && why.contains("blocks-000001.seg"), "{why}");

    std::fs::remove_dir(&in_the_way).unwrap();
    // The fault ends a moment before the height is published.
    wait_for("state", "serving", 2).await;
    assert_eq!(world.unready("/readyz").await, None);
    running.stop().await;
}

#[tokio::test]
async fn a_frontend_without_channels_is_not_ready_for_clients() {
    let mut world = world(&[on_socket()]).await;
    world.settings.set("BFT.Channels", ()).set("Admin.ListenAddress", "127.0.0.1:0");
    let running = world.start().await.unwrap();
    assert!(world.unready("/readyz").await.unwrap_or_default().contains("no channel is joined"));
    assert!(world.status().await.complaints.concat().contains("no channel is joined"));
    running.stop().await;
}

#[tokio::test]
async fn a_frontend_makes_no_ledger_in_the_data_folder_of_another() {
    let world = world(&[on_socket()]).await;
    let _of_another = replica_host::disk::DirDisk::open(world.dir.path().join("data/frontend/joined")).unwrap();
    assert!(world.start().await.is_err());
    assert!(!world.dir.path().join("data/channels").exists());
}

#[tokio::test]
async fn a_file_that_cannot_be_used_is_named_before_anything_is_stored() {
    for (key, value, expected) in [
        ("General.Cluster.ClientPrivateKey", json!("none"), "General.Cluster.ClientPrivateKey names"),
        ("General.Cluster.ClientPrivateKey", json!("2.key"), "does not belong to the certificate"),
        ("General.LocalMSPDir", json!("."), "signcerts"),
        ("BFT.Listeners", json!([listener_with("none")]), "none.crt"),
        ("BFT.Channels", json!(["other.block"]), "other.block"),
        ("BFT.Channels", json!(["2.key"]), "2.key: not a block"),
        ("BFT.Channels", json!(["ch1.block", "ch1.block"]), "ch1 has a genesis block already"),
    ] {
        let mut world = world(&[on_socket()]).await;
        world.settings.set(key, value);
        let error = format!("{:#}", world.start().await.err().unwrap());
        assert!(error.contains(expected) && !world.dir.path().join("data").exists(), "{key}: {error}");
    }
}
