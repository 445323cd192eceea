//! Files that a later release has written.
//!
//! Bytes that do not match their checksum are damage, and are repaired from other nodes. Bytes that match it and make
//! no sense here were written by a later release, which can still use them: the reader stops and repairs nothing.

use std::fmt::Display;
use std::io;
use std::path::PathBuf;

use super::error::DiskError;

/// The cause inside the error of [`unknown_format`]. It tells a file of a later release from other disk errors.
#[derive(Debug, thiserror::Error)]
#[error("it is intact, and release {VERSION} does not know its format ({0})")]
pub struct UnknownFormat(String);

/// The error for a file that is intact but in the format of a later release. Like any disk error, it does not count as
/// damage, so the file is not repaired or replaced.
pub fn unknown_format(file: impl Into<PathBuf>, what: impl Display) -> DiskError {
    let source = io::Error::new(io::ErrorKind::Unsupported, UnknownFormat(what.to_string()));
    DiskError { operation: "read", path: file.into(), source }
}

const VERSION: &str = env!("CARGO_PKG_VERSION");
