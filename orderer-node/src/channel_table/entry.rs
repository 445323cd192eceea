//! The role of this process in one channel.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use block_store::ledger::Ledger;
use fabric_proto::ChannelId;
use mod_smart::GroupId;
use tokio_util::task::AbortOnDropHandle;

use super::following::Following;
use super::guard_findings::FindingsCache;
use super::info::{ChannelInfo, ChannelStatus, ConsensusRelation};
use crate::execution::joined::JoinedChannel;

/// The role of this process in a channel, with the tasks that fill the role. Dropping the entry aborts the tasks.
#[derive(Debug)]
pub(crate) enum Entry {
    Consenter {
        group: GroupId,
        channel: Arc<JoinedChannel>,
        /// Set if the channel is taken over from Fabric's orderers and its group had yet to continue the chain. Holds
        /// the members that the takeover waits for.
        takeover: Option<Awaited>,
        /// True while the last comparison with the other members shows that they have different blocks than this node.
        is_contradicted: Arc<AtomicBool>,
        guard_findings: Arc<FindingsCache>,
        /// These tasks wait for the channel to move, and for the group to continue a chain that was taken over.
        _tasks: Vec<AbortOnDropHandle<()>>,
    },
    Follower {
        following: Following,
        _tasks: Vec<AbortOnDropHandle<()>>,
    },
    /// This node does not order the channel yet, because its group's state holds, or may hold, another chain of the
    /// same name.
    HeldBack {
        group: GroupId,
        height: u64,
    },
    /// The ledger is here, but the node is between two roles or two groups.
    Changing {
        relation: ConsensusRelation,
        height: u64,
    },
    Failed {
        relation: ConsensusRelation,
        height: u64,
        /// The reason, for the operator.
        why: String,
    },
    Removing,
}

impl Entry {
    /// May clients expect this node to serve the channel? False for a follower that is not meant to be a consenter,
    /// because no client is sent to such a node.
    pub(crate) fn is_expected(&self) -> bool {
        match self {
            Self::Consenter { .. } | Self::HeldBack { .. } | Self::Failed { .. } => true,
            Self::Changing { relation, .. } => *relation == ConsensusRelation::Consenter,
            Self::Follower { following, .. } => {
                following.is_member.load(Ordering::Relaxed)
                    || following.intended.load().as_ref().is_some_and(|intended| intended.is_certain())
            }
            Self::Removing => false,
        }
    }

    /// This node's relation to the channel and its ledger height. The caller fills in the status from the health
    /// checks. `collects` says whether this node serves clients and so collects block certificates. If so, only
    /// certified blocks count towards the height.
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

    /// The ledger of a channel that is ordered or followed.
    pub(crate) fn ledger(&self) -> Option<&Arc<Ledger>> {
        match self {
            Self::Consenter { channel, .. } => Some(&channel.ledger),
            Self::Follower { following, .. } => Some(&following.ledger),
            Self::HeldBack { .. } | Self::Changing { .. } | Self::Failed { .. } | Self::Removing => None,
        }
    }
}

/// The addresses of the members whose newest block this node must learn before it continues a chain of Fabric's
/// orderers. Clones share the list.
pub(crate) type Awaited = Arc<ArcSwap<Vec<String>>>;
