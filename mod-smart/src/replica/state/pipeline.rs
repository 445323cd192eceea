//! The times of a leader's proposals and decisions, from which the pause before its next proposal follows.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::id::{InstanceId, Time};

/// The timing of the leader's proposals.
#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    /// When the open instances were proposed.
    pub(crate) proposed: BTreeMap<InstanceId, Time>,
    /// When the last proposal was made.
    pub(crate) last: Time,
    /// The average time from a proposal to its delivery. `None` before the first measurement.
    pub(crate) decision_time: Option<Duration>,
    /// When the next proposal may be made, if one is being held back.
    pub(crate) waits_until: Option<Time>,
}

impl Pipeline {
    /// Updates the average decision time with a delivered instance.
    pub(crate) fn on_delivered(&mut self, now: Time, id: InstanceId) {
        let Some(at) = self.proposed.remove(&id) else { return };
        self.proposed = self.proposed.split_off(&id);
        let sample = Duration::from_nanos(now.0.saturating_sub(at.0));
        self.decision_time = Some(self.decision_time.map_or(sample, |known| known / 8 * 7 + sample / 8));
    }

    /// Stops measuring earlier proposals on entering a regency.
    pub(crate) fn entered(&mut self) {
        self.proposed.clear();
    }
}
