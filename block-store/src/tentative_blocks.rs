//! Blocks that a node of this process has signed before their decision (WHEAT, thesis 5.3.2).
//!
//! Their signatures are pushed to waiting frontends. The frontend in this process takes the block data from here.
//!
//! A block is dropped as soon as its number is decided. A ledger holds only blocks that are decided, or final because a
//! quorum signed them in one regency.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use fabric_proto::common::{BlockHeader, MetadataSignature};
use mod_smart::Regency;
use tokio::sync::watch;

/// A block that this node has signed before the decision, once its batch had a quorum of WRITE (prepare) votes.
#[derive(Clone, Debug, PartialEq)]
pub struct TentativeBlock {
    /// The regency (leader period) in which the block's batch got its quorum of WRITE votes.
    pub regency: Regency,
    /// The block header, which this node's signature covers.
    pub header: BlockHeader,
    pub header_hash: [u8; 32],
    /// The `value` of the block's SIGNATURES slot, which the signature covers together with the header.
    pub metadata_value: Bytes,
    /// This node's block signature.
    pub signature: MetadataSignature,
    /// The encoded `common.BlockData`.
    pub data: Bytes,
}

/// One channel's blocks that are signed but not decided yet, by number. A block replaces an earlier one of its number.
#[derive(Debug, Default)]
pub struct TentativeBlocks {
    blocks: Mutex<BTreeMap<u64, Arc<TentativeBlock>>>,
    changes: watch::Sender<()>,
}

impl TentativeBlocks {
    /// Keeps a tentative block until its number is decided. A block that would exceed the limits on count and bytes is
    /// dropped; frontends get it after the decision anyway.
    pub fn put(&self, block: TentativeBlock) {
        let mut blocks = self.lock();
        let bytes: usize = blocks.values().map(|block| block.data.len()).sum();
        let fits = blocks.len() < BLOCKS_MAX && (blocks.is_empty() || bytes + block.data.len() <= BYTES_MAX);
        if fits || blocks.contains_key(&block.header.number) {
            blocks.insert(block.header.number, Arc::new(block));
            drop(blocks);
            self.changes.send_replace(());
        }
    }

    /// The tentative blocks from `number` on, in order.
    #[must_use]
    pub fn from(&self, number: u64) -> Vec<Arc<TentativeBlock>> {
        self.lock().range(number..).map(|(_, block)| Arc::clone(block)).collect()
    }

    /// This node's signature on the tentative block `number`, if it covers exactly this header hash and metadata value.
    #[must_use]
    pub fn signature(&self, number: u64, header_hash: &[u8; 32], value: &Bytes) -> Option<MetadataSignature> {
        let blocks = self.lock();
        let block = blocks.get(&number)?;
        (block.header_hash == *header_hash && block.metadata_value == *value).then(|| block.signature.clone())
    }

    /// Drops the blocks up to this number, which are decided.
    pub fn decided(&self, number: u64) {
        let mut blocks = self.lock();
        *blocks = blocks.split_off(&number.saturating_add(1));
    }

    /// Drops all blocks, because they may be decided differently.
    pub fn retract(&self) {
        self.lock().clear();
    }

    /// Subscribes to a notification for every new tentative block.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<TentativeBlock>>> {
        self.blocks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The most tentative blocks that may wait for their decision in one channel.
const BLOCKS_MAX: usize = 1024;

/// The most bytes of tentative blocks in one channel, unless a single block is larger.
const BYTES_MAX: usize = 64 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn block(number: u64, regency: u64, bytes: usize) -> TentativeBlock {
        TentativeBlock {
            regency: Regency(regency),
            header: BlockHeader { number, ..BlockHeader::default() },
            header_hash: [number as u8; 32],
            metadata_value: Bytes::from(vec![regency as u8]),
            signature: MetadataSignature { signature: Bytes::from(vec![7; 3]), ..MetadataSignature::default() },
            data: Bytes::from(vec![0; bytes]),
        }
    }

    fn numbers(blocks: &TentativeBlocks) -> Vec<u64> {
        blocks.from(0).iter().map(|block| block.header.number).collect()
    }

    #[test]
    fn a_block_waits_until_its_number_is_decided_or_taken_back() {
        let blocks = TentativeBlocks::default();
        (1..=4).for_each(|number| blocks.put(block(number, 0, 10)));
        blocks.put(block(3, 2, 10));
        assert_eq!(blocks.from(3)[0].regency, Regency(2));
        blocks.decided(2);
        assert_eq!(numbers(&blocks), [3, 4]);
        blocks.retract();
        assert!(numbers(&blocks).is_empty());
    }

    #[test]
    fn a_signature_is_used_again_for_what_it_covers_only() {
        let blocks = TentativeBlocks::default();
        blocks.put(block(3, 2, 10));
        let value = Bytes::from(vec![2]);
        assert!(blocks.signature(3, &[3; 32], &value).is_some());
        assert!(blocks.signature(3, &[4; 32], &value).is_none());
        assert!(blocks.signature(3, &[3; 32], &Bytes::from(vec![1])).is_none());
        assert!(blocks.signature(4, &[3; 32], &value).is_none());
    }

    #[test]
    fn what_waits_is_bounded_in_number_and_in_bytes() {
        let blocks = TentativeBlocks::default();
        blocks.put(block(1, 0, BYTES_MAX + 1));
        blocks.put(block(2, 0, 1));
        assert_eq!(numbers(&blocks), [1], "one always fits");
        blocks.decided(1);
        (0..2 * BLOCKS_MAX as u64).for_each(|number| blocks.put(block(number, 0, 1)));
        assert_eq!(numbers(&blocks).len(), BLOCKS_MAX);
    }
}
