//! The in-memory cache of a ledger's newest blocks.
//!
//! It is bounded in bytes, for each ledger and for all together; the lowest numbers are evicted first. An evicted block
//! is still found while a stream holds it, so that readers of one old block share it.
//!
//! Deliver streams that keep up need only the last few blocks. So the cache is small until readers miss it, and shrinks
//! again with every block that is added while they do not.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use super::block::StoredBlock;
use super::budget::{MEMORY, Share};

#[derive(Debug)]
pub(super) struct Cache {
    newest: BTreeMap<u64, Arc<StoredBlock>>,
    /// The bytes of the cached blocks, counted against the memory budget of all ledgers.
    bytes: Share,
    bytes_max: usize,
    /// The cache size that misses have shown to be useful. Grows with each miss and shrinks with each insertion.
    bytes_wanted: usize,
    held: BTreeMap<u64, Weak<StoredBlock>>,
    held_checked_at: usize,
}

impl Cache {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            newest: BTreeMap::new(),
            bytes: MEMORY.share(),
            bytes_max,
            bytes_wanted: WANTED_BYTES_MIN,
            held: BTreeMap::new(),
            held_checked_at: HELD_MIN,
        }
    }

    pub fn find(&self, number: u64) -> Option<Arc<StoredBlock>> {
        let newest = self.newest.get(&number).cloned();
        newest.or_else(|| self.held.get(&number)?.upgrade())
    }

    /// Grows the cache's target size, because this block had to be read from disk.
    pub fn on_miss(&mut self, block: &StoredBlock) {
        self.bytes_wanted = (self.bytes_wanted + 2 * block.weight()).min(self.bytes_max);
    }

    /// Inserts a block, replacing an earlier entry such as its uncertified form. Evicts the lowest numbers while the
    /// cache is too large.
    pub fn insert(&mut self, block: &Arc<StoredBlock>) {
        self.bytes_wanted = self.bytes_wanted.saturating_sub(block.weight() / SHRINK_RATIO).max(WANTED_BYTES_MIN);
        self.hold(block);
        self.bytes.add(block.weight());
        if let Some(replaced) = self.newest.insert(block.number, Arc::clone(block)) {
            self.bytes.sub(replaced.weight());
        }
        while self.is_too_large()
            && let Some((_, oldest)) = self.newest.pop_first()
        {
            self.bytes.sub(oldest.weight());
        }
    }

    /// Evicts the blocks below `number`, which have been pruned.
    pub fn forget_below(&mut self, number: u64) {
        let kept = self.newest.split_off(&number);
        for forgotten in std::mem::replace(&mut self.newest, kept).values() {
            self.bytes.sub(forgotten.weight());
        }
        self.held = self.held.split_off(&number);
    }

    fn is_too_large(&self) -> bool {
        let has_unwanted = self.bytes.own() > self.bytes_wanted && self.newest.len() > WANTED_BLOCKS_MIN;
        has_unwanted || self.bytes.own() > self.bytes_max || self.bytes.is_too_much()
    }

    /// Keeps a weak reference to the block, so that it can be found after eviction while a stream still holds it. Dead
    /// references are removed whenever their map has doubled.
    fn hold(&mut self, block: &Arc<StoredBlock>) {
        self.held.insert(block.number, Arc::downgrade(block));
        if self.held.len() < self.held_checked_at {
            return;
        }
        self.held.retain(|_, block| block.strong_count() > 0);
        self.held_checked_at = (self.held.len() * 2).max(HELD_MIN);
    }
}

/// Even without any miss the cache keeps this many bytes or `WANTED_BLOCKS_MIN` blocks, whichever is more.
const WANTED_BYTES_MIN: usize = 256 << 10;
const WANTED_BLOCKS_MIN: usize = 16;
/// The cache's target size shrinks by one byte for this many inserted bytes. Readers with a steady lag then miss about
/// one block in 64.
const SHRINK_RATIO: usize = 64;
/// Dead weak references to evicted blocks are removed only once the cache has this many references. Each keeps half a
/// KiB allocated.
const HELD_MIN: usize = 64;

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
    fn the_cache_is_as_large_as_its_readers_lag() {
        let mut cache = Cache::new(64 << 20);
        let mut numbers = 1_000..;
        let mut misses_of = |cache: &mut Cache, blocks: usize, lag: u64| {
            let mut misses = 0;
            for number in numbers.by_ref().take(blocks) {
                cache.insert(&block(number, 20_000));
                if cache.find(number - lag).is_none() {
                    cache.on_miss(&block(number - lag, 20_000));
                    misses += 1;
                }
            }
            misses
        };
        assert_eq!(misses_of(&mut cache, 200, 0), 0);
        assert_eq!(cache.newest.len(), WANTED_BLOCKS_MIN);
        assert!(misses_of(&mut cache, 200, 50) > 0);
        assert!(misses_of(&mut cache, 200, 50) <= 4, "a reader that lags finds its blocks after a while");
        misses_of(&mut cache, 8_000, 0);
        assert_eq!(cache.newest.len(), WANTED_BLOCKS_MIN);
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
