//! Endpoints that the operator has not named, and that are forged or slow. The test serves Deliver.

use std::convert::Infallible;
use std::fs;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use block_store::ledger::Ledger;
use fabric_proto::common::{self, Block, Envelope, Payload};
use fabric_proto::orderer::deliver_response::Type;
use fabric_proto::orderer::{DeliverResponse, SeekInfo, SeekPosition, seek_position};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt as _};
use integration::fabric::MessageCodec;
use prost::Message as _;
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{self, ALPN_GRPC, ClientAuth};
use tokio::io::{copy_bidirectional, duplex};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, NamedService, StreamingService};
use tonic::transport::Server;
use tonic::{Request, Status, Streaming};

use super::sources::{after, with_entry};
use crate::faults::operators::{Recovery, joining};
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_node_keeps_nothing_of_an_endpoint_whose_chain_does_not_lead_to_the_join_block() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let genesis = Block::decode(orderers.genesis.clone()).unwrap();
    let config = with_entry(&orderers, &genesis, 3, genesis.entries()[0].clone(), 1);
    fs::write(orderers.file("config.block"), config.encode_to_vec()).unwrap();
    let (recovery, join) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("config.block")));

    let _forged = Served::whole(&[Block::decode(orderers.another_genesis()).unwrap()]).at(&orderers, 1).await;
    recovery.is_refused(&orderers, "gather", 4, &join, "no source has the certified chain");
    let _correct = Served::whole(&[genesis, config]).at(&orderers, 2).await;
    let said = recovery.take(&orderers, "gather", 4, &join);
    assert!(said.contains("the certified chain ends with block 1"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_endpoint_does_not_keep_the_others_from_giving_their_blocks() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let chain = chain_up_to(&orderers, 8);
    let _slow = Served { pause: Duration::from_secs(10), ..Served::whole(&chain) }.at(&orderers, 1).await;
    let _quick = Served::whole(&chain).at(&orderers, 2).await;
    let join = joining(orderers.file("genesis.block"));
    let said = Recovery::new(&orderers, "recovery").take(&orderers, "gather", 4, &join);
    let [slow, quick] = [1, 2].map(|id| said.find(&format!("{} has height 9", orderers.address(id))).expect(&said));
    assert!(quick < slow, "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endpoint_whose_block_cannot_be_checked_for_pruning_does_not_stop_a_recovery() {
    let orderers = Orderers::prepare_cutting(5, false).await;
    let (chain, pruned) = (chain_up_to(&orderers, 5), orderers.file("pruned"));
    let ledger = Ledger::open(format!("{pruned}/{CHANNEL}").as_ref()).unwrap();
    for (number, block) in (0..4).zip(&chain) {
        ledger.append(number, block.encode_to_vec().into()).unwrap();
        ledger.certify(number, block.metadata.as_ref().unwrap().metadata[0].clone()).unwrap();
    }
    // Block 2 is kept, and the block that it follows is not.
    ledger.prune(3, b"{}").unwrap();
    drop(ledger);

    let forged = [chain[0].clone(), chain[1].clone(), after(&orderers, &chain[1], 1)];
    let _forged = Served::whole(&forged).at(&orderers, 1).await;
    let _correct = Served::whole(&chain).at(&orderers, 2).await;
    let sources = format!("{} --ledgers {pruned}", joining(orderers.file("genesis.block")));
    let said = Recovery::new(&orderers, "recovery").take(&orderers, "gather", 4, &sources);
    assert!(said.contains("the certified chain ends with block 5"), "{said}");
}

fn chain_up_to(orderers: &Orderers, newest: u64) -> Vec<Block> {
    let mut chain = vec![Block::decode(orderers.genesis.clone()).unwrap()];
    (1..=newest).for_each(|_| chain.push(after(orderers, chain.last().unwrap(), 3)));
    chain
}

/// A Deliver service that answers one request on each stream.
#[derive(Clone)]
struct Served {
    chain: Vec<Block>,
    /// Before each block of a range of several that is asked for by numbers.
    pause: Duration,
}

impl Served {
    fn whole(chain: &[Block]) -> Self {
        Self { chain: chain.to_vec(), pause: Duration::ZERO }
    }

    /// Listens in the place of a node.
    async fn at(self, orderers: &Orderers, id: u16) -> AbortOnDropHandle<()> {
        let keys = orderers.keys.orderer(id.into()).join("tls");
        let identity = TlsIdentity::load(&keys.join("server.crt"), &keys.join("server.key")).unwrap();
        let config = tls::server_config(&identity, &[ALPN_GRPC], ClientAuth::Requested).unwrap();
        let listener = TcpListener::bind(orderers.address(id)).await.unwrap();
        AbortOnDropHandle::new(tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                let (config, served) = (Arc::clone(&config), self.clone());
                tokio::spawn(async move {
                    let Ok(mut visitor) = tls::accept(connection, config).await else { return };
                    // The server takes streams that can say who is at the other end, which one in memory does.
                    let (inner, mut outer) = duplex(64 << 10);
                    let connections = stream::iter([Ok::<_, std::io::Error>(inner)]);
                    let serving = Server::builder().add_service(served).serve_with_incoming(connections);
                    drop(tokio::join!(serving, copy_bidirectional(&mut visitor, &mut outer)));
                });
            }
        }))
    }

    fn answer(&self, request: Envelope) -> BoxStream<'static, Result<DeliverResponse, Status>> {
        let seek = SeekInfo::decode(Payload::decode(request.payload).unwrap().data).unwrap();
        let number = |position: Option<SeekPosition>| match position.unwrap().r#type.unwrap() {
            seek_position::Type::Specified(specified) => (specified.number as usize, true),
            seek_position::Type::Oldest(_) => (0, false),
            _ => (self.chain.len() - 1, false),
        };
        let ((from, is_by_number), (to, _)) = (number(seek.start), number(seek.stop));
        let pause = if is_by_number && from < to { self.pause } else { Duration::ZERO };
        let blocks: Vec<Block> = self.chain.iter().take(to + 1).skip(from).cloned().collect();
        let status = if to < self.chain.len() { common::Status::Success } else { common::Status::NotFound };
        let blocks = stream::iter(blocks).then(move |block| async move {
            tokio::time::sleep(pause).await;
            Type::Block(block)
        });
        let answers = blocks.chain(stream::iter([Type::Status(status.into())]));
        answers.map(|answer| DeliverResponse { r#type: Some(answer) }).map(Ok).boxed()
    }
}

impl NamedService for Served {
    const NAME: &'static str = "orderer.AtomicBroadcast";
}

impl Service<http::Request<Body>> for Served {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let served = self.clone();
        Box::pin(async move { Ok(Grpc::new(MessageCodec::default()).streaming(served, request).await) })
    }
}

impl StreamingService<Envelope> for Served {
    type Response = DeliverResponse;
    type ResponseStream = BoxStream<'static, Result<DeliverResponse, Status>>;
    type Future = BoxFuture<'static, Result<tonic::Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Streaming<Envelope>>) -> Self::Future {
        let (served, mut requests) = (self.clone(), request.into_inner());
        Box::pin(async move {
            let request = requests.message().await?.ok_or_else(|| Status::cancelled("no request"))?;
            Ok(tonic::Response::new(served.answer(request)))
        })
    }
}
