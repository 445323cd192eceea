//! The times of the last hand-overs of leadership, for their rate limit.

use std::collections::BTreeMap;

use crate::id::{ReplicaId, Time};

/// When this replica last accepted a hand-over of leadership from each leader, for the rate limit.
#[derive(Debug, Default)]
pub(crate) struct HandOvers {
    pub(crate) accepted_at: BTreeMap<ReplicaId, Time>,
}
