//! Reads the `damaged-*` files that [`Ledger::open_front`] leaves: they may hold the only copy of intact blocks.

use replica_host::disk::Disk;

use super::flaws::{difference, name_blocks, runs};
use super::salvage::{self, Found, Salvage};
use crate::ledger::segment::{self, Kind};
use crate::ledger::{Ledger, LedgerError};

#[doc(hidden)]
impl Ledger {
    /// Reads all `damaged-*` files, so that the [report](Ledger::damage_report) covers them. False if there is none.
    pub fn survey_set_aside(&self) -> Result<bool, LedgerError> {
        while self.survey_one_set_aside()?.is_some() {}
        Ok(!self.flaws().set_aside.is_empty())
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
                let records = self.read_set_aside(&files[from])?.1;
                if records.iter().any(|found| found.kind == Kind::Block && found.number <= self.height()) {
                    break;
                }
            }
            let mut shared = 0;
            for name in &files[from..] {
                let (bytes, records) = self.read_set_aside(name)?;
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
    /// Reads a `damaged-*` file that has not been read, if there is one, and returns its length.
    pub(super) fn survey_one_set_aside(&self) -> Result<Option<u64>, LedgerError> {
        let disk = self.state().files.place().0;
        let unread = names(&*disk)?.into_iter().find(|name| !self.flaws().set_aside.contains_key(name));
        unread.map(|name| Ok(self.read_set_aside(&name)?.0.len() as u64)).transpose()
    }

    /// Names the blocks that are intact in the files that have been read, and not in the ledger.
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

    fn read_set_aside(&self, name: &str) -> Result<(Vec<u8>, Vec<Found>), LedgerError> {
        let (disk, dir) = self.state().files.place();
        let file = disk.open(name)?;
        let mut bytes = salvage::load(&*file, file.len()?)?;
        let records = Salvage::of(&mut bytes, 0, &dir.join(name))?.records;
        let blocks = records.iter().filter(|found| found.kind == Kind::Block).map(|found| found.number);
        self.flaws().set_aside.insert(name.to_owned(), runs(blocks));
        Ok((bytes, records))
    }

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
