//! The [`Ledger`] struct: how it is opened, its locks, and the heights that it publishes.

use std::io;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use fabric_proto::block::Tip;
use replica_host::disk::{DirDisk, Disk};
use replica_host::histogram::{Distribution, Histogram};
use tokio::sync::watch;

use super::backlog::{Backlog, Spool};
use super::cache::Cache;
use super::error::LedgerError;
use super::files::Files;
use super::flaws::Flaws;
use super::index::Index;
use super::recovery::{self, Recovered};
use crate::limits::{LEDGER_CACHE_BYTES_MAX, LEDGER_SEGMENT_BYTES};
use crate::locking::lock_without_stalling_runtime;

/// The blocks of one channel. Shared between the tasks of one process; a second process cannot open it.
#[derive(Debug)]
pub struct Ledger {
    pub(super) state: Mutex<State>,
    /// Held while the ledger's files are synced. Of two concurrent syncs only one would see a failure.
    pub(super) syncing: Mutex<()>,
    /// Held while segment files are pruned, replaced or checked for damage. The value is a segment number: the pruned
    /// segments below it are known to have been emptied.
    pub(super) swept_below: Mutex<u32>,
    /// The number of the first block that is not pruned. Copied from the index, for readers that must not wait for the
    /// state lock.
    pub(super) first: AtomicU64,
    /// The first block that an announced pruning will keep, or 0. See [`Ledger::offer_from`].
    pub(super) offered_from: AtomicU64,
    /// The number and hash of the newest block. Copied from the index, for readers that must not wait for the state
    /// lock.
    pub(super) tip: Mutex<Option<Tip>>,
    /// One past the last block that has yet to be fetched, for readers that must not wait for the state lock. A value
    /// below the height is stale.
    pub(super) missing_until: AtomicU64,
    /// The node's signed statement about the last pruning. Has its own lock, so that a status report never waits for
    /// the disk.
    pub(super) statement: Mutex<Option<Bytes>>,
    cache: Mutex<Cache>,
    heights: watch::Sender<Heights>,
    certified: watch::Sender<u64>,
    /// One past the newest block that is known to be missing, or that is queued on disk behind missing blocks.
    pub(super) taken: watch::Sender<u64>,
    /// The error text of the first read that has found a damaged block.
    pub(super) damage: OnceLock<String>,
    /// Why the last write of a block or certificate failed. Cleared by the next successful write.
    pub(super) write_fault: Mutex<Option<String>>,
    /// The damaged files and blocks that await repair. Lock order: `state` first, then this.
    pub(super) flaws: Mutex<Flaws>,
    /// Whether the ledger was opened to tolerate damage. If so, a read repairs a record in which a single bit has
    /// flipped.
    pub(super) is_mending: bool,
    pub(super) store_time: Histogram,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) files: Files,
    pub(super) index: Index,
    pub(super) backlog: Option<Backlog>,
    pub(super) spool: Spool,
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

    pub(super) fn of(recovered: Recovered, options: LedgerOptions) -> Result<Self, LedgerError> {
        let Recovered { files, index, statement } = recovered;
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

    /// Notifies the watchers of the heights. Called under the state lock, so that they never see a height fall.
    pub(super) fn publish(&self, index: &Index) {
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
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        // Only our own programs open a ledger to repair damage, so only then may the wait leave the tokio worker. Other
        // programs may call from a `LocalSet`, where `lock_without_stalling_runtime` cannot be used.
        if self.is_mending {
            lock_without_stalling_runtime(&self.state)
        } else {
            self.state.lock().unwrap_or_else(PoisonError::into_inner)
        }
    }

    pub(super) fn flaws(&self) -> MutexGuard<'_, Flaws> {
        self.flaws.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn open_dir(dir: &Path) -> Result<DirDisk, LedgerError> {
    DirDisk::open(dir).map_err(|error| match error.source.kind() {
        io::ErrorKind::ResourceBusy => LedgerError::InUse { dir: dir.to_owned() },
        _ => error.into(),
    })
}
