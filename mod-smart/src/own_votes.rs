//! Rollback detection: finds out that this replica's journal lacks votes that it has cast.
//!
//! This happens when a folder is restored from a backup or cloned with its machine, or when a disk loses acknowledged
//! writes. The replica could then contradict its own votes.
//!
//! Detection needs no extra message. The proofs of decisions contain the signed votes, and no other replica can forge
//! one. A replica that finds its own vote in a proof but not in its journal stops, and restarts as after a disk loss.

mod retreat;

use std::collections::BTreeSet;

pub use self::retreat::VoterWithdrawal;
use crate::action::Action;
use crate::certificate::VoteKind;
use crate::id::{InstanceId, ReplicaId};
use crate::record::Record;

/// Tracks a replica's own ACCEPTs in undecided instances, to detect votes that its journal has lost.
#[derive(Clone, Debug)]
pub struct OwnVotes {
    me: ReplicaId,
    accepted: BTreeSet<InstanceId>,
    /// Whether the replica is non-voting after a known disk loss. Proofs may then hold votes that the journal lacks,
    /// without that being a finding. The replica votes again once it has delivered every instance that the lost votes
    /// were for.
    is_silent: bool,
}

impl OwnVotes {
    /// A detector that has seen no vote yet.
    #[must_use]
    pub const fn new(me: ReplicaId) -> Self {
        Self { me, accepted: BTreeSet::new(), is_silent: false }
    }

    /// Passes every record to be persisted to [`OwnVotes::note`], in order. Returns the first instance with a lost
    /// vote.
    pub fn note_all(&mut self, actions: &[Action]) -> Option<InstanceId> {
        let records = actions.iter().filter_map(|action| match action {
            Action::Persist(record) => Some(record),
            _ => None,
        });
        // Use `fold` and not `next`, so that the records after the first lost vote are processed too.
        records.filter_map(|record| self.note(record)).fold(None, |first, next| first.or(Some(next)))
    }

    /// Processes the next journal record. Returns the instance if the record proves a vote that the journal lacks.
    pub fn note(&mut self, record: &Record) -> Option<InstanceId> {
        match record {
            Record::Voted(vote) if vote.kind == VoteKind::Accept => {
                self.accepted.insert(vote.instance);
                None
            }
            Record::Silent(_) => {
                self.is_silent = true;
                None
            }
            Record::Readmitted => {
                self.is_silent = false;
                None
            }
            Record::Decided(decided) => {
                let instance = decided.proof.instance();
                let is_known = self.accepted.contains(&instance);
                self.accepted = self.accepted.split_off(&instance.next());
                (!is_known && !self.is_silent && decided.proof.voters().contains(self.me)).then_some(instance)
            }
            _ => None,
        }
    }
}
