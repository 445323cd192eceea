//! Appends a node's new blocks to its ledger, and syncs the ledger.

use block_store::ledger::LedgerError;
use block_store::limits::LEDGER_SYNC_INTERVAL;

use crate::node::End;
use crate::queue::Place;
use crate::world::World;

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
