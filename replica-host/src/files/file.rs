//! Reads a file of bounded size, with errors that name it.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::files::credentials::CredentialError;
use crate::files::text::TextError;
use crate::files::{credentials, text};

/// The size of the largest file that is read unless the caller names another bound.
pub const BYTES_MAX: u64 = 16 << 20;

/// A file that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {cause}", path.display())]
pub struct FileError {
    /// The path of the file that cannot be used.
    pub path: PathBuf,
    /// What is wrong with the file.
    pub cause: Cause,
}

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Cause {
    /// The operating system's error.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The path names a folder.
    #[error("a folder where a file is expected")]
    Folder,
    /// A setting holds a key or certificate itself instead of a path. [`FileError::path`] then omits the value, so that
    /// no key is printed.
    #[error("the content of a file where its path is expected; save it to a file and name that")]
    Content,
    /// The file is larger than this limit, in bytes.
    #[error("larger than {0} bytes")]
    TooLarge(u64),
    /// The file is not text.
    #[error(transparent)]
    Text(#[from] TextError),
    /// The file does not hold the certificate or key that is expected.
    #[error(transparent)]
    Credential(#[from] CredentialError),
}

/// Whether a setting holds the text of a PEM file, plain or in Base64, where the path of that file belongs. Such a
/// value may be a private key, and must not be shown.
#[must_use]
pub fn is_pem_text(path: &str) -> bool {
    ["-----BEGIN", credentials::BEGIN_IN_BASE64].iter().any(|start| path.contains(start))
}

impl FileError {
    /// The error for the file at `path`. If `path` is itself the text of a PEM file, the error says so and omits that
    /// text.
    pub fn new(path: &Path, cause: impl Into<Cause>) -> Self {
        if is_pem_text(&path.to_string_lossy()) {
            return Self { path: "-----BEGIN ...".into(), cause: Cause::Content };
        }
        Self { path: path.to_owned(), cause: cause.into() }
    }
}

/// Converts the cause for callers whose own error type holds a path and an [`io::Error`].
impl From<Cause> for io::Error {
    fn from(cause: Cause) -> Self {
        match cause {
            Cause::Io(error) => error,
            other => Self::new(io::ErrorKind::InvalidData, other),
        }
    }
}

/// The bytes of a file, as they are.
///
/// # Errors
/// The file cannot be read, or is larger than [`BYTES_MAX`].
pub fn read(path: &Path) -> Result<Vec<u8>, FileError> {
    read_at_most(path, BYTES_MAX)
}

/// As [`read`], with another bound. The bound also holds for pipes and devices, which state no size.
///
/// # Errors
/// The file cannot be read, or is larger than `bytes_max`.
pub fn read_at_most(path: &Path, bytes_max: u64) -> Result<Vec<u8>, FileError> {
    if path.is_dir() {
        return Err(FileError::new(path, Cause::Folder));
    }
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes))
        .map_err(|error| FileError::new(path, error))?;
    if bytes.len() as u64 > bytes_max {
        return Err(FileError::new(path, Cause::TooLarge(bytes_max)));
    }
    Ok(bytes)
}

/// Checks a file or folder that a setting names, without reading it.
///
/// # Errors
/// It does not exist, or this process may not open it.
pub fn check_readable(path: &Path) -> Result<(), FileError> {
    let check = || {
        // Open only regular files. Opening a pipe would wait for its writer, and a folder may be usable without the
        // right to list it.
        if std::fs::metadata(path)?.is_file() { File::open(path).map(drop) } else { Ok(()) }
    };
    check().map_err(|error| FileError::new(path, error))
}

/// The text of a file: see [`text::decode`].
///
/// # Errors
/// The file cannot be read, or is not text in a known encoding.
pub fn read_text(path: &Path) -> Result<String, FileError> {
    text::decode(&read(path)?).map_err(|error| FileError::new(path, error))
}

/// The certificates of a file, at least one: see [`credentials::certificates`].
///
/// # Errors
/// The file cannot be read, holds no certificate, or holds a damaged one.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    credentials::certificates(&read(path)?).map_err(|error| FileError::new(path, error))
}

/// The first private key of a file: see [`credentials::private_key`].
///
/// # Errors
/// The file cannot be read, or holds no private key that can be used without a password.
pub fn read_private_key(path: &Path) -> Result<PrivateKeyDer<'static>, FileError> {
    credentials::private_key(&read(path)?).map_err(|error| FileError::new(path, error))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_the_file_with_the_cause() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("settings");
        let named = |error: FileError, cause: &str| {
            let text = error.to_string();
            assert!(text.starts_with(folder.path().to_str().unwrap()) && text.contains(cause), "{text}");
        };
        named(read(&file).unwrap_err(), "No such file");
        named(check_readable(&file).unwrap_err(), "No such file");
        named(read(folder.path()).unwrap_err(), "a folder");
        std::fs::write(&file, b"\0\0\0\0\x01").unwrap();
        assert_eq!(read_at_most(&file, 5).unwrap().len(), 5);
        named(read_at_most(&file, 4).unwrap_err(), "larger than 4 bytes");
        named(read_text(&file).unwrap_err(), "not text");
        named(read_certificates(&file).unwrap_err(), "no certificate");
        named(read_private_key(&file).unwrap_err(), "no private key");
    }
}
