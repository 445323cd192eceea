//! Detects that this frontend's node lags behind the rest of its group.
//!
//! Lag is measured in time. A number of instances would mislead, because under overload instances are large and few.

use std::time::Instant;

use mod_smart::InstanceId;

use crate::limits::LAG_MIN;

#[derive(Debug, Default)]
pub(super) struct Lag {
    /// An instance that the others have delivered and this frontend's node has not, and since when that has been known.
    goal: Option<(InstanceId, Instant)>,
    is_lagging: bool,
}

impl Lag {
    /// True from when this frontend's node is late in reaching an instance that the others have delivered, until it
    /// reaches such an instance in time or the others are no longer ahead.
    pub(super) const fn is_lagging(&self) -> bool {
        self.is_lagging
    }

    pub(super) fn on_progress(&mut self, ours: InstanceId, theirs: InstanceId, now: Instant) {
        if theirs <= ours {
            *self = Self::default();
            return;
        }
        let (goal, since) = *self.goal.get_or_insert((theirs, now));
        let is_late = now >= since + LAG_MIN;
        if goal <= ours {
            // This node has reached the instance that the others had. If that is noticed late, start no lag: progress
            // may have been checked too seldom to tell when the instance was reached.
            (self.goal, self.is_lagging) = (Some((theirs, now)), self.is_lagging && is_late);
        } else {
            self.is_lagging |= is_late;
        }
    }
}
