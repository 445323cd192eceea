//! The replicated state of one ordering group, and its initial values.

use std::collections::BTreeMap;

use fabric_proto::ChannelId;
use mod_smart::View;

use super::tombstone::Tombstone;
use crate::chain::Chain;
use crate::closing::Closings;
use crate::level::Level;
use crate::opening::Marks;
use crate::opening_votes::OpeningVotes;

/// The state of one ordering group: a function of its view and of the bodies ordered so far.
#[derive(Clone, Debug)]
pub struct Ordering {
    pub(crate) view: View,
    pub(crate) chains: BTreeMap<ChannelId, Chain>,
    pub(crate) opening_votes: OpeningVotes,
    pub(crate) level: Level,
    pub(crate) tombstones: BTreeMap<ChannelId, Tombstone>,
    pub(crate) closings: Closings,
    /// The number of envelopes that all channels have ordered in the current [period](crate::ordered::RecentShare), the
    /// unit of time for duplicate detection.
    pub(crate) period_envelopes: u16,
    /// The group marks (orderer capabilities that are part of a group's id) that a new channel may have. Fixed with the
    /// group, like the view, and so not in snapshots.
    pub(crate) marks: Marks,
}

impl Ordering {
    /// A group that has ordered nothing.
    #[must_use]
    pub fn new(view: View) -> Self {
        Self {
            view,
            chains: BTreeMap::new(),
            opening_votes: OpeningVotes::default(),
            level: Level::FIRST,
            tombstones: BTreeMap::new(),
            closings: Closings::default(),
            period_envelopes: 0,
            marks: Marks::Any,
        }
    }

    /// A new group whose id has no group mark, an orderer capability that is hashed into the id. It opens no channel
    /// that has a mark: a member of an earlier release would skip such a vote, so a faulty member could make the states
    /// differ by casting one.
    #[must_use]
    pub fn without_marks(view: View) -> Self {
        Self { marks: Marks::None, ..Self::new(view) }
    }

    /// A new group that may open channels which earlier releases cannot read. Other groups refuse such channels,
    /// because a member of an earlier release would skip the vote.
    #[must_use]
    pub fn without_earlier_releases(view: View) -> Self {
        Self { marks: Marks::AnyAndNewer, ..Self::new(view) }
    }
}
