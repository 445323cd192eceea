//! The rotated files of one audit log: `NAME.log`, then `NAME.log.1` and so on, from new to old.
//!
//! The crate `tracing-appender` does not fit: it rotates by time, not by bytes, and drops lines without a trace in the
//! file.

use std::collections::VecDeque;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use replica_host::disk::presence::may_exist;
use replica_host::disk::private::{AUDIT_FILE_MODE, AUDIT_FOLDER_MODE};

/// The rotated files of one log, bounded in number and size. No file stays open, so an operator may move them away at
/// any time.
#[derive(Debug)]
pub(super) struct Files {
    dir: PathBuf,
    name: &'static str,
    count: u32,
    file_bytes_max: u64,
    is_synced: bool,
}

impl Files {
    /// Describes a log of `count` files, at least 2. Creates nothing yet.
    pub(super) fn new(dir: &Path, name: &'static str, count: u32, file_bytes_max: u64) -> Self {
        Self { dir: dir.to_owned(), name, count, file_bytes_max, is_synced: false }
    }

    /// Makes lines durable as they are appended.
    pub(super) fn synced(self) -> Self {
        Self { is_synced: true, ..self }
    }

    pub(super) const fn name(&self) -> &'static str {
        self.name
    }

    /// Checks that the log's newest file can be opened for writing, and creates it if it is missing.
    pub(super) fn check(&self) -> io::Result<()> {
        self.open().map(drop)
    }

    /// Appends `lines` to the log, and rotates its files when the newest is full. After an error, `lines` keeps those
    /// that were not written and synced.
    pub(super) fn append(&self, lines: &mut VecDeque<String>) -> io::Result<()> {
        loop {
            let (mut file, bytes) = self.open()?;
            let mut end = bytes;
            let fits = |line: &&String| {
                let is_first = end == 0;
                end += line.len() as u64;
                is_first || end <= self.file_bytes_max
            };
            let count = lines.iter().take_while(fits).count();
            let written = lines.iter().take(count).try_for_each(|line| file.write_all(line.as_bytes()));
            // After an error, cut the file back to its earlier length, so that all lines are written again. A full disk
            // may have taken a part of a line, and after a failed sync a second sync would not save the lost data.
            written.and_then(|()| self.sync(&file)).inspect_err(|_| drop(file.set_len(bytes)))?;
            lines.drain(..count);
            if lines.is_empty() {
                return Ok(());
            }
            self.rotate()?;
        }
    }

    /// Opens the newest file, and returns it with its length. If a crash has left half a line at its end, a line feed
    /// is added, so that the next entry is readable.
    fn open(&self) -> io::Result<(File, u64)> {
        DirBuilder::new().recursive(true).mode(AUDIT_FOLDER_MODE).create(&self.dir)?;
        let (path, mut options) = (self.path(0), OpenOptions::new());
        options.read(true).append(true).mode(AUDIT_FILE_MODE);
        // Follow no symbolic link: whoever may write to the folder must not redirect the lines into another file of
        // this user. `create_new` follows no link, and a file that is swapped after `symlink_metadata` has another
        // inode.
        let mut file = match fs::symlink_metadata(&path) {
            Ok(seen) if seen.is_file() => {
                let file = options.open(&path)?;
                let opened = file.metadata()?;
                if (opened.dev(), opened.ino()) != (seen.dev(), seen.ino()) {
                    return Err(io::Error::other(format!("{} was replaced while it was opened", path.display())));
                }
                file
            }
            Ok(_) => return Err(io::Error::other(format!("{} is not a regular file", path.display()))),
            Err(_) => options.create_new(true).open(&path)?,
        };
        let (bytes, mut last) = (file.metadata()?.len(), *b"\n");
        if let Some(at) = bytes.checked_sub(1) {
            file.read_exact_at(&mut last, at)?;
        }
        if last == *b"\n" {
            return Ok((file, bytes));
        }
        file.write_all(b"\n")?;
        Ok((file, bytes + 1))
    }

    /// Renames each file to the next higher suffix. Stops at the first missing file, so that repeating a rotation that
    /// failed halfway drops no further file.
    fn rotate(&self) -> io::Result<()> {
        let oldest = self.count - 1;
        let gap = (1..oldest).find(|age| !may_exist(&self.path(*age))).unwrap_or(oldest);
        (0..gap).rev().try_for_each(|age| fs::rename(self.path(age), self.path(age + 1)))
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        if !self.is_synced {
            return Ok(());
        }
        file.sync_data()?;
        File::open(&self.dir)?.sync_all()
    }

    fn path(&self, age: u32) -> PathBuf {
        self.dir.join(if age == 0 { format!("{}.log", self.name) } else { format!("{}.log.{age}", self.name) })
    }
}
