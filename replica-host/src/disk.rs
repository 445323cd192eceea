//! The storage interface: named files in one directory.
//!
//! Everything durable goes through [`Disk`], so that a simulator can put [`MemDisk`] in its place and take away
//! whatever was not synced. Two promises hold for every implementation: bytes of a file are durable after
//! [`DiskFile::sync`], and names (creations, renames, removals) are durable after [`Disk::sync_names`]. Nothing else
//! is.

mod dir;
pub mod flipped_bit;
mod format;
mod mem;
mod overlay;
pub mod presence;
pub mod private;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

pub use self::dir::{DirDisk, longest_wait};
pub use self::format::{UnknownFormat, unknown_format};
pub use self::mem::{MemDisk, Unsynced};
pub use self::overlay::OverlayDisk;

/// One flat directory of named files. Names never contain a slash.
pub trait Disk: fmt::Debug + Send + Sync {
    /// The names that exist, in order.
    ///
    /// # Errors
    /// The directory cannot be read.
    fn list(&self) -> Result<Vec<String>, DiskError>;

    /// Makes an empty file under a name that does not exist yet.
    ///
    /// # Errors
    /// The name exists, or the file cannot be made.
    fn create(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError>;

    /// Opens a file that exists.
    ///
    /// # Errors
    /// It does not, or may not be opened.
    fn open(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError>;

    /// Renames a file, replacing any that has the new name.
    ///
    /// # Errors
    /// There is no such file, or the directory cannot be written.
    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError>;

    /// Removes a name. That it does not exist is fine.
    ///
    /// # Errors
    /// The directory cannot be written.
    fn remove(&self, name: &str) -> Result<(), DiskError>;

    /// Makes creations, renames and removals durable.
    ///
    /// # Errors
    /// The directory cannot be synced.
    fn sync_names(&self) -> Result<(), DiskError>;

    /// Do names still lead into the directory that was opened? In doubt they do not.
    fn is_in_place(&self) -> bool {
        true
    }

    /// Gives a file this content, durably, through a temporary one. After a crash it has the old content or the new.
    ///
    /// # Errors
    /// The disk fails.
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
    ///
    /// # Errors
    /// The file cannot be examined.
    fn len(&self) -> Result<u64, DiskError>;

    /// Is nothing in the file?
    ///
    /// # Errors
    /// The file cannot be examined.
    fn is_empty(&self) -> Result<bool, DiskError> {
        Ok(self.len()? == 0)
    }

    /// Fills `buffer` from `offset` on.
    ///
    /// # Errors
    /// The file ends before the buffer is full, or cannot be read.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), DiskError>;

    /// Writes all of `bytes` at `offset`. After an error any part of them may have been written.
    ///
    /// # Errors
    /// The disk is full, or cannot be written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError>;

    /// Writes all of these, consecutively, from `offset` on. After an error any part of them may have been written.
    ///
    /// # Errors
    /// The disk is full, or cannot be written.
    fn write_parts_at(&self, offset: u64, parts: &[&[u8]]) -> Result<(), DiskError> {
        self.write_at(offset, &parts.concat())
    }

    /// Cuts the file off at `bytes`.
    ///
    /// # Errors
    /// The file cannot be written.
    fn truncate(&self, bytes: u64) -> Result<(), DiskError>;

    /// Makes what was written durable, with the length. After an error it is unknown what is.
    ///
    /// # Errors
    /// The disk did not confirm.
    fn sync(&self) -> Result<(), DiskError>;

    /// Advises that these bytes need not stay in memory.
    fn release(&self, _bytes: Range<u64>) {}

    /// The device and inode, which tell a file from its copy. `None` if they are not known.
    fn identity(&self) -> Option<(u64, u64)> {
        None
    }
}

/// Rewrites and syncs the readable tail of a file, at least its last [`REWRITTEN_BYTES`], whatever became of earlier
/// attempts.
///
/// Readable bytes need not be on the disk. After a failed sync the page cache still shows them but marks them clean, so
/// another sync does nothing. Some disks that fill up fail without an error at first. Writing the same bytes again
/// repairs both, as long as they are still cached. The first error may be an unreported one of an earlier attempt.
///
/// # Errors
/// The disk fails.
pub fn write_again(file: &dyn DiskFile, range: (u64, u64)) -> Result<(), DiskError> {
    write_once_more(file, range).or_else(|_| write_once_more(file, range))
}

fn write_once_more(file: &dyn DiskFile, (from, to): (u64, u64)) -> Result<(), DiskError> {
    let mut offset = from.min(to.saturating_sub(REWRITTEN_BYTES));
    let mut buffer = vec![0; REWRITTEN_BYTES.min(to - offset) as usize];
    while offset < to {
        let part = &mut buffer[..REWRITTEN_BYTES.min(to - offset) as usize];
        file.read_at(offset, part)?;
        file.write_at(offset, part)?;
        offset += part.len() as u64;
    }
    file.sync()
}

/// See [`write_again`]. Far more than is written between the moment when a disk is full and the first error.
pub const REWRITTEN_BYTES: u64 = 1024 * 1024;

/// An I/O failure, with the operation and the path.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}: {source}", path.display())]
pub struct DiskError {
    /// What was tried, as a verb.
    pub operation: &'static str,
    /// The file or directory.
    pub path: PathBuf,
    /// The system's error.
    pub source: io::Error,
}

impl DiskError {
    /// For an error in reading what was stored: is the file short or gone, or does the disk fail to read it?
    #[must_use]
    pub fn is_loss(&self) -> bool {
        const EIO: i32 = 5;
        matches!(self.source.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound)
            || self.source.raw_os_error() == Some(EIO)
    }

    pub(crate) fn is_denial(&self) -> bool {
        self.source.kind() == io::ErrorKind::PermissionDenied
    }

    /// Would the next start meet it too? Not a lack of descriptors, for example.
    pub(crate) fn outlasts_a_restart(&self) -> bool {
        self.is_loss() || self.is_denial()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// The contract, on both implementations: the simulator must not be kinder or harsher than the file system.
    fn keeps_the_contract(disk: &dyn Disk) {
        let file = disk.create("one").unwrap();
        assert!(disk.create("one").is_err(), "an existing file is never taken over");
        assert!(disk.open("two").is_err());
        file.write_at(0, b"hello").unwrap();
        file.write_at(8, b"world").unwrap();
        file.sync().unwrap();
        let mut buffer = [0; 13];
        disk.open("one").unwrap().read_at(0, &mut buffer).unwrap();
        assert_eq!(&buffer, b"hello\0\0\0world");
        assert!(file.read_at(9, &mut [0; 5]).is_err(), "a short read is an error");
        file.write_parts_at(6, &[b"big ", b"wide ", b""]).unwrap();
        disk.open("one").unwrap().read_at(0, &mut buffer).unwrap();
        assert_eq!(&buffer, b"hello\0big wid");
        file.truncate(5).unwrap();
        assert_eq!(file.len().unwrap(), 5);
        disk.create("three").unwrap();
        disk.rename("one", "three").unwrap();
        disk.remove("one").unwrap();
        disk.sync_names().unwrap();
        assert_eq!(disk.list().unwrap(), ["three"]);
        assert_eq!(disk.open("three").unwrap().len().unwrap(), 5);
    }

    #[test]
    fn directory_and_memory_keep_one_contract() {
        let root = tempfile::tempdir().unwrap();
        keeps_the_contract(&DirDisk::open(root.path().join("deep/er")).unwrap());
        keeps_the_contract(&MemDisk::default());
    }

    #[test]
    fn a_directory_has_one_owner_and_errors_name_the_path() {
        let root = tempfile::tempdir().unwrap();
        let disk = DirDisk::open(root.path()).unwrap();
        let error = DirDisk::open(root.path()).unwrap_err().to_string();
        assert!(error.contains("another process") && error.contains(root.path().to_str().unwrap()), "{error}");
        let error = disk.open("absent").unwrap_err().to_string();
        assert!(error.starts_with("cannot open") && error.contains("absent"), "{error}");
        drop(disk);
        DirDisk::open(root.path()).unwrap();
    }
}
