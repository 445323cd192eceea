//! Scales the allowed decision time and the batch size with the round trip between the members.
//!
//! The host measures round trips outside the protocol, so no leader can influence them. A member can lengthen only its
//! own round trip. The value used is the longest round trip that a correct member has or exceeds.

use std::time::Duration;

use crate::id::ReplicaId;
use crate::replica::state::Replica;
use crate::replica::state::distance::LargeBatches;

impl Replica {
    /// Sets the group's round trip from the shortest recent round trip to each member that has been measured.
    pub fn set_round_trips(&mut self, measured: impl IntoIterator<Item = (ReplicaId, Duration)>) {
        self.distance.round_trip = self.view.highest_believable(measured).unwrap_or_default().min(ROUND_TRIP_MAX);
    }

    /// Raises the permission for batches above `batch_bytes_max` to `allowed`. The permission is never lowered.
    pub fn allow_large_batches(&mut self, allowed: LargeBatches) {
        self.distance.large_batches = self.distance.large_batches.max(allowed);
    }

    /// The average decision time at which a leader never counts as slow. It is at least two round trips: a decision's
    /// three message delays, plus one.
    pub(in crate::replica) fn decision_time(&self) -> Duration {
        self.limits.decision_time.max(2 * self.distance.round_trip)
    }

    /// How long the request bodies that a proposal names may still be on their way from their clients. The bodies
    /// travel in parallel with the proposal, and take longer to verify.
    pub(in crate::replica) fn bodies_delay(&self) -> Duration {
        match self.distance.round_trip {
            Duration::ZERO => Duration::ZERO,
            round_trip => (BODIES_DELAY_MIN + round_trip / 8).min(self.limits.fetch_interval),
        }
    }

    /// Most bytes of a valid batch. All replicas must agree on validity, so the bound must not depend on measurements.
    pub(in crate::replica) fn accepted_bytes_max(&self) -> usize {
        let growth = if self.distance.large_batches >= LargeBatches::Accepted { GROWTH_MAX } else { 1 };
        self.limits.batch_bytes_max.saturating_mul(growth)
    }

    /// The factor by which this replica's batches may exceed `batch_bytes_max`. The bytes of all open instances
    /// together grow in proportion to the round trip.
    pub(in crate::replica) fn batch_growth(&self) -> usize {
        if self.distance.large_batches < LargeBatches::Proposed {
            return 1;
        }
        let batches = self.distance.round_trip.as_micros() / ROUND_TRIP_PER_BATCH.as_micros();
        (batches as usize / self.limits.instances_open_max as usize).clamp(1, GROWTH_MAX)
    }
}

/// The cap on a measured round trip: twice the way around the earth.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// For each such span of the round trip between members, the leader may have another `batch_bytes_max` in open
/// instances. With batches of 8 MiB, that allows at least 175 MB/s up to a round trip of 160 ms.
const ROUND_TRIP_PER_BATCH: Duration = Duration::from_millis(16);

/// The largest batch as a multiple of `batch_bytes_max`. All members must use the same value. The largest batch must
/// fit into a link's queue beside other messages, and be fetched within two timeouts.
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
