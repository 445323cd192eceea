//! Makes the end of a file durable after a sync may have failed.

use super::error::DiskError;
use super::interface::DiskFile;

/// Writes the bytes `from..to` of a file again and syncs them, so that they are durable even if an earlier sync failed.
/// Always covers at least the last [`REWRITTEN_BYTES`] before `to`.
///
/// Readable bytes need not be on the disk. After a failed sync the page cache still shows them but marks them clean, so
/// another sync does nothing. Some disks that fill up fail without an error at first. Writing the same bytes again
/// repairs both, as long as they are still cached. The function tries twice, because its first error may be a late
/// report about an earlier write.
pub fn write_again(file: &dyn DiskFile, from: u64, to: u64) -> Result<(), DiskError> {
    write_once_more(file, from, to).or_else(|_| write_once_more(file, from, to))
}

fn write_once_more(file: &dyn DiskFile, from: u64, to: u64) -> Result<(), DiskError> {
    let mut offset = from.min(to.saturating_sub(REWRITTEN_BYTES));
    let mut buffer = vec![0; REWRITTEN_BYTES.min(to - offset) as usize];
    while offset < to {
        let part = &mut buffer[..REWRITTEN_BYTES.min(to - offset) as usize];
        file.read_at(offset, part)?;
        file.write_at(offset, part)?;
        offset += part.len() as u64;
    }
    file.sync()
}

/// The least that [`write_again`] rewrites. Far more than is written between the moment when a disk is full and the
/// first error.
pub const REWRITTEN_BYTES: u64 = 1024 * 1024;
