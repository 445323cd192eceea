//! File access with a size limit, whose errors name the file.

use std::fs;
use std::path::Path;

use anyhow::Context as _;
use bytes::Bytes;
use input_files::credentials;

/// Reads a file of bounded size.
pub(crate) fn read(path: &Path) -> anyhow::Result<Bytes> {
    Ok(input_files::read_at_most(path, FILE_BYTES_MAX)?.into())
}

/// Reads a certificate for a channel configuration.
pub(crate) fn read_certificate(path: &Path) -> anyhow::Result<Bytes> {
    let pem = credentials::certificates_for_fabric(&input_files::read(path)?);
    Ok(pem.with_context(|| path.display().to_string())?.into())
}

/// Replaces a file atomically: a concurrent reader sees the old or the new content.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    fs::write(&temporary, bytes).with_context(|| path.display().to_string())?;
    fs::rename(&temporary, path).with_context(|| path.display().to_string())
}

/// Blocks of a Fabric network have at most 100 MiB.
const FILE_BYTES_MAX: u64 = 128 << 20;
