//! Records which replica's journal a folder holds. A replica that started on another's journal would have forgotten its
//! own votes.
//!
//! The owner's number is in the name of an empty file, which no flipped bit in a block can change and earlier releases
//! ignore.
//!
//! That file is created with a new decision, which shows that the other members take the process for that member. A
//! start proves nothing: the process may have another member's keys, and would then lock the true owner out.

use mod_smart::ReplicaId;

use crate::disk::{Disk, DiskError};

/// The replica that owns this journal. `None` until a release that records owners has written a decision.
pub fn of(journal: &dyn Disk) -> Result<Option<ReplicaId>, DiskError> {
    Ok(journal.list()?.iter().find_map(|name| name.strip_prefix(PREFIX)?.parse().ok()).map(ReplicaId))
}

pub(super) fn claim(journal: &dyn Disk, me: ReplicaId) -> Result<(), DiskError> {
    journal.create(&format!("{PREFIX}{}", me.0))?;
    journal.sync_names()
}

const PREFIX: &str = "of-replica-";
