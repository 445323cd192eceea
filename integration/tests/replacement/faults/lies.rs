//! The ways in which a served block can be wrong.

use std::sync::Arc;

use block_store::fetch::{FetchResponse, FetchedBlock};
use bytes::Bytes;
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, BlockData, BlockMetadata, MetadataSignature};
use fabric_proto::metadata::{parse_signatures_slot, signatures_slot};
use fastrand::Rng;
use prost::Message as _;

/// Blocks that are right elsewhere.
pub struct Material {
    /// A first block of this channel with which nobody began.
    first: Block,
    /// The first block of another channel.
    of_another: Block,
}

impl Material {
    pub fn new(first: &Bytes, of_another: &Bytes) -> Self {
        let decoded = |block: &Bytes| Block::decode(block.clone()).unwrap();
        Self { first: decoded(first), of_another: decoded(of_another) }
    }
}

/// The lies of one connection: the truth for a while, and then one kind of them.
#[derive(Clone)]
pub struct Lies {
    kind: Lie,
    /// How many answers are right before.
    honest: usize,
    random: Rng,
    material: Arc<Material>,
}

/// What a lie is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lie {
    /// The chain begins with another block. Nothing but the join block says which one is right.
    First,
    /// A transaction is another one.
    Transaction,
    /// The same, under a header that says so.
    TransactionWithHeader,
    /// The header names another predecessor.
    Header,
    /// There are no signatures.
    NoSignatures,
    /// There are so many bytes of them that they may or may not be stored.
    TooManySignatures,
    /// The signatures are over another value.
    OtherValue,
    /// The block belongs to another channel.
    OtherChannel,
    /// A later block comes in the place of this one.
    Later,
}

/// Every kind.
pub const LIES: [Lie; 9] = [
    Lie::First,
    Lie::Transaction,
    Lie::TransactionWithHeader,
    Lie::Header,
    Lie::NoSignatures,
    Lie::TooManySignatures,
    Lie::OtherValue,
    Lie::OtherChannel,
    Lie::Later,
];

impl Lies {
    /// One of these kinds.
    pub fn new(mut random: Rng, kinds: &[Lie], material: Arc<Material>) -> Self {
        let (kind, honest) = (kinds[random.usize(..kinds.len())], random.usize(..6));
        Self { kind, honest, random, material }
    }

    /// What a Deliver stream gives in the place of a block; `None` if it goes on with the next one.
    pub fn bend_block(&mut self, mut block: Block) -> Option<Block> {
        let header = block.header.as_mut()?;
        if header.number == 0 && self.kind == Lie::First {
            return Some(self.material.first.clone());
        }
        if self.is_honest() {
            return Some(block);
        }
        let (data, metadata) = (block.data.get_or_insert_default(), block.metadata.get_or_insert_default());
        match self.kind {
            Lie::Transaction => change(data, &mut self.random),
            Lie::TransactionWithHeader => {
                change(data, &mut self.random);
                header.data_hash = Bytes::copy_from_slice(&data_hash(&data.data));
            }
            Lie::Header => header.previous_hash = Bytes::from_static(&[7; 32]),
            Lie::NoSignatures | Lie::TooManySignatures | Lie::OtherValue => {
                let slot = self.bend_signatures(metadata);
                metadata.metadata.resize(metadata.metadata.len().max(1), Bytes::new());
                metadata.metadata[0] = slot;
            }
            Lie::OtherChannel => {
                let number = header.number;
                block = self.material.of_another.clone();
                block.header.get_or_insert_default().number = number;
            }
            Lie::Later => return None,
            Lie::First => {}
        }
        Some(block)
    }

    /// What a member tells another one.
    pub fn bend_told(&mut self, told: FetchResponse) -> Option<FetchResponse> {
        match told {
            FetchResponse::Links(mut links) => {
                if self.is_honest() || links.is_empty() {
                    return Some(FetchResponse::Links(links));
                }
                let at = self.random.usize(..links.len());
                match self.kind {
                    Lie::Transaction | Lie::TransactionWithHeader => links[at].data_hash = [7; 32],
                    Lie::Header | Lie::OtherChannel => links[at].previous_hash = [7; 32],
                    Lie::Later => {
                        links.remove(at);
                    }
                    Lie::NoSignatures => links.clear(),
                    Lie::First | Lie::TooManySignatures | Lie::OtherValue => {}
                }
                Some(FetchResponse::Links(links))
            }
            FetchResponse::Block(block) if !self.is_honest() => self.bend_given(block).map(FetchResponse::Block),
            FetchResponse::End(next) if self.honest == 0 && self.kind == Lie::Later && self.random.u8(..4) == 0 => {
                Some(FetchResponse::End(next + 1))
            }
            told => Some(told),
        }
    }

    fn bend_given(&mut self, mut block: FetchedBlock) -> Option<FetchedBlock> {
        match self.kind {
            Lie::Transaction | Lie::TransactionWithHeader => {
                let mut data = BlockData::decode(block.body.clone()).unwrap_or_default();
                change(&mut data, &mut self.random);
                block.body = data.encode_to_vec().into();
            }
            Lie::Header => block.number += 1 + self.random.u64(..3),
            Lie::NoSignatures | Lie::TooManySignatures | Lie::OtherValue => {
                let metadata = BlockMetadata { metadata: vec![block.signatures] };
                block.signatures = self.bend_signatures(&metadata);
            }
            Lie::OtherChannel => {
                block.body = self.material.of_another.data.clone().unwrap_or_default().encode_to_vec().into();
            }
            Lie::Later => return None,
            Lie::First => {}
        }
        Some(block)
    }

    /// A slot SIGNATURES in the place of the one in this metadata.
    fn bend_signatures(&mut self, metadata: &BlockMetadata) -> Bytes {
        let mut slot = parse_signatures_slot(metadata).unwrap_or_default();
        match self.kind {
            Lie::NoSignatures => return Bytes::new(),
            Lie::OtherValue => slot.value = Bytes::from_static(b"another value"),
            _ => {
                let bytes = SIGNATURES_BYTES[self.random.usize(..SIGNATURES_BYTES.len())];
                let more = slot.signatures.first().cloned().unwrap_or_default();
                slot.signatures.push(MetadataSignature { signature: vec![7; bytes].into(), ..more });
            }
        }
        signatures_slot(slot.value, slot.signatures)
    }

    fn is_honest(&mut self) -> bool {
        let is_honest = self.honest > 0;
        self.honest = self.honest.saturating_sub(1);
        is_honest
    }
}

/// Changes a byte of a transaction.
fn change(data: &mut BlockData, random: &mut Rng) {
    let count = data.data.len();
    let Some(transaction) = data.data.get_mut(random.usize(..count.max(1))) else { return };
    let mut bytes = transaction.to_vec();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    *transaction = bytes.into();
}

/// Below and above what a node stores.
const SIGNATURES_BYTES: [usize; 2] = [900 << 10, 2 << 20];
