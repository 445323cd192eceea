//! Takes a replica with lost votes out of service without stalling the group.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::action::{Action, Recipients};
use crate::event::Event;
use crate::id::ReplicaId;
use crate::message::{Message, Status};
use crate::quorum::{View, Voters};
use crate::seal::Seal;

/// Takes a replica out of service whose journal lacks votes that it has cast. The replica announces that it stops
/// voting, waits for a time that grows with its id, and exits only if the others can order without it.
#[derive(Clone, Debug)]
pub struct VoterWithdrawal {
    me: ReplicaId,
    view: View,
    /// The other replicas that are non-voting.
    silent: BTreeSet<ReplicaId>,
    /// The last STATUS that this replica broadcast.
    told: Option<Status>,
}

/// The delay between the exits of two replicas with consecutive ids: long enough to restart and to send a STATUS.
const STEP: Duration = Duration::from_secs(3);

const STEPS_MAX: u32 = 20;

impl VoterWithdrawal {
    /// Starts with no replica known to be non-voting.
    #[must_use]
    pub const fn new(me: ReplicaId, view: View) -> Self {
        Self { me, view, silent: BTreeSet::new(), told: None }
    }

    /// Tracks from incoming STATUS messages which replicas are non-voting.
    pub fn note_received(&mut self, event: &Event) {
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
    pub fn note_sent(&mut self, actions: &[Action]) {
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

    /// How long a replica with lost votes waits, sending nothing, before it exits. The wait grows with the id, so that
    /// the replica knows by then which replicas with lower ids have stopped voting. Replica 0 waits too, or it would
    /// decide whether to exit before it has heard from anybody.
    #[must_use]
    pub fn pause(&self) -> Duration {
        STEP * (1 + u32::from(self.me.0)).min(STEPS_MAX)
    }

    /// How many other replicas are non-voting.
    #[must_use]
    pub fn silent(&self) -> usize {
        self.silent.len()
    }

    /// Whether the other replicas can order without this one, and readmit it. If all were rolled back together, as when
    /// a site is restored from snapshots, they continue from their combined state.
    #[must_use]
    pub fn can_be_spared(&self) -> bool {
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
        let mut retreat = VoterWithdrawal::new(ReplicaId(2), View::flat(GroupId([0; 32]), 4).unwrap());
        assert!(retreat.can_be_spared());
        retreat.silent.insert(ReplicaId(2));
        assert!(retreat.can_be_spared(), "it counts once");
        retreat.silent.insert(ReplicaId(0));
        assert!(!retreat.can_be_spared(), "two of four cannot order");
    }
}
