//! A block that nodes sign before it is decided becomes final by a quorum of one regency.
//! That holds at a standalone frontend as at one in a node.

use block_store::tentative_blocks::TentativeBlock;
use fabric_proto::block::header_hash;
use fabric_proto::common::{BlockHeader, MetadataSignature};
use frontend_client::finality::Finality;
use frontend_client::message::{Bodies, Push};
use frontend_shim::links::frame::ToFrontend;
use mod_smart::Regency;
use prost::Message as _;

use crate::support::network::world::World;
use crate::support::network::{Unsigned, unsigned};

const FIRST: Finality = Finality::Tentative(Regency(0));
const SECOND: Finality = Finality::Tentative(Regency(1));

impl World {
    /// A node pushes a block, with the body if it is its turn.
    async fn push_as(&mut self, replica: usize, finality: Finality, block: &Unsigned) {
        let body = (self.source(block) == replica).then(|| block.body.clone());
        let push = Push { finality, body, ..self.network.push(replica, block) };
        self.send(replica, push).await;
    }

    fn misbehaviour_counts(&self) -> u64 {
        let nodes = self.frontend.counters().nodes;
        nodes
            .iter()
            .map(|node| node.wrong_headers + node.wrong_signatures + node.wrong_bodies + node.beyond_credit)
            .sum()
    }
}

#[tokio::test]
async fn a_quorum_of_one_regency_makes_a_block_final_before_anybody_is_sure() {
    let mut world = World::new(Bodies::Pushed).await;
    let chain = world.network.chain(2, 100);
    for block in &chain {
        for replica in 0..4 {
            world.push_as(replica, FIRST, block).await;
        }
        world.reaches(block.number + 1).await;
        world.verify(block.number);
    }
    // What is decided comes again, and is nothing new.
    for replica in 0..4 {
        world.push_as(replica, Finality::Decided, &chain[0]).await;
    }
    world.stays(3).await;
    assert_eq!(world.misbehaviour_counts(), 0);
}

#[tokio::test]
async fn signatures_of_two_regencies_do_not_add_up_until_somebody_is_sure() {
    let mut world = World::new(Bodies::Pushed).await;
    let block = world.network.chain(1, 100).remove(0);
    for (replica, finality) in [(0, FIRST), (1, FIRST), (2, SECOND), (3, SECOND)] {
        world.push_as(replica, finality, &block).await;
    }
    world.stays(1).await;
    world.push_as(2, Finality::Decided, &block).await;
    world.reaches(2).await;
    world.verify(1);
    assert_eq!(world.misbehaviour_counts(), 0);
}

#[tokio::test]
async fn a_block_that_is_taken_back_gives_way_to_the_one_of_the_next_regency() {
    let mut world = World::new(Bodies::Pushed).await;
    let right = world.network.chain(1, 100).remove(0);
    let taken_back = unsigned(1, world.network.genesis_hash(), 100, b"taken back");
    for replica in [0, 1] {
        world.push_as(replica, FIRST, &taken_back).await;
    }
    for replica in 0..4 {
        world.push_as(replica, SECOND, &right).await;
    }
    world.reaches(2).await;
    world.verify(1);
    let stored = world.ledger().read(1).unwrap().unwrap();
    assert_eq!(stored.header.data_hash, right.data_hash.to_vec());
    assert_eq!(world.misbehaviour_counts(), 0, "nobody has lied");
}

#[tokio::test]
async fn a_frontend_in_a_node_has_the_body_of_a_final_block_from_that_node() {
    let mut world = World::new(Bodies::SharedLedger).await;
    let block = world.network.chain(1, 100).remove(0);
    let signature = MetadataSignature::decode(world.network.push(0, &block).signature).unwrap();
    world.local.channel.tentative().put(TentativeBlock {
        regency: Regency(0),
        header: BlockHeader {
            number: 1,
            previous_hash: block.previous_hash.to_vec().into(),
            data_hash: block.data_hash.to_vec().into(),
        },
        header_hash: header_hash(1, &block.previous_hash, &block.data_hash),
        metadata_value: block.value.clone(),
        signature,
        data: block.body.clone(),
    });
    for replica in 0..3 {
        world.stays(1).await;
        assert_eq!(world.ledger().height(), 1, "nothing is stored that is not final");
        let push = Push { finality: FIRST, ..world.network.push(replica, &block) };
        world.nodes[replica].send(ToFrontend::Push(push)).await;
    }
    world.reaches(2).await;
    world.verify(1);
}
