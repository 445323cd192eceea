//! The state of a channel as its administrator sees it (docs/fabric-contract.md#participation-api).

use std::sync::atomic::Ordering;

use block_store::ledger::Ledger;
use fabric_proto::ChannelId;

use super::Entry;
use crate::channels::participation::{ChannelInfo, ChannelStatus, ConsensusRelation};

impl Entry {
    /// May clients take this node for an orderer of the channel? Nobody is sent to a plain follower.
    pub(super) fn is_expected(&self) -> bool {
        match self {
            Self::Consenter { .. } | Self::Failed { .. } => true,
            Self::Changing { relation, .. } => *relation == ConsensusRelation::Consenter,
            Self::Follower { following, .. } => {
                following.is_member.load(Ordering::Relaxed)
                    || following.seat.load().as_ref().is_some_and(|seat| seat.is_certain())
            }
            Self::Removing => false,
        }
    }

    /// `collects` says whether this node serves clients and so collects certificates. If it does, only certified blocks
    /// count towards the height.
    pub(super) fn info(&self, id: &ChannelId, collects: bool) -> ChannelInfo {
        let height = |ledger: &Ledger| if collects { ledger.certified_height() } else { ledger.height() };
        let (relation, status, height) = match self {
            Self::Consenter { channel, .. } => {
                (ConsensusRelation::Consenter, ChannelStatus::Active, height(&channel.ledger))
            }
            Self::Follower { following, .. } => {
                let height = height(&following.ledger);
                let is_onboarding = height <= following.join_number;
                let status = if is_onboarding { ChannelStatus::Onboarding } else { ChannelStatus::Active };
                (following.relation, status, height)
            }
            Self::Changing { relation, height } => (*relation, ChannelStatus::Onboarding, *height),
            Self::Failed { relation, height, .. } => (*relation, ChannelStatus::Failed, *height),
            Self::Removing => (ConsensusRelation::Other, ChannelStatus::Inactive, 0),
        };
        ChannelInfo { id: id.clone(), relation, status, height }
    }
}
