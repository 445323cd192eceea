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
    /// The consenter that this node is meant to be, if there is one.
    pub(crate) intended: Arc<ArcSwapOption<IntendedConsenter>>,
    /// Set if this data folder has voted in the channel's last group, but under keys that this node no longer has.
    pub(crate) group_under_other_keys: Option<Arc<OrderingGroup>>,
    /// Does the newest configuration known name our key? Then this node follows only to catch up.
    pub(crate) is_member: Arc<AtomicBool>,
    /// Set if this process serves the channel's clients.
    pub(crate) relayed: Option<Relayed>,
}

/// What a follower has learnt so far. The status reads it.
#[derive(Debug)]
pub(crate) struct Progress {
    /// The newest configuration known: that of the join block, or a later one.
    pub(crate) config: watch::Sender<Arc<ChannelConfig>>,
    /// Have so many sources answered FORBIDDEN since the last block that one of them is correct?
    pub(crate) is_forbidden: AtomicBool,
    /// Has every source been asked for the next block in vain, and one has answered NOT_FOUND?
    pub(crate) is_starved: AtomicBool,
    /// Has this node given up the channel's group in a recovery?
    pub(crate) is_fenced: bool,
    /// Does the verdict on a channel that is served ask for blocks?
    pub(crate) is_wanted: watch::Sender<bool>,
    /// Why the last attempt gave no block. The text is shortened, because it quotes a source and each verdict copies it.
    pub(crate) fault: ArcSwapOption<String>,
    /// Set while the follower pauses for lack of disk space.
    pub(crate) space_fault: ArcSwapOption<String>,
    /// Set while the follower relies on the consenters, because too few endpoints answer. Endpoints may be for clients
    /// alone, or all be one load balancer. The set holds the endpoints that do answer. They may have older blocks, but
    /// their failures prove nothing.
    pub(crate) uncounted_endpoints: ArcSwapOption<BTreeSet<String>>,
    /// What the sources answered to the last question for their newest blocks.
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

    /// How far the channel was when this node last asked.
    pub(crate) fn sources(&self) -> Sources {
        if self.is_forbidden.load(Ordering::Relaxed) { Sources::Refuse } else { *self.sources.borrow() }
    }
}
