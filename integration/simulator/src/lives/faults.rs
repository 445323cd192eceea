//! One faulty member, for the length of a procedure and of the checks after it.

use super::chain::Era;
use super::state::faulty::{Faulty, Misconduct};
use super::{HostedId, NODES, World};
use crate::queue::Place;

impl World {
    pub(super) fn corrupt_a_node(&mut self) {
        let of_blocks = if self.random.bool() { Misconduct::Withhold } else { Misconduct::Mislead };
        let mut deeds =
            vec![Misconduct::Mute, of_blocks, if self.random.bool() { Misconduct::Boast } else { Misconduct::Deny }];
        deeds.retain(|_| self.random.u8(..3) > 0);
        let faulty = Faulty { place: self.random.usize(..NODES), deeds };
        self.count("procedures beside a faulty member");
        self.note(|| format!("== {faulty:?}"));
        self.faulty = Some(faulty);
    }

    /// A member without its journal counts as faulty, so no other one lies beside it about the group of a new channel.
    pub(super) fn keep_within_tolerance(&mut self, era: &Era) {
        let group = era.group.id();
        let has_forgotten = |place| !self.is_faulty(place) && !self.member_state((place, group)).votes;
        if self.histories.contains_key(&group) && era.members().any(has_forgotten) {
            self.faulty = None;
        }
    }

    pub(super) fn is_faulty(&self, place: Place) -> bool {
        self.faulty.as_ref().is_some_and(|faulty| faulty.place == place)
    }

    pub(super) fn would(&self, place: Place, deed: Misconduct) -> bool {
        self.faulty.as_ref().is_some_and(|faulty| faulty.place == place && faulty.deeds.contains(&deed))
    }

    pub(super) fn does(&self, hosted_id: HostedId, deed: Misconduct) -> bool {
        self.would(hosted_id.0, deed) && self.hosted(hosted_id).is_some_and(|hosted| hosted.group.view().f() > 0)
    }
}
