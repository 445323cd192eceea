//! The state of a channel as its administrator sees it (fabric-channel/CONTRACT.md#participation-api).

use channel_life::serving::{Evidence, Reason, Role, ServingMonitor, Verdict};
use frontend_shim::channels::ChannelState;

use super::evidence::EntrySnapshot;
use crate::channel_table::info::ChannelStatus;

/// Translates a channel's serving state into the status of Fabric's participation API. Scripts expect `active` for a
/// channel that is new or just taken over and waits for the other consenters, and for a follower that has its join
/// block.
pub(super) fn status(monitor: &ServingMonitor, evidence: &Evidence<'_>, snapshot: &EntrySnapshot) -> ChannelStatus {
    let is_new = !monitor.has_served()
        && matches!(&evidence.role, Role::Consenter(it) if it.heights.stored == 1 && it.heights.cut <= 1)
        || matches!(evidence.role, Role::HeldBack(_)) && evidence.height == 1;
    let is_taken_over = matches!(snapshot,
        EntrySnapshot::Consenter { channel, takeover: Some(_), .. } if channel.served.state() == ChannelState::Opening);
    let follows = matches!(&evidence.role, Role::Follower(it) if !it.is_member && !it.is_onboarding);
    match monitor.verdict() {
        Verdict::Serving | Verdict::Following => ChannelStatus::Active,
        // A follower with the wrong identity still counts as active: between the update that names its new key and its
        // restart, a node follows with the old one.
        Verdict::Stuck(obstacle) if follows && obstacle.reason == Reason::Identity => ChannelStatus::Active,
        Verdict::Stuck(_) => ChannelStatus::Failed,
        Verdict::Waiting(obstacle) if obstacle.reason == Reason::Removing => ChannelStatus::Inactive,
        Verdict::Waiting(_) if is_new || is_taken_over || follows => ChannelStatus::Active,
        Verdict::Waiting(_) | Verdict::Moving(_) => ChannelStatus::Onboarding,
    }
}
