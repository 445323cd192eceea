//! Reads the `damaged-*` files that [`Ledger::open_front`] leaves: they may hold the only copy of intact blocks.

use std::collections::BTreeSet;
use std::path::Path;

use replica_host::disk::Disk;

use super::flaws::{name_blocks, runs};
use super::salvage::{self, Found, Salvage};
use crate::ledger::segment::{self, Kind};
use crate::ledger::{Ledger, LedgerError};

#[doc(hidden)]
impl Ledger {
    /// `None` if there is no `damaged-*` file. Else the blocks that are intact in them and not in the ledger, in words,
    /// if there are any. Reads all of those files.
    pub fn only_set_aside(&self) -> Result<Option<Option<String>>, LedgerError> {
        let (disk, dir) = self.state().files.place();
        let (names, mut numbers) = (names(&*disk)?, BTreeSet::new());
        for name in &names {
            let records = read(&*disk, &dir, name)?.1;
            let (state, flaws) = (self.state(), self.flaws());
            let blocks = records.iter().filter(|found| found.kind == Kind::Block).map(|found| found.number);
            numbers.extend(blocks.filter(|number| state.index.find(*number).is_none() || flaws.lost.contains(number)));
        }
        let lacking = (!numbers.is_empty()).then(|| name_blocks(&runs(numbers.into_iter())));
        Ok((!names.is_empty()).then_some(lacking))
    }

    /// Appends the blocks of those files that continue the chain. The files stay.
    pub fn take_back_set_aside(&self) -> Result<(), LedgerError> {
        let ((disk, dir), before) = (self.state().files.place(), self.height());
        let mut names = names(&*disk)?;
        if names.is_empty() {
            return Ok(());
        }
        names.retain(|name| name.ends_with(".seg"));
        let incident = |name: &String| name.split('-').nth(1).map(str::to_owned);
        for files in names.chunk_by(|one, other| incident(one) == incident(other)) {
            // From the end, so that a start reads one file if the ledger has all their blocks.
            let mut from = files.len();
            while from > 0 {
                from -= 1;
                let records = read(&*disk, &dir, &files[from])?.1;
                if records.iter().any(|found| found.kind == Kind::Block && found.number <= self.height()) {
                    break;
                }
            }
            let mut shared = 0;
            for name in &files[from..] {
                let (bytes, records) = read(&*disk, &dir, name)?;
                records.iter().try_for_each(|found| self.take_back(found, &bytes, &mut shared))?;
            }
        }
        self.sync()?;
        tracing::warn!(dir = %dir.display(), taken_back = self.height() - before,
            "the ledger has files that were set aside as damaged. They may hold blocks that it lacks: the command \
             `verify` says whether they can be deleted");
        Ok(())
    }
}

impl Ledger {
    /// The files and the ledger have the same blocks below `shared`. Above it they may differ, after a disaster recovery.
    fn take_back(&self, found: &Found, bytes: &[u8], shared: &mut u64) -> Result<(), LedgerError> {
        let payload = || segment::parse(&bytes[found.position.offset as usize..]).ok().map(|(it, _)| it.payload);
        let (number, tip) = (found.number, self.tip());
        if found.kind == Kind::Certificate {
            let is_wanted = (self.certified_height()..*shared).contains(&number);
            return is_wanted.then(payload).flatten().map_or(Ok(()), |slot0| self.certify(number, slot0));
        }
        if number == self.height()
            && tip.is_none_or(|tip| tip.header_hash == found.hashes.0)
            && let Some(encoded) = payload()
        {
            self.append(number, encoded)?;
            *shared = number + 1;
        }
        Ok(())
    }
}

fn names(disk: &dyn Disk) -> Result<Vec<String>, LedgerError> {
    Ok(disk.list()?.into_iter().filter(|name| name.starts_with("damaged-")).collect())
}

fn read(disk: &dyn Disk, dir: &Path, name: &str) -> Result<(Vec<u8>, Vec<Found>), LedgerError> {
    let file = disk.open(name)?;
    let mut bytes = salvage::load(&*file, file.len()?)?;
    let records = Salvage::of(&mut bytes, 0, &dir.join(name))?.records;
    Ok((bytes, records))
}
