//! Bounds the memory that stalled Deliver readers can hold in a node.

use block_store::ledger::Ledger;
use bytes::Bytes;
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, BlockData, BlockHeader, MetadataSignature};
use fabric_proto::metadata::{block_metadata, metadata_value, signatures_slot};
use futures::future::join_all;
use integration::site::{STEP_TIMEOUT, wait_until};
use nix::sys::signal::Signal;
use orderer_node::client::{DeliverClient, Seek};
use prost::Message as _;
use tokio::time::timeout;

use super::{MIB, Node, limited};
use crate::admin::get;
use crate::orderers::CHANNEL;

/// Every one is at another block, so that sharing saves nothing, and all ask at once. A block is longer than the window
/// of its stream.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn readers_that_stop_take_a_bounded_part_of_the_memory_and_get_every_block() {
    // No field begins with a 7: other bytes would be read as millions of them.
    let entries = [Bytes::from(vec![7; 6 * MIB])];
    let node = node_with_blocks_of(&entries).await;
    let reader_of = async |number| {
        let connection = node.0.endpoint(1).connect().await.unwrap();
        DeliverClient::open(&connection, &node.0.user, Seek::range(number, number)).await.unwrap()
    };
    let readers = join_all((1..=BLOCKS).map(reader_of)).await;
    let is_all = |line: &str| line.starts_with("deliver_blocks_sent") && line.ends_with(&format!(" {BLOCKS}"));
    let are_sent = async || Ok(get(node.0.operations(1), "/metrics").await.text().lines().any(is_all));
    wait_until("all blocks are in flight", are_sent).await.unwrap();
    // Less than the program and all blocks once. Beside the bound there are the cache, blocks being read, and what the
    // allocator keeps.
    node.has_never_had(640);
    for (number, mut reader) in (1..).zip(readers) {
        let block = timeout(STEP_TIMEOUT, reader.next()).await.unwrap().unwrap().unwrap();
        assert!(block.entries() == entries && block.header.unwrap().number == number, "block {number}");
    }
}

/// They are put into its ledger, whose signatures it trusts: ordering them would take several times as long.
async fn node_with_blocks_of(entries: &[Bytes]) -> Node {
    let mut node = Node::start(&[1, 2, 3, 4], "").await;
    node.0.stop(1, Signal::SIGTERM).await;
    let ledger = Ledger::open(&node.0.data(1).join("ledger").join(CHANNEL)).unwrap();
    let data_hash = Bytes::copy_from_slice(&data_hash(entries));
    let signature = MetadataSignature { signature: Bytes::from_static(b"signature"), ..Default::default() };
    let certificate = signatures_slot(metadata_value(0, Bytes::new()), vec![signature]);
    for number in 1..=BLOCKS {
        let previous_hash = Bytes::copy_from_slice(&ledger.tip().unwrap().header_hash);
        let block = Block {
            header: Some(BlockHeader { number, previous_hash, data_hash: data_hash.clone() }),
            data: Some(BlockData { data: entries.to_vec() }),
            metadata: Some(block_metadata(0, Bytes::new(), Vec::new())),
        };
        ledger.append(number, block.encode_to_vec().into()).unwrap();
        ledger.certify(number, certificate.clone()).unwrap();
    }
    drop(ledger);
    node.0.start_by(1, limited("")).await;
    node
}

const BLOCKS: u64 = 100;
