//! The status of a replica, which the application and status displays read.

use std::time::{Instant, SystemTime};

use mod_smart::replica::StopReason;
use mod_smart::{InstanceId, Regency, ReplicaId};

/// A replica's state, for status displays.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The current regency.
    pub regency: Regency,
    /// Whether the leader change into the current regency (its synchronization phase) has completed on this replica.
    pub is_synced: bool,
    /// The last regency whose leader change has completed on this replica. Until one has, the regency in which the
    /// replica started.
    pub regency_begun: Regency,
    /// The last change of regency. `None` if there was none since the process started.
    pub changed: Option<RegencyChange>,
    /// Regencies that began here since the node started, by reason.
    pub changes: RegencyChanges,
    /// The leader of the current regency.
    pub leader: ReplicaId,
    /// The last delivered instance.
    pub delivered: InstanceId,
    /// When the last instance was delivered. `None` if that was before the process started.
    pub progressed: Option<Instant>,
    /// Whether the replica is non-voting because its disk was lost.
    pub is_silent: bool,
    /// Whether a state transfer is running, because the other members no longer keep the decisions that this replica
    /// lacks.
    pub is_transferring: bool,
    /// The highest instance that another replica claims to have delivered.
    pub highest_claimed: InstanceId,
    /// Requests that are held and not yet ordered.
    pub pending_requests: usize,
    /// The total size of the pending requests.
    pub pending_bytes: usize,
    /// When the oldest pending request arrived, by the replica's clock.
    pub pending_since: Option<Instant>,
}

/// How many leader changes this replica has completed, by the reason for which it left the previous regency.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RegencyChanges([u64; REGENCY_REASONS.len() + 1]);

impl RegencyChanges {
    pub(crate) fn count(&mut self, reason: Option<StopReason>) {
        let known = REGENCY_REASONS.iter().position(|(known, _)| Some(*known) == reason);
        self.0[known.unwrap_or(REGENCY_REASONS.len())] += 1;
    }

    /// Each reason's label with its count, zero counts included.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let words = REGENCY_REASONS.iter().map(|(_, word)| *word).chain([UNKNOWN_REASON]);
        words.zip(self.0)
    }
}

/// The metric label of each reason for a leader change.
const REGENCY_REASONS: [(StopReason, &str); 9] = [
    (StopReason::Stalled, "stalled"),
    (StopReason::Overtaken, "overtaken"),
    (StopReason::Slow, "slow"),
    (StopReason::Joined, "joined"),
    (StopReason::Readmission, "readmission"),
    (StopReason::Shown, "shown"),
    (StopReason::HandedOver, "handed over"),
    (StopReason::Resigned, "resigned"),
    (StopReason::Absent, "absent"),
];

/// The label of a change whose reason the replica does not know.
const UNKNOWN_REASON: &str = "unknown";

/// A change of regency as observed by this replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegencyChange {
    /// Why the replica requested the change or joined it.
    pub reason: Option<StopReason>,
    /// When the new regency began here.
    pub at: SystemTime,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_of_regency_are_counted_by_reason_and_those_without_one_as_well() {
        let mut changes = RegencyChanges::default();
        for reason in [Some(StopReason::Slow), Some(StopReason::Shown), None, Some(StopReason::Slow)] {
            changes.count(reason);
        }
        let counted: Vec<_> = changes.iter().filter(|(_, count)| *count > 0).collect();
        assert_eq!(counted, [("slow", 2), ("shown", 1), ("unknown", 1)]);
    }
}
