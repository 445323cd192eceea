//! A disk that fails to read some sectors, perhaps only for a while.

use std::io;
use std::sync::Arc;

use replica_host::disk::{Disk, DiskError, DiskFile, MemDisk};

use crate::ledger::error::EIO;

/// A disk on which one file cannot be read from some offset on.
#[derive(Debug)]
pub(super) struct Unreadable {
    pub disk: MemDisk,
    pub name: String,
    pub from: u64,
}

#[derive(Debug)]
struct File(Arc<dyn DiskFile>, u64);

impl Disk for Unreadable {
    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.disk.list()
    }

    fn create(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.disk.create(name)
    }

    fn open(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        let file = self.disk.open(name)?;
        Ok(if name == self.name { Arc::new(File(file, self.from)) } else { file })
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.disk.remove(name)
    }

    fn sync_names(&self) -> Result<(), DiskError> {
        self.disk.sync_names()
    }
}

impl DiskFile for File {
    fn len(&self) -> Result<u64, DiskError> {
        self.0.len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), DiskError> {
        if offset + buffer.len() as u64 <= self.1 {
            return self.0.read_at(offset, buffer);
        }
        Err(DiskError { operation: "read", path: "ledger".into(), source: io::Error::from_raw_os_error(EIO) })
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.0.write_at(offset, bytes)
    }

    fn truncate(&self, bytes: u64) -> Result<(), DiskError> {
        self.0.truncate(bytes)
    }

    fn sync(&self) -> Result<(), DiskError> {
        self.0.sync()
    }
}
