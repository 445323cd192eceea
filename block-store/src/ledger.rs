//! The certified chain of one channel on disk.
//!
//! The ledger is append-only. A new block must have the next number and name the header hash of the block before it.
//! Appending a stored block again changes nothing; another block under a used number is a fork and is refused
//! (fabric-channel/CONTRACT.md#ledger).
//!
//! Certificates (the content of metadata slot 0) may come later and in any order, but clients see only the certified
//! prefix. A node appends blocks, its collector of signatures certifies them, and Deliver streams read them. Reading
//! never waits for a sync.
//!
//! After a state transfer a node [expects](Ledger::expect) blocks that it never cut. Until they are fetched, the blocks
//! that it cuts wait in the `backlog`.
//!
//! A [pruned](Ledger::prune) ledger has every block from [`Ledger::first`] on, and a few earlier ones in its `base`. A
//! damaged ledger that was opened for `repair` has all blocks but those that the damage has hit.
//!
//! The disk space in docs/install.md follows from two runs of `orderer dev --load 300 --for 20`, with envelopes of
//! 1,292 bytes, and `du -sb` of one node's ledger. With `--max-message-count 100`, 6,003 envelopes took 7,872,423
//! bytes. With 10, 5,999 took 8,166,934.

mod backlog;
mod base;
mod block;
mod budget;
mod cache;
mod error;
mod files;
mod index;
mod missing;
mod packed;
mod pieces;
mod pruning;
mod reading;
mod recovery;
mod repair;
mod response;
mod segment;
mod summary;
#[cfg(test)]
mod tests;
mod weight;

use std::io;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use bytes::Bytes;
pub use fabric_proto::block::Tip;
use replica_host::disk::{DirDisk, Disk};
use replica_host::histogram::{Distribution, Histogram};
use replica_host::stages::Stage;
use tokio::sync::watch;

use self::backlog::{Backlog, Spool};
pub use self::block::{MalformedBlock, StoredBlock};
use self::cache::Cache;
pub use self::error::LedgerError;
use self::files::Files;
use self::index::Index;
pub use self::missing::{Link, Missing};
pub use self::packed::PIECE_BYTES;
pub use self::pieces::BlockPieces;
pub use self::pruning::PruneError;
pub use self::repair::DamageReport;
pub use self::repair::front::Damage;
pub use self::repair::scrub::Scrub;
use self::segment::Kind;
pub use self::weight::is_too_much_held;
use crate::limits::{LEDGER_CACHE_BYTES_MAX, LEDGER_RECORD_BYTES_MAX, LEDGER_SEGMENT_BYTES};
use crate::locking::lock_without_stalling_runtime;

/// The blocks of one channel. Shared between the tasks of one process; a second process cannot open it.
#[derive(Debug)]
pub struct Ledger {
    state: Mutex<State>,
    /// Held while the ledger's files are synced. Of two concurrent syncs only one would see a failure.
    syncing: Mutex<()>,
    /// Held while segment files are pruned, replaced or checked for damage. The value is a segment number: the pruned
    /// segments below it are known to have been emptied.
    swept_below: Mutex<u32>,
    /// The number of the first block that is not pruned. Copied from the index, for readers that must not wait for the
    /// state lock.
    first: AtomicU64,
    /// The first block that an announced pruning will keep, or 0. See [`Ledger::offer_from`].
    offered_from: AtomicU64,
    /// The number and hash of the newest block. Copied from the index, for readers that must not wait for the state
    /// lock.
    tip: Mutex<Option<Tip>>,
    /// One past the last block that has yet to be fetched, for readers that must not wait for the state lock. A value
    /// below the height is stale.
    missing_until: AtomicU64,
    /// The node's signed statement about the last pruning. Has its own lock, so that a status report never waits for
    /// the disk.
    statement: Mutex<Option<Bytes>>,
    cache: Mutex<Cache>,
    heights: watch::Sender<Heights>,
    certified: watch::Sender<u64>,
    /// One past the newest block that is known to be missing, or that is queued on disk behind missing blocks.
    taken: watch::Sender<u64>,
    /// The error text of the first read that has found a damaged block.
    damage: OnceLock<String>,
    /// Why the last write of a block or certificate failed. Cleared by the next successful write.
    write_fault: Mutex<Option<String>>,
    /// The damaged files and blocks that await repair. Lock order: `state` first, then this.
    flaws: Mutex<repair::flaws::Flaws>,
    /// Whether the ledger was opened to tolerate damage. If so, a read repairs a record in which a single bit has
    /// flipped.
    is_mending: bool,
    store_time: Histogram,
}

#[derive(Debug)]
struct State {
    files: Files,
    index: Index,
    backlog: Option<Backlog>,
    spool: Spool,
}

/// The heights of a ledger. They count blocks, so the newest block's number is one less.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Heights {
    /// How many blocks are stored, certified or not.
    pub height: u64,
    /// How many blocks from block 0 on are certified without a gap. This is the height that clients see.
    pub certified: u64,
}

/// The sizes of a ledger's cache and segments.
#[derive(Clone, Copy, Debug)]
pub struct LedgerOptions {
    /// Bytes of encoded blocks kept in memory.
    pub cache_bytes_max: usize,
    /// Size at which a new segment file begins.
    pub segment_bytes: u64,
}

impl Default for LedgerOptions {
    fn default() -> Self {
        Self { cache_bytes_max: LEDGER_CACHE_BYTES_MAX, segment_bytes: LEDGER_SEGMENT_BYTES }
    }
}

impl Ledger {
    /// Opens the ledger in `dir` with the default options. Creates the folder and an empty ledger if they are missing.
    pub fn open(dir: &Path) -> Result<Self, LedgerError> {
        Self::open_with(dir, LedgerOptions::default())
    }

    /// Opens the ledger in `dir`. Reads every segment file that has no index file. An incomplete write that a crash
    /// left at the end is cut off and logged.
    pub fn open_with(dir: &Path, options: LedgerOptions) -> Result<Self, LedgerError> {
        Self::open_on(Arc::new(open_dir(dir)?), dir, options)
    }

    /// Opens the ledger on a disk that nothing else uses. Errors name `dir` as its location.
    pub fn open_on(disk: Arc<dyn Disk>, dir: &Path, options: LedgerOptions) -> Result<Self, LedgerError> {
        let segment_bytes = options.segment_bytes.min(LEDGER_SEGMENT_BYTES);
        Self::of(recovery::recover(disk, dir, segment_bytes)?, options)
    }

    fn of((files, index, statement): recovery::Recovered, options: LedgerOptions) -> Result<Self, LedgerError> {
        let heights = Heights { height: index.height(), certified: index.certified() };
        let spool = Spool::open(files.place().0)?;
        Ok(Self {
            swept_below: Mutex::new(files.first_segment()),
            first: AtomicU64::new(index.first()),
            offered_from: AtomicU64::new(0),
            tip: Mutex::new(index.tip()),
            missing_until: AtomicU64::new(0),
            state: Mutex::new(State { files, index, backlog: None, spool }),
            statement: Mutex::new(statement),
            syncing: Mutex::default(),
            cache: Mutex::new(Cache::new(options.cache_bytes_max)),
            heights: watch::Sender::new(heights),
            certified: watch::Sender::new(heights.certified),
            taken: watch::Sender::new(0),
            damage: OnceLock::new(),
            write_fault: Mutex::default(),
            flaws: Mutex::default(),
            is_mending: false,
            store_time: Histogram::default(),
        })
    }

    /// Makes the ledger store further blocks packed: repeated X.509 certificates are replaced by references.
    #[must_use]
    pub fn with_packing(self) -> Self {
        self.state().files.is_packing = true;
        self
    }

    /// How many blocks are stored.
    #[must_use]
    pub fn height(&self) -> u64 {
        self.heights.borrow().height
    }

    /// How many blocks from the first on are certified: the height that clients see.
    #[must_use]
    pub fn certified_height(&self) -> u64 {
        *self.certified.borrow()
    }

    /// The newest block that is stored, certified or not. It does not wait for the disk.
    #[must_use]
    pub fn tip(&self) -> Option<Tip> {
        *self.tip.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The distribution of block write times since the ledger was opened, not counting syncs.
    #[must_use]
    pub fn store_time(&self) -> Distribution {
        self.store_time.read()
    }

    /// Subscribes to changes of the stored height and the certified height.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Heights> {
        self.heights.subscribe()
    }

    /// Subscribes to the certified height only, so that Deliver streams do not wake for uncertified blocks.
    #[must_use]
    pub fn watch_certified(&self) -> watch::Receiver<u64> {
        self.certified.subscribe()
    }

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

    fn sync_files(&self) -> Result<(), LedgerError> {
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

    fn store_summary(&self, disk: &dyn Disk, full: &files::Full) {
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
    fn store(&self, state: &mut State, block: &Arc<StoredBlock>, encoded: &Bytes) -> Result<(), LedgerError> {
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

    /// Notifies the watchers of the heights. Called under the state lock, so that they never see a height fall.
    fn publish(&self, index: &Index) {
        let heights = Heights { height: index.height(), certified: index.certified() };
        *self.tip.lock().unwrap_or_else(PoisonError::into_inner) = index.tip();
        self.heights.send_replace(heights);
        self.certified.send_if_modified(|certified| {
            let is_news = *certified != heights.certified;
            *certified = heights.certified;
            is_news
        });
    }

    // Nothing panics half-way through a change of the state, so the state behind a poisoned lock is consistent.
    fn state(&self) -> MutexGuard<'_, State> {
        // Only our own programs open a ledger to repair damage, so only then may the wait leave the tokio worker. Other
        // programs may call from a `LocalSet`, where `lock_without_stalling_runtime` cannot be used.
        if self.is_mending {
            lock_without_stalling_runtime(&self.state)
        } else {
            self.state.lock().unwrap_or_else(PoisonError::into_inner)
        }
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Ledger {
    fn drop(&mut self) {
        if let Err(error) = self.sync_files() {
            tracing::error!(%error, "a ledger could not be made durable while it was closed");
        }
    }
}

fn open_dir(dir: &Path) -> Result<DirDisk, LedgerError> {
    DirDisk::open(dir).map_err(|error| match error.source.kind() {
        io::ErrorKind::ResourceBusy => LedgerError::InUse { dir: dir.to_owned() },
        _ => error.into(),
    })
}

fn check_size(number: u64, bytes: usize) -> Result<(), LedgerError> {
    if bytes > LEDGER_RECORD_BYTES_MAX {
        return Err(LedgerError::TooLarge { number, bytes, bytes_max: LEDGER_RECORD_BYTES_MAX });
    }
    Ok(())
}
