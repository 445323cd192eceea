//! A frame-level client of node 1's frontend port, acting as a frontend or as a node that fetches blocks.

use std::assert_matches;

use block_store::fetch::FetchResponse;
use block_store::group::{OrderingGroup, ordering_group};
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::common::Block;
use frontend_client::message::Bodies;
use frontend_shim::identity::local_msp::LocalMsp;
use frontend_shim::identity::signing::SigningIdentity;
use frontend_shim::links::frame::{EnrolmentProof, Hello, Read, Statement, ToFrontend, ToNode, VERSION};
use integration::crypto_folder::CryptoFolder;
use integration::material::ORDERER_MSP_ID;
use integration::site::STEP_TIMEOUT;
use prost::Message as _;
use replica_host::keys::frontend::{Credential, FrontendKey};
use replica_host::net::framing::{FRAME_BYTES_MAX, Frame, FrameReader};
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{self, ALPN_FRONTEND, ConnectionBinding, ServerTrust};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::orderers::Orderers;

/// The holder of a TLS certificate. It names the group with which the channel began.
pub struct Caller {
    identity: TlsIdentity,
    /// What its hello proves. A frontend of the earlier release proves nothing.
    pub enrolment: Option<SigningIdentity>,
    group: OrderingGroup,
    address: String,
    node: TlsIdentity,
}

/// One of its connections.
pub struct Call {
    reader: FrameReader<Box<dyn AsyncRead + Unpin>>,
    writer: Box<dyn AsyncWrite + Unpin>,
}

impl Caller {
    /// With the TLS key of an orderer in this folder, and the enrolment identity of node 1.
    pub fn new(orderers: &Orderers, keys: &CryptoFolder, id: u32) -> Self {
        let (identity, node) = (tls_identity(keys, id), tls_identity(&orderers.keys, 1));
        Self {
            identity,
            enrolment: Some(enrolment(&orderers.keys, 1)),
            group: first_group(orderers),
            address: orderers.address(1),
            node,
        }
    }

    /// It vouches for this frontend.
    pub fn credential(&self, key: &FrontendKey) -> Credential {
        Credential::issue(self.group.id(), key.id(), &self.identity).unwrap()
    }

    /// The session of a new frontend that is welcome.
    pub async fn session(&self) -> Call {
        self.session_of(self.credential(&new_name())).await
    }

    /// The same of this frontend.
    pub async fn session_of(&self, credential: Credential) -> Call {
        let mut session = self.greet(credential).await;
        let first = session.hear().await;
        assert_matches!(first, Some(ToFrontend::Welcome(_)));
        session
    }

    /// A session as far as its hello.
    pub async fn greet(&self, credential: Credential) -> Call {
        let (group, terms) = (self.group.id(), Box::new(self.group.handshake_parameters()));
        let hello = |connection| {
            let statement = Statement::new(connection, self.identity.certificate());
            let proof = self.enrolment.as_ref().map(|enrolment| EnrolmentProof::sign(enrolment, &statement).unwrap());
            ToNode::Hello(Hello { version: VERSION, group, credential, bodies: Bodies::Pushed, terms, proof })
        };
        self.dial(hello).await
    }

    /// A connection that is welcome to ask for blocks.
    pub async fn reading(&self) -> Call {
        let mut reading = self.dial(|_| ToNode::Read(Read { version: VERSION, group: self.group.id() })).await;
        assert_eq!(reading.told().await, Some(FetchResponse::Welcome));
        reading
    }

    async fn dial(&self, first: impl FnOnce(ConnectionBinding) -> ToNode) -> Call {
        let trust = ServerTrust::Pinned(self.node.spki().unwrap());
        let config = tls::client_config(Some(&self.identity), ALPN_FRONTEND, trust).unwrap();
        let stream = tls::dial(&self.address, config).await.unwrap();
        let first = first(ConnectionBinding::of(stream.get_ref().1).unwrap());
        let (reader, writer) = tokio::io::split(stream);
        let mut call = Call { reader: FrameReader::new(Box::new(reader), FRAME_BYTES_MAX), writer: Box::new(writer) };
        call.say(first.encode()).await;
        call
    }
}

impl Call {
    /// If the node has closed the connection, that shows in what is heard.
    pub async fn say(&mut self, frame: Bytes) {
        let saying = async { self.writer.write_all(&frame).await.and(self.writer.flush().await) };
        drop(timeout(STEP_TIMEOUT, saying).await.expect("the node reads"));
    }

    /// What a frontend hears next, other than that a channel is open. `None` here and below: the connection has ended.
    pub async fn hear(&mut self) -> Option<ToFrontend> {
        loop {
            match ToFrontend::decode(self.frame().await?).unwrap() {
                ToFrontend::Opened(_) => {}
                heard => return Some(heard),
            }
        }
    }

    /// What a node that fetches blocks hears next.
    pub async fn told(&mut self) -> Option<FetchResponse> {
        Some(FetchResponse::decode(self.frame().await?).unwrap())
    }

    async fn frame(&mut self) -> Option<Frame> {
        timeout(STEP_TIMEOUT, self.reader.read_frame()).await.expect("the node answers or closes").ok()?
    }
}

/// What a frontend makes at each start.
pub fn new_name() -> FrontendKey {
    FrontendKey::generate().unwrap()
}

pub fn first_group(orderers: &Orderers) -> OrderingGroup {
    ordering_group(&ChannelConfig::from_block(&Block::decode(orderers.genesis.clone()).unwrap()).unwrap()).unwrap()
}

pub fn enrolment(keys: &CryptoFolder, id: u32) -> SigningIdentity {
    LocalMsp::load(&keys.orderer(id).join("msp"), ORDERER_MSP_ID).unwrap().identity().clone()
}

pub fn tls_identity(keys: &CryptoFolder, id: u32) -> TlsIdentity {
    let folder = keys.orderer(id).join("tls");
    TlsIdentity::load(&folder.join("server.crt"), &folder.join("server.key")).unwrap()
}
