//! Remembers which config blocks of a ledger are known to be in force.
//!
//! A block may be in the ledger before the configuration that governs it is in force: briefly after each config block,
//! and after a restart until the process has caught up. Deliver finds that out from the blocks and records it here, so
//! that only the first reader has to decode them.

use std::sync::atomic::{AtomicU64, Ordering};

/// How far the configurations of one channel's ledger are known to be in force. The numbers only grow.
#[derive(Debug, Default)]
pub(crate) struct ConfigsInForce {
    /// For every config block up to this number, its configuration or a later one is in force.
    config_block: AtomicU64,
    /// For every block below this height, the configuration that governs it or a later one is in force.
    height: AtomicU64,
    /// The newest config block whose configuration readers have waited for so long that a warning was logged.
    late: AtomicU64,
}

impl ConfigsInForce {
    pub(crate) fn covers_config_block(&self, number: u64) -> bool {
        number <= self.config_block.load(Ordering::Acquire)
    }

    pub(crate) fn on_config_block(&self, number: u64) {
        self.config_block.fetch_max(number, Ordering::AcqRel);
    }

    pub(crate) fn covers_height(&self, height: u64) -> bool {
        height <= self.height.load(Ordering::Acquire)
    }

    pub(crate) fn on_height(&self, height: u64) {
        self.height.fetch_max(height, Ordering::AcqRel);
    }

    /// Records that a reader has waited too long for this block's configuration to come into force. Returns true for
    /// the first such reader, so that the warning is logged once.
    pub(crate) fn on_late(&self, number: u64) -> bool {
        self.late.fetch_max(number, Ordering::AcqRel) < number
    }
}
