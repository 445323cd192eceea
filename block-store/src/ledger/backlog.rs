//! Blocks that wait to be stored because earlier ones are missing here (docs/internals/damage.md#blocks-behind-a-gap).
//!
//! After a state transfer, a node may continue from a block that its ledger has not reached. The blocks that the node
//! cuts then wait in a file, the [`spool`], because every other ledger may have the same gap. A spooled block counts
//! only if the hash chain leads to it from the newest block that the node's state names: after a disaster recovery the
//! chain may have taken another course.

mod spool;

use bytes::Bytes;
use fabric_proto::block::Tip;

pub(super) use self::spool::Spool;
use super::block::StoredBlock;
use super::error::LedgerError;

/// The blocks beyond a ledger's height that the node knows of. Those up to `tip` must be fetched from other nodes, and
/// the later ones, up to `newest`, are queued in the file `backlog`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    /// The last block that has to be fetched from other nodes.
    pub tip: Tip,
    pub newest: Tip,
}

impl Backlog {
    /// Works out what a ledger of `height` blocks must fetch if its node continues after block `newest`. Blocks in the
    /// `spool` file that are on the hash chain down from `newest` need not be fetched.
    pub fn new(newest: Tip, spool: &Spool, height: u64) -> Self {
        let mut tip = newest;
        while tip.number >= height.max(1)
            && let Some(block) = spool.find(tip.number).filter(|block| block.header_hash == tip.header_hash)
        {
            tip = Tip { number: tip.number - 1, header_hash: block.previous_hash };
        }
        Self { tip, newest }
    }

    /// False if the backlog expects a block with another hash under `tip`'s number. The hashes of the missing blocks
    /// are unknown except for the last, so the others always agree.
    pub fn agrees_with(&self, tip: Tip, spool: &Spool) -> bool {
        let known = if tip.number == self.tip.number { Some(self.tip) } else { self.waiting(tip.number, spool) };
        known.is_none_or(|known| known == tip)
    }

    /// The number and hash of block `number`, if that block is queued in the `spool` file behind the missing ones.
    pub fn waiting(&self, number: u64, spool: &Spool) -> Option<Tip> {
        let block = spool.find(number).filter(|_| self.tip.number < number && number <= self.newest.number)?;
        Some(Tip { number, header_hash: block.header_hash })
    }

    /// Queues the block that follows `self.newest` in the `spool` file. A block in the missing range is ignored: it was
    /// in flight when the range became missing, and is fetched with the others.
    pub fn push(
        &mut self,
        block: &StoredBlock,
        encoded: &Bytes,
        spool: &mut Spool,
        height: u64,
    ) -> Result<(), LedgerError> {
        let number = block.number;
        let tip = Tip { number, header_hash: block.header.hash() };
        if number <= self.newest.number {
            return if self.agrees_with(tip, spool) { Ok(()) } else { Err(LedgerError::WrongTip { number }) };
        }
        if number != self.newest.number + 1 {
            return Err(LedgerError::WrongNumber { number, given: number, height });
        }
        if block.header.previous_hash != self.newest.header_hash[..] {
            return Err(LedgerError::WrongPrevious { number });
        }
        spool.keep(&block.header, encoded)?;
        self.newest = tip;
        Ok(())
    }
}
