//! Appends blocks and certificates to a ledger, and makes them durable.

use std::sync::{Arc, PoisonError};
use std::time::Instant;

use bytes::Bytes;
use fabric_proto::block::Tip;
use replica_host::disk::Disk;
use replica_host::stages::Stage;

use super::block::StoredBlock;
use super::error::LedgerError;
use super::files::Full;
use super::segment::{self, Kind};
use super::state::{Ledger, State};
use super::summary;
use crate::limits::LEDGER_RECORD_BYTES_MAX;

impl Ledger {
    /// Stores an encoded block as number `number`. Durable after the next [`Ledger::sync`].
    ///
    /// A block whose metadata does not parse is refused: it could never be certified. A block that is stored already is
    /// accepted again if its header is the same. While earlier blocks are being fetched, the new block is queued in the
    /// file `backlog`. This call blocks on a file write.
    pub fn append(&self, number: u64, encoded: Bytes) -> Result<(), LedgerError> {
        let _entered = Stage::Ledger.enter();
        check_size(number, encoded.len())?;
        let block = StoredBlock::decode_new(&encoded).map_err(|source| LedgerError::Malformed { number, source })?;
        let mut state = self.state();
        if state.files.is_retired {
            return Ok(());
        }
        let height = state.index.height();
        if block.number != number {
            return Err(LedgerError::WrongNumber { number: block.number, given: number, height });
        }
        if number < height {
            drop(state);
            return self.accept_again(&block);
        }
        if number > height {
            let lacking = LedgerError::WrongNumber { number, given: number, height };
            let State { backlog, spool, .. } = &mut *state;
            let backlog = backlog.as_mut().ok_or(lacking)?;
            backlog.push(&block, &encoded, spool, height)?;
            self.taken.send_replace(backlog.newest.number + 1);
            self.publish_missing(&state);
            return Ok(());
        }
        self.store(&mut state, &block, &encoded)?;
        self.store_backlog(state)
    }

    /// Stores the certificate of block `number`: the content of its metadata slot 0, an encoded `common.Metadata` whose
    /// signatures the caller has verified. The first certificate of a block stays; block 0 takes none.
    pub fn certify(&self, number: u64, slot0: Bytes) -> Result<(), LedgerError> {
        let _entered = Stage::Ledger.enter();
        let mut state = self.state();
        if number < state.index.first() || state.files.is_retired {
            return Ok(());
        }
        let height = state.index.height();
        let entry = state.index.find(number).ok_or(LedgerError::NotStored { number, height })?;
        if number == 0 || entry.certificate.is_some() {
            return Ok(());
        }
        let plain = self.read_entry(&mut state, number, entry)?;
        check_size(number, plain.encoded_len() + slot0.len())?;
        let block = plain.certify(&slot0).map_err(|source| LedgerError::Malformed { number, source })?;
        let position = self.note_write(state.files.append(Kind::Certificate, number, slot0))?;
        state.index.certify(number, position);
        self.cache().insert(&block);
        self.publish(&state.index);
        Ok(())
    }

    /// Makes everything durable that was appended before the call. Appends go on meanwhile.
    pub fn sync(&self) -> Result<(), LedgerError> {
        self.sync_files()?;
        self.write_summary();
        Ok(())
    }

    /// Has a sync failed? If so, the ledger stores nothing until it is opened again, whatever the error was.
    #[must_use]
    pub fn has_failed_sync(&self) -> bool {
        let files = &self.state().files;
        !files.is_retired && files.refuse_after_failure().is_err()
    }

    /// Why the last write of a block or certificate failed, or `None` if it succeeded. Does not wait for the disk.
    #[must_use]
    pub fn write_fault(&self) -> Option<String> {
        self.write_fault.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Makes everything durable, and begins a new segment file. The next start then reads only the segments' index
    /// files, and no block.
    pub fn close_segment(&self) -> Result<(), LedgerError> {
        {
            let files = &mut self.state().files;
            if files.tail().1 > segment::HEAD_BYTES as u64 {
                files.close_tail()?;
            }
        }
        self.sync_files()?;
        while self.write_summary() {}
        Ok(())
    }

    /// Makes the ledger discard all further blocks and certificates. Must be called before the folder is moved or
    /// deleted. Tasks that still hold the ledger would otherwise get write errors, which stop a node, or write into the
    /// next folder of that name.
    pub fn retire(&self) {
        let _syncing = self.syncing.lock().unwrap_or_else(PoisonError::into_inner);
        self.state().files.retire();
    }

    pub(super) fn sync_files(&self) -> Result<(), LedgerError> {
        let _syncing = self.syncing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut state = self.state();
        if state.files.is_retired {
            return Ok(());
        }
        let (step, spooled, height) = (state.files.begin_sync()?, state.spool.take_dirty(), state.index.height());
        drop(state);
        if let Some(file) = spooled {
            let result = file.sync();
            self.state().files.note_failure(result)?;
        }
        if let Some(step) = step {
            let result = step.run();
            self.state().files.end_sync(&step, result)?;
        }
        Ok(self.state().spool.clear_below(height)?)
    }

    /// Writes the summary (index file) of one full segment, so that the next start need not read the segment. Only one
    /// per call, because the syncing thread has other work. Returns false if no segment lacked a summary.
    fn write_summary(&self) -> bool {
        let Some((disk, full)) = self.state().files.take_full() else { return false };
        // A segment with known damage gets no index file, so that the next start reads the segment and finds the
        // damage.
        if !self.flaws().files.contains_key(&full.head.number) {
            self.store_summary(&*disk, &full);
        }
        true
    }

    pub(super) fn store_summary(&self, disk: &dyn Disk, full: &Full) {
        if let Err(error) = full.summary.store(disk, &full.head, full.len) {
            tracing::debug!(%error, segment = full.head.number, "the next start reads this segment again");
        }
        // A concurrent read may have found damage in the segment before its index file existed. Remove the index file
        // in that case, so that the next start finds the damage again.
        if self.flaws().files.contains_key(&full.head.number)
            && let Err(error) = summary::forget(disk, full.head.number)
        {
            tracing::warn!(%error, "the next start will not notice this damage");
        }
    }

    /// Writes the next block to the last segment file, after checking that it continues the hash chain.
    pub(super) fn store(
        &self,
        state: &mut State,
        block: &Arc<StoredBlock>,
        encoded: &Bytes,
    ) -> Result<(), LedgerError> {
        let number = block.number;
        let previous = state.index.tip().map_or(Bytes::new(), |tip| Bytes::copy_from_slice(&tip.header_hash));
        if block.header.previous_hash != previous {
            return Err(LedgerError::WrongPrevious { number });
        }
        let tip = Tip { number, header_hash: block.header.hash() };
        if !state.agrees_with(tip) {
            return Err(LedgerError::WrongTip { number });
        }
        let since = Instant::now();
        let position = self.note_write(state.files.append(Kind::Block, number, encoded.clone()))?;
        state.index.append(position, tip);
        self.cache().insert(block);
        self.store_time.observe(since.elapsed());
        Ok(())
    }

    fn note_write<T>(&self, written: Result<T, LedgerError>) -> Result<T, LedgerError> {
        let fault = written.as_ref().err().map(|error| format!("cannot write {error}"));
        *self.write_fault.lock().unwrap_or_else(PoisonError::into_inner) = fault;
        written
    }
}

impl Drop for Ledger {
    fn drop(&mut self) {
        if let Err(error) = self.sync_files() {
            tracing::error!(%error, "a ledger could not be made durable while it was closed");
        }
    }
}

pub(super) fn check_size(number: u64, bytes: usize) -> Result<(), LedgerError> {
    if bytes > LEDGER_RECORD_BYTES_MAX {
        return Err(LedgerError::TooLarge { number, bytes, bytes_max: LEDGER_RECORD_BYTES_MAX });
    }
    Ok(())
}
