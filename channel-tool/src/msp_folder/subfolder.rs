//! Reads the files in one subfolder of an MSP folder, such as `cacerts`.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use bytes::Bytes;
use replica_host::files::credentials::{self, CredentialError};

use crate::files;

/// The certificates of a folder in order of their files' names; none if there is no such folder.
pub(super) fn pem_files(folder: &Path) -> anyhow::Result<Vec<Bytes>> {
    credentials_in_folder(folder, credentials::certificates_for_fabric)
}

/// The certificates or revocation lists in a folder's files, as PEM. Files without any are skipped, as in Fabric. So is
/// a copy of a certificate in another encoding.
pub(super) fn credentials_in_folder(
    folder: &Path,
    to_pem: fn(&[u8]) -> Result<Vec<u8>, CredentialError>,
) -> anyhow::Result<Vec<Bytes>> {
    let (mut found, mut originals) = (Vec::new(), Vec::new());
    for path in files_of(folder)? {
        let bytes = files::read(&path)?;
        let pem = match to_pem(&bytes) {
            Err(CredentialError::Missing { found: None, .. }) => continue,
            other => other.with_context(|| path.display().to_string())?,
        };
        let certificates = credentials::certificates(&pem).ok();
        if pem == bytes {
            originals.extend(certificates);
            found.push((bytes, None));
        } else {
            found.push((pem.into(), certificates));
        }
    }
    found.retain(|(_, converted)| converted.as_ref().is_none_or(|certificates| !originals.contains(certificates)));
    Ok(found.into_iter().map(|(pem, _)| pem).collect())
}

pub(super) fn files_of(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if !folder.exists() {
        return Ok(Vec::new());
    }
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let path = entry.with_context(|| folder.display().to_string())?.path();
        if path.is_file() {
            paths.push(path);
        }
    }
    paths.sort_unstable();
    Ok(paths)
}
