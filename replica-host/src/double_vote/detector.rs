//! Finds double votes among the votes that members send.
//!
//! The consensus in `mod-smart` reports a double vote too, but only in an instance that is still open, and without the
//! signatures. No decision depends on what this module finds.
//!
//! The detector sees only the votes that a member sends directly, and remembers one of each kind for 64 instances. A
//! member is not caught if, between the two conflicting votes, it sends one that displaces the first.

use std::sync::{Mutex, PoisonError};

use mod_smart::ReplicaId;
use mod_smart::quorum::REPLICAS_MAX;
use tokio::sync::watch;

use super::proof::{Ballot, CHECKPOINT, DoubleVote};
use crate::keys::VoteKeys;

/// The recent votes of a group's members, and the contradictions among them.
#[derive(Debug)]
pub struct DoubleVotes {
    /// For each member, a slot for each kind of vote and instance, in which a newer vote replaces an older one. About
    /// 23 KiB for each member that votes. Each member has its own lock, because the votes of different members arrive
    /// at once and on different threads.
    recent: [Mutex<Vec<Option<Ballot>>>; REPLICAS_MAX],
    found: watch::Sender<Vec<DoubleVote>>,
}

impl Default for DoubleVotes {
    fn default() -> Self {
        Self { recent: [const { Mutex::new(Vec::new()) }; REPLICAS_MAX], found: watch::Sender::default() }
    }
}

impl DoubleVotes {
    /// Subscribes to the double votes found. The list only grows, by at most [`DOUBLE_VOTES_MAX`] for each member, and
    /// no two of one member have the same subject.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Vec<DoubleVote>> {
        self.found.subscribe()
    }

    /// Records a vote that was verified under the voter's only vote key, and reports a conflict with an earlier one.
    pub(crate) fn note(&self, voter: ReplicaId, ballot: Ballot, keys: &VoteKeys) {
        let Some(earlier) = self.replace(voter, ballot) else { return };
        if earlier.subject != ballot.subject || earlier.digest == ballot.digest {
            return;
        }
        let Some(binding) = keys.binding(voter) else { return };
        self.found.send_if_modified(|found| {
            let known = || found.iter().filter(|known| known.binding.replica == voter);
            let is_kept =
                known().count() < DOUBLE_VOTES_MAX && known().all(|known| known.ballots[0].subject != ballot.subject);
            if is_kept {
                found.push(DoubleVote { binding, ballots: [earlier, ballot] });
            }
            is_kept
        });
    }

    fn replace(&self, voter: ReplicaId, ballot: Ballot) -> Option<Ballot> {
        let (tag, instance) = ballot.subject.tag_and_instance();
        let mut slots = self.recent.get(voter.index())?.lock().unwrap_or_else(PoisonError::into_inner);
        slots.resize(INSTANCES * KINDS, None);
        slots[(instance.0 % INSTANCES as u64) as usize * KINDS + usize::from(tag)].replace(ballot)
    }
}

/// The most proofs of double voting that are kept for one member. A single one already shows that the member is faulty.
pub const DOUBLE_VOTES_MAX: usize = 8;

/// For how many instances each member's votes are remembered: the most instances that can be open at once, plus those
/// beyond them for which a replica buffers votes.
const INSTANCES: usize = 64;
const KINDS: usize = CHECKPOINT as usize + 1;
