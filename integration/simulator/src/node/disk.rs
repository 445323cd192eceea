//! A disk in memory that can acknowledge syncs without performing them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fastrand::Rng;
use replica_host::disk::{Disk, DiskError, DiskFile, MemDisk, Unsynced};

/// A disk in memory whose syncs may do nothing for a while. Clones share everything.
#[derive(Clone, Debug, Default)]
pub(crate) struct SimDisk {
    memory: MemDisk,
    is_lying: Arc<AtomicBool>,
    /// Set when the process that uses this handle has ended; its writes then fail.
    is_over: Arc<AtomicBool>,
}

impl SimDisk {
    /// A handle for one process, which may end before it has finished its writes.
    pub fn of_one_life(&self) -> Self {
        Self { is_over: Arc::default(), ..self.clone() }
    }

    pub fn end_life(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// From now on a sync reports success and does nothing, until the next loss of power.
    pub fn begin_lying(&self) {
        self.is_lying.store(true, Ordering::Relaxed);
    }

    pub fn is_lying(&self) -> bool {
        self.is_lying.load(Ordering::Relaxed)
    }

    /// Loses unsynced writes at random, all of them or sector by sector.
    pub fn lose_power(&self, random: &mut Rng) {
        // A disk that skipped syncs loses everything from the first skipped one on.
        let odds = if self.is_lying() { 0 } else { [0, 0, 128, 230, 255][random.usize(..5)] };
        self.memory.crash_torn(&mut |_: Unsynced<'_>| random.u8(..) < odds);
        self.is_lying.store(false, Ordering::Relaxed);
    }

    /// The underlying disk, for injecting faults.
    pub const fn memory(&self) -> &MemDisk {
        &self.memory
    }

    /// Flips one bit on the disk. Returns the file's name.
    pub fn corrupt(&self, random: &mut Rng) -> Option<String> {
        let (name, mut content) = self.pick(random)?;
        let at = random.usize(..content.len());
        content[at] ^= 1 << random.u8(..8);
        self.memory.plant(&name, &content);
        Some(name)
    }

    /// Overwrites one sector with another. Returns the file's name.
    pub fn misdirect(&self, random: &mut Rng) -> Option<String> {
        let (name, mut content) = self.pick(random)?;
        let sectors = content.len() / SECTOR_BYTES;
        if sectors < 2 {
            return None;
        }
        let (from, to) = (random.usize(..sectors) * SECTOR_BYTES, random.usize(..sectors) * SECTOR_BYTES);
        let before = content.clone();
        content.copy_within(from..from + SECTOR_BYTES, to);
        if content == before {
            return None;
        }
        self.memory.plant(&name, &content);
        Some(name)
    }

    fn pick(&self, random: &mut Rng) -> Option<(String, Vec<u8>)> {
        let names = self.memory.list().ok()?;
        let name = names.get(random.usize(..names.len().max(1)))?.clone();
        let content = self.memory.content(&name)?;
        (!content.is_empty()).then_some((name, content))
    }

    fn file(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(SimFile { file, is_lying: Arc::clone(&self.is_lying), is_over: Arc::clone(&self.is_over) })
    }
}

impl Disk for SimDisk {
    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.memory.list()
    }

    fn create(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        Ok(self.file(self.memory.create(name)?))
    }

    fn open(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        Ok(self.file(self.memory.open(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.memory.rename(from, to)
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.memory.remove(name)
    }

    fn sync_names(&self) -> Result<(), DiskError> {
        if self.is_lying() { Ok(()) } else { self.memory.sync_names() }
    }
}

#[derive(Debug)]
struct SimFile {
    file: Arc<dyn DiskFile>,
    is_lying: Arc<AtomicBool>,
    is_over: Arc<AtomicBool>,
}

impl SimFile {
    fn in_its_life(&self) -> Result<&dyn DiskFile, DiskError> {
        if self.is_over.load(Ordering::Relaxed) {
            let source = std::io::ErrorKind::BrokenPipe.into();
            return Err(DiskError { operation: "write", path: "a file of a process that is gone".into(), source });
        }
        Ok(&*self.file)
    }
}

impl DiskFile for SimFile {
    fn len(&self) -> Result<u64, DiskError> {
        self.file.len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), DiskError> {
        self.file.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.in_its_life()?.write_at(offset, bytes)
    }

    fn truncate(&self, bytes: u64) -> Result<(), DiskError> {
        self.in_its_life()?.truncate(bytes)
    }

    fn sync(&self) -> Result<(), DiskError> {
        let file = self.in_its_life()?;
        if self.is_lying.load(Ordering::Relaxed) { Ok(()) } else { file.sync() }
    }
}

const SECTOR_BYTES: usize = 512;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_lying_disk_loses_what_it_said_to_be_durable_and_an_honest_one_does_not() {
        for lies in [false, true] {
            let disk = SimDisk::default();
            let file = disk.create("file").unwrap();
            disk.sync_names().unwrap();
            if lies {
                disk.begin_lying();
            }
            file.write_at(0, b"promise").unwrap();
            file.sync().unwrap();
            disk.lose_power(&mut Rng::with_seed(1));
            assert_eq!(disk.memory().content("file").unwrap().is_empty(), lies);
            assert!(!disk.is_lying());
        }
    }
}
