//! The measured round trip between the members, and whether batches may grow with it.

use std::time::Duration;

/// Whether this replica accepts, or also proposes, batches above [`crate::Limits::batch_bytes_max`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum LargeBatches {
    /// Batches above `batch_bytes_max` are invalid.
    #[default]
    Refused,
    /// This replica votes for batches above `batch_bytes_max`. It proposes none, because other members may refuse them.
    Accepted,
    /// All members vote for batches above `batch_bytes_max`, so this replica proposes them if the round trip is long.
    Proposed,
}

#[derive(Debug, Default)]
pub(crate) struct Distance {
    pub(crate) round_trip: Duration,
    pub(crate) large_batches: LargeBatches,
}
