//! Replaces a small file durably, so that a crash leaves either the old content or the new.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context, Result};
use replica_host::disk::private;

pub(super) fn write_atomically(path: &Path, content: &[u8]) -> Result<()> {
    let new = path.with_extension("new");
    let write = || {
        private::write(&new, content)?;
        File::open(&new)?.sync_all()?;
        fs::rename(&new, path)?;
        path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}
