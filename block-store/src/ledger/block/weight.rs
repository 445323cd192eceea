//! Accounts for the memory of all blocks, cached or not.
//!
//! The cache bounds its own blocks. The others are held by Deliver streams whose clients have not read them yet: each
//! stream may hold one, for hours.

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::ledger::budget::MEMORY;
use crate::limits::HELD_BLOCKS_BYTES_MAX;

/// Counts a block's memory towards the process's total, until dropped.
#[derive(Debug)]
pub(in crate::ledger) struct Weight(usize);

impl Weight {
    /// Adds a block of `bytes` bytes, plus a fixed overhead, to the process's total of blocks in memory.
    pub fn new(bytes: usize) -> Self {
        let weight = bytes + BLOCK_OVERHEAD_BYTES;
        IN_MEMORY.fetch_add(weight, Ordering::Relaxed);
        Self(weight)
    }

    pub const fn bytes(&self) -> usize {
        self.0
    }
}

impl Drop for Weight {
    fn drop(&mut self) {
        IN_MEMORY.fetch_sub(self.0, Ordering::Relaxed);
    }
}

/// Whether the blocks that only slow Deliver streams keep in memory exceed their limit. Further blocks should then be
/// read and sent in pieces.
#[must_use]
pub fn is_too_much_held() -> bool {
    IN_MEMORY.load(Ordering::Relaxed).saturating_sub(MEMORY.used()) > HELD_BLOCKS_BYTES_MAX
}

static IN_MEMORY: AtomicUsize = AtomicUsize::new(0);

/// A block's memory beyond its bytes: decoded header, positions, counters and the entry in a map, rounded up.
const BLOCK_OVERHEAD_BYTES: usize = 512;
