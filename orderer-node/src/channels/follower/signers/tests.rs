//! A follower of four orderers of type etcdraft, whose channel asks for one signature.
#![allow(clippy::unwrap_used)]

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::{Mutex, Weak};

use block_store::ledger::Ledger;
use block_store::verified_chain::VerifiedChain;
use bytes::Bytes;
use channel_life::following::Turns;
use fabric_channel::ConfigContent;
use fabric_proto::block::{Tip, data_hash};
use fabric_proto::common::{BlockData, BlockHeader, Envelope, Payload};
use fabric_proto::etcdraft::{ConfigMetadata, Consenter};
use fabric_proto::metadata::{block_metadata, metadata_value, ordered_by};
use fabric_proto::orderer::ConsensusType;
use frontend_shim::api::service::Service;
use frontend_shim::channels::Channels;
use frontend_shim::links::router::Router;
use replica_host::settings::GroupSettings;
use tokio::net::{TcpListener, TcpSocket};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::channel_table::following::Progress;
use crate::channels::follower::Certificates;
use crate::data_folder::join_block::{JoinBlock, OurKeys};
use crate::execution::catch_up::tests::world::{World, entry};
use crate::execution::signer::{BlockSigner, SignatureStyle};
use crate::ledgers::sources::Puller;

#[derive(Clone, Copy)]
enum Maker {
    /// One of our groups, of which so many members have signed.
    Group(usize),
    Fabric,
}

struct Scene {
    world: World,
    genesis: Block,
    folder: tempfile::TempDir,
}

impl Scene {
    fn new() -> Self {
        let world = World::new();
        let consenters = world.config.consenters().iter().map(|consenter| Consenter {
            host: consenter.host.clone(),
            port: consenter.port.into(),
            client_tls_cert: consenter.client_tls_cert.to_pem().into(),
            server_tls_cert: consenter.server_tls_cert.to_pem().into(),
        });
        let metadata = ConfigMetadata { consenters: consenters.collect(), options: None }.encode_to_vec().into();
        let mut tree = world.config.bundle().tree().clone();
        let orderer = tree.root.as_mut().unwrap().groups.get_mut("Orderer").unwrap();
        orderer.values.remove("Orderers");
        orderer.values.get_mut("ConsensusType").unwrap().value =
            ConsensusType { r#type: "etcdraft".to_owned(), metadata, state: 0 }.encode_to_vec().into();
        let any_writer = orderer.policies["Writers"].clone();
        orderer.policies.insert("BlockValidation".to_owned(), any_writer);

        let mut envelope = Envelope::decode(world.changed(0, |_| {}).1).unwrap();
        let data = ConfigContent { config: Some(tree), last_update: None }.encode().into();
        envelope.payload = Payload { data, ..Payload::decode(envelope.payload).unwrap() }.encode_to_vec().into();
        let data = BlockData { data: vec![envelope.encode_to_vec().into()] };
        let header = BlockHeader { number: 0, previous_hash: Bytes::new(), data_hash: data.hash().to_vec().into() };
        let metadata = Some(block_metadata(0, Bytes::new(), Vec::new()));
        Self {
            world,
            genesis: Block { header: Some(header), data: Some(data), metadata },
            folder: tempfile::tempdir().unwrap(),
        }
    }

    /// The genesis block, and one block of each of these makers. The headers do not depend on the makers.
    fn chain(&self, makers: &[Maker]) -> Vec<Block> {
        let mut chain = vec![self.genesis.clone()];
        for (number, maker) in (1..).zip(makers) {
            let (previous, data) = (chain.last().unwrap().header.as_ref().unwrap().hash(), vec![entry(number, 10)]);
            let header = BlockHeader {
                number,
                previous_hash: previous.to_vec().into(),
                data_hash: data_hash(&data).to_vec().into(),
            };
            let (kind, signers) = match maker {
                Maker::Group(signers) => (ordered_by(number + 1), *signers),
                Maker::Fabric => (Bytes::new(), 1),
            };
            let sign = |replica| {
                let signer = BlockSigner::new(Arc::new(self.world.enrolment_of(replica)));
                signer.sign(SignatureStyle::Creator, &metadata_value(0, kind.clone()), &header.der()).unwrap()
            };
            let metadata = Some(block_metadata(0, kind.clone(), (0..signers).map(sign).collect()));
            chain.push(Block { header: Some(header), data: Some(BlockData { data }), metadata });
        }
        chain
    }

    fn ledger(&self, blocks: &[Block]) -> Arc<Ledger> {
        let ledger = Ledger::open(&tempfile::tempdir_in(&self.folder).unwrap().keep()).unwrap();
        for (number, block) in (0..).zip(blocks) {
            ledger.append(number, block.encode_to_vec().into()).unwrap();
            ledger.certify(number, block.metadata.as_ref().unwrap().metadata[0].clone()).unwrap();
        }
        Arc::new(ledger)
    }

    /// A follower that has joined with the genesis block is offered the rest of this chain. The first consenters serve
    /// the chains in `served`, and all other addresses are out of reach.
    async fn offer(&self, chain: &[Block], served: &[&[Block]]) -> Result<(), PullEnd> {
        let (join, stop) = (JoinBlock::decode(self.genesis.encode_to_vec().into()).unwrap(), CancellationToken::new());
        let (_stop, closed) = (stop.clone().drop_guard(), TcpSocket::new_v4().unwrap());
        closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let mut address_overrides: BTreeMap<_, _> =
            (7050..=7054).map(|port| (format!("127.0.0.1:{port}"), closed.local_addr().unwrap().to_string())).collect();
        for (consenter, blocks) in join.config.consenters().iter().zip(served) {
            let (channels, listener) = (Channels::new().unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
            channels.add(join.config.clone(), self.ledger(blocks)).unwrap();
            address_overrides.insert(consenter.address(), listener.local_addr().unwrap().to_string());
            let (service, stop) = (Service::new(channels, Arc::new(Router::new()), Arc::default()), stop.clone());
            tokio::spawn(async move { service.serve_tcp(listener, stop).await });
        }
        let (identity, ledger) = (Arc::new(self.world.enrol(0, "orderer")), self.ledger(&chain[..1]));
        let mut position = VerifiedChain::below(&ledger, 1).unwrap();
        let turns = Turns::new(Tip { number: 0, header_hash: join.header_hash }, None, 0, 1);
        let follower = Follower {
            progress: Arc::new(Progress::new(&join)),
            join,
            ledger,
            next: 1,
            registrar: Weak::new(),
            role: Mutex::default(),
            keys: OurKeys::of_node(&identity, None),
            puller: Puller::new(identity, &self.world.tls_of(0), None).with_address_overrides(address_overrides),
            attempt: 0,
            is_onboarding: false,
            is_served: false,
            certificates: Certificates::new(GroupSettings::default()),
        };
        for block in &chain[1..] {
            follower.take(block.clone(), &turns, &mut position).await?;
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_orderer_cannot_add_a_block_to_a_chain_of_our_group() {
    let scene = Scene::new();
    scene.offer(&scene.chain(&[Maker::Group(2), Maker::Group(3)]), &[]).await.unwrap();
    for forged in [Maker::Group(1), Maker::Fabric] {
        let chain = scene.chain(&[Maker::Group(3), forged]);
        assert_matches!(scene.offer(&chain, &[&chain]).await, Err(PullEnd::Unconfirmed(2)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_orderer_cannot_pass_our_block_off_as_fabrics() {
    let scene = Scene::new();
    let truth = scene.chain(&[Maker::Group(3), Maker::Group(3)]);
    for (number, makers) in [(1, &[Maker::Fabric][..]), (2, &[Maker::Group(3), Maker::Fabric][..])] {
        let forged = scene.chain(makers);
        let outcome = scene.offer(&forged, &[&forged, &truth, &truth]).await;
        assert_matches!(outcome, Err(PullEnd::Unconfirmed(at)) if at == number);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_is_followed_while_fabrics_orderers_write_it_and_when_it_returns_to_them() {
    let scene = Scene::new();
    let taken_over = scene.chain(&[Maker::Fabric, Maker::Fabric, Maker::Group(3)]);
    scene.offer(&taken_over, &[&taken_over]).await.unwrap();
    let returned = scene.chain(&[Maker::Group(3), Maker::Fabric, Maker::Fabric]);
    scene.offer(&returned, &[&returned[..3], &returned[..3]]).await.unwrap();
}
