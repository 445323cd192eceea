//! A [`Disk`] on a directory of the file system.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use nix::sys::uio::pwritev;

use super::error::DiskError;
use super::interface::{Disk, DiskFile};
use super::private;
use super::rewrite::REWRITTEN_BYTES;
use crate::log::ongoing::Ongoing;

/// A directory of the file system.
#[derive(Debug)]
pub struct DirDisk {
    root: PathBuf,
    /// The directory, kept open so that a sync cannot fail for lack of file descriptors. Locked as long as this disk
    /// lives: two processes with one journal would vote twice. Declared before `_lock` and thus released first, so
    /// whoever gets the lock file finds the directory free.
    folder: Lock,
    /// The locked file `lock` in the directory. Somebody may delete it, unlike the directory, but it is the only lock
    /// that earlier releases and other machines on a file server see.
    _lock: Option<Lock>,
}

/// Unlocks a file when dropped. Closing the file is not enough: a child process has a copy of the descriptor from its
/// fork to its exec.
#[derive(Debug)]
struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        drop(self.0.unlock());
    }
}

impl DirDisk {
    /// Opens the directory, after making it if need be, locks it against other processes, and closes it to other users.
    ///
    /// # Errors
    /// The directory cannot be made or written, or another process holds it.
    pub fn open(root: impl Into<PathBuf>) -> Result<Self, DiskError> {
        let Self { root, folder, .. } = Self::open_shared(root)?;
        // Take other users' access away here too, because `private::tighten` misses a directory behind a symbolic link.
        // Failure is ignored, because not every volume lets a mode be changed.
        drop(call("change the mode of", &root.as_path().into(), || private::close(&folder.0)));
        let path: Arc<Path> = root.join(LOCK_NAME).into();
        let lock = call("open", &path, || private::options().create(true).truncate(false).write(true).open(&path))?;
        // Even `try_lock` goes through `call`, which tracks long waits: a file server may never answer.
        call("lock", &path, || Ok(lock.try_lock()))?.map_err(|error| match error {
            TryLockError::WouldBlock => busy(&path),
            TryLockError::Error(error) => fault("lock", &path)(error),
        })?;
        Self { root, folder, _lock: Some(Lock(lock)) }.with_folder_locked(File::try_lock)
    }

    /// Opens the directory, after making it if need be, without locking it. For writers that share a directory but
    /// never use the same file names.
    pub fn open_shared(root: impl Into<PathBuf>) -> Result<Self, DiskError> {
        Self::open_creating(root.into(), private::create_folder)
    }

    /// Opens the directory without locking it. `create` makes the directory if need be.
    pub fn open_creating(root: PathBuf, create: fn(&Path) -> io::Result<()>) -> Result<Self, DiskError> {
        let watched: Arc<Path> = root.as_path().into();
        let absent = call("create", &watched, || {
            let absent: Vec<PathBuf> = root.ancestors().take_while(|path| !path.exists()).map(Path::to_owned).collect();
            create(&root).map(|()| absent)
        })?;
        for parent in absent.iter().filter_map(|path| path.parent()) {
            sync_directory(if parent.as_os_str().is_empty() { Path::new(".") } else { parent })?;
        }
        let folder = call("open", &watched, || File::open(&root))?;
        Ok(Self { root, folder: Lock(folder), _lock: None })
    }

    /// Opens an existing directory without writing to it, under a shared lock that keeps writers out. Only
    /// [`Self::read`] may be used to open its files.
    pub(super) fn open_to_read(root: &Path) -> Result<Self, DiskError> {
        let folder = call("open", &root.into(), || File::open(root))?;
        let path: Arc<Path> = root.join(LOCK_NAME).into();
        let lock = call("open", &path, || File::open(&path)).ok();
        if let Some(Err(TryLockError::WouldBlock)) =
            call("lock", &path, || Ok(lock.as_ref().map(File::try_lock_shared)))?
        {
            return Err(busy(&path));
        }
        Self { root: root.to_owned(), folder: Lock(folder), _lock: lock.map(Lock) }
            .with_folder_locked(File::try_lock_shared)
    }

    fn with_folder_locked(self, try_lock: fn(&File) -> Result<(), TryLockError>) -> Result<Self, DiskError> {
        let path: Arc<Path> = self.root.as_path().into();
        match call("lock", &path, || Ok(try_lock(&self.folder.0)))? {
            Err(TryLockError::WouldBlock) => Err(busy(&path)),
            // An error other than "locked" is ignored, because some network file systems cannot lock a directory.
            Ok(()) | Err(TryLockError::Error(_)) => Ok(self),
        }
    }

    /// Opens a file without the right to change it.
    pub(super) fn read(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.open_with(name, OpenOptions::new().read(true))
    }

    /// The path of the directory.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    fn open_with(&self, name: &str, options: &OpenOptions) -> Result<Arc<dyn DiskFile>, DiskError> {
        let path = self.root.join(name).into();
        let file = call("open", &path, || options.open(&path))?;
        Ok(Arc::new(DirFile { path, file, uncached: AtomicU64::new(0) }))
    }
}

impl Disk for DirDisk {
    fn is_in_place(&self) -> bool {
        let both = || Ok((self.folder.0.metadata()?, fs::metadata(&self.root)?));
        call("examine", &self.root.as_path().into(), both)
            .is_ok_and(|(opened, named)| (opened.dev(), opened.ino()) == (named.dev(), named.ino()))
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        let list = || fs::read_dir(&self.root)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>();
        let all = call("list", &self.root.as_path().into(), list)?.into_iter();
        let mut names: Vec<_> = all.filter_map(|name| name.into_string().ok()).filter(|it| it != LOCK_NAME).collect();
        names.sort_unstable();
        Ok(names)
    }

    fn create(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.open_with(name, private::options().read(true).write(true).create_new(true))
    }

    fn open(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.open_with(name, OpenOptions::new().read(true).write(true))
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        let path = self.root.join(from).into();
        call("rename", &path, || fs::rename(&path, self.root.join(to)))
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        let path = self.root.join(name).into();
        match call("remove", &path, || fs::remove_file(&path)) {
            Err(error) if error.source.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn sync_names(&self) -> Result<(), DiskError> {
        call("sync", &self.root.as_path().into(), || self.folder.0.sync_all())
    }
}

/// A file of a [`DirDisk`].
#[derive(Debug)]
struct DirFile {
    path: Arc<Path>,
    file: File,
    /// The kernel has been advised to drop the file from the page cache up to this offset.
    uncached: AtomicU64,
}

impl DirFile {
    /// Drops the durable part of the file from the page cache, except for the file's end. That part is seldom read
    /// again, and the next write is cheaper into a page that was just in use than into a new one. Each part is dropped
    /// once, so what a reader brings back stays.
    fn uncache(&self) {
        let Ok(len) = self.len() else { return };
        let end = len.saturating_sub(CACHED_TAIL_BYTES) / UNCACHED_STEP_BYTES * UNCACHED_STEP_BYTES;
        let start = self.uncached.fetch_max(end, Ordering::Relaxed);
        if start < end {
            self.release(start..end);
        }
    }
}

impl DiskFile for DirFile {
    fn len(&self) -> Result<u64, DiskError> {
        call("examine", &self.path, || self.file.metadata()).map(|metadata| metadata.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), DiskError> {
        call("read", &self.path, || self.file.read_exact_at(buffer, offset))
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        call("write", &self.path, || self.file.write_all_at(bytes, offset))
    }

    /// Uses a vectored write instead of concatenating the parts, which can have megabytes.
    fn write_parts_at(&self, offset: u64, parts: &[&[u8]]) -> Result<(), DiskError> {
        let slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        call("write", &self.path, || {
            let mut written = match pwritev(&self.file, &slices, offset as i64) {
                Err(Errno::EINTR) => 0,
                written => written?,
            };
            // The vectored write may have been partial, so write the rest of each part separately.
            let mut begin = offset;
            for part in parts {
                let done = written.min(part.len());
                self.file.write_all_at(&part[done..], begin + done as u64)?;
                written -= done;
                begin += part.len() as u64;
            }
            Ok(())
        })
    }

    fn truncate(&self, bytes: u64) -> Result<(), DiskError> {
        call("truncate", &self.path, || self.file.set_len(bytes))
    }

    fn sync(&self) -> Result<(), DiskError> {
        call("sync", &self.path, || self.file.sync_data())?;
        self.uncache();
        Ok(())
    }

    fn release(&self, bytes: Range<u64>) {
        let (start, len) = (bytes.start as i64, (bytes.end - bytes.start) as i64);
        // Errors are ignored: this is only advice, and the data is safe whether or not the kernel takes it.
        let _ = posix_fadvise(&self.file, start, len, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
    }

    fn identity(&self) -> Option<(u64, u64)> {
        call("examine", &self.path, || self.file.metadata()).ok().map(|metadata| (metadata.dev(), metadata.ino()))
    }
}

/// The oldest disk operation of this process that has not returned yet, with its path and how long it has lasted. Shows
/// a disk that hangs.
pub fn longest_wait() -> Option<((&'static str, Arc<Path>), Duration)> {
    CALLS.oldest()
}

static CALLS: Ongoing<(&'static str, Arc<Path>)> = Ongoing::new();

fn call<T>(operation: &'static str, path: &Arc<Path>, work: impl FnOnce() -> io::Result<T>) -> Result<T, DiskError> {
    CALLS.during((operation, Arc::clone(path)), work).map_err(fault(operation, path))
}

fn sync_directory(path: &Path) -> Result<(), DiskError> {
    call("sync", &path.into(), || File::open(path)?.sync_all())
}

fn busy(lock: &Path) -> DiskError {
    fault("lock", lock)(io::Error::new(io::ErrorKind::ResourceBusy, "another process holds this directory"))
}

fn fault(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DiskError {
    move |source| DiskError { operation, path: path.to_owned(), source }
}

const LOCK_NAME: &str = "lock";

/// How much of a file's end stays in the page cache, because [`write_again`](super::write_again) repairs only what is
/// still cached.
const CACHED_TAIL_BYTES: u64 = 2 * REWRITTEN_BYTES;
/// Ranges that are dropped from the page cache are aligned to this size, that of the cache's largest pages. The kernel
/// does not drop a page that a range covers only in part.
const UNCACHED_STEP_BYTES: u64 = 2 << 20;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_directory_is_free_once_it_is_closed_although_a_child_process_has_its_files() {
        let folder = tempfile::tempdir().unwrap();
        let disk = DirDisk::open(folder.path()).unwrap();
        let _inherited = [&disk.folder, disk._lock.as_ref().unwrap()].map(|lock| lock.0.try_clone().unwrap());
        drop(disk);
        DirDisk::open(folder.path()).unwrap();
    }

    #[test]
    fn a_directory_stays_held_when_its_lock_file_is_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let (root, lock) = (folder.path(), folder.path().join(LOCK_NAME));
        let is_busy = |opened: Result<DirDisk, DiskError>| {
            opened.is_err_and(|error| error.source.kind() == io::ErrorKind::ResourceBusy)
        };
        let writer = DirDisk::open(root).unwrap();
        fs::remove_file(&lock).unwrap();
        assert!(is_busy(DirDisk::open_to_read(root)));
        drop(DirDisk::open_shared(root).unwrap());
        assert!(is_busy(DirDisk::open(root)));
        drop(writer);

        fs::remove_file(&lock).unwrap();
        let readers = [DirDisk::open_to_read(root).unwrap(), DirDisk::open_to_read(root).unwrap()];
        assert!(is_busy(DirDisk::open(root)));
        drop(readers);
        DirDisk::open(root).unwrap();
    }

    #[test]
    fn the_lock_file_keeps_earlier_releases_out() {
        let folder = tempfile::tempdir().unwrap();
        let _disk = DirDisk::open(folder.path()).unwrap();
        let lock = File::open(folder.path().join(LOCK_NAME)).unwrap();
        assert_matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock));
    }

    #[test]
    fn only_a_sync_gives_pages_back_and_never_those_that_may_have_to_be_written_again() {
        let file =
            DirFile { path: Path::new("").into(), file: tempfile::tempfile().unwrap(), uncached: AtomicU64::new(0) };
        let content: Vec<u8> = (0..7_000_000_u32).map(|at| (at % 251) as u8).collect();
        file.write_at(0, &content).unwrap();
        assert_eq!(file.uncached.load(Ordering::Relaxed), 0);
        file.sync().unwrap();
        assert!((1..=content.len() as u64 - REWRITTEN_BYTES).contains(&file.uncached.load(Ordering::Relaxed)));
        let mut read = vec![0; content.len()];
        file.read_at(0, &mut read).unwrap();
        assert!(read == content);
    }
}
