//! Tells whether the group decides without our node.
//!
//! A number of instances would not tell: under overload they are large and few. So it goes by time.

use std::time::Instant;

use mod_smart::InstanceId;

use crate::limits::LAG_MIN;

#[derive(Debug, Default)]
pub(super) struct Lag {
    /// An instance that the others have delivered and our node has not, and since when we know that.
    goal: Option<(InstanceId, Instant)>,
    is_lagging: bool,
}

impl Lag {
    /// From when a goal is late until one is met in time, or the others are no longer ahead.
    pub(super) const fn is_lagging(&self) -> bool {
        self.is_lagging
    }

    pub(super) fn on_progress(&mut self, (ours, theirs): (InstanceId, InstanceId), now: Instant) {
        if theirs <= ours {
            *self = Self::default();
            return;
        }
        let (goal, since) = *self.goal.get_or_insert((theirs, now));
        let is_late = now >= since + LAG_MIN;
        if goal <= ours {
            // We may have looked too seldom to tell when it was met.
            (self.goal, self.is_lagging) = (Some((theirs, now)), self.is_lagging && is_late);
        } else {
            self.is_lagging |= is_late;
        }
    }
}
