//! Drops the old blocks of a ledger (docs/internals/pruning.md).
//!
//! Below its first block a ledger keeps the block before that one, every config block, and the block before each config
//! block. Each block names the last config block, so these lead from the first block down to block 0.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use bytes::Bytes;
use fabric_proto::block::Tip;
use fabric_proto::common::{Block, BlockMetadata};
use fabric_proto::metadata::last_config_index;
use prost::Message as _;

use super::base::{self, Base};
use super::block::StoredBlock;
use super::error::LedgerError;
use super::segment::BASE_SEGMENT;
use super::state::Ledger;
use super::writing::check_size;

/// Why a ledger could not be pruned.
#[derive(Debug, thiserror::Error)]
pub enum PruneError {
    /// The ledger cannot be read or written, or holds another chain.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// The ledger is already pruned up to this block, which is at or above the requested one.
    #[error("the ledger begins at block {0} already")]
    Already(u64),
    /// This block was to become the ledger's first, but is not certified.
    #[error("block {0} is not certified here")]
    Uncertified(u64),
    /// The chain of last-config indexes is broken at this block, so the config blocks to keep cannot be found.
    #[error("block {0} does not lead to the config block before it")]
    Configurations(u64),
}

impl Ledger {
    /// The first unpruned block: the ledger has every block from this one up to its height. 0 if the ledger was never
    /// pruned.
    #[must_use]
    pub fn first(&self) -> u64 {
        self.first.load(Ordering::Acquire)
    }

    /// The first block that other orderers may expect to fetch from here. It is above [`Ledger::first`] while a pruning
    /// is announced.
    #[must_use]
    pub fn first_offered(&self) -> u64 {
        // Read `offered_from` before `first`: an announcement is withdrawn only after its pruning has raised `first`.
        self.offered_from.load(Ordering::SeqCst).max(self.first())
    }

    /// Announces that the blocks below `first` are about to be pruned. They can still be read. 0 withdraws the
    /// announcement.
    pub fn offer_from(&self, first: u64) {
        self.offered_from.store(first, Ordering::SeqCst);
    }

    /// Has pruning dropped this block?
    #[must_use]
    pub fn is_pruned(&self, number: u64) -> bool {
        number < self.first() && self.state().index.find(number).is_none()
    }

    /// Reads a block below the height; `None` if it was pruned. A block that is absent for another reason is an error,
    /// so that no caller mistakes it for checked.
    pub fn read_unless_pruned(&self, number: u64) -> Result<Option<Arc<StoredBlock>>, LedgerError> {
        match self.read(number)? {
            None if !self.is_pruned(number) => Err(LedgerError::NotStored { number, height: self.height() }),
            stored => Ok(stored),
        }
    }

    /// The numbers of the blocks below [`Ledger::first`] that pruning has kept, in order.
    #[must_use]
    pub fn kept(&self) -> Vec<u64> {
        self.state().index.kept().collect()
    }

    /// The stored size of the blocks that pruning has kept, with their certificates.
    #[must_use]
    pub fn kept_bytes(&self) -> u64 {
        self.state().index.records_in(BASE_SEGMENT).iter().map(|(.., place)| u64::from(place.len)).sum()
    }

    /// The node's signed statement that was stored with the last pruning, if there was one.
    #[must_use]
    pub fn statement(&self) -> Option<Bytes> {
        self.statement.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Bytes of the segment files.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.state().files.bytes()
    }

    /// The block below which the ledger must be pruned so that its segment files take at most `bytes_max` bytes, or
    /// only the last segment is left.
    #[must_use]
    pub fn first_within(&self, bytes_max: u64) -> u64 {
        let state = self.state();
        state.index.first_in(state.files.first_segment_within(bytes_max))
    }

    /// Drops the blocks below the certified block `first`, and stores the node's `statement` about that. Keeps the
    /// config blocks, the block before each of them, and the block before `first`. Only whole segment files free their
    /// space. Appends and reads go on meanwhile.
    ///
    /// After an error or a crash the ledger is either as it was or pruned.
    pub fn prune(&self, first: u64, statement: &[u8]) -> Result<(), PruneError> {
        if first >= self.certified_height() {
            return Err(PruneError::Uncertified(first));
        }
        self.rebase(first, |number| self.read(number), statement)
    }

    /// Makes the ledger continue after the last of `blocks`, which another node's pruned ledger has kept. They replace
    /// every local block up to that one. The caller has verified them with their certificates.
    pub fn begin_after(&self, blocks: &[Bytes], statement: &[u8]) -> Result<(), PruneError> {
        let mut given = BTreeMap::new();
        for encoded in blocks {
            let block = StoredBlock::decode_new(encoded);
            let block = block.map_err(|source| LedgerError::Malformed { number: self.height(), source })?;
            check_size(block.number, encoded.len())?;
            // Prefer our own copy of block 0: it has no signatures by which another node's copy could be verified byte
            // for byte.
            let own =
                if block.number == 0 { self.read_if_intact(0)?.filter(|own| own.header == block.header) } else { None };
            given.insert(block.number, own.unwrap_or(block));
        }
        let first = given.last_key_value().and_then(|(last, _)| last.checked_add(1));
        self.rebase(first.ok_or(PruneError::Configurations(0))?, |number| Ok(given.get(&number).cloned()), statement)
    }

    pub(super) fn rebase(&self, first: u64, read: impl Fn(u64) -> Found, statement: &[u8]) -> Result<(), PruneError> {
        let mut swept_below = self.swept_below.lock().unwrap_or_else(PoisonError::into_inner);
        if first <= self.first() && self.first_after_repair() != Some(first) {
            return Err(PruneError::Already(self.first()));
        }
        let height = self.height();
        let read = |number| read(number)?.ok_or(LedgerError::NotStored { number, height });
        let numbers = numbers_to_keep(first - 1, read)?;
        let last = Tip { number: first - 1, header_hash: read(first - 1)?.header.hash() };
        if first <= height && self.header_hash(last.number)? != Some(last.header_hash) {
            return Err(LedgerError::Fork { number: last.number }.into());
        }
        // Sync the segments first. The file `pruned` must not become durable before the blocks that follow it.
        self.sync_files()?;
        let (first_segment, (disk, dir)) = {
            let mut state = self.state();
            let segment = state.index.find(first).map(|entry| entry.block.segment);
            (segment.map_or_else(|| state.files.close_tail(), Ok)?, state.files.place())
        };
        let dropped = *swept_below..first_segment;
        let new = Base::prepare(&*disk, &dir, &dropped, numbers.into_iter().map(read), statement);
        let new = new.inspect_err(|_| base::abandon(&*disk))?;

        let mut state = self.state();
        let is_overtaken = height < first && first <= state.index.height();
        if is_overtaken || !state.agrees_with(last) {
            return Err(LedgerError::WrongTip { number: last.number }.into());
        }
        base::commit(&*disk).map_err(LedgerError::from)?;
        state.files.rebase(new.file, first_segment);
        state.index.rebase(new.last, new.kept);
        *self.statement.lock().unwrap_or_else(PoisonError::into_inner) = Some(new.statement);
        self.first.store(first, Ordering::Release);
        self.cache().forget_below(first);
        let mut flaws = self.flaws();
        flaws.lost = flaws.lost.split_off(&first);
        flaws.clear(|segment| segment < first_segment || segment == BASE_SEGMENT);
        drop(flaws);
        base::mark(&*disk, &dir, &dropped).and(self.store_backlog(state))?;

        base::sweep(&*disk, &dropped).map_err(LedgerError::from)?;
        *swept_below = first_segment;
        Ok(())
    }
}

type Found = Result<Option<Arc<StoredBlock>>, LedgerError>;

/// The numbers of the blocks that pruning keeps: block `last`, every config block up to it, and the block before each
/// config block, which names the previous one.
fn numbers_to_keep(
    last: u64,
    read: impl Fn(u64) -> Result<Arc<StoredBlock>, LedgerError>,
) -> Result<BTreeSet<u64>, PruneError> {
    let (mut numbers, mut next) = (BTreeSet::new(), Some(last));
    while let Some(number) = next {
        let block = read(number)?;
        let config = if block.config { Some(number) } else { named_config(&block) };
        let config = config.filter(|config| *config <= number).ok_or(PruneError::Configurations(number))?;
        if !read(config)?.config {
            return Err(PruneError::Configurations(number));
        }
        numbers.extend([number, config]);
        next = config.checked_sub(1);
    }
    Ok(numbers)
}

fn named_config(block: &StoredBlock) -> Option<u64> {
    let metadata = BlockMetadata::decode(block.metadata()).ok()?;
    last_config_index(&Block { metadata: Some(metadata), ..Block::default() }).ok()
}
