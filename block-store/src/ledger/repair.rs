//! Keeps a damaged ledger in use, and repairs it record by record (docs/internals/damage.md).
//!
//! No damaged data is discarded before its replacement is stored. A single flipped bit is corrected, because the
//! checksum says which one it is. Any other damage costs the blocks that it has hit: they are [lost](Ledger::lost), all
//! others are served, and [`Ledger::mend`] stores replacements. A repaired ledger has the formats of one that never was
//! damaged.

mod bit;
pub(super) mod front;
mod opening;
mod rewrite;
mod salvage;
pub(super) mod scrub;
mod set_aside;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use replica_host::disk::{Disk, DiskFile, MemDisk};

use super::block::StoredBlock;
use super::error::LedgerError;
use super::flaws::{self, DamageReport, Flaws};
use super::pruning::PruneError;
use super::segment::{self, BASE_SEGMENT, Position};
use super::state::{Ledger, LedgerOptions, State, open_dir};
use super::{files, recovery, summary};
use crate::limits::LEDGER_SEGMENT_BYTES;

impl Ledger {
    /// Opens the possibly damaged ledger in `dir` with every intact block, including those behind damage.
    pub fn open_mending(dir: &Path) -> Result<Self, LedgerError> {
        let ledger = Self::open_mending_on(Arc::new(open_dir(dir)?), dir, LedgerOptions::default())?;
        ledger.take_back_set_aside()?;
        Ok(ledger)
    }

    /// Opens a possibly damaged ledger on any disk, with every intact block. Unlike [`Ledger::open_mending`], it
    /// imports no blocks from the `damaged-*` files that an earlier repair has set aside.
    pub fn open_mending_on(disk: Arc<dyn Disk>, dir: &Path, options: LedgerOptions) -> Result<Self, LedgerError> {
        let (segment_bytes, mut flaws) = (options.segment_bytes.min(LEDGER_SEGMENT_BYTES), Flaws::default());
        disk.remove(rewrite::NEW)?;
        let recovered = match recovery::recover(Arc::clone(&disk), dir, segment_bytes) {
            Err(error) if error.is_damage() => opening::recover(disk, dir, segment_bytes, &mut flaws)?,
            recovered => recovered?,
        };
        let mut ledger = Self::of(recovered, options)?;
        flaws.repairs += ledger.state().spool.gaps();
        (*ledger.flaws(), ledger.is_mending) = (flaws, true);
        Ok(ledger)
    }

    /// Opens the ledger after reading every byte of it. Deletes the segments' index files to force that, so `disk`
    /// should be an overlay that keeps changes in memory.
    pub fn open_thoroughly(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self, LedgerError> {
        for number in disk.list()?.iter().filter_map(|name| segment::segment_number(name)) {
            summary::forget(&*disk, number)?;
        }
        Self::open_mending_on(disk, dir, LedgerOptions::default())
    }

    /// What is damaged, and what has been repaired since the ledger was opened.
    #[must_use]
    pub fn damage_report(&self) -> DamageReport {
        let report = self.flaws().report();
        let damage = report.damage.into_iter().chain(self.set_aside_report()).reduce(|one, other| one + "; " + &other);
        DamageReport { damage, ..report }
    }

    /// Adds one to the repairs in the damage report, for a file of this channel outside the ledger, such as its join
    /// block.
    pub fn note_repair(&self) {
        self.flaws().repairs += 1;
    }

    /// Logs and counts the loss of the newest blocks if the ledger is below `former`, a height that it once had. The
    /// ledger's own files cannot show that their end is gone. A ledger with blocks queued behind a gap is exempt,
    /// because it was still being filled.
    pub fn note_former_height(&self, former: u64) {
        let state = self.state();
        let (height, dir) = (state.index.height(), state.files.place().1);
        if height < former && state.spool.is_empty() && !self.flaws().is_begun_anew {
            tracing::warn!(dir = %dir.display(), height, former, "a ledger has lost its newest blocks; check the disk");
            self.note_repair();
        }
    }

    /// Records that joining the channel has created this ledger. [`Ledger::note_former_height`] then reports no loss,
    /// because any earlier height belongs to another ledger.
    pub fn note_created_by_join(&self) {
        self.flaws().is_begun_anew = true;
    }

    /// Is any file of the ledger known to be damaged?
    #[must_use]
    pub fn needs_repair(&self) -> bool {
        !self.flaws().files.is_empty()
    }

    /// The height at which the ledger was opened, if damage lay behind its last intact block. Such damage may have cost
    /// any number of blocks.
    #[must_use]
    pub fn cut_at(&self) -> Option<u64> {
        self.flaws().cut_at
    }

    /// Makes the damage report say that the ledger has lost its newest blocks, until all missing blocks are stored
    /// again. `why` gives cause and remedy.
    pub fn note_shortfall(&self, why: String) {
        self.flaws().shortfall = Some(why);
    }

    /// Whether the damage report still says that the ledger has lost its newest blocks. See [`Ledger::note_shortfall`].
    #[must_use]
    pub fn has_shortfall(&self) -> bool {
        self.flaws().shortfall.is_some()
    }

    /// Makes an in-memory ledger with only what pruning below block `first` would keep of this one. Block `first` can
    /// be appended to it next.
    pub fn copy_below(&self, first: u64) -> Result<Self, PruneError> {
        let copy = Self::open_on(Arc::new(MemDisk::default()), Path::new("memory"), LedgerOptions::default())?;
        copy.rebase(first, |number| self.read(number), b"")?;
        Ok(copy)
    }

    /// Adds to the damage report why the repair makes no progress.
    pub fn note_obstacle(&self, obstacle: String) {
        self.flaws().obstacle = Some(obstacle);
    }

    /// The ranges of blocks, from [`Ledger::first`] on, whose block or certificate record cannot be read.
    #[must_use]
    pub fn lost(&self) -> Vec<Range<u64>> {
        flaws::runs(self.flaws().lost.range(self.first()..).copied())
    }

    /// `None` unless the file `pruned`, with the old blocks that pruning has kept, is damaged. Otherwise the ledger's
    /// first block once [`Ledger::begin_after`] has replaced that file. The replacement drops no block.
    #[must_use]
    pub fn first_after_repair(&self) -> Option<u64> {
        let state = self.state();
        let (first, is_damaged) = (state.index.first(), self.flaws().files.contains_key(&BASE_SEGMENT));
        // If the block before our first is lost, other nodes may have pruned it too. Then start one block later, and
        // move our present first block into the file `pruned`.
        is_damaged.then(|| first + u64::from(state.index.find(first.saturating_sub(1)).is_none()))
    }

    /// The header hash of block `number`. If that block is damaged, the hash comes from the index, for the newest
    /// block, or from the next block's header. `None` if the block is not stored or neither has the hash.
    pub fn header_hash(&self, number: u64) -> Result<Option<[u8; 32]>, LedgerError> {
        match self.read(number) {
            Err(error) if error.is_damage() => {}
            read => return Ok(read?.map(|block| block.header.hash())),
        }
        if let Some(tip) = self.tip().filter(|tip| tip.number == number) {
            return Ok(Some(tip.header_hash));
        }
        Ok(self.read_if_intact(number + 1)?.and_then(|next| next.header.previous_hash[..].try_into().ok()))
    }

    /// Reads block `number`. `None` if it is not stored or is damaged.
    pub fn read_if_intact(&self, number: u64) -> Result<Option<Arc<StoredBlock>>, LedgerError> {
        match self.read(number) {
            Err(error) if error.is_damage() => Ok(None),
            read => read,
        }
    }
}

impl Ledger {
    /// Repairs a single flipped bit, if there is one, in the block or certificate record of block `number`.
    pub(super) fn correct(&self, number: u64, state: &mut State) {
        // Skip blocks known to be lost: the search takes long, and a client may ask for such a block again and again.
        if !self.is_mending || self.flaws().lost.contains(&number) {
            return;
        }
        for place in state.index.places(number) {
            let Ok((file, path)) = state.files.file(place.segment) else { continue };
            let mut record = vec![0; place.len as usize];
            let flip = file.read_at(place.offset.into(), &mut record).ok().and_then(|()| bit::correct(&mut record));
            let Some(at) = flip else { continue };
            let offset = u64::from(place.offset) + at as u64;
            if let Err(error) = self.flaws().set_back(&*file, &path, &[(offset, record[at])]) {
                replica_host::paced!(warn!(%error, "a changed bit of a ledger cannot be set back"));
            }
        }
    }

    /// Returns `place`, unless it is the placeholder of a [lost](Position::lost) record of block `number`. That gets an
    /// offset for the error message: the start of the first damage after the preceding intact block.
    pub(super) fn locate(&self, number: u64, place: Position, state: &State) -> Position {
        if place.len > 0 {
            return place;
        }
        let earlier = (0..=number).rev().take(LOOK_BACK_BLOCKS_MAX).map_while(|number| state.index.find(number));
        let intact = earlier.map(|entry| entry.block).find(|block| block.len > 0);
        let from = intact.filter(|block| block.segment == place.segment).map_or(0, |block| block.range().end);
        let flaws = self.flaws();
        let gaps = flaws.files.get(&place.segment).into_iter().flat_map(|flaw| &flaw.gaps);
        let start = gaps.filter(|gap| !gap.is_empty() && gap.start >= from).map(|gap| gap.start).min();
        Position { offset: start.unwrap_or(from) as u32, ..place }
    }

    /// After a failed read of block `number`, finds out whether the block or its certificate is damaged, and schedules
    /// that for repair.
    pub(super) fn note_loss(&self, number: u64, error: &LedgerError, state: &mut State) {
        if self.flaws().lost.contains(&number) {
            return;
        }
        for place in state.index.places(number) {
            let read = |(file, path): (Arc<dyn DiskFile>, PathBuf)| files::read_at(&*file, &path, place);
            if state.files.file(place.segment).and_then(read).is_err_and(|error| error.is_damage()) {
                let mut flaws = self.flaws();
                flaws.lost.insert(number);
                flaws.note(place.segment, error.to_string()).gaps.push(place.range());
                state.files.forget_summaries(std::iter::once(place));
            }
        }
    }
}

/// How many blocks `locate` goes back to find the offset of damage, while it holds the ledger's lock. Deeper in a run
/// of lost blocks, an error names the file's first damage instead.
const LOOK_BACK_BLOCKS_MAX: usize = 1024;
