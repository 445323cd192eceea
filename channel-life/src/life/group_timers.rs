//! Since when groups have been idle, and when to ask next whether this node can rejoin a former group.

use std::collections::BTreeMap;
use std::time::Duration;

use mod_smart::{GroupId, InstanceId};

/// What a node remembers of its groups from one tick to the next.
#[derive(Debug, Default)]
pub(super) struct GroupTimers {
    /// For each group without channels: its last delivered instance, its count of connections, and since when both are
    /// unchanged.
    pub(super) quiet: BTreeMap<GroupId, ((InstanceId, u64), Duration)>,
    /// The groups that this node's channels have left, and that neither run here nor have this node's vote. For each:
    /// when to ask its members next whether this node can rejoin, and the pause after that.
    pub(super) missed: BTreeMap<GroupId, (Duration, Duration)>,
}

impl GroupTimers {
    pub(super) fn miss(&mut self, group: GroupId) {
        self.missed.entry(group).or_insert((Duration::ZERO, PAUSE_MIN));
    }
}

/// The first and the longest pause between two inquiries whether this node can rejoin a former group.
const PAUSE_MIN: Duration = Duration::from_secs(2);
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(600);
