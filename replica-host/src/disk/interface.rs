//! The traits for a directory of files and for one open file.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use super::error::DiskError;

/// One flat directory of named files. Names never contain a slash.
pub trait Disk: fmt::Debug + Send + Sync {
    /// The names of all files in the directory, sorted.
    fn list(&self) -> Result<Vec<String>, DiskError>;

    /// Makes an empty file under a name that does not exist yet.
    fn create(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError>;

    /// Opens a file that exists.
    fn open(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError>;

    /// Renames a file, replacing any that has the new name.
    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError>;

    /// Removes a name. Succeeds if the name does not exist.
    fn remove(&self, name: &str) -> Result<(), DiskError>;

    /// Makes creations, renames and removals durable.
    fn sync_names(&self) -> Result<(), DiskError>;

    /// Whether the directory's path still leads to the directory that was opened, and not to a replacement. False if
    /// that cannot be determined.
    fn is_in_place(&self) -> bool {
        true
    }

    /// Gives a file this content, durably, through a temporary one. After a crash it has the old content or the new.
    fn replace(&self, name: &str, temporary: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.remove(temporary)?;
        let file = self.create(temporary)?;
        file.write_at(0, bytes)?;
        file.sync()?;
        self.rename(temporary, name)?;
        self.sync_names()
    }
}

/// An open file. Reading at a position needs no lock against writing elsewhere.
pub trait DiskFile: fmt::Debug + Send + Sync {
    /// Bytes in the file.
    fn len(&self) -> Result<u64, DiskError>;

    fn is_empty(&self) -> Result<bool, DiskError> {
        Ok(self.len()? == 0)
    }

    /// Fills `buffer` from `offset` on.
    ///
    /// # Errors
    /// The file ends before the buffer is full, or cannot be read.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), DiskError>;

    /// Writes all of `bytes` at `offset`. After an error any part of them may have been written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError>;

    /// Writes all of these, consecutively, from `offset` on. After an error any part of them may have been written.
    fn write_parts_at(&self, offset: u64, parts: &[&[u8]]) -> Result<(), DiskError> {
        self.write_at(offset, &parts.concat())
    }

    /// Cuts the file off at `bytes`.
    fn truncate(&self, bytes: u64) -> Result<(), DiskError>;

    /// Makes the written bytes and the file's length durable. After an error it is unknown which bytes are durable.
    fn sync(&self) -> Result<(), DiskError>;

    /// Advises the system that this range of the file need not stay in the page cache.
    fn release(&self, _bytes: Range<u64>) {}

    /// The device and inode, which tell a file from its copy. `None` if they are not known.
    fn identity(&self) -> Option<(u64, u64)> {
        None
    }
}
