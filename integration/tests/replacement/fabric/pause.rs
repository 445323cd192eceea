//! The pause of a takeover does not grow with the ledger, if a rehearsal has copied that ahead.

use std::sync::Arc;
use std::time::{Duration, Instant};

use block_store::fabric_ledger::FabricChainWriter;
use bytes::Bytes;
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, BlockData, BlockHeader};
use fabric_proto::metadata::{block_metadata, metadata_value};
use frontend_shim::identity::local_msp::LocalMsp;
use futures::future::join_all;
use integration::material::ORDERER_MSP_ID;
use orderer_node::client::{DeliverClient, Seek};
use orderer_node::execution::signer::{BlockSigner, SignatureStyle};
use prost::Message as _;

use super::takeover::stock_chain;
use crate::orderers::Orderers;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: optimised"]
async fn the_pause_with_100_000_blocks_is_at_most_one_and_a_half_times_that_with_100() {
    let (short, long) = (pause_with(100).await, pause_with(100_000).await);
    println!("from the start of the nodes to the next block: {short:.2?} with 100 blocks, {long:.2?} with 100,000");
    assert!(long <= short.mul_f64(1.5));
}

async fn pause_with(blocks: u64) -> Duration {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    write_chains(&orderers, blocks);
    for id in 1..=4 {
        orderers.command(id, &["rehearse"]).unwrap();
    }
    let began = Instant::now();
    for id in 1..=4 {
        orderers.start_again(id).await;
    }
    orderers.order(1, 1).await;
    let has_block = async |id| {
        let connection = orderers.endpoint(id).connect().await.unwrap();
        while DeliverClient::open(&connection, &orderers.user, Seek::from(blocks)).await.unwrap().next().await.is_err()
        {
            assert!(began.elapsed() < integration::site::STEP_TIMEOUT);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    join_all([1, 2, 3, 4].map(has_block)).await;
    began.elapsed()
}

/// As Raft leaves them, with one envelope in each block.
fn write_chains(orderers: &Orderers, blocks: u64) {
    let msp = LocalMsp::load(&orderers.keys.orderer(1).join("msp"), ORDERER_MSP_ID).unwrap();
    let signer = BlockSigner::new(Arc::new(msp.identity().clone()));
    let mut writers = [1, 2, 3, 4].map(|id| FabricChainWriter::open(&stock_chain(orderers, id)).unwrap());
    let mut block = Block::decode(orderers.raft_genesis(&[1, 2, 3, 4])).unwrap();
    for number in 1..=blocks {
        writers.iter_mut().for_each(|writer| writer.append(&block).unwrap());
        let (entry, previous_hash) =
            (orderers.user.transaction_of_size(10), block.header.unwrap().hash().to_vec().into());
        let header = BlockHeader { number, previous_hash, data_hash: data_hash([&entry]).to_vec().into() };
        let signature = signer.sign(SignatureStyle::Creator, &metadata_value(0, Bytes::new()), &header.der()).unwrap();
        let metadata = Some(block_metadata(0, Bytes::new(), vec![signature]));
        block = Block { header: Some(header), data: Some(BlockData { data: vec![entry] }), metadata };
    }
    writers.into_iter().for_each(|writer| writer.finish().unwrap());
}
