//! Reads blocks from the cache or the segment files.

use std::sync::Arc;

use bytes::Bytes;
use replica_host::stages::Stage;

use super::block::StoredBlock;
use super::error::LedgerError;
use super::files;
use super::index::Entry;
use super::state::{Ledger, State};

impl Ledger {
    /// Block `number` if it is in memory.
    #[must_use]
    pub fn cached(&self, number: u64) -> Option<Arc<StoredBlock>> {
        self.cache().find(number)
    }

    /// Block `number` with its certificate if it has one; `None` if it is not stored. May read a file.
    pub fn read(&self, number: u64) -> Result<Option<Arc<StoredBlock>>, LedgerError> {
        match self.cached(number) {
            Some(block) => Ok(Some(block)),
            None => {
                let first = self.first();
                let read = Stage::Ledger.within(|| self.read_from_files(number));
                // Retry if the ledger was pruned during the read, because pruning may have emptied the segment file.
                if read.is_err() && self.first() != first {
                    return self.read(number);
                }
                if !read.as_ref().is_err_and(LedgerError::is_damage) {
                    return read;
                }
                // Try to repair a flipped bit, and read again whatever the result: a concurrent call may have done the
                // repair.
                self.correct(number, &mut self.state());
                self.read_from_files(number).inspect_err(|error| self.note_damage(number, error, &mut self.state()))
            }
        }
    }

    /// The first damage that a read has found since the ledger was opened, with its block and position.
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        self.damage.get().map(String::as_str)
    }

    fn read_from_files(&self, number: u64) -> Result<Option<Arc<StoredBlock>>, LedgerError> {
        let mut state = self.state();
        let Some(entry) = state.index.find(number) else {
            return Ok(None);
        };
        let (block, block_path) = state.files.file(entry.block.segment)?;
        let place = self.locate(number, entry.block, &state);
        let certificate = match entry.certificate {
            Some(position) => Some((state.files.file(position.segment)?, self.locate(number, position, &state))),
            None => None,
        };
        // Release the state lock before reading the files. A record stays at its position in a file that is open.
        drop(state);
        let encoded = files::read_at(&*block, &block_path, place)?.payload;
        let slot0 = match certificate {
            Some(((file, path), position)) => Some(files::read_at(&*file, &path, position)?.payload),
            None => None,
        };
        let block = assemble(number, &encoded, slot0)?;
        // The read succeeded, so take the block off the list of damaged ones: a disk may fail to read a sector only for
        // a while.
        self.flaws().lost.remove(&number);
        // An uncertified block is not cached: it could replace the certified form that another thread is inserting.
        if !block.certified {
            return Ok(Some(block));
        }
        let block = block.within_message().map_err(|source| LedgerError::Malformed { number, source })?;
        let mut cache = self.cache();
        cache.on_miss(&block);
        cache.insert(&block);
        drop(cache);
        Ok(Some(block))
    }

    /// Handles an append under a block number that the ledger has already. Succeeds only if the headers are equal, or
    /// the stored block is pruned or too damaged to compare.
    pub(super) fn accept_again(&self, block: &StoredBlock) -> Result<(), LedgerError> {
        let stored = self.read(block.number);
        if self.is_mending && stored.as_ref().is_err_and(LedgerError::is_damage) {
            let is_other = self.header_hash(block.number)?.is_some_and(|hash| hash != block.header.hash());
            return if is_other { Err(LedgerError::Fork { number: block.number }) } else { Ok(()) };
        }
        match stored? {
            Some(stored) if stored.header == block.header => Ok(()),
            None if block.number < self.first() => Ok(()),
            _ => Err(LedgerError::Fork { number: block.number }),
        }
    }

    /// Reads a block for [`Ledger::certify`], which already holds the state lock. The block's certificate is not read.
    pub(super) fn read_entry(
        &self,
        state: &mut State,
        number: u64,
        entry: Entry,
    ) -> Result<Arc<StoredBlock>, LedgerError> {
        if let Some(block) = self.cached(number) {
            return Ok(block);
        }
        let (file, path) = state.files.file(entry.block.segment)?;
        let place = self.locate(number, entry.block, state);
        let mut read = files::read_at(&*file, &path, place);
        if read.is_err() {
            self.correct(number, state);
            read = files::read_at(&*file, &path, place);
        }
        read.and_then(|record| assemble(number, &record.payload, None))
            .inspect(|block| self.cache().on_miss(block))
            .inspect_err(|error| self.note_damage(number, error, state))
    }

    fn note_damage(&self, number: u64, error: &LedgerError, state: &mut State) {
        if error.is_damage() {
            self.damage.get_or_init(|| format!("block {number} cannot be read: {error}"));
            self.note_loss(number, error, state);
        }
    }
}

fn assemble(number: u64, encoded: &Bytes, slot0: Option<Bytes>) -> Result<Arc<StoredBlock>, LedgerError> {
    let block = StoredBlock::decode(encoded);
    let block = match slot0 {
        Some(slot0) => block.and_then(|block| block.certify(&slot0)),
        None => block,
    };
    block.map_err(|source| LedgerError::Malformed { number, source })
}
