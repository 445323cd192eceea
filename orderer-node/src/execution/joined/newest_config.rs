//! The newest configuration of a channel that is known at this node.
//!
//! Usually the newest configuration is the one in force. But the ledger may hold a config block a moment earlier, and
//! after a restart until the replay has caught up. Conversely, the replicated state is ahead of a ledger that lacks
//! blocks. Whoever reads blocks is checked against the later of the two configurations, so that nobody is sent the
//! block that takes their right away.

use std::sync::{Arc, Mutex};

use block_store::consenter_history::{HistoryError, config_of};
use block_store::ledger::{Ledger, StoredBlock};
use block_store::locking::lock_without_stalling_runtime;
use fabric_channel::ChannelConfig;
use fabric_proto::common::{Block, BlockMetadata};
use fabric_proto::metadata::last_config_index;
use frontend_shim::channels::Channel;
use prost::Message as _;

/// Caches the ledger's last configuration, so that each config block is read once.
#[derive(Debug, Default)]
pub struct NewestConfig(Mutex<CachedLedgerConfig>);

#[derive(Debug, Default)]
struct CachedLedgerConfig {
    /// The ledger's height when the cache was last refreshed.
    height: u64,
    /// The number of the last config block below `height`.
    config_block: Option<u64>,
    /// The configuration in `config_block`.
    config: Option<Arc<ChannelConfig>>,
}

impl NewestConfig {
    /// The later of the ledger's newest configuration and the one in force in `served`. May read files.
    pub(super) fn get(&self, ledger: &Ledger, served: &Channel) -> Arc<ChannelConfig> {
        let mut looked = lock_without_stalling_runtime(&self.0);
        looked.look(ledger);
        let in_force = served.config();
        match &looked.config {
            Some(stored) if stored.sequence() > in_force.sequence() => Arc::clone(stored),
            _ => in_force,
        }
    }
}

impl CachedLedgerConfig {
    /// Refreshes the cached configuration from the ledger. A failed read is repeated at the next call. The stale entry
    /// does no harm meanwhile, because the ledger cannot serve the unreadable block either.
    fn look(&mut self, ledger: &Ledger) {
        let height = ledger.height();
        if height == self.height {
            return;
        }
        let newest = height.checked_sub(1).and_then(|newest| ledger.read(newest).ok().flatten());
        let Some(config_block) = newest.and_then(|newest| config_block_of(&newest)) else { return };
        if self.config_block != Some(config_block) {
            self.config = match config_of(ledger, config_block) {
                Err(HistoryError::Ledger(_)) => return,
                read => read.ok().map(Arc::new),
            };
            self.config_block = Some(config_block);
        }
        self.height = height;
    }
}

/// The number of the config block that governs the successor of `block`.
fn config_block_of(block: &StoredBlock) -> Option<u64> {
    if block.config {
        return Some(block.number);
    }
    let metadata = BlockMetadata::decode(block.metadata()).ok()?;
    last_config_index(&Block { metadata: Some(metadata), ..Block::default() }).ok()
}
