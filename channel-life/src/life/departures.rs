//! Which chains have left which groups, as far as this node knows.
//!
//! A group's replicated state may not show that a channel has left: this node's replica may have missed the move, and a
//! disaster recovery bypasses the group.

use std::collections::{BTreeMap, BTreeSet};

use fabric_proto::ChannelId;
use mod_smart::{GroupId, View};

use super::channel::{Channel, Phase};
use super::machine::Life;

/// A snapshot of which channels have left which groups. The tasks that serve frontends read it, because they cannot
/// wait for the lock of the [`Life`].
#[derive(Debug, Default)]
pub struct Departures {
    left: BTreeMap<ChannelId, BTreeSet<GroupId>>,
    followed: BTreeSet<ChannelId>,
}

impl Departures {
    /// Whether the channel that is joined here under this name has moved away from `group`.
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

/// Whether a consenter that an update removes must keep the channel in the old group `view`. With two consenters, the
/// other one cannot certify the last blocks alone, and may have missed the leaver's signatures. From any larger group a
/// quorum stays on in the next.
#[must_use]
pub fn needs_those_who_leave(view: &View) -> bool {
    view.n() == 2
}

impl Life {
    /// A snapshot of which channels have left which groups, and which ones this node only follows.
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
