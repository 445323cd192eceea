//! The state of a channel as its administrator sees it (fabric-channel/CONTRACT.md#participation-api).

use std::sync::atomic::Ordering;

use block_store::ledger::Ledger;
use channel_life::serving::{Evidence, Judge, Reason, Role, Verdict};
use fabric_proto::ChannelId;
use frontend_shim::channels::ChannelState;

use super::evidence::Standing;
use crate::channel_table::info::{ChannelInfo, ChannelStatus, ConsensusRelation};
use crate::channels::registrar::Entry;

impl Entry {
    /// May clients take this node for an orderer of the channel? Nobody is sent to a plain follower.
    pub(crate) fn is_expected(&self) -> bool {
        match self {
            Self::Consenter { .. } | Self::HeldBack { .. } | Self::Failed { .. } => true,
            Self::Changing { relation, .. } => *relation == ConsensusRelation::Consenter,
            Self::Follower { following, .. } => {
                following.is_member.load(Ordering::Relaxed)
                    || following.seat.load().as_ref().is_some_and(|seat| seat.is_certain())
            }
            Self::Removing => false,
        }
    }

    /// Its relation and height, before it is judged. `collects` says whether this node serves clients and so collects
    /// certificates. If it does, only certified blocks count towards the height.
    pub(crate) fn info(&self, id: &ChannelId, collects: bool) -> ChannelInfo {
        let height = |ledger: &Ledger| if collects { ledger.certified_height() } else { ledger.height() };
        let (relation, height) = match self {
            Self::Consenter { channel, .. } => (ConsensusRelation::Consenter, height(&channel.ledger)),
            Self::HeldBack { height, .. } => (ConsensusRelation::Consenter, *height),
            Self::Follower { following, .. } => (following.relation, height(&following.ledger)),
            Self::Changing { relation, height } | Self::Failed { relation, height, .. } => (*relation, *height),
            Self::Removing => (ConsensusRelation::Other, 0),
        };
        ChannelInfo { id: id.clone(), relation, status: ChannelStatus::Inactive, height }
    }
}

/// A verdict in Fabric's words. Scripts expect `active` of a channel that is new or just taken over and waits for the
/// other consenters, and of a follower that has its join block.
pub(super) fn status(judge: &Judge, evidence: &Evidence<'_>, standing: &Standing) -> ChannelStatus {
    let is_new = !judge.has_served()
        && matches!(&evidence.role, Role::Consenter(it) if it.heights.stored == 1 && it.heights.cut <= 1)
        || matches!(evidence.role, Role::HeldBack(_)) && evidence.height == 1;
    let is_taken_over = matches!(standing,
        Standing::Consenter { channel, takeover: Some(_), .. } if channel.served.state() == ChannelState::Opening);
    let follows = matches!(&evidence.role, Role::Follower(it) if !it.is_member && !it.is_onboarding);
    match judge.verdict() {
        Verdict::Serving | Verdict::Following => ChannelStatus::Active,
        // Between the update that names its new key and its restart, a node follows with the old one.
        Verdict::Stuck(obstacle) if follows && obstacle.reason == Reason::Identity => ChannelStatus::Active,
        Verdict::Stuck(_) => ChannelStatus::Failed,
        Verdict::Waiting(obstacle) if obstacle.reason == Reason::Removing => ChannelStatus::Inactive,
        Verdict::Waiting(_) if is_new || is_taken_over || follows => ChannelStatus::Active,
        Verdict::Waiting(_) | Verdict::Moving(_) => ChannelStatus::Onboarding,
    }
}
