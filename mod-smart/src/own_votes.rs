//! Rollback detection: finds out that this replica's journal lacks votes that it has cast.
//!
//! This happens when a folder is restored from a backup or cloned with its machine, or when a disk loses acknowledged
//! writes. The replica could then contradict its own votes.
//!
//! Detection needs no extra message. The proofs of decisions contain the signed votes, and no other replica can forge
//! one. A replica that finds its own vote in a proof but not in its journal stops, and restarts as after a disk loss.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::action::{Action, Recipients};
use crate::certificate::VoteKind;
use crate::event::Event;
use crate::id::{InstanceId, ReplicaId};
use crate::message::{Message, Status};
use crate::quorum::{View, Voters};
use crate::record::Record;
use crate::seal::Seal;

/// The ACCEPTs of a replica in instances that it has not seen decided.
#[derive(Clone, Debug)]
pub struct OwnVotes {
    me: ReplicaId,
    accepted: BTreeSet<InstanceId>,
    /// Whether the replica is non-voting after a known disk loss. It votes again once it has delivered every instance
    /// that the lost votes were for.
    is_silent: bool,
}

impl OwnVotes {
    /// A detector that has seen no vote yet.
    #[must_use]
    pub const fn new(me: ReplicaId) -> Self {
        Self { me, accepted: BTreeSet::new(), is_silent: false }
    }

    /// Passes every record to be persisted to [`OwnVotes::note`], in order. Returns the first instance that it reports.
    pub fn note_all(&mut self, actions: &[Action]) -> Option<InstanceId> {
        let records = actions.iter().filter_map(|action| match action {
            Action::Persist(record) => Some(record),
            _ => None,
        });
        // `fold` visits every record, also after the first finding.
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

/// Takes a replica with lost votes out of service without stalling the group. The replica announces it, waits for its
/// turn, and leaves only if the others can order without it.
#[derive(Clone, Debug)]
pub struct Retreat {
    me: ReplicaId,
    view: View,
    /// The other replicas that are non-voting.
    silent: BTreeSet<ReplicaId>,
    /// The last STATUS that this replica broadcast.
    told: Option<Status>,
}

/// The delay between two replicas' turns: long enough to restart and to send a STATUS.
const STEP: Duration = Duration::from_secs(3);

const STEPS_MAX: u32 = 20;

impl Retreat {
    /// Starts with no replica known to be non-voting.
    #[must_use]
    pub const fn new(me: ReplicaId, view: View) -> Self {
        Self { me, view, silent: BTreeSet::new(), told: None }
    }

    /// Tracks from incoming STATUS messages which replicas are non-voting.
    pub fn hear(&mut self, event: &Event) {
        if let Event::Message(message) = event
            && let (Seal::Link { sender }, Message::Status(status)) = (message.seal(), message.value())
        {
            if status.is_silent {
                self.silent.insert(*sender);
            } else {
                self.silent.remove(sender);
            }
        }
    }

    /// Records the last STATUS that this replica broadcasts.
    pub fn overhear(&mut self, actions: &[Action]) {
        let told = actions.iter().rev().find_map(|action| match action {
            Action::Send(Recipients::Others, Message::Status(status)) => Some(*status),
            _ => None,
        });
        self.told = told.or(self.told);
    }

    /// The STATUS that announces at once that this replica stops voting, so that not all replicas stop together.
    #[must_use]
    pub fn farewell(&self) -> Option<Action> {
        let status = Status { is_silent: true, ..self.told? };
        Some(Action::Send(Recipients::Others, Message::Status(status)))
    }

    /// How long the replica waits, sending nothing, before it exits. By then it has the STATUS of the replicas with
    /// lower ids.
    #[must_use]
    pub fn pause(&self) -> Duration {
        STEP * u32::from(self.me.0).min(STEPS_MAX)
    }

    /// How many other replicas are non-voting.
    #[must_use]
    pub fn silent(&self) -> usize {
        self.silent.len()
    }

    /// Whether the other replicas can order without this one, and readmit it. If all were rolled back together, as when
    /// a site is restored from snapshots, they continue from their combined state.
    #[must_use]
    pub fn is_bearable(&self) -> bool {
        let is_left = |replica: &ReplicaId| *replica != self.me && !self.silent.contains(replica);
        let rest: Voters = self.view.replicas().filter(is_left).collect();
        self.view.is_quorum(rest) && self.view.is_all_correct(rest)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::id::GroupId;

    #[test]
    fn who_has_forgotten_stays_where_the_group_cannot_spare_it() {
        let mut retreat = Retreat::new(ReplicaId(2), View::flat(GroupId([0; 32]), 4).unwrap());
        assert!(retreat.is_bearable());
        retreat.silent.insert(ReplicaId(2));
        assert!(retreat.is_bearable(), "it counts once");
        retreat.silent.insert(ReplicaId(0));
        assert!(!retreat.is_bearable(), "two of four cannot order");
    }
}
