//! The error of a disk operation, and whether it means that data is lost.

use std::io;
use std::path::PathBuf;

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
