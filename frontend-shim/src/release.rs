//! This release among others: what it notes in a data folder, what it says on a link, and what it leaves to a later one.
//!
//! Bytes that do not match their checksum are damage, and are repaired from other nodes. Bytes that match it and make no sense here were written by a
//! later release, which can still use them: the reader stops, and repairs nothing.

mod notice;
mod stamp;

use std::error::Error;
use std::fmt::Display;
use std::io;
use std::path::PathBuf;

pub use notice::{FIRST_NOTICE, Notice, RELEASE_NOTICE};
pub use stamp::Stamp;

use crate::disk::DiskError;
use crate::ledger::LedgerError;

/// The version of the workspace.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

#[derive(Debug, thiserror::Error)]
#[error("it is intact, and release {VERSION} does not know its format ({0})")]
struct UnknownFormat(String);

/// The error for something in this file that a later release has written. Like any error of a disk, it makes nobody set anything aside.
pub fn unknown_format(file: impl Into<PathBuf>, what: impl Display) -> DiskError {
    let source = io::Error::new(io::ErrorKind::Unsupported, UnknownFormat(what.to_string()));
    DiskError { operation: "read", path: file.into(), source }
}

/// Is this error, or one of its causes, that a later release has written something?
#[must_use]
pub fn is_unknown_format(error: &(dyn Error + 'static)) -> bool {
    let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    inner.is_some_and(|inner| inner.is::<UnknownFormat>())
        || matches!(error.downcast_ref(), Some(LedgerError::Version { .. }))
        || error.source().is_some_and(is_unknown_format)
}
