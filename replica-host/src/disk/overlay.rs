//! A [`Disk`] that shows a directory and never changes it.
//!
//! A file that is written to is first copied into memory. So the code that recovers at a start can also say what a
//! start would find.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::dir::DirDisk;
use super::error::DiskError;
use super::interface::{Disk, DiskFile};
use super::mem::MemDisk;

/// A directory that is only read, with all changes to it kept in memory. Clones share the changes.
#[derive(Clone, Debug)]
pub struct OverlayDisk {
    below: Arc<DirDisk>,
    above: MemDisk,
    /// The names of the directory that have been neither changed nor removed.
    untouched: Arc<Mutex<BTreeSet<String>>>,
}

/// A file that was opened in the real directory. Its first change copies it into memory.
#[derive(Debug)]
struct OverlayFile {
    disk: OverlayDisk,
    name: String,
    below: Arc<dyn DiskFile>,
}

impl OverlayDisk {
    /// Opens an existing directory, and locks it against processes that would write to it.
    ///
    /// # Errors
    /// The directory cannot be read, or another process holds it.
    pub fn open(root: &Path) -> Result<Self, DiskError> {
        let below = Arc::new(DirDisk::open_to_read(root)?);
        let untouched = Arc::new(Mutex::new(below.list()?.into_iter().collect()));
        Ok(Self { below, above: MemDisk::default(), untouched })
    }

    fn copy_up(&self, name: &str) -> Result<(), DiskError> {
        if self.untouched().contains(name) {
            let file = self.below.read(name)?;
            let mut bytes = vec![0; file.len()? as usize];
            file.read_at(0, &mut bytes)?;
            self.above.plant(name, &bytes);
            self.untouched().remove(name);
        }
        Ok(())
    }

    fn untouched(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.untouched.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Disk for OverlayDisk {
    fn list(&self) -> Result<Vec<String>, DiskError> {
        let mut names = self.untouched().clone();
        names.extend(self.above.list()?);
        Ok(names.into_iter().collect())
    }

    fn create(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.copy_up(name)?;
        self.above.create(name)
    }

    fn open(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        if !self.untouched().contains(name) {
            return self.above.open(name);
        }
        Ok(Arc::new(OverlayFile { disk: self.clone(), name: name.to_owned(), below: self.below.read(name)? }))
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.copy_up(from)?;
        self.above.rename(from, to)?;
        self.untouched().remove(to);
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.untouched().remove(name);
        self.above.remove(name)
    }

    fn sync_names(&self) -> Result<(), DiskError> {
        Ok(())
    }
}

impl OverlayFile {
    fn current(&self) -> Arc<dyn DiskFile> {
        self.disk.above.open(&self.name).unwrap_or_else(|_| Arc::clone(&self.below))
    }

    fn changeable(&self) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.disk.copy_up(&self.name)?;
        self.disk.above.open(&self.name)
    }
}

impl DiskFile for OverlayFile {
    fn len(&self) -> Result<u64, DiskError> {
        self.current().len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), DiskError> {
        self.current().read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.changeable()?.write_at(offset, bytes)
    }

    fn truncate(&self, bytes: u64) -> Result<(), DiskError> {
        self.changeable()?.truncate(bytes)
    }

    fn sync(&self) -> Result<(), DiskError> {
        Ok(())
    }
}
