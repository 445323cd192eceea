//! Which chains have left which groups, as far as this node knows.
//!
//! A group's own state may not show a departure: its replica may have missed the move, and a recovery bypasses it.

use std::collections::{BTreeMap, BTreeSet};

use fabric_proto::ChannelId;
use mod_smart::{GroupId, View};

use super::channel::Phase;
use super::{Channel, Life};

/// A snapshot of which channels have left which groups, for frontend sessions, which cannot wait for the [`Life`].
#[derive(Debug, Default)]
pub struct Departures {
    left: BTreeMap<ChannelId, BTreeSet<GroupId>>,
    followed: BTreeSet<ChannelId>,
}

impl Departures {
    /// Has the chain that is joined under this name left the group?
    #[must_use]
    pub fn has(&self, channel: &ChannelId, group: GroupId) -> bool {
        self.left.get(channel).is_some_and(|groups| groups.contains(&group))
    }

    /// Whether this node only follows the channel. If so, it passes no envelope on, even if a former group has the
    /// channel.
    #[must_use]
    pub fn is_followed(&self, channel: &ChannelId) -> bool {
        self.followed.contains(channel)
    }
}

/// Whether a member that a move removes must keep the channel in the old group. With two consenters, the other one
/// cannot certify the last blocks alone, and may have missed this member's signatures. From any larger group a quorum
/// stays on in the next.
#[must_use]
pub fn needs_those_who_leave(view: &View) -> bool {
    view.n() == 2
}

impl Life {
    /// A snapshot of the departures as of the last input.
    #[must_use]
    pub fn departures(&self) -> Departures {
        let left = |channel: &Channel| channel.survey.iter().flat_map(|it| it.left.groups_of(it.genesis)).collect();
        let followed = self.channels.iter().filter(|(_, it)| matches!(it.phase, Phase::Following | Phase::Relaying(_)));
        Departures {
            left: self.channels.iter().map(|(id, channel)| (id.clone(), left(channel))).collect(),
            followed: followed.map(|(id, _)| id.clone()).collect(),
        }
    }
}
