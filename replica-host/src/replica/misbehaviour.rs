//! Counts what other replicas do that no correct replica does.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use mod_smart::ReplicaId;

use crate::double_vote::DoubleVotes;
use crate::net::directory::MemberIds;

/// Misbehaviour by replica and kind, for log lines, status displays and counters.
#[derive(Debug, Default)]
pub struct MisbehaviourCounts {
    counts: Mutex<BTreeMap<(ReplicaId, String), u64>>,
    double_votes: DoubleVotes,
    ids: MemberIds,
}

impl MisbehaviourCounts {
    pub(super) fn naming(ids: MemberIds) -> Self {
        Self { ids, ..Self::default() }
    }

    /// Counts one occurrence, and logs it with the replica whenever the count is a power of two.
    pub fn note(&self, replica: ReplicaId, what: &str) {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        if counts.len() >= MISBEHAVIOURS_MAX && !counts.contains_key(&(replica, what.to_owned())) {
            return;
        }
        let count = counts.entry((replica, what.to_owned())).or_default();
        *count += 1;
        if count.is_power_of_two() {
            let member = self.ids.of(replica);
            tracing::warn!(%replica, member, count = *count, "no correct replica does this: {what}");
        }
    }

    /// Each replica and kind with its count.
    #[must_use]
    pub fn read(&self) -> Vec<(ReplicaId, String, u64)> {
        let counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        counts.iter().map(|((replica, what), count)| (*replica, what.clone(), *count)).collect()
    }

    /// The proofs that other members have voted twice.
    #[must_use]
    pub const fn double_votes(&self) -> &DoubleVotes {
        &self.double_votes
    }
}

/// The most pairs of replica and kind that are counted; further ones are ignored.
const MISBEHAVIOURS_MAX: usize = 4096;
