//! Fuzzes the reader of the block files that Fabric's orderers leave behind.

use std::fs;

use block_store::fabric_ledger::FabricBlocks;
use fabric_proto::common::Block;
use prost::encoding::encode_varint;

use super::scratch;
use crate::fixtures::block;
use crate::outcome::{Outcome, size};
use crate::target::{Heap, Seed, Target};

pub const FABRIC_FILE: Target = Target {
    name: "fabric_block_file",
    about: "a block file of Fabric's orderers: one that ends earlier lacks blocks at its end, and shows no others",
    run: fabric_file,
    seeds: || vec![Seed::new("chain", [1, 2, 3].map(|number| as_fabric_stores(&block(number))).concat())],
    heap: Heap::LARGE,
    test_runs: 4_000,
};

fn fabric_file(input: &[u8]) -> Outcome {
    let folder = scratch();
    let read = |bytes: &[u8]| {
        fs::write(folder.path().join(FABRIC_FIRST_FILE), bytes).expect("a folder to write to");
        let mut blocks = Vec::new();
        let end = FabricBlocks::open(folder.path()).try_for_each(|block| block.map(|block| blocks.push(block)));
        (blocks, end)
    };
    let (blocks, end) = read(input);
    let (earlier, _) = read(&input[..input.len() / 2]);
    assert!(blocks.starts_with(&earlier), "a file that ends earlier shows other blocks");
    Outcome::from(end.map(|()| size(blocks.len())))
}

/// A block as Fabric's orderers write it (`common/ledger/blkstorage`): everything with its length or count before it.
fn as_fabric_stores(block: &Block) -> Vec<u8> {
    let with_length = |out: &mut Vec<u8>, bytes: &[u8]| {
        encode_varint(bytes.len() as u64, out);
        out.extend(bytes);
    };
    let (header, metadata) = (block.header.clone().unwrap_or_default(), block.metadata.clone().unwrap_or_default());
    let (mut content, mut stored) = (Vec::new(), Vec::new());
    encode_varint(header.number, &mut content);
    with_length(&mut content, &header.data_hash);
    with_length(&mut content, &header.previous_hash);
    for list in [block.entries(), &metadata.metadata] {
        encode_varint(list.len() as u64, &mut content);
        list.iter().for_each(|entry| with_length(&mut content, entry));
    }
    with_length(&mut stored, &content);
    stored
}

/// Of the folder of a chain.
const FABRIC_FIRST_FILE: &str = "blockfile_000000";
