//! What can go wrong with a ledger.

use std::io;
use std::path::PathBuf;

use replica_host::disk::DiskError;

use super::MalformedBlock;

/// What can go wrong with a ledger.
#[derive(Debug, thiserror::Error)]
pub enum LedgerError {
    /// A file or directory cannot be read or written.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// Another process, or another part of this one, has the ledger open.
    #[error("{}: the ledger is in use", dir.display())]
    InUse {
        /// The ledger's directory.
        dir: PathBuf,
    },
    /// An earlier sync failed, so the content of the disk is unknown.
    #[error("{}: a sync failed earlier, the ledger must be opened again", dir.display())]
    SyncFailed {
        /// The ledger's directory.
        dir: PathBuf,
    },
    /// A segment was written by another version of this program.
    #[error("{}: format version {found}, this program knows versions 1 to {known}", file.display())]
    Version {
        /// The path of the segment file.
        file: PathBuf,
        /// The version in the file.
        found: u32,
        /// The version that this program reads.
        known: u32,
    },
    /// Bytes that were durable have changed.
    #[error("{} is damaged at offset {offset}: {what}", file.display())]
    Damaged {
        /// The path of the segment file.
        file: PathBuf,
        /// Where the bad record begins.
        offset: u64,
        /// What is wrong with it.
        what: &'static str,
    },
    /// The bytes are not a block that can be stored or certified.
    #[error("block {number}: {source}")]
    Malformed {
        /// The number under which it was given.
        number: u64,
        /// What is wrong.
        source: MalformedBlock,
    },
    /// The block would make a message that no client takes.
    #[error("block {number} has {bytes} bytes, {bytes_max} are possible")]
    TooLarge {
        /// The number of the refused block.
        number: u64,
        /// Its encoded size in bytes.
        bytes: usize,
        /// The greatest size of a record.
        bytes_max: usize,
    },
    /// The number in the header, or the number of the next block, is another one.
    #[error("block {number} cannot be stored under number {given}, the height is {height}")]
    WrongNumber {
        /// The number in its header.
        number: u64,
        /// The number under which it was given.
        given: u64,
        /// Blocks that are stored.
        height: u64,
    },
    /// The block does not follow the newest one.
    #[error("block {number} names another previous block than the one stored here")]
    WrongPrevious {
        /// The number of the refused block.
        number: u64,
    },
    /// Another block has this number.
    #[error("block {number} is stored already with another header: the chain would fork")]
    Fork {
        /// The number of the refused block.
        number: u64,
    },
    /// The fetched blocks do not lead to the expected tip.
    #[error("block {number} is not the one that the state of this node follows from")]
    WrongTip {
        /// The number of the refused block.
        number: u64,
    },
    /// A block that is to be certified or compared is not here.
    #[error("block {number} is not in the ledger, the height is {height}")]
    NotStored {
        /// The number of the refused block.
        number: u64,
        /// Blocks that are stored.
        height: u64,
    },
}

impl From<DiskError> for LedgerError {
    fn from(DiskError { path, source, .. }: DiskError) -> Self {
        Self::Io { path, source }
    }
}

impl LedgerError {
    /// For an error in reading a stored block: true if its bytes are lost or changed. Reading again does not help; the
    /// block must be fetched from elsewhere.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Damaged { .. } | Self::Malformed { .. } => true,
            // A truncated or removed file, or a disk that fails to read.
            Self::Io { source, .. } => {
                matches!(source.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound)
                    || source.raw_os_error() == Some(EIO)
            }
            _ => false,
        }
    }
}

/// "Input/output error" on Linux; the standard library has no name for it.
pub(super) const EIO: i32 = 5;
