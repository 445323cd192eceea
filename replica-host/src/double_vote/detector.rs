//! Finds double votes among the votes that members send.
//!
//! The core reports a double vote too, but only in an instance that is still open, and without the signatures. No
//! decision depends on what is found here.
//!
//! It sees only the votes that a member sends directly, and remembers one of each kind for 64 instances. A member that
//! sends a vote between the two which displaces the first is not caught.

use std::sync::{Mutex, PoisonError};

use mod_smart::ReplicaId;
use mod_smart::quorum::REPLICAS_MAX;
use tokio::sync::watch;

use super::{Ballot, CHECKPOINT, DoubleVote};
use crate::keys::VoteKeys;

/// The recent votes of a group's members, and the contradictions among them.
#[derive(Debug)]
pub struct DoubleVotes {
    /// Each vote takes the slot of its kind and instance from an older one. About 23 KiB for each member that votes.
    /// Each has its own lock, because the votes of different members arrive at once and on different threads.
    recent: [Mutex<Vec<Option<Ballot>>>; REPLICAS_MAX],
    found: watch::Sender<Vec<DoubleVote>>,
}

impl Default for DoubleVotes {
    fn default() -> Self {
        Self { recent: [const { Mutex::new(Vec::new()) }; REPLICAS_MAX], found: watch::Sender::default() }
    }
}

impl DoubleVotes {
    /// Subscribes to the findings. The list only grows, by [`DOUBLE_VOTES_MAX`] for each member, and no two of a
    /// member have the same subject.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Vec<DoubleVote>> {
        self.found.subscribe()
    }

    /// Takes a vote that was verified under the voter's only vote key.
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

/// Findings that are kept of one member. One is proof enough.
pub const DOUBLE_VOTES_MAX: usize = 8;

/// The widest window, and the instances that a replica buffers beyond it.
const INSTANCES: usize = 64;
const KINDS: usize = CHECKPOINT as usize + 1;
