//! The errors of a journal.

use mod_smart::{Digest, GroupId, InstanceId};

use crate::disk::DiskError;
use crate::journal::segment_name::name;

/// Why the journal cannot be read or written. Almost all of these are faults of the environment; none is repaired
/// silently.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The disk failed. If it failed during a write, the journal accepts no further records.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Bytes that were durable are not what was written. Nothing was deleted.
    #[error("{} is damaged at byte {offset}: {reason}; nothing was deleted", name(*.segment))]
    Damaged {
        segment: u32,
        /// The offset of the bad record; 0 for the head of the segment.
        offset: u64,
        reason: String,
    },
    /// A segment file of the journal is missing, although a later one exists.
    #[error("{} is missing, although a later segment exists", name(*.segment))]
    SegmentMissing { segment: u32 },
    /// `journal.start`, the file that names the journal's first segment, is damaged.
    #[error("journal.start is damaged: {reason}; nothing was deleted")]
    StartDamaged { reason: String },
    /// `journal.start`, the file that names the journal's first segment, was written by another version of this
    /// program.
    #[error("journal.start has format version {found}; this program reads version {expected}")]
    StartVersion {
        found: u32,
        /// The version that this program reads.
        expected: u32,
    },
    /// `journal.start`, the file that names the journal's first segment, belongs to another ordering group.
    #[error("journal.start does not belong to ordering group {expected}")]
    StartOfOtherGroup {
        /// The group that the journal was opened for.
        expected: GroupId,
    },
    /// The requested record was in a truncated part of the journal.
    #[error("it stood before {}, where the journal begins now", name(*.first))]
    NotKept {
        /// Number of the first segment that is kept.
        first: u32,
    },
    /// The journal was written by another version of this program.
    #[error("{} has format version {found}; this program reads versions 1 to {expected}", name(*.segment))]
    Version {
        segment: u32,
        found: u32,
        /// The newest version that this program reads.
        expected: u32,
    },
    /// The journal belongs to another ordering group.
    #[error("{} belongs to ordering group {found}, not to {expected}", name(*.segment))]
    OtherGroup {
        segment: u32,
        /// The group that the segment names.
        found: GroupId,
        /// The group that the journal was opened for.
        expected: GroupId,
    },
    /// A record is larger than a reader would accept, or would make its segment too long for 32-bit offsets.
    #[error("a record of {bytes} bytes is too large for the journal")]
    TooLarge { bytes: usize },
    /// A decision names a request whose body was never journalled.
    #[error("instance {instance} names request {digest}, whose body is not in the journal")]
    BodyMissing { instance: InstanceId, digest: Digest },
    /// The journal has used up all 32-bit segment numbers.
    #[error("{} is the last segment there can be", name(u32::MAX))]
    Full,
    /// An earlier write failed: what is on the disk is unknown until the journal is opened again.
    #[error("the journal has stopped after a failed write")]
    Stopped,
}

impl JournalError {
    /// Whether durable data is lost or altered, so that this replica may have forgotten its own votes. Any other error
    /// means, for example, a disk that fails at the moment, or a folder that is not this replica's.
    #[must_use]
    pub const fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Damaged { .. } | Self::SegmentMissing { .. } | Self::StartDamaged { .. } | Self::BodyMissing { .. }
        )
    }
}
