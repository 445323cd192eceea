//! Counts what other replicas do that no correct replica does.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use mod_smart::ReplicaId;

/// Misbehaviour by replica and kind, for log lines, status displays and counters.
#[derive(Debug, Default)]
pub struct MisbehaviourCounts(Mutex<BTreeMap<(ReplicaId, String), u64>>);

impl MisbehaviourCounts {
    /// Counts one more, and names the replica in a log line: the first time, and then ever more rarely.
    pub fn note(&self, replica: ReplicaId, what: &str) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if counts.len() >= MISBEHAVIOURS_MAX && !counts.contains_key(&(replica, what.to_owned())) {
            return;
        }
        let count = counts.entry((replica, what.to_owned())).or_default();
        *count += 1;
        if count.is_power_of_two() {
            tracing::warn!(%replica, count = *count, "no correct replica does this: {what}");
        }
    }

    /// All counts.
    #[must_use]
    pub fn read(&self) -> Vec<(ReplicaId, String, u64)> {
        let counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        counts.iter().map(|((replica, what), count)| (*replica, what.clone(), *count)).collect()
    }
}

/// Different kinds of misbehaviour that are counted; more are let go.
const MISBEHAVIOURS_MAX: usize = 4096;
