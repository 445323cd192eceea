//! Counts the state transfers that a replica needs in a row (docs/internals/recovery.md#state-transfer).
//!
//! Each transfer brings a recent state, so a replica that advances only by transfers never seems far behind. The
//! consensus does not use the count. The status does, and an ordering node refuses Broadcast while transfers repeat.

use std::time::{Duration, Instant};

use mod_smart::{Action, Replica};

/// Counts the state transfers since the replica last showed that it keeps up with the group by executing decisions.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    in_a_row: u64,
    /// When a transfer was last seen to run.
    ran_at: Option<Instant>,
}

/// Where a replica is, compared with its group.
#[derive(Clone, Copy, Debug)]
enum Position {
    Transferring,
    Behind,
    Level,
}

impl Transfers {
    pub(super) const fn in_a_row(&self) -> u64 {
        self.in_a_row
    }

    /// Updates the count of consecutive state transfers from the replica's latest actions, and from whether it has
    /// caught up.
    pub(super) fn follow(&mut self, replica: &Replica, actions: &[Action]) {
        for action in actions {
            match action {
                Action::InstallPieces { .. } => self.in_a_row += 1,
                Action::TakeCheckpoint { .. } => self.in_a_row = 0,
                _ => {}
            }
        }
        if self.in_a_row > 0 {
            self.note_position(Instant::now(), Position::of(replica));
        }
    }

    /// Resets the count of consecutive state transfers if the replica is level with the group some time after the last
    /// one. Taking a checkpoint resets the count too, but an idle group reaches no checkpoint.
    fn note_position(&mut self, now: Instant, position: Position) {
        match position {
            Position::Transferring => self.ran_at = Some(now),
            Position::Level if self.ran_at.is_some_and(|at| now >= at + RESET_AFTER) => self.in_a_row = 0,
            Position::Level | Position::Behind => {}
        }
    }
}

impl Position {
    fn of(replica: &Replica) -> Self {
        if replica.is_transferring() {
            Self::Transferring
        } else if replica.highest_believed() > replica.delivered() {
            Self::Behind
        } else {
            Self::Level
        }
    }
}

/// How long after a state transfer a replica that is level with the group counts as caught up. Right after a transfer
/// it may seem level only because it has not heard yet how far the others are.
const RESET_AFTER: Duration = Duration::from_secs(5);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use bytes::Bytes;
    use mod_smart::{GroupId, InstanceId, Limits, ReplicaId, View};

    use super::*;

    #[test]
    fn a_checkpoint_of_its_own_ends_the_row_at_once() {
        let replica = Replica::new(ReplicaId(0), View::flat(GroupId([0; 32]), 4).unwrap(), Limits::default());
        let mut transfers = Transfers { in_a_row: 2, ran_at: None };
        transfers.follow(&replica, &[]);
        assert_eq!(transfers.in_a_row(), 2);
        transfers.follow(&replica, &[Action::TakeCheckpoint { instance: InstanceId(150), sessions: Bytes::new() }]);
        assert_eq!(transfers.in_a_row(), 0);
    }

    #[test]
    fn without_a_checkpoint_the_row_ends_only_when_the_replica_is_level_well_after_the_last_transfer() {
        let (mut transfers, start) = (Transfers { in_a_row: 2, ran_at: None }, Instant::now());
        for (seconds, position, in_a_row) in [
            (0, Position::Transferring, 2),
            (4, Position::Level, 2),
            (60, Position::Behind, 2),
            (120, Position::Transferring, 2),
            (124, Position::Level, 2),
            (125, Position::Level, 0),
        ] {
            transfers.note_position(start + Duration::from_secs(seconds), position);
            assert_eq!(transfers.in_a_row(), in_a_row, "after {seconds} s");
        }
    }
}
