//! Blocks that wait to be stored because earlier ones are missing here.
//!
//! After a state transfer a node continues from a tip that its ledger has not reached. The blocks that it cuts wait
//! here. When the bound is exceeded, the oldest is dropped and the tip moves up: other nodes hold that block too, so it
//! can be fetched like those before it.

use std::collections::VecDeque;

use bytes::Bytes;

use super::block::StoredBlock;
use super::budget::{MEMORY, Share};
use super::{LedgerError, Tip};
use crate::limits::{LEDGER_BACKLOG_BLOCKS_MAX, LEDGER_BACKLOG_BYTES_MAX};

/// The blocks that wait behind the missing ones.
#[derive(Debug)]
pub(super) struct Backlog {
    /// The last block that has to be fetched.
    tip: Tip,
    waiting: VecDeque<Waiting>,
    bytes: Share,
}

#[derive(Debug)]
struct Waiting {
    tip: Tip,
    encoded: Bytes,
}

impl Backlog {
    pub fn new(tip: Tip) -> Self {
        Self { tip, waiting: VecDeque::new(), bytes: MEMORY.share() }
    }

    /// The last block that has to be fetched.
    pub fn tip(&self) -> Tip {
        self.tip
    }

    /// The newest known block.
    pub fn newest(&self) -> Tip {
        self.waiting.back().map_or(self.tip, |waiting| waiting.tip)
    }

    /// False if another block is known under this number. Blocks below the tip are not remembered.
    pub fn agrees_with(&self, tip: Tip) -> bool {
        let mut known = std::iter::once(self.tip).chain(self.waiting.iter().map(|waiting| waiting.tip));
        known.find(|known| known.number == tip.number).is_none_or(|known| known == tip)
    }

    /// Takes the block after the newest one. A block in the missing range is ignored: it was in flight when the range
    /// became missing, and is fetched with the others.
    pub fn push(&mut self, block: &StoredBlock, encoded: Bytes, height: u64) -> Result<(), LedgerError> {
        let (number, newest) = (block.number, self.newest());
        let tip = Tip { number, header_hash: block.header.hash() };
        if number <= newest.number {
            return if self.agrees_with(tip) { Ok(()) } else { Err(LedgerError::WrongTip { number }) };
        }
        if number != newest.number + 1 {
            return Err(LedgerError::WrongNumber { number, given: number, height });
        }
        if block.header.previous_hash != newest.header_hash[..] {
            return Err(LedgerError::WrongPrevious { number });
        }
        self.bytes.add(encoded.len());
        self.waiting.push_back(Waiting { tip, encoded });
        while self.bytes.own() > LEDGER_BACKLOG_BYTES_MAX
            || self.waiting.len() > LEDGER_BACKLOG_BLOCKS_MAX
            || self.bytes.is_too_much()
        {
            let Some(oldest) = self.waiting.pop_front() else { break };
            self.bytes.sub(oldest.encoded.len());
            self.tip = oldest.tip;
        }
        Ok(())
    }

    /// The block that the ledger needs at this height, if it waits here.
    pub fn next(&self, height: u64) -> Option<Bytes> {
        let first = self.waiting.front().filter(|first| first.tip.number == height)?;
        Some(first.encoded.clone())
    }

    /// The ledger has gone on at this height, so the blocks below it wait no longer.
    pub fn skip_to(&mut self, height: u64) {
        while self.waiting.front().is_some_and(|first| first.tip.number < height) {
            self.on_stored();
        }
    }

    /// The block that [`Backlog::next`] gave has been stored.
    pub fn on_stored(&mut self) {
        if let Some(stored) = self.waiting.pop_front() {
            self.bytes.sub(stored.encoded.len());
            self.tip = stored.tip;
        }
    }
}
