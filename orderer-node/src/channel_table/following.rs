//! The state of a channel that this process follows, as its follower task publishes it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwapOption;
use block_store::group::OrderingGroup;
use block_store::ledger::Ledger;
use channel_life::serving::Sources;
use fabric_channel::ChannelConfig;
use tokio::sync::watch;

use super::info::ConsensusRelation;
use super::intended_consenter::IntendedConsenter;
use crate::data_folder::join_block::JoinBlock;
use crate::groups::relays::Relayed;

/// A channel that this process follows.
#[derive(Clone, Debug)]
pub(crate) struct Following {
    pub(crate) relation: ConsensusRelation,
    /// The number of the join block. Onboarding ends with that block.
    pub(crate) join_number: u64,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) progress: Arc<Progress>,
    /// The consenter that this follower is probably meant to be, although its keys do not match that consenter's.
    pub(crate) intended: Arc<ArcSwapOption<IntendedConsenter>>,
    /// Set if this data folder has voted in the channel's last group, but under keys that this node no longer has.
    pub(crate) group_under_other_keys: Option<Arc<OrderingGroup>>,
    /// Does the newest known configuration list this node as a consenter? Then the node follows only to catch up.
    pub(crate) is_member: Arc<AtomicBool>,
    /// Set if this process serves the channel's clients.
    pub(crate) relayed: Option<Relayed>,
}

/// What a follower task has learnt about its channel and its block sources so far. The status report reads this.
#[derive(Debug)]
pub(crate) struct Progress {
    /// The newest configuration known: that of the join block, or a later one.
    pub(crate) config: watch::Sender<Arc<ChannelConfig>>,
    /// Set if, since the last block, so many sources have answered FORBIDDEN that at least one of them is not faulty.
    pub(crate) is_forbidden: AtomicBool,
    /// Set if no source has given the next block, and at least one has answered NOT_FOUND. The block may be pruned.
    pub(crate) is_starved: AtomicBool,
    /// Has this node given up the channel's group in a recovery?
    pub(crate) is_fenced: bool,
    /// Set while a process that serves the channel without a vote should pull blocks. The health checks decide that.
    pub(crate) is_wanted: watch::Sender<bool>,
    /// Why the last pull gave no block. The text is shortened, because it quotes a remote source and every health check
    /// copies it.
    pub(crate) fault: ArcSwapOption<String>,
    /// Set while the follower pauses for lack of disk space.
    pub(crate) space_fault: ArcSwapOption<String>,
    /// Set while the follower asks the consenters directly, because too few of the channel's endpoints answer.
    /// Endpoints may be for clients alone, or all be one load balancer. The set holds the endpoints that do answer.
    /// They are still asked, since they may have older blocks, but their failures prove nothing.
    pub(crate) uncounted_endpoints: ArcSwapOption<BTreeSet<String>>,
    /// What the other orderers answered when this node last asked for their newest blocks.
    pub(crate) sources: watch::Sender<Sources>,
}

impl Progress {
    pub(crate) fn new(join: &JoinBlock) -> Self {
        let config = watch::Sender::new(Arc::new(join.config.clone()));
        let (is_forbidden, is_starved, is_wanted, fault, space_fault, uncounted_endpoints, sources) =
            Default::default();
        Self {
            config,
            is_forbidden,
            is_starved,
            is_fenced: false,
            is_wanted,
            fault,
            space_fault,
            uncounted_endpoints,
            sources,
        }
    }

    /// Sets whether this node has given up the channel's group in a recovery.
    pub(crate) fn fenced(self, is_fenced: bool) -> Self {
        Self { is_fenced, ..self }
    }

    /// What the other orderers last said about their newest blocks, or that they refuse this node.
    pub(crate) fn sources(&self) -> Sources {
        if self.is_forbidden.load(Ordering::Relaxed) { Sources::Refuse } else { *self.sources.borrow() }
    }
}
