//! Fuzzes the checks on a block from the network.

use std::sync::LazyLock;

use fabric_channel::BlockVerifier;
use fabric_proto::block::check_entries;
use fabric_proto::canonical;
use fabric_proto::common::Block;
use fabric_proto::metadata::{last_config_index, parse_signatures_slot};
use prost::Message as _;

use crate::fixtures::{CHAIN, CONFIG};
use crate::outcome::{Outcome, size};
use crate::target::{Heap, Seed, Target};

pub const BLOCK: Target = Target {
    name: "block",
    about: "a block with its metadata: hashes, slots and form of the data are total",
    run: any_block,
    seeds: || vec![Seed::new("genesis", CHAIN[0]), Seed::new("ordinary", CHAIN[1])],
    heap: Heap::MEDIUM,
    test_runs: 6_000,
};

pub const SIGNED_BLOCK: Target = Target {
    name: "signed_block",
    about: "a block that claims to be of a real channel: what verifies is what its orderers signed",
    run: signed_block,
    seeds: || vec![Seed::new("first", CHAIN[1]), Seed::new("third", CHAIN[3])],
    heap: Heap::MEDIUM,
    test_runs: 1_500,
};

fn any_block(input: &[u8]) -> Outcome {
    let block = match Block::decode(input) {
        Ok(block) => block,
        Err(error) => return Outcome::refused(error),
    };
    let again = Block::decode(&block.encode_to_vec()[..]).expect("what was encoded decodes");
    assert_eq!(again, block);
    let header = block.header.clone().unwrap_or_default();
    assert_eq!(header.hash(), again.header.unwrap_or_default().hash());
    if check_entries(block.entries()).is_ok() && !block.is_config() {
        assert!(block.entries().iter().all(|entry| canonical::check_canonical(entry).is_ok()));
    }
    let slot = block.metadata.as_ref().map(parse_signatures_slot);
    let metadata = match (slot, last_config_index(&block)) {
        (Some(Ok(_)), Ok(_)) => "whole metadata".to_owned(),
        (_, Err(error)) => error.to_string(),
        (_, Ok(_)) => "no signatures".to_owned(),
    };
    Outcome::accepted(format_args!("{} entries, {metadata}", size(block.entries().len())))
}

fn signed_block(input: &[u8]) -> Outcome {
    let block = match Block::decode(input) {
        Ok(block) => block,
        Err(error) => return Outcome::refused(error),
    };
    let number = block.header.as_ref().map_or(1, |header| header.number);
    if let Err(reject) = VERIFIER.verify_block(&block, number, None) {
        return Outcome::refused(reject);
    }
    let real = CHAIN[1..].iter().filter_map(|bytes| Block::decode(*bytes).ok());
    let Some(real) = real.into_iter().find(|real| real.header == block.header) else {
        panic!("a header verifies that nobody signed");
    };
    assert_eq!(real.entries().concat(), block.entries().concat(), "data that nobody signed");
    let signed = |block: &Block| block.metadata.as_ref().and_then(|slots| parse_signatures_slot(slots).ok());
    let (theirs, ours) = (signed(&block).unwrap_or_default(), signed(&real).unwrap_or_default());
    assert_eq!(theirs.value, ours.value, "a metadata value that nobody signed");
    VERIFIER.verify_attestation(&block, number, None).expect("the block verifies, and its header alone does not");
    Outcome::accepted(if block == real { "as it was" } else { "with other details" })
}

static VERIFIER: LazyLock<BlockVerifier> = LazyLock::new(|| BlockVerifier::new(&CONFIG));
