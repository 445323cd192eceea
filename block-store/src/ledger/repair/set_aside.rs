//! Reads the `damaged-*` files, which [`Ledger::open_front`] sets aside. They may hold the only copy of intact blocks.

use fabric_proto::block::Tip;
use replica_host::disk::Disk;

use super::salvage::{self, Found, Salvage};
use crate::ledger::error::LedgerError;
use crate::ledger::flaws::{difference, name_blocks, runs};
use crate::ledger::segment::{self, Kind, Position};
use crate::ledger::state::Ledger;

/// How the records of `damaged-*` files enter a ledger: as copies, or as index positions that point into those files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ImportMode {
    Copies,
    Positions,
}

impl Ledger {
    /// Reads all `damaged-*` files that an earlier repair has set aside, so that the [report](Ledger::damage_report)
    /// covers them. False if there is none.
    pub fn survey_set_aside(&self) -> Result<bool, LedgerError> {
        while self.survey_one_set_aside()?.is_some() {}
        Ok(!self.flaws().set_aside.is_empty())
    }

    /// The number of the newest intact block in the set-aside `damaged-*` files that have been read.
    #[must_use]
    pub fn newest_set_aside(&self) -> Option<u64> {
        self.flaws().set_aside.values().flatten().map(|run| run.end - 1).max()
    }

    /// Appends those blocks of the set-aside `damaged-*` files that continue the chain. The files are not deleted.
    pub fn take_back_set_aside(&self) -> Result<(), LedgerError> {
        self.take_set_aside(ImportMode::Copies)
    }

    /// Indexes those blocks of the `damaged-*` files that continue the chain, without copying them. Afterwards the
    /// ledger must only be read, on a disk that keeps changes in memory: its segments lack those blocks.
    pub fn read_set_aside_in_place(&self) -> Result<(), LedgerError> {
        self.take_set_aside(ImportMode::Positions)
    }
}

impl Ledger {
    fn take_set_aside(&self, taking: ImportMode) -> Result<(), LedgerError> {
        let ((disk, dir), before) = (self.state().files.place(), self.height());
        let mut names = names(&*disk)?;
        if names.is_empty() {
            return Ok(());
        }
        names.retain(|name| name.ends_with(".seg"));
        let incident = |name: &String| name.split('-').nth(1).map(str::to_owned);
        for files in names.chunk_by(|one, other| incident(one) == incident(other)) {
            // Find the first `damaged-*` file with blocks that the ledger lacks. Search backwards, so that a start
            // reads only one file if the ledger has all the blocks.
            let mut from = files.len();
            while from > 0 {
                from -= 1;
                let records = self.read_set_aside(&files[from])?.1.records;
                if records.iter().any(|found| found.kind == Kind::Block && found.number <= self.height()) {
                    break;
                }
            }
            let mut shared = 0;
            for name in &files[from..] {
                let (bytes, salvage) = self.read_set_aside(name)?;
                let in_place = (taking == ImportMode::Positions).then(|| self.state().files.number_set_aside(name));
                for found in &salvage.records {
                    // A flipped bit was corrected only in memory and is still wrong in the `damaged-*` file, so such a
                    // record is copied into the ledger instead of being read in place.
                    let range = found.position.range();
                    let is_intact = !salvage.corrected.iter().any(|(offset, _)| range.contains(offset));
                    let place = in_place.filter(|_| is_intact).map(|segment| Position { segment, ..found.position });
                    self.take_back(found, &bytes, place, &mut shared)?;
                }
            }
        }
        self.sync()?;
        tracing::warn!(dir = %dir.display(), taken_back = self.height() - before,
            "the ledger has files that were set aside as damaged. They may hold blocks that it lacks: the command \
             `verify` says whether they can be deleted");
        Ok(())
    }

    /// Reads a `damaged-*` file that has not been read, if there is one, and returns its length.
    pub(super) fn survey_one_set_aside(&self) -> Result<Option<u64>, LedgerError> {
        let disk = self.state().files.place().0;
        let unread = names(&*disk)?.into_iter().find(|name| !self.flaws().set_aside.contains_key(name));
        unread.map(|name| Ok(self.read_set_aside(&name)?.0.len() as u64)).transpose()
    }

    /// Describes the blocks that are intact in the `damaged-*` files read so far, but missing from the ledger.
    pub(super) fn set_aside_report(&self) -> Option<String> {
        if self.flaws().set_aside.is_empty() {
            return None;
        }
        let state = self.state();
        let (mut here, (disk, dir)) = (runs(state.index.kept()), state.files.place());
        let stored = state.index.first()..state.index.height();
        drop(state);
        here.extend(difference(vec![stored], self.lost()));
        if let Ok(names) = names(&*disk) {
            self.flaws().set_aside.retain(|name, _| names.contains(name));
        }
        let lacking = difference(self.flaws().set_aside.values().flatten().cloned().collect(), here);
        (!lacking.is_empty()).then(|| {
            format!(
                "its damaged-* files hold {}, which it lacks: keep them, and move them out of {} if the node does not \
                 get those blocks back",
                name_blocks(&lacking),
                dir.display()
            )
        })
    }

    fn read_set_aside(&self, name: &str) -> Result<(Vec<u8>, Salvage), LedgerError> {
        let (disk, dir) = self.state().files.place();
        let file = disk.open(name)?;
        let mut bytes = salvage::load(&*file, file.len()?)?;
        let salvage = Salvage::of(&mut bytes, 0, &dir.join(name))?;
        let blocks = salvage.records.iter().filter(|found| found.kind == Kind::Block).map(|found| found.number);
        self.flaws().set_aside.insert(name.to_owned(), runs(blocks));
        Ok((bytes, salvage))
    }

    /// Imports one record of a `damaged-*` file if the ledger needs it: by indexing `place` if that is given, or else
    /// as a copy. A certificate is taken only below `shared`, the height up to which the files and the ledger are known
    /// to have equal blocks. Above it, they may differ after a disaster recovery.
    fn take_back(
        &self,
        found: &Found,
        bytes: &[u8],
        place: Option<Position>,
        shared: &mut u64,
    ) -> Result<(), LedgerError> {
        let (number, is_block) = (found.number, found.kind == Kind::Block);
        let is_wanted = if is_block {
            number == self.height() && self.tip().is_none_or(|tip| tip.header_hash == found.hashes.0)
        } else {
            (self.certified_height()..*shared).contains(&number)
        };
        if !is_wanted {
            return Ok(());
        }
        // Index the record in place, unless its block is cached: the cached block would not get a certificate that only
        // the index knows.
        if let Some(place) = place.filter(|_| self.cached(number).is_none()) {
            let mut state = self.state();
            if is_block {
                state.index.append(place, Tip { number, header_hash: found.hashes.1 });
            } else {
                state.index.certify(number, place);
            }
            self.publish(&state.index);
        } else {
            let Ok((record, _)) = segment::parse(&bytes[found.position.offset as usize..]) else { return Ok(()) };
            if is_block {
                self.append(number, record.payload)?;
            } else {
                self.certify(number, record.payload)?;
            }
        }
        if is_block {
            *shared = number + 1;
        }
        Ok(())
    }
}

fn names(disk: &dyn Disk) -> Result<Vec<String>, LedgerError> {
    Ok(disk.list()?.into_iter().filter(|name| name.starts_with("damaged-")).collect())
}
