//! Counts what other replicas do that no correct replica does.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use mod_smart::ReplicaId;

use crate::double_vote::DoubleVotes;
use crate::net::directory::MemberIds;

/// Misbehaviour by replica and kind, for log lines, status displays and counters.
#[derive(Debug, Default)]
pub struct MisbehaviourCounts {
    counts: Mutex<BTreeMap<ReplicaId, BTreeMap<String, u64>>>,
    double_votes: DoubleVotes,
    ids: MemberIds,
}

impl MisbehaviourCounts {
    pub(super) fn naming(ids: MemberIds) -> Self {
        Self { ids, ..Self::default() }
    }

    /// Counts one misbehaviour of `replica`, which `what` describes. Logs it whenever the count for that description is
    /// a power of two.
    ///
    /// The description may quote what the replica sent. So a long one is cut, and the number of different descriptions
    /// for one replica is bounded.
    pub fn note(&self, replica: ReplicaId, what: &str) {
        let what = what.char_indices().nth(KIND_CHARACTERS_MAX).map_or(what, |(end, _)| &what[..end]);
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let kinds = counts.entry(replica).or_default();
        let kind = if kinds.len() < MISBEHAVIOUR_KINDS_MAX || kinds.contains_key(what) { what } else { FURTHER_KINDS };
        let count = kinds.entry(kind.to_owned()).or_default();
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
        let mut rows = Vec::new();
        for (replica, kinds) in counts.iter() {
            rows.extend(kinds.iter().map(|(what, count)| (*replica, what.clone(), *count)));
        }
        rows
    }

    /// The proofs that other members have voted twice.
    #[must_use]
    pub const fn double_votes(&self) -> &DoubleVotes {
        &self.double_votes
    }
}

/// The most kinds of misbehaviour that are counted separately for one replica. Later ones are counted together, as
/// [`FURTHER_KINDS`].
const MISBEHAVIOUR_KINDS_MAX: usize = 64;

const FURTHER_KINDS: &str = "further kinds of misbehaviour";

/// The length at which the description of a misbehaviour is cut. Enough for a cause and the longest name of a channel.
const KIND_CHARACTERS_MAX: usize = 512;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_beginning_of_a_long_text_is_kept() {
        let counts = MisbehaviourCounts::default();
        counts.note(ReplicaId(1), &"€".repeat(100_000));
        let kept = counts.read().remove(0).1;
        assert!(kept.starts_with("€€€") && kept.len() < 2000, "{} bytes", kept.len());
    }

    #[test]
    fn a_member_with_ever_new_texts_is_counted_in_few_rows_and_hides_no_other() {
        let counts = MisbehaviourCounts::default();
        for number in 0..5000 {
            counts.note(ReplicaId(1), &format!("text {number}"));
        }
        counts.note(ReplicaId(1), "text 0");
        counts.note(ReplicaId(2), "double vote");
        let mut rows = counts.read();
        assert_eq!(rows.pop(), Some((ReplicaId(2), "double vote".to_owned(), 1)));
        assert!(rows.len() < 100 && rows.contains(&(ReplicaId(1), "text 0".to_owned(), 2)));
        assert_eq!(rows.iter().map(|(_, _, count)| count).sum::<u64>(), 5001);
    }
}
