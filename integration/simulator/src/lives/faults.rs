//! One faulty member, for the length of a procedure and of the checks after it.

use super::chain::Era;
use super::{NODES, Seat, World};
use crate::queue::Place;

/// A node that misbehaves in every group that tolerates a fault.
#[derive(Clone, Debug)]
pub(super) struct Faulty {
    place: Place,
    deeds: Vec<Deed>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deed {
    /// It sends no message of the consensus.
    Mute,
    /// It gives members no block and no signature, gives followers blocks one by one, and passes no envelope on.
    Withhold,
    /// It signs blocks with a false value, and gives followers another genesis block or padded blocks.
    Mislead,
    /// It says that it votes, is far ahead, has every channel and has passed every trial.
    Boast,
    /// It says that it has lost its journal, has no channel and has failed every trial.
    Deny,
}

impl World {
    pub(super) fn corrupt_a_node(&mut self) {
        let of_blocks = if self.random.bool() { Deed::Withhold } else { Deed::Mislead };
        let mut deeds = vec![Deed::Mute, of_blocks, if self.random.bool() { Deed::Boast } else { Deed::Deny }];
        deeds.retain(|_| self.random.u8(..3) > 0);
        let faulty = Faulty { place: self.random.usize(..NODES), deeds };
        self.count("procedures beside a faulty member");
        self.note(|| format!("== {faulty:?}"));
        self.faulty = Some(faulty);
    }

    /// A member without its journal counts as faulty, so no other one lies beside it about the group of a new channel.
    pub(super) fn keep_within_tolerance(&mut self, era: &Era) {
        let group = era.group.id();
        let has_forgotten = |place| !self.is_faulty(place) && !self.standing((place, group)).votes;
        if self.histories.contains_key(&group) && era.members().any(has_forgotten) {
            self.faulty = None;
        }
    }

    pub(super) fn is_faulty(&self, place: Place) -> bool {
        self.faulty.as_ref().is_some_and(|faulty| faulty.place == place)
    }

    pub(super) fn would(&self, place: Place, deed: Deed) -> bool {
        self.faulty.as_ref().is_some_and(|faulty| faulty.place == place && faulty.deeds.contains(&deed))
    }

    pub(super) fn does(&self, seat: Seat, deed: Deed) -> bool {
        self.would(seat.0, deed) && self.hosted(seat).is_some_and(|hosted| hosted.group.view().f() > 0)
    }
}
