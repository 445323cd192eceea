//! What blocks take in memory, wherever they are held.
//!
//! Those that a cache holds are bounded there. The others are held by streams whose clients have not read them yet: there may be one for each, and clients
//! may take hours.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::cache;
use crate::limits::HELD_BLOCKS_BYTES_MAX;

/// Counts a block until it is dropped.
#[derive(Debug)]
pub(super) struct Weight(usize);

impl Weight {
    /// Of a block of so many bytes.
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

/// Do streams hold so much that they should take no further block whole?
#[must_use]
pub fn is_too_much_held() -> bool {
    IN_MEMORY.load(Ordering::Relaxed).saturating_sub(cache::MEMORY.used()) > HELD_BLOCKS_BYTES_MAX
}

static IN_MEMORY: AtomicUsize = AtomicUsize::new(0);

/// Decoded header, positions, counters and the entry in a map, rounded up.
const BLOCK_OVERHEAD_BYTES: usize = 512;
