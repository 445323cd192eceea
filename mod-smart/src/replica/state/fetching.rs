//! The timer of a replica's fetching of the request bodies and batches that open instances lack.

use crate::id::Time;
use crate::quorum::Voters;

/// The timer and the replicas asked, for fetching the request bodies that open proposals lack.
#[derive(Debug, Default)]
pub(crate) struct Fetching {
    pub(crate) due: Option<Time>,
    pub(crate) asked: Voters,
    /// Whether the first fetch is being delayed, because the bodies may be about to arrive from their clients.
    pub(crate) is_delayed: bool,
}

impl Fetching {
    pub(crate) const fn deadline(&self) -> Option<Time> {
        self.due
    }
}
