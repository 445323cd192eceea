//! What follows from the distance between the members: the time that a decision may take, and the size of a batch.
//!
//! The host measures round trips outside the protocol, so no leader has a hand in them. A member can lengthen only its
//! own. The longest one that a correct member has or exceeds counts.

use std::time::Duration;

use crate::id::ReplicaId;
use crate::replica::Replica;

/// Whether a group has batches above [`crate::Limits::batch_bytes_max`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum LargeBatches {
    /// They are invalid.
    #[default]
    Refused,
    /// This replica votes for them. Others may not.
    Accepted,
    /// All members vote for them, so this one proposes them if the group is far apart.
    Proposed,
}

#[derive(Debug, Default)]
pub(in crate::replica) struct Distance {
    round_trip: Duration,
    large_batches: LargeBatches,
}

impl Replica {
    /// Takes the shortest recent round trips to the other members, as far as they are known.
    pub fn set_round_trips(&mut self, measured: impl IntoIterator<Item = (ReplicaId, Duration)>) {
        self.distance.round_trip = self.view.highest_believable(measured).unwrap_or_default().min(ROUND_TRIP_MAX);
    }

    /// Allows more than before; it takes nothing back.
    pub fn allow_large_batches(&mut self, allowed: LargeBatches) {
        self.distance.large_batches = self.distance.large_batches.max(allowed);
    }

    /// The average time of a decision that never counts as slow: its three message delays and one more.
    pub(in crate::replica) fn decision_time(&self) -> Duration {
        self.limits.decision_time.max(2 * self.distance.round_trip)
    }

    /// How long the bodies of a proposal may still be on their way from their clients. They travel beside the proposal,
    /// and take longer to verify.
    pub(in crate::replica) fn bodies_delay(&self) -> Duration {
        match self.distance.round_trip {
            Duration::ZERO => Duration::ZERO,
            round_trip => (BODIES_DELAY_MIN + round_trip / 8).min(self.limits.fetch_interval),
        }
    }

    /// Most bytes of a valid batch. It must not depend on what a replica has measured.
    pub(in crate::replica) fn accepted_bytes_max(&self) -> usize {
        let growth = if self.distance.large_batches >= LargeBatches::Accepted { GROWTH_MAX } else { 1 };
        self.limits.batch_bytes_max.saturating_mul(growth)
    }

    /// How many times the usual bytes a batch may have here. The open instances together follow the round trip.
    pub(in crate::replica) fn batch_growth(&self) -> usize {
        if self.distance.large_batches < LargeBatches::Proposed {
            return 1;
        }
        let batches = self.distance.round_trip.as_micros() / ROUND_TRIP_PER_BATCH.as_micros();
        (batches as usize / self.limits.instances_open_max as usize).clamp(1, GROWTH_MAX)
    }
}

/// Twice the way around the earth.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// With batches of 8 MiB, the bound is then at least 175 MB/s up to a round trip of 160 ms.
const ROUND_TRIP_PER_BATCH: Duration = Duration::from_millis(16);

/// All members must have the same. The largest batch must fit into a link's queue beside other messages, and be
/// fetched within two timeouts.
const GROWTH_MAX: usize = 5;

const BODIES_DELAY_MIN: Duration = Duration::from_millis(5);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::{GroupId, Limits, View};

    /// Replica 0 of four, which has measured these milliseconds.
    fn replica(window: u64, measured: &[u64]) -> Replica {
        let limits = Limits { instances_open_max: window, ..Limits::default() };
        let mut replica = Replica::new(ReplicaId(0), View::flat(GroupId([1; 32]), 4).unwrap(), limits);
        replica.set_round_trips((1..).map(ReplicaId).zip(measured.iter().copied().map(Duration::from_millis)));
        replica
    }

    #[test]
    fn no_member_alone_makes_the_group_look_far() {
        let decision_ms = |measured: &[u64]| replica(1, measured).decision_time().as_millis();
        assert_eq!(decision_ms(&[171, 340, 211]), 422);
        assert_eq!(decision_ms(&[2, 60_000, 1]), 4);
        assert_eq!(decision_ms(&[60_000]), 0, "the others are not connected");
        assert_eq!(decision_ms(&[60_000, 60_000]), 2_000);
        assert_eq!(replica(1, &[300, 300, 300]).timeout(), Duration::from_millis(600));
    }

    #[test]
    fn batches_grow_with_the_round_trip_once_all_members_accept_them() {
        let growth = |allowed, window, ms| {
            let mut replica = replica(window, &[ms; 3]);
            replica.allow_large_batches(allowed);
            (replica.batch_growth(), replica.accepted_bytes_max() / replica.limits.batch_bytes_max)
        };
        assert_eq!(growth(LargeBatches::Refused, 1, 150), (1, 1));
        assert_eq!(growth(LargeBatches::Accepted, 1, 150), (1, 5));
        let proposed = [(1, 1), (1, 60), (1, 150), (4, 150), (16, 150)];
        let proposed = proposed.map(|(window, ms)| growth(LargeBatches::Proposed, window, ms));
        assert_eq!(proposed, [(1, 5), (3, 5), (5, 5), (2, 5), (1, 5)]);
    }
}
