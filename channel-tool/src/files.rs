//! File access with a size limit, whose errors name the file.

use std::path::Path;

use anyhow::Context as _;
use bytes::Bytes;
use replica_host::files::credentials;

pub(crate) use crate::report::replace_file as write;

/// Reads a file of bounded size.
pub(crate) fn read(path: &Path) -> anyhow::Result<Bytes> {
    Ok(replica_host::files::read_at_most(path, FILE_BYTES_MAX)?.into())
}

/// Reads a certificate file, and returns it as PEM that can go into a channel configuration.
pub(crate) fn read_certificate(path: &Path) -> anyhow::Result<Bytes> {
    let pem = credentials::certificates_for_fabric(&replica_host::files::read(path)?);
    Ok(pem.with_context(|| path.display().to_string())?.into())
}

/// The largest input file. Blocks of a Fabric network have at most 100 MiB.
const FILE_BYTES_MAX: u64 = 128 << 20;
