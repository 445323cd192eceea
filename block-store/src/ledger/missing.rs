//! The ledger's part in fetching missing blocks.

use fabric_proto::common::BlockHeader;

use super::backlog::Backlog;
use super::block::{self, StoredBlock};
use super::{Ledger, LedgerError, State, Tip, files};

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
        match &state.backlog {
            Some(known) if !known.agrees_with(tip) => return Err(LedgerError::WrongTip { number: tip.number }),
            Some(known) if known.newest().number >= tip.number => {}
            _ => state.backlog = Some(Backlog::new(tip)),
        }
        Ok(true)
    }

    /// The blocks that are expected and not here.
    #[must_use]
    pub fn missing(&self) -> Option<Missing> {
        let state = self.state();
        let tip = state.backlog.as_ref()?.tip();
        Some(Missing { from: state.index.height(), tip })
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

    /// Stores the backlog, once no block before it is missing.
    pub(super) fn store_backlog(&self, state: &mut State) -> Result<(), LedgerError> {
        loop {
            let height = state.index.height();
            let Some(backlog) = &state.backlog else { return Ok(()) };
            let Some(encoded) = backlog.next(height) else {
                if backlog.newest().number < height {
                    state.backlog = None;
                }
                return Ok(());
            };
            let block =
                StoredBlock::decode(&encoded).map_err(|source| LedgerError::Malformed { number: height, source })?;
            self.store(state, &block, &encoded)?;
            if let Some(backlog) = &mut state.backlog {
                backlog.on_stored();
            }
        }
    }
}

/// Block 0 links to nothing, and no other header lacks a hash.
fn link_of(header: &BlockHeader) -> Option<Link> {
    let (previous_hash, data_hash) = (header.previous_hash[..].try_into().ok()?, header.data_hash[..].try_into().ok()?);
    Some(Link { previous_hash, data_hash })
}
