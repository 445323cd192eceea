//! The ledgers that are open, and those that were too damaged to open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use block_store::ledger::Ledger;
use fabric_proto::ChannelId;

/// The ledger that was last opened for each channel. Nothing else holds the ledger of a failed channel.
#[derive(Debug, Default)]
pub(crate) struct OpenLedgers {
    open: Mutex<BTreeMap<ChannelId, Arc<Ledger>>>,
    /// The channels whose ledgers were too damaged to be opened, at the last attempt.
    too_damaged: Mutex<BTreeSet<ChannelId>>,
}

impl OpenLedgers {
    pub(crate) fn all(&self) -> MutexGuard<'_, BTreeMap<ChannelId, Arc<Ledger>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn too_damaged(&self) -> MutexGuard<'_, BTreeSet<ChannelId>> {
        self.too_damaged.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What an operator can do about damage that the node cannot repair.
pub(crate) const REMEDY: &str = "start an orderer that has the blocks, or copy the ledger from another node or a backup \
                                 (docs/backup-and-recovery.md#damaged-files)";
