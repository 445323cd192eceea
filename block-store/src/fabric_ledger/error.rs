//! What can go wrong with the block files of Fabric's orderer.

use std::io;
use std::path::PathBuf;

/// Why block files cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum FabricLedgerError {
    /// A file or folder cannot be read.
    #[error("{path}: {source}", path = path.display())]
    Io { path: PathBuf, source: io::Error },
    /// A block file holds bytes that Fabric's orderer would not have written.
    #[error("{path}, block at offset {offset}: {what}", path = path.display())]
    Malformed {
        path: PathBuf,
        /// Where the malformed block begins in the file.
        offset: u64,
        what: &'static str,
    },
}
