//! What can go wrong with a ledger.

use std::io;
use std::path::PathBuf;

use replica_host::disk::DiskError;

use super::block::MalformedBlock;

#[derive(Debug, thiserror::Error)]
pub enum LedgerError {
    /// A file or directory cannot be read or written.
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// Another process, or another part of this one, has the ledger open.
    #[error("{}: the ledger is in use", dir.display())]
    InUse { dir: PathBuf },
    /// An earlier sync failed, so the content of the disk is unknown.
    #[error("{}: a sync failed earlier, the ledger must be opened again", dir.display())]
    SyncFailed { dir: PathBuf },
    /// A ledger file has a format version that this release does not know.
    #[error("{}: format version {found}, this program knows versions 1 to {known}", file.display())]
    Version {
        file: PathBuf,
        /// The format version in the file's header.
        found: u32,
        /// The newest format version that this release reads.
        known: u32,
    },
    /// Bytes of a ledger file have changed or are lost, although they had been synced.
    #[error("{} is damaged at offset {offset}: {what}", file.display())]
    Damaged {
        file: PathBuf,
        /// The offset in the file at which the bad record begins.
        offset: u64,
        what: &'static str,
    },
    /// The bytes are not a block that can be stored or certified.
    #[error("block {number}: {source}")]
    Malformed {
        /// The number under which the caller passed the block.
        number: u64,
        source: MalformedBlock,
    },
    /// The block exceeds the size limit of a ledger record. No client would accept so large a message.
    #[error("block {number} has {bytes} bytes, {bytes_max} are possible")]
    TooLarge {
        number: u64,
        bytes: usize,
        /// The size limit of a ledger record.
        bytes_max: usize,
    },
    /// The number in the block's header is not the one that the caller passed, or the block is not the next one.
    #[error("block {number} cannot be stored under number {given}, the height is {height}")]
    WrongNumber {
        /// The number in the block's header.
        number: u64,
        /// The number under which the caller passed the block.
        given: u64,
        height: u64,
    },
    /// The block's previous hash is not the hash of the ledger's newest block.
    #[error("block {number} names another previous block than the one stored here")]
    WrongPrevious { number: u64 },
    /// A different block is stored under this number.
    #[error("block {number} is stored already with another header: the chain would fork")]
    Fork { number: u64 },
    /// The block's hash differs from the one that the node's replicated state expects under this number.
    #[error("block {number} is not the one that the state of this node follows from")]
    WrongTip { number: u64 },
    /// A block that is to be certified or compared is not in the ledger.
    #[error("block {number} is not in the ledger, the height is {height}")]
    NotStored { number: u64, height: u64 },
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
            // These I/O errors mean a truncated or removed file, or a disk that fails to read.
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
