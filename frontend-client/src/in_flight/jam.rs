//! Notices that requests which no node takes keep filling the table, so that those of other channels cannot go out.
//!
//! One jam is no news: a chain that leaves its group under load causes one, and giving up ends it.

use std::time::{Duration, Instant};

use mod_smart::{ReplicaId, View, Voters};

use super::UNANSWERED_MIN;

/// What is remembered of the last time that a full table was given up.
#[derive(Debug, Default)]
pub(super) struct Jam {
    at: Option<Instant>,
    is_repeated: bool,
    /// The nodes that have since shown that they were only slow, overloaded or away.
    returned: Voters,
}

impl Jam {
    /// The oldest request of the table was sent at `began`.
    pub(super) fn on_given_up(&mut self, began: Instant, now: Instant) {
        let is_repeated = self.blocks_until().or(self.at).is_some_and(|freed| began <= freed + UNANSWERED_MIN);
        *self = Self { at: Some(now), is_repeated, returned: Voters::NONE };
    }

    pub(super) fn on_returned(&mut self, view: &View, node: ReplicaId) {
        self.returned.insert(node);
        if view.is_any_correct(self.returned) {
            *self = Self::default();
        }
    }

    pub(super) fn blocks_until(&self) -> Option<Instant> {
        self.at.filter(|_| self.is_repeated).map(|at| at + BLOCKED_FOR)
    }
}

/// A blocked frontend takes no envelopes, so only another try can show that the cause has gone.
pub(super) const BLOCKED_FOR: Duration = Duration::from_secs(15);
