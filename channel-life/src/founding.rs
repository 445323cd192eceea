//! Which members are enough to begin the group that a channel moves to.

use fabric_channel::ChannelConfig;
use mod_smart::{ReplicaId, View, Voters};

/// The consenters that stay when the configuration changes from `current` to `next`, by their replica ids in the next
/// group.
#[must_use]
pub fn founders(current: &ChannelConfig, next: &ChannelConfig) -> Voters {
    let stays = |key| current.consenters().iter().any(|consenter| consenter.pinned_key() == key);
    (0..).zip(next.consenters()).filter(|(_, it)| stays(it.pinned_key())).map(|(at, _)| ReplicaId(at)).collect()
}

/// Whether the members `there` are enough to begin a new group. `founders` are the consenters that come to it from the
/// channel's previous group.
#[must_use]
pub fn can_begin(view: &View, founders: Voters, there: Voters) -> bool {
    view.is_founding_quorum(there) || view.may_be_founded_by(founders) && founders.iter().all(|it| there.contains(it))
}
