//! Which chains have left which groups, as far as this node knows.
//!
//! A group's own state need not tell: its replica may have missed the move, and a recovery takes place without it.

use std::collections::{BTreeMap, BTreeSet};

use fabric_proto::ChannelId;
use mod_smart::{GroupId, View};

use super::channel::Phase;
use super::{Channel, Life};

/// A copy for the sessions of frontends, which cannot wait for the [`Life`].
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

    /// Does this node only follow the channel? Then it passes no envelope on, even if a former group has the channel.
    #[must_use]
    pub fn is_followed(&self, channel: &ChannelId) -> bool {
        self.followed.contains(channel)
    }
}

/// Does a member that a channel has left behind keep it in this group? Of two consenters, the other one cannot certify the
/// last blocks alone, and may have missed these signatures. Any larger group leaves a quorum in the next.
#[must_use]
pub fn needs_those_who_leave(view: &View) -> bool {
    view.n() == 2
}

impl Life {
    /// As of the last input.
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
