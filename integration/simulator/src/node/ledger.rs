//! A node's blocks, stored by the product's ledger on a simulated disk.

use std::path::Path;
use std::sync::Arc;

use block_store::ledger::{Ledger, LedgerError, LedgerOptions};
use block_store::limits::LEDGER_SYNC_INTERVAL;
use bytes::Bytes;
use fabric_proto::common::{Block, BlockData};
use fabric_proto::metadata::block_metadata;
use mod_smart::Time;
use prost::Message as _;

use super::End;
use super::disk::SimDisk;
use crate::queue::{Place, SharedBlock};
use crate::world::World;

/// The ledger of one process.
pub(crate) struct NodeLedger {
    store: Ledger,
    disk: SimDisk,
    synced_at: Time,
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

    fn append(&self, blocks: &[SharedBlock]) -> Result<(), LedgerError> {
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

impl World {
    /// Appends the node's new blocks. Returns whether the node is still running.
    pub fn keep_blocks(&mut self, place: Place) -> bool {
        let Some(process) = &self.nodes[place].process else { return false };
        let appended = process.ledger.append(&process.application.blocks);
        self.goes_on_after(place, appended)
    }

    /// Syncs the ledger if that is due. Returns whether the node is still running.
    pub fn sync_blocks_now_and_then(&mut self, place: Place) -> bool {
        let Some(process) = &self.nodes[place].process else { return false };
        process.ledger.synced_at.after(LEDGER_SYNC_INTERVAL) > self.now || self.sync_blocks(place)
    }

    /// Syncs the ledger now. Returns whether the node is still running.
    pub fn sync_blocks(&mut self, place: Place) -> bool {
        let node = &mut self.nodes[place];
        let Some(process) = &mut node.process else { return false };
        process.ledger.synced_at = self.now;
        let synced = process.ledger.store.sync();
        if synced.is_ok() {
            node.blocks_synced = process.ledger.tip().0;
        }
        self.goes_on_after(place, synced)
    }

    fn goes_on_after(&mut self, place: Place, outcome: Result<(), LedgerError>) -> bool {
        if let Err(error) = &outcome {
            self.trace.say(self.now, || format!("{place} cannot write its ledger: {error}"));
            self.end(place, End::Killed);
        }
        outcome.is_ok()
    }
}

/// Segments that a short world fills.
const SMALL: LedgerOptions = LedgerOptions { cache_bytes_max: 0, segment_bytes: 4 << 10 };
