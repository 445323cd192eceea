//! The ledger's part in fetching missing blocks.

use std::ops::Range;
use std::sync::MutexGuard;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use fabric_proto::block::Tip;
use fabric_proto::common::BlockHeader;

use super::backlog::Backlog;
use super::block::{self, StoredBlock};
use super::error::LedgerError;
use super::files;
use super::state::{Ledger, State};
use crate::limits::{LEDGER_BACKLOG_BLOCKS_MAX, LEDGER_BACKLOG_BYTES_MAX};

/// A gap at the end of a ledger: blocks that the node's replicated state has passed, and that must be fetched.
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
    /// The hash of the previous block's header.
    pub previous_hash: [u8; 32],
    /// The hash of the block's data.
    pub data_hash: [u8; 32],
}

impl Ledger {
    /// Declares that the node's replicated state continues the chain after block `tip`. Returns whether the ledger
    /// lacks blocks up to `tip`. [`Ledger::missing`] names them until they are appended.
    ///
    /// # Errors
    /// [`LedgerError::Fork`] if the ledger has another block under the number of `tip`.
    pub fn expect(&self, tip: Tip) -> Result<bool, LedgerError> {
        let mut state = self.state();
        if tip.number < state.index.height() {
            drop(state);
            // Accept a `tip` whose block is pruned or damaged here, and so cannot be compared. The node's state is
            // compared with the ledger later, once it has passed such blocks.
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

    /// The blocks that must be fetched, because the node's state has passed them and the ledger does not have them.
    #[must_use]
    pub fn missing(&self) -> Option<Missing> {
        let state = self.state();
        let (from, tip) = (state.index.height(), state.backlog?.tip);
        (from <= tip.number).then_some(Missing { from, tip })
    }

    /// The block numbers of [`Self::missing`], possibly slightly stale. Never waits for the disk, so status reports can
    /// use it.
    #[must_use]
    pub fn missing_numbers(&self) -> Range<u64> {
        self.height()..self.missing_until.load(Ordering::Relaxed)
    }

    pub(super) fn publish_missing(&self, state: &State) {
        self.missing_until.store(state.backlog.map_or(0, |it| it.tip.number.saturating_add(1)), Ordering::Relaxed);
    }

    /// Waits until each block below `height` is stored, known to be missing, or queued on disk behind missing blocks.
    /// [`Ledger::sync`] makes the queued blocks durable too. Call this only after [`Ledger::expect`] has found blocks
    /// missing.
    pub async fn wait_until_taken(&self, height: u64) {
        // The ledger owns the sender of this watch channel, so the wait cannot fail.
        let _ = self.taken.subscribe().wait_for(|taken| *taken >= height).await;
    }

    /// The encoded block that directly follows `tip`, if it is queued on disk behind missing blocks.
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

    /// Appends the queued blocks to the ledger once no block before them is missing, and publishes the new heights.
    /// Releases the state lock between portions.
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

    /// Appends a bounded number of the blocks that were queued behind a gap. Returns whether more may follow.
    fn store_some_backlog(&self, state: &mut State) -> Result<bool, LedgerError> {
        let mut bytes = 0;
        for _ in 0..LEDGER_BACKLOG_BLOCKS_MAX {
            let number = state.index.height();
            if state.backlog.take_if(|backlog| backlog.newest.number < number).is_some() {
                self.flaws().shortfall = None;
            }
            let Some(backlog) = &mut state.backlog else { return Ok(false) };
            let Some(next) = backlog.waiting(number, &state.spool) else { return Ok(false) };
            // Count this block as missing before reading it from the backlog file, so that it is fetched from other
            // nodes if the read fails.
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
    /// False if the node's replicated state expects a block with another hash under the number of `tip`.
    pub(super) fn agrees_with(&self, tip: Tip) -> bool {
        self.backlog.is_none_or(|backlog| backlog.agrees_with(tip, &self.spool))
    }
}

/// The header's two hashes. `None` only for block 0, which has no previous hash.
fn link_of(header: &BlockHeader) -> Option<Link> {
    let (previous_hash, data_hash) = (header.previous_hash[..].try_into().ok()?, header.data_hash[..].try_into().ok()?);
    Some(Link { previous_hash, data_hash })
}
