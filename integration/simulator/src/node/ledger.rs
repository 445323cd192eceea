//! A node's blocks, stored by the product's ledger on a simulated disk.

use std::path::Path;
use std::sync::Arc;

use block_store::ledger::{Ledger, LedgerError, LedgerOptions};
use bytes::Bytes;
use fabric_proto::common::{Block, BlockData};
use fabric_proto::metadata::block_metadata;
use mod_smart::Time;
use prost::Message as _;

use super::disk::SimDisk;
use crate::queue::SharedBlock;

/// The ledger of one process.
pub(crate) struct NodeLedger {
    pub store: Ledger,
    disk: SimDisk,
    pub synced_at: Time,
}

impl NodeLedger {
    /// Opens the ledger on this disk. A disk that loses nothing but what was not synced leaves no damage.
    pub fn open(disk: &SimDisk, genesis: &Bytes, now: Time) -> Result<Self, LedgerError> {
        let disk = disk.of_one_life();
        let ledger = Ledger::open_on(Arc::new(disk.clone()), Path::new("ledger"), SMALL)?;
        if ledger.height() == 0 {
            ledger.append(0, genesis.clone())?;
        }
        Ok(Self { store: ledger, disk, synced_at: now })
    }

    /// Blocks from number 1 on, and the header hash of the last.
    pub fn tip(&self) -> (usize, [u8; 32]) {
        self.store.tip().map_or((0, [0; 32]), |tip| (tip.number as usize, tip.header_hash))
    }

    pub fn append(&self, blocks: &[SharedBlock]) -> Result<(), LedgerError> {
        for block in blocks.iter().skip(self.tip().0) {
            let metadata = block_metadata(block.last_config, Bytes::new(), Vec::new());
            let data = BlockData { data: block.data.clone() };
            let encoded = Block { header: Some(block.header.clone()), data: Some(data), metadata: Some(metadata) };
            self.store.append(block.header.number, encoded.encode_to_vec().into())?;
        }
        Ok(())
    }
}

/// The process has ended, so the ledger must not write anything more.
impl Drop for NodeLedger {
    fn drop(&mut self) {
        self.disk.end_life();
    }
}

/// Segments that a short world fills.
const SMALL: LedgerOptions = LedgerOptions { cache_bytes_max: 0, segment_bytes: 4 << 10 };
