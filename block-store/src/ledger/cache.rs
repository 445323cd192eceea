//! The in-memory cache of a ledger's newest blocks.
//!
//! It is bounded in bytes, for each ledger and for all together; the lowest numbers are evicted first. An evicted block
//! is still found while a stream holds it, so that readers of one old block share it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use super::block::StoredBlock;
use super::budget::{Budget, Share};
use crate::limits::LEDGERS_BYTES_MAX;

#[derive(Debug)]
pub(super) struct Cache {
    newest: BTreeMap<u64, Arc<StoredBlock>>,
    /// The size of `newest`.
    bytes: Share,
    bytes_max: usize,
    held: BTreeMap<u64, Weak<StoredBlock>>,
    held_checked_at: usize,
}

impl Cache {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            newest: BTreeMap::new(),
            bytes: MEMORY.share(),
            bytes_max,
            held: BTreeMap::new(),
            held_checked_at: HELD_MIN,
        }
    }

    pub fn find(&self, number: u64) -> Option<Arc<StoredBlock>> {
        let newest = self.newest.get(&number).cloned();
        newest.or_else(|| self.held.get(&number)?.upgrade())
    }

    /// Inserts a block, replacing any older form of it.
    pub fn insert(&mut self, block: &Arc<StoredBlock>) {
        self.hold(block);
        self.bytes.add(block.weight());
        if let Some(replaced) = self.newest.insert(block.number, Arc::clone(block)) {
            self.bytes.sub(replaced.weight());
        }
        while (self.bytes.own() > self.bytes_max || self.bytes.is_too_much())
            && let Some((_, oldest)) = self.newest.pop_first()
        {
            self.bytes.sub(oldest.weight());
        }
    }

    /// Keeps a weak reference to the block. Dead references are swept whenever the map has doubled.
    fn hold(&mut self, block: &Arc<StoredBlock>) {
        self.held.insert(block.number, Arc::downgrade(block));
        if self.held.len() < self.held_checked_at {
            return;
        }
        self.held.retain(|_, block| block.strong_count() > 0);
        self.held_checked_at = (self.held.len() * 2).max(HELD_MIN);
    }
}

/// The memory for blocks of all ledgers.
pub(super) static MEMORY: Budget = Budget::new(LEDGERS_BYTES_MAX);
/// Fewer weak references are not worth a sweep.
const HELD_MIN: usize = 1024;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::common::{Block, BlockData, BlockHeader};
    use prost::Message;

    use super::*;

    fn block(number: u64, size: usize) -> Arc<StoredBlock> {
        let block = Block {
            header: Some(BlockHeader { number, previous_hash: vec![0; 32].into(), data_hash: vec![0; 32].into() }),
            data: Some(BlockData { data: vec![vec![0; size].into()] }),
            metadata: None,
        };
        StoredBlock::decode(&block.encode_to_vec().into()).unwrap()
    }

    #[test]
    fn the_lowest_numbers_leave_first_and_the_bound_holds() {
        let mut cache = Cache::new(50_000);
        for number in 1..100 {
            cache.insert(&block(number, 4_500));
            assert!(cache.bytes.own() <= 50_000);
        }
        assert!(cache.find(99).is_some() && cache.find(96).is_some());
        assert!(cache.find(90).is_none());
        // An old block that is read again does not displace a newer one.
        cache.insert(&block(3, 4_500));
        assert!(cache.find(3).is_none() && cache.find(96).is_some());
    }

    #[test]
    fn a_block_larger_than_the_cache_is_not_kept() {
        let mut cache = Cache::new(1_000);
        cache.insert(&block(1, 10_000));
        assert_eq!((cache.bytes.own(), cache.find(1).is_none()), (0, true));
    }

    #[test]
    fn what_somebody_holds_is_shared() {
        let mut cache = Cache::new(1_000);
        let held = block(1, 10_000);
        cache.insert(&held);
        assert!(Arc::ptr_eq(&cache.find(1).unwrap(), &held));
        drop(held);
        assert!(cache.find(1).is_none());
    }

    #[test]
    fn a_new_form_replaces_the_old_one() {
        let mut cache = Cache::new(100_000);
        cache.insert(&block(1, 10));
        let (before, newer) = (cache.bytes.own(), block(1, 20));
        cache.insert(&newer);
        assert!(Arc::ptr_eq(&cache.find(1).unwrap(), &newer));
        assert!(cache.bytes.own() < 2 * before);
    }

    #[test]
    fn notes_of_blocks_that_are_gone_are_swept() {
        let mut cache = Cache::new(0);
        for number in 0..10_000 {
            cache.insert(&block(number, 1));
        }
        assert!(cache.held.len() <= HELD_MIN);
    }
}
