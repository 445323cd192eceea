//! A chain for tests of a ledger: real blocks, followed by made ones.
//!
//! The tests of `frontend-shim` include this file by its path, so it names nothing through `crate`.

use bytes::Bytes;
use fabric_proto::block;
use fabric_proto::common::{Block, BlockData, BlockHeader, Metadata, MetadataSignature};
use fabric_proto::metadata::{block_metadata, metadata_value, signatures_slot};
use prost::Message;

use super::Ledger;

/// How many real blocks there are.
pub const REAL: u64 = 5;

/// Block `number` as a real Fabric network made it.
pub fn real(number: u64) -> Bytes {
    let path = format!("{}/../frontend-shim/tests/data/chain/{number}.block", env!("CARGO_MANIFEST_DIR"));
    std::fs::read(path).unwrap().into()
}

/// The content of slot 0 of an encoded block.
pub fn slot0(encoded: &Bytes) -> Bytes {
    Block::decode(encoded.clone()).unwrap().metadata.unwrap().metadata[0].clone()
}

/// The encoded block with its signatures taken out: what a node stores before it is certified.
pub fn bare(encoded: &Bytes) -> Bytes {
    let mut block = Block::decode(encoded.clone()).unwrap();
    let slots = &mut block.metadata.as_mut().unwrap().metadata;
    let value = Metadata::decode(slots[0].clone()).unwrap().value;
    slots[0] = signatures_slot(value, Vec::new());
    block.encode_to_vec().into()
}

/// Stores and certifies real blocks until there are `height`.
pub fn fill(ledger: &Ledger, height: u64) {
    for number in ledger.height()..height {
        ledger.append(number, bare(&real(number))).unwrap();
        ledger.certify(number, slot0(&real(number))).unwrap();
    }
}

/// A block that follows the ledger's newest one, with one entry of this size.
pub fn follow(ledger: &Ledger, entry_bytes: usize) -> Bytes {
    let tip = ledger.tip().unwrap();
    let entries = vec![Bytes::from(vec![(tip.number % 251) as u8; entry_bytes])];
    make(tip.number + 1, &tip.header_hash, entries)
}

/// A block with this number, previous hash and entries, and no signatures.
pub fn make(number: u64, previous_hash: &[u8], entries: Vec<Bytes>) -> Bytes {
    let header = BlockHeader {
        number,
        previous_hash: Bytes::copy_from_slice(previous_hash),
        data_hash: Bytes::copy_from_slice(&block::data_hash(&entries)),
    };
    let block = Block {
        header: Some(header),
        data: Some(BlockData { data: entries }),
        metadata: Some(block_metadata(0, Bytes::new(), Vec::new())),
    };
    block.encode_to_vec().into()
}

/// A slot 0 with one signature, which nobody verifies here.
pub fn made_slot0(mark: &'static str) -> Bytes {
    let signature = MetadataSignature { signature: Bytes::from_static(mark.as_bytes()), ..Default::default() };
    signatures_slot(metadata_value(0, Bytes::new()), vec![signature])
}

/// Certifies what is not, then appends and certifies made blocks until there are `height`.
pub fn grow(ledger: &Ledger, height: u64, entry_bytes: usize) {
    for number in ledger.certified_height()..height {
        if number == ledger.height() {
            ledger.append(number, follow(ledger, entry_bytes)).unwrap();
        }
        ledger.certify(number, made_slot0("signature")).unwrap();
    }
}
