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

/// Writes the bytes `from..to` of a file again and syncs them, so that they are durable even if an earlier sync failed.
/// Always covers at least the last [`REWRITTEN_BYTES`] before `to`.
///
/// Readable bytes need not be on the disk. After a failed sync the page cache still shows them but marks them clean, so
/// another sync does nothing. Some disks that fill up fail without an error at first. Writing the same bytes again
/// repairs both, as long as they are still cached. The function tries twice, because its first error may be a late
/// report about an earlier write.
pub fn write_again(file: &dyn DiskFile, from: u64, to: u64) -> Result<(), DiskError> {
    write_once_more(file, from, to).or_else(|_| write_once_more(file, from, to))
}

fn write_once_more(file: &dyn DiskFile, from: u64, to: u64) -> Result<(), DiskError> {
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

/// The least that [`write_again`] rewrites. Far more than is written between the moment when a disk is full and the
/// first error.
pub const REWRITTEN_BYTES: u64 = 1024 * 1024;

/// An I/O failure, with the operation and the path.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}: {source}", path.display())]
pub struct DiskError {
    /// The operation that failed, as a verb such as "open" or "sync".
    pub operation: &'static str,
    pub path: PathBuf,
    pub source: io::Error,
}

impl DiskError {
    /// Whether this error of a read means that stored data is lost: the file is too short or gone, or the disk cannot
    /// read it.
    #[must_use]
    pub fn is_loss(&self) -> bool {
        const EIO: i32 = 5;
        matches!(self.source.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound)
            || self.source.raw_os_error() == Some(EIO)
    }

    pub(crate) fn is_denial(&self) -> bool {
        self.source.kind() == io::ErrorKind::PermissionDenied
    }

    /// Whether this error would occur again after a restart. That holds for a lost file and for denied access, but not
    /// for a lack of file descriptors.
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
