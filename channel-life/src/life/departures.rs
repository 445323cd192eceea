//! Which chains have left which groups, as far as this node knows.
//!
//! A group's own state need not tell: its replica may have missed the move, and a recovery takes place without it.

use std::collections::{BTreeMap, BTreeSet};

use fabric_proto::ChannelId;
use mod_smart::GroupId;

use super::{Channel, Life};

/// A copy for the sessions of frontends, which cannot wait for the [`Life`].
#[derive(Debug, Default)]
pub struct Departures(BTreeMap<ChannelId, BTreeSet<GroupId>>);

impl Departures {
    /// Has the chain that is joined under this name left the group?
    #[must_use]
    pub fn has(&self, channel: &ChannelId, group: GroupId) -> bool {
        self.0.get(channel).is_some_and(|groups| groups.contains(&group))
    }
}

impl Life {
    /// As of the last input.
    #[must_use]
    pub fn departures(&self) -> Departures {
        let left = |channel: &Channel| channel.survey.iter().flat_map(|it| it.left.groups_of(it.genesis)).collect();
        Departures(self.channels.iter().map(|(id, channel)| (id.clone(), left(channel))).collect())
    }
}
