//! How much a disk can still take, in bytes and in files.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use replica_host::disk::private;
use serde::{Deserialize, Serialize};

/// Space on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpace {
    /// Bytes that this process may still write.
    pub free_bytes: u64,
    /// Bytes in all.
    pub total_bytes: u64,
    /// None if the file system has no fixed number of inodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inodes: Option<Inodes>,
}

/// The inodes of a disk. Each file and folder takes one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inodes {
    /// The inodes that this process may still use.
    pub free: u64,
    /// All inodes of the file system.
    pub total: u64,
}

impl DiskSpace {
    /// The space on the disk that holds `dir`, if the system reports it.
    #[must_use]
    pub fn of(dir: &Path) -> Option<Self> {
        let found = nix::sys::statvfs::statvfs(dir).ok()?;
        let fragment = found.fragment_size();
        let bytes = |blocks: u64| blocks.saturating_mul(fragment);
        let inodes = Inodes { free: found.files_available(), total: found.files() };
        Some(Self {
            free_bytes: bytes(found.blocks_available()),
            total_bytes: bytes(found.blocks()),
            inodes: inodes.if_counted(|| unnamed_file(dir).is_ok()),
        })
    }
}

impl Inodes {
    /// The fewest free inodes that a node keeps: enough for the next journal files, block files and checkpoints.
    #[must_use]
    pub fn least(self) -> u64 {
        (self.total / 20).clamp(INODES_LEAST_MIN, INODES_LEAST_MAX)
    }

    /// Below this number of free inodes a node warns, before it refuses anything.
    #[must_use]
    pub fn warned_below(self) -> u64 {
        2 * self.least()
    }

    /// `None` if the inode counts mean nothing. Some file systems report no inodes at all, and others never report a
    /// free one although files can be created.
    fn if_counted(self, can_create_file: impl FnOnce() -> bool) -> Option<Self> {
        (self.total > 0 && (self.free > 0 || !can_create_file())).then_some(self)
    }
}

/// Tests whether `bytes` and a few inodes can be allocated in the folder, and frees them again. A disk's statistics do
/// not show the quota of a user or group.
pub(crate) fn try_to_take(dir: &Path, bytes: u64) -> io::Result<()> {
    let files = (0..INODES_LEAST_MIN).map(|_| unnamed_file(dir)).collect::<io::Result<Vec<_>>>()?;
    let each = i64::try_from(bytes.div_ceil(INODES_LEAST_MIN).max(1)).unwrap_or(i64::MAX);
    files.iter().try_for_each(|file| Ok(nix::fcntl::posix_fallocate(file, 0, each)?))
}

/// Does the error say that a disk or a quota is used up?
pub(crate) fn says_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// A file that is gone once it is closed.
pub(crate) fn unnamed_file(dir: &Path) -> io::Result<File> {
    static MADE: AtomicU64 = AtomicU64::new(0);
    let path = dir.join(format!(".probe-{}-{}", std::process::id(), MADE.fetch_add(1, Ordering::Relaxed)));
    // Remove a probe file of the same name that a crash may have left.
    drop(fs::remove_file(&path));
    let file = private::create_new(&path)?;
    fs::remove_file(&path).map(|()| file)
}

const INODES_LEAST_MIN: u64 = 32;
const INODES_LEAST_MAX: u64 = 4096;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn inodes_count_only_where_the_file_system_counts_them() {
        let is_counted = |free, total, can_create| Inodes { free, total }.if_counted(|| can_create).is_some();
        assert!(!is_counted(0, 0, false), "as on Btrfs");
        assert!(!is_counted(0, 900, true), "as on some file servers");
        assert!(is_counted(0, 900, false) && is_counted(1, 900, true));
    }

    #[test]
    fn a_probe_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        try_to_take(dir.path(), 1 << 20).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
