//! Compares the states of members between checkpoints.
//!
//! A decision does not name the decisions before it. So a member with a different past follows the group's decisions,
//! votes, and executes them on a state that nobody shares. Each member therefore keeps a footprint (a cheap digest) of
//! its state after each of its last decisions. When it asks another member, it names its own last decision, and gets
//! the footprint of the latest decision that both have executed.

use std::collections::VecDeque;

use mod_smart::{InstanceId, View, Voters};

/// A place in the order of all decisions: the number of a membership, and an instance of its group.
pub type Position = (u64, InstanceId);

/// A cheap digest of the state after one decision. Equal states have equal footprints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Footprint {
    pub(crate) position: Position,
    pub(crate) digest: [u8; 32],
}

impl Footprint {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (membership, InstanceId(instance)) = self.position;
        [&membership.to_be_bytes()[..], &instance.to_be_bytes()[..], &self.digest[..]].concat()
    }

    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (membership, rest) = bytes.split_first_chunk::<8>()?;
        let (instance, digest) = rest.split_first_chunk::<8>()?;
        let position = (u64::from_be_bytes(*membership), InstanceId(u64::from_be_bytes(*instance)));
        Some(Self { position, digest: digest.try_into().ok()? })
    }
}

/// A member's footprints (digests of its state) after its last decisions, oldest first. A restore of the state empties
/// the list.
#[derive(Debug, Default)]
pub struct RecentFootprints(VecDeque<Footprint>);

impl RecentFootprints {
    /// Appends a footprint, unless its position is not beyond the last one.
    pub fn note(&mut self, footprint: Footprint) {
        if footprint.position > self.end() {
            if self.0.len() == FOOTPRINTS_MAX {
                self.0.pop_front();
            }
            self.0.push_back(footprint);
        }
    }

    /// The position of the last footprint. If there is none, the position before all decisions.
    #[must_use]
    pub fn end(&self) -> Position {
        self.0.back().map(|last| last.position).unwrap_or_default()
    }

    /// The latest state footprint at or before the position `end`. It is sent to a member whose own last footprint is
    /// at `end`.
    #[must_use]
    pub fn up_to(&self, end: Position) -> Option<Footprint> {
        self.0.get(self.0.partition_point(|it| it.position <= end).checked_sub(1)?).copied()
    }

    /// Whether another member's footprint equals this member's. `None` if this member has no footprint for that
    /// decision.
    #[must_use]
    pub fn is_alike(&self, other: Footprint) -> Option<bool> {
        self.up_to(other.position).filter(|own| own.position == other.position).map(|own| own == other)
    }
}

/// Whether a correct member's state differs from this member's, and no quorum is known to share this member's state.
/// `alike` are the members with an equal state, including this one, and `unlike` those with a different state.
///
/// A difference does not tell which member is right, so it is no reason to stop.
#[must_use]
pub fn differs_from_group(view: &View, alike: Voters, unlike: Voters) -> bool {
    view.is_believable(unlike) && !view.is_quorum(alike)
}

/// How many footprints a member keeps, in 192 KiB. Members that are further apart are compared by their checkpoints.
pub(crate) const FOOTPRINTS_MAX: usize = 4096;
