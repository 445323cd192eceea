//! Opens a damaged ledger with the blocks before the damage, for a caller that can only append. A node keeps the
//! later blocks too, see [`Ledger::open_mending`].
//!
//! The damaged segment and all later ones are renamed with the prefix `damaged-` and stay in the folder for diagnosis.
//! The intact beginning of the damaged segment is first copied to a `.front` file. After a crash, the next start puts
//! that file in place.

use std::path::Path;
use std::sync::Arc;

use replica_host::disk::{Disk, DiskError, DiskFile};

use crate::ledger::error::LedgerError;
use crate::ledger::recovery::FRONT;
use crate::ledger::segment::{self, BASE_NAME, HEAD_BYTES};
use crate::ledger::state::{Ledger, LedgerOptions, open_dir};
use crate::ledger::summary;

/// What a damaged ledger lost when it was opened.
#[derive(Debug)]
pub struct Damage {
    /// The first damage that was found.
    pub found: LedgerError,
    /// The prefix, such as `damaged-0-`, with which the damaged segment files and all later ones were renamed.
    pub set_aside: String,
}

impl Ledger {
    /// Opens the ledger in `dir` with the default options. If it is damaged, the blocks before the damage stay, and the
    /// files with the rest are renamed to `damaged-*`. The caller must fetch those blocks from elsewhere.
    pub fn open_front(dir: &Path) -> Result<(Self, Option<Damage>), LedgerError> {
        Self::open_front_on(Arc::new(open_dir(dir)?), dir, LedgerOptions::default())
    }

    /// Opens a ledger on any disk. If the ledger is damaged, keeps the blocks before the damage and sets the rest
    /// aside.
    pub fn open_front_on(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: LedgerOptions,
    ) -> Result<(Self, Option<Damage>), LedgerError> {
        let prefix = unused_prefix(&*disk)?;
        let mut first = None;
        loop {
            let found = match Self::open_on(Arc::clone(&disk), dir, options) {
                Ok(ledger) => return Ok((ledger, first.map(|found| Damage { found, set_aside: prefix }))),
                Err(found) => found,
            };
            let LedgerError::Damaged { file, offset, .. } = &found else { return Err(found) };
            let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            match segment::segment_number(name) {
                Some(segment) => set_aside_from(&*disk, &prefix, segment, *offset)?,
                None if name == BASE_NAME => set_aside_all(&*disk, &prefix)?,
                None => return Err(found),
            }
            first.get_or_insert(found);
        }
    }
}

/// Renames all segment files and the file `pruned` with `prefix`, because no block can be verified without the config
/// blocks in `pruned`. That file is renamed last, so that the start after a crash finds the same damage.
pub(super) fn set_aside_all(disk: &dyn Disk, prefix: &str) -> Result<(), DiskError> {
    set_aside_from(disk, prefix, 0, 0)?;
    if disk.list()?.iter().any(|name| name == BASE_NAME) {
        disk.rename(BASE_NAME, &format!("{prefix}{BASE_NAME}"))?;
    }
    disk.sync_names()
}

/// Renames this segment file and all later ones with `prefix`. A copy of the segment's bytes before `offset` takes its
/// place.
fn set_aside_from(disk: &dyn Disk, prefix: &str, segment: u32, offset: u64) -> Result<(), DiskError> {
    let name = segment::segment_name(segment);
    let mut behind: Vec<String> = disk.list()?;
    behind.retain(|name| segment::segment_number(name).is_some_and(|number| number >= segment));
    behind.sort_unstable();
    let front = if offset > HEAD_BYTES as u64 { Some(copy_front(disk, &name, offset)?) } else { None };
    // Rename the last segment first: after a crash, a missing segment in the middle would count as further damage.
    for name in behind.iter().rev() {
        disk.rename(name, &format!("{prefix}{name}"))?;
    }
    summary::forget(disk, segment)?;
    if let Some(front) = front {
        disk.rename(&front, &name)?;
    }
    disk.sync_names()
}

/// Copies the bytes before `offset` of a damaged segment to a `.front` file, and returns that file's name. The later
/// bytes may be unreadable.
fn copy_front(disk: &dyn Disk, name: &str, offset: u64) -> Result<String, DiskError> {
    let front = format!("{name}{FRONT}");
    disk.remove(&front)?;
    let (from, to): (Arc<dyn DiskFile>, _) = (disk.open(name)?, disk.create(&front)?);
    let (mut buffer, mut at) = (vec![0; COPY_BYTES.min(offset as usize)], 0);
    while at < offset {
        let part = &mut buffer[..COPY_BYTES.min((offset - at) as usize)];
        from.read_at(at, part)?;
        to.write_at(at, part)?;
        at += part.len() as u64;
    }
    to.sync()?;
    disk.sync_names()?;
    Ok(front)
}

/// The first prefix of the form `damaged-N-` that no file in the ledger's folder has yet.
pub(super) fn unused_prefix(disk: &dyn Disk) -> Result<String, DiskError> {
    let names = disk.list()?;
    let mut prefixes = (0_u64..).map(|number| format!("damaged-{number}-"));
    Ok(prefixes.find(|prefix| !names.iter().any(|name| name.starts_with(prefix))).unwrap_or_default())
}

const COPY_BYTES: usize = 1024 * 1024;
