//! Notes whose journal a folder holds. A replica that started on another's would have forgotten its own votes.
//!
//! The note is the name of an empty file, which no flipped bit in a block can change and earlier releases ignore.

use mod_smart::ReplicaId;

use crate::disk::{Disk, DiskError};

/// None for a new folder, and for one of an earlier release.
///
/// # Errors
/// The disk fails.
pub fn of(journal: &dyn Disk) -> Result<Option<ReplicaId>, DiskError> {
    Ok(journal.list()?.iter().find_map(|name| name.strip_prefix(PREFIX)?.parse().ok()).map(ReplicaId))
}

pub(crate) fn claim(journal: &dyn Disk, me: ReplicaId) -> Result<(), DiskError> {
    journal.create(&format!("{PREFIX}{}", me.0))?;
    journal.sync_names()
}

const PREFIX: &str = "of-replica-";
