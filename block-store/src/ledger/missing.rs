//! The ledger's part in fetching missing blocks.

use std::ops::Range;
use std::sync::MutexGuard;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use fabric_proto::common::BlockHeader;

use super::backlog::Backlog;
use super::block::{self, StoredBlock};
use super::{Ledger, LedgerError, State, Tip, files};
use crate::limits::{LEDGER_BACKLOG_BLOCKS_MAX, LEDGER_BACKLOG_BYTES_MAX};

/// Blocks that a ledger lacks although the ones after them are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missing {
    /// The number of the first missing block.
    pub from: u64,
    /// The last missing block.
    pub tip: Tip,
}

/// The two hashes of a block header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The hash of the header before it.
    pub previous_hash: [u8; 32],
    /// The hash of the block's data.
    pub data_hash: [u8; 32],
}

impl Ledger {
    /// Declares that the node's state continues the chain after this block. Returns whether blocks up to it are missing
    /// here; [`Ledger::missing`] names them until they are appended.
    ///
    /// # Errors
    /// [`LedgerError::Fork`] if another block has its number here.
    pub fn expect(&self, tip: Tip) -> Result<bool, LedgerError> {
        let mut state = self.state();
        if tip.number < state.index.height() {
            drop(state);
            // A state that ends in pruned or lost blocks is compared with the ledger once it has come beyond them.
            return if self.header_hash(tip.number)?.is_none_or(|stored| stored == tip.header_hash) {
                Ok(false)
            } else {
                Err(LedgerError::Fork { number: tip.number })
            };
        }
        if !state.agrees_with(tip) {
            return Err(LedgerError::WrongTip { number: tip.number });
        }
        if state.backlog.is_none_or(|known| known.newest.number < tip.number) {
            state.backlog = Some(Backlog::new(tip, &state.spool, state.index.height()));
            self.taken.send_replace(tip.number + 1);
        }
        self.store_backlog(state)?;
        Ok(self.missing().is_some())
    }

    /// The blocks that are expected and not here.
    #[must_use]
    pub fn missing(&self) -> Option<Missing> {
        let state = self.state();
        let (from, tip) = (state.index.height(), state.backlog?.tip);
        (from <= tip.number).then_some(Missing { from, tip })
    }

    /// The numbers of [`Self::missing`] as of a moment ago. It waits for no disk, so it serves reports.
    #[must_use]
    pub fn lately_missing(&self) -> Range<u64> {
        self.height()..self.missing_until.load(Ordering::Relaxed)
    }

    pub(super) fn publish_missing(&self, state: &State) {
        self.missing_until.store(state.backlog.map_or(0, |it| it.tip.number.saturating_add(1)), Ordering::Relaxed);
    }

    /// Waits until each block below this height is stored, waits to be, or is missing. [`Ledger::sync`] makes those that
    /// wait durable too. Only for a ledger that [expects](Ledger::expect) blocks.
    pub async fn has_taken(&self, height: u64) {
        // The ledger owns the sender, so the wait cannot fail.
        let _ = self.taken.subscribe().wait_for(|taken| *taken >= height).await;
    }

    /// The block that has waited to follow this one.
    #[must_use]
    pub fn waiting_after(&self, tip: Tip) -> Option<Bytes> {
        let (state, number) = (self.state(), tip.number + 1);
        state.spool.find(number).filter(|block| block.previous_hash == tip.header_hash)?;
        state.spool.read(number)
    }

    /// Up to `count` headers from block `last` downwards, not below block 1. Empty if block `last` is not stored. Reads
    /// a few bytes of each block without verifying the checksum: the receiver notices any change when it chains the
    /// hashes.
    pub fn links(&self, last: u64, count: usize) -> Result<Vec<Link>, LedgerError> {
        let lowest = last.saturating_sub(count as u64) + 1;
        let mut links = Vec::new();
        for number in (lowest..=last).rev() {
            let Some(link) = self.link(number)? else { break };
            links.push(link);
        }
        Ok(links)
    }

    fn link(&self, number: u64) -> Result<Option<Link>, LedgerError> {
        if let Some(block) = self.cached(number) {
            return Ok(link_of(&block.header));
        }
        let mut state = self.state();
        let Some(entry) = state.index.find(number) else { return Ok(None) };
        let (file, _) = state.files.file(entry.block.segment)?;
        drop(state);
        let start = files::read_start_at(&*file, entry.block, block::HEADER_FIELD_BYTES_MAX)?;
        let header =
            block::decode_leading_header(&start).map_err(|source| LedgerError::Malformed { number, source })?;
        Ok(link_of(&header))
    }

    /// Stores the backlog, once no block before it is missing, and tells the watchers. Others get the lock in between.
    pub(super) fn store_backlog<'a>(&'a self, mut state: MutexGuard<'a, State>) -> Result<(), LedgerError> {
        loop {
            let is_more = self.store_some_backlog(&mut state);
            self.publish(&state.index);
            self.publish_missing(&state);
            drop(state);
            if !is_more? {
                return Ok(());
            }
            std::thread::yield_now();
            state = self.state();
        }
    }

    /// Returns whether more may follow.
    fn store_some_backlog(&self, state: &mut State) -> Result<bool, LedgerError> {
        let mut bytes = 0;
        for _ in 0..LEDGER_BACKLOG_BLOCKS_MAX {
            let number = state.index.height();
            if state.backlog.take_if(|backlog| backlog.newest.number < number).is_some() {
                self.flaws().shortfall = None;
            }
            let Some(backlog) = &mut state.backlog else { return Ok(false) };
            let Some(next) = backlog.waiting(number, &state.spool) else { return Ok(false) };
            // So it is fetched, if it cannot be read.
            backlog.tip = next;
            let Some(encoded) = state.spool.read(number) else { return Ok(false) };
            let block = StoredBlock::decode(&encoded).map_err(|source| LedgerError::Malformed { number, source })?;
            self.store(state, &block, &encoded)?;
            bytes += encoded.len();
            if bytes >= LEDGER_BACKLOG_BYTES_MAX {
                break;
            }
        }
        Ok(true)
    }
}

impl State {
    /// False if another block is expected under this number.
    pub(super) fn agrees_with(&self, tip: Tip) -> bool {
        self.backlog.is_none_or(|backlog| backlog.agrees_with(tip, &self.spool))
    }
}

/// Block 0 links to nothing, and no other header lacks a hash.
fn link_of(header: &BlockHeader) -> Option<Link> {
    let (previous_hash, data_hash) = (header.previous_hash[..].try_into().ok()?, header.data_hash[..].try_into().ok()?);
    Some(Link { previous_hash, data_hash })
}
