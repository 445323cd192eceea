//! Blocks that wait to be stored because earlier ones are missing here (docs/internals/damage.md#blocks-behind-a-gap).
//!
//! A node may continue from a tip that its ledger has not reached. The blocks that the node cuts then wait in the
//! [`spool`], because possibly no ledger anywhere can take them. A spooled block counts only if the hash chain leads to
//! it from the newest block that the node's state names: after a disaster recovery the chain may have taken another
//! course.

mod spool;

use bytes::Bytes;

pub(super) use self::spool::Spool;
use super::block::StoredBlock;
use super::{LedgerError, Tip};

/// The blocks that a ledger expects: those up to `tip` are fetched, and the later ones are in the spool.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    /// The last block that has to be fetched.
    pub tip: Tip,
    pub newest: Tip,
}

impl Backlog {
    /// The backlog of a ledger with `height` blocks whose node continues after `newest`. Spooled blocks on the hash
    /// chain down from `newest` need not be fetched.
    pub fn new(newest: Tip, spool: &Spool, height: u64) -> Self {
        let mut tip = newest;
        while tip.number >= height.max(1)
            && let Some(block) = spool.find(tip.number).filter(|block| block.header_hash == tip.header_hash)
        {
            tip = Tip { number: tip.number - 1, header_hash: block.previous_hash };
        }
        Self { tip, newest }
    }

    /// False if a different block is known under `tip`'s number. Blocks below `self.tip` are unknown, so they always
    /// agree.
    pub fn agrees_with(&self, tip: Tip, spool: &Spool) -> bool {
        let known = if tip.number == self.tip.number { Some(self.tip) } else { self.waiting(tip.number, spool) };
        known.is_none_or(|known| known == tip)
    }

    /// The number and hash of block `number`, if that block waits in the spool.
    pub fn waiting(&self, number: u64, spool: &Spool) -> Option<Tip> {
        let block = spool.find(number).filter(|_| self.tip.number < number && number <= self.newest.number)?;
        Some(Tip { number, header_hash: block.header_hash })
    }

    /// Spools the block that follows `self.newest`. A block in the missing range is ignored: it was in flight when the
    /// range became missing, and is fetched with the others.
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
