//! The errors of the checkpoint store, and the description of a damaged file.

use mod_smart::{GroupId, InstanceId};

use crate::disk::DiskError;

/// Why a checkpoint cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// The disk failed. The older checkpoints are still there.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The state is larger than a checkpoint may be.
    #[error("a state of {bytes} bytes is larger than a checkpoint may be")]
    TooLarge { bytes: usize },
    /// The checkpoint file belongs to another ordering group.
    #[error("{file} belongs to ordering group {found}, not to {expected}")]
    OtherGroup {
        file: String,
        /// The group that the file names.
        found: GroupId,
        /// The group that the store was opened for.
        expected: GroupId,
    },
    /// A state that verified earlier has changed on the disk.
    #[error("{file} is damaged in chunk {index}; nothing of it was given away")]
    Damaged { file: String, index: u32 },
    /// A transferred state does not match the certificate with which it was to be installed.
    #[error("the state after instance {0} is not the one that its certificate names")]
    OtherState(InstanceId),
}

/// A checkpoint file that fails verification. It stays on the disk until newer checkpoints replace it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedFile {
    pub file: String,
    pub reason: String,
}
