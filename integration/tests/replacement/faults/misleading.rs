//! A malicious node that serves wrong blocks to nodes that fetch them.
//!
//! It covers both ways of fetching: as a group member, and over Deliver as a follower. Applications and peers get
//! correct blocks, because they present no node's certificate.
//!
//! It takes the blocks from any node but the requester, so it continues when it is no longer a consenter, which a real
//! node would not. Each connection gets one kind of forgery, after some correct answers.

use std::convert::Infallible;
use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use anyhow::Context as _;
use block_store::fetch::FetchResponse;
use bytes::Bytes;
use fabric_proto::common::Envelope;
use fabric_proto::orderer::DeliverResponse;
use fabric_proto::orderer::deliver_response::Type;
use fastrand::Rng;
use frontend_shim::api::client::AtomicBroadcastClient;
use frontend_shim::links::frame::ToNode;
use futures::stream::{self, BoxStream, StreamExt as _};
use integration::fabric::MessageCodec;
use orderer_node::client::Endpoint;
use prost::Message as _;
use replica_host::net::framing::{FRAME_BYTES_MAX, Frame, FrameReader, FrameWriter};
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{self, ALPN_FRONTEND, ALPN_GRPC, ClientAuth, Protocol, ServerTrust};
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy, copy_bidirectional, duplex, split,
};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, NamedService, StreamingService};
use tonic::transport::Server;
use tonic::{Request, Status, Streaming};

use crate::faults::lies::{Lie, Lies, Material};
use crate::orderers::Orderers;

/// What it needs for that.
pub struct Misleading {
    /// The node that lies.
    id: u16,
    nodes: Vec<Node>,
    authorities: PathBuf,
    kinds: Vec<Lie>,
    material: Arc<Material>,
    random: Mutex<Rng>,
}

/// Somebody who orders the channel, or did.
struct Node {
    id: u16,
    identity: TlsIdentity,
    address: String,
}

impl Misleading {
    /// One of these nodes will lie in these ways, by the numbers that follow from `seed`.
    pub fn new(orderers: &Orderers, id: u16, kinds: &[Lie], seed: u64) -> Self {
        let node = |id: u16| {
            let tls = orderers.keys.orderer(id.into()).join("tls");
            let identity = TlsIdentity::load(&tls.join("server.crt"), &tls.join("server.key")).unwrap();
            Node { id, identity, address: orderers.address(id) }
        };
        let material = Material::new(&orderers.another_genesis(), &orderers.genesis_of("another"));
        Self {
            id,
            nodes: (1..=4).map(node).collect(),
            authorities: orderers.keys.tls_authority(),
            kinds: kinds.to_vec(),
            material: Arc::new(material),
            random: Mutex::new(Rng::with_seed(seed)),
        }
    }

    /// Serves a connection to the node's proxy; the real node listens at the port `behind`.
    pub async fn receive(
        self: Arc<Self>,
        visitor: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        behind: u16,
        lies: &Arc<AtomicU64>,
    ) -> anyhow::Result<()> {
        let myself = self.nodes.iter().find(|node| node.id == self.id).context("no such node")?;
        let config = tls::server_config(&myself.identity, &[ALPN_GRPC, ALPN_FRONTEND], ClientAuth::Requested)?;
        let mut visitor = tls::accept(visitor, config).await?;
        let session = visitor.get_ref().1;
        let protocol = tls::protocol_of(session);
        let certificate = session.peer_certificates().and_then(<[_]>::first);
        let asker = self.nodes.iter().find(|node| Some(node.identity.certificate()) == certificate);
        let behind = format!("127.0.0.1:{behind}");
        let mut first = Vec::new();
        match (protocol, asker) {
            (Protocol::Grpc, Some(asker)) => {
                let (source, lies) = (self.source(asker, &behind), self.lies(lies));
                let endpoint = Endpoint::tls(&source.0, &self.authorities, Some(&asker.identity))?;
                return deliver(visitor, Misled { endpoint, lies }).await;
            }
            (Protocol::Frontend, Some(asker)) => {
                first = frame(&mut visitor).await?;
                let said = Frame { kind: first[4], payload: Bytes::copy_from_slice(&first[5..]) };
                if let Ok(ToNode::Read(_)) = ToNode::decode(said) {
                    let (address, identity) = self.source(asker, &behind);
                    let mut source = dial(&address, Some(&asker.identity), identity, ALPN_FRONTEND).await?;
                    source.write_all(&first).await?;
                    return give(visitor, source, self.lies(lies)).await;
                }
            }
            _ => {}
        }
        let alpn = if protocol == Protocol::Frontend { ALPN_FRONTEND } else { ALPN_GRPC };
        let mut node = dial(&behind, asker.map(|asker| &asker.identity), &myself.identity, alpn).await?;
        node.write_all(&first).await?;
        copy_bidirectional(&mut visitor, &mut node).await?;
        Ok(())
    }

    /// Whom the blocks are from: any node but the one that asks.
    fn source<'a>(&'a self, asker: &Node, behind: &str) -> (String, &'a TlsIdentity) {
        let others: Vec<&Node> = self.nodes.iter().filter(|node| node.id != asker.id).collect();
        let source = others[self.random.lock().unwrap().usize(..others.len())];
        let address = if source.id == self.id { behind } else { &source.address };
        (address.to_owned(), &source.identity)
    }

    fn lies(&self, count: &Arc<AtomicU64>) -> Counted {
        let random = self.random.lock().unwrap().fork();
        Counted { lies: Lies::new(random, &self.kinds, Arc::clone(&self.material)), count: Arc::clone(count) }
    }
}

/// Lies that are counted.
#[derive(Clone)]
struct Counted {
    lies: Lies,
    count: Arc<AtomicU64>,
}

impl Counted {
    fn bend<T: Clone + PartialEq>(&mut self, truth: T, bend: impl FnOnce(&mut Lies, T) -> Option<T>) -> Option<T> {
        let bent = bend(&mut self.lies, truth.clone());
        if bent.as_ref() != Some(&truth) {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
        bent
    }
}

async fn dial(
    address: &str,
    identity: Option<&TlsIdentity>,
    whose: &TlsIdentity,
    protocol: &[u8],
) -> anyhow::Result<impl AsyncRead + AsyncWrite + Unpin + Send> {
    let config = tls::client_config(identity, protocol, ServerTrust::Pinned(whose.spki()?))?;
    Ok(tls::dial(address, config).await?)
}

/// The next frame as it came, and nothing behind it.
async fn frame(visitor: &mut (impl AsyncRead + Unpin)) -> anyhow::Result<Vec<u8>> {
    let mut frame = vec![0; 4];
    visitor.read_exact(&mut frame).await?;
    let length = u32::from_be_bytes([frame[0], frame[1], frame[2], frame[3]]) as usize;
    anyhow::ensure!((1..=FRAME_BYTES_MAX).contains(&length), "a frame of {length} bytes");
    frame.resize(4 + length, 0);
    visitor.read_exact(&mut frame[4..]).await?;
    Ok(frame)
}

/// What a source tells a reader reaches it bent.
async fn give<V, S>(visitor: V, source: S, mut lies: Counted) -> anyhow::Result<()>
where
    V: AsyncRead + AsyncWrite,
    S: AsyncRead + AsyncWrite,
{
    let ((mut asks, visitor), (source, mut to_source)) = (split(visitor), split(source));
    let asking = async {
        copy(&mut asks, &mut to_source).await?;
        anyhow::Ok(to_source.shutdown().await?)
    };
    let telling = async {
        let (mut reader, mut writer) = (FrameReader::new(source, FRAME_BYTES_MAX), FrameWriter::new(visitor));
        while let Some(frame) = reader.read_frame().await? {
            if let Some(told) = lies.bend(FetchResponse::decode(frame)?, Lies::bend_told) {
                writer.write_frame(told.encode()).await?;
                writer.flush().await?;
            }
        }
        anyhow::Ok(writer.shutdown().await?)
    };
    tokio::try_join!(asking, telling).map(drop)
}

/// Serves Deliver on one connection.
async fn deliver(
    mut visitor: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    service: Misled,
) -> anyhow::Result<()> {
    // The server takes streams that can say who is at the other end, which one in memory does.
    let (inner, mut outer) = duplex(64 << 10);
    let connections = stream::iter([Ok::<_, std::io::Error>(inner)]);
    let serving = Server::builder().add_service(service).serve_with_incoming(connections);
    let (served, copied) = tokio::join!(serving, copy_bidirectional(&mut visitor, &mut outer));
    copied?;
    Ok(served?)
}

/// The gRPC service of an orderer, as another node sees it that lacks blocks.
#[derive(Clone)]
struct Misled {
    /// Of the node whose blocks they are.
    endpoint: Endpoint,
    lies: Counted,
}

impl NamedService for Misled {
    const NAME: &'static str = "orderer.AtomicBroadcast";
}

impl Service<http::Request<Body>> for Misled {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let misled = self.clone();
        Box::pin(async move { Ok(Grpc::new(MessageCodec::default()).streaming(misled, request).await) })
    }
}

impl StreamingService<Envelope> for Misled {
    type Response = DeliverResponse;
    type ResponseStream = BoxStream<'static, Result<DeliverResponse, Status>>;
    type Future = Pin<Box<dyn Future<Output = Result<tonic::Response<Self::ResponseStream>, Status>> + Send>>;

    fn call(&mut self, request: Request<Streaming<Envelope>>) -> Self::Future {
        let Self { endpoint, mut lies } = self.clone();
        let requests =
            request.into_inner().filter_map(async |request| Some(Bytes::from(request.ok()?.encode_to_vec())));
        Box::pin(async move {
            let connection = endpoint.connect().await.map_err(|error| Status::unavailable(error.to_string()))?;
            let answers = AtomicBroadcastClient::new(connection.channel()).deliver(requests).await?;
            let answers = answers.filter_map(move |answer| {
                let bent = answer.map(|answer| match DeliverResponse::decode(answer).unwrap_or_default().r#type {
                    Some(Type::Block(block)) => lies.bend(block, Lies::bend_block).map(Type::Block),
                    status => status,
                });
                let response = |answer| DeliverResponse { r#type: Some(answer) };
                std::future::ready(bent.map(|answer| answer.map(response)).transpose())
            });
            Ok(tonic::Response::new(answers.boxed()))
        })
    }
}
