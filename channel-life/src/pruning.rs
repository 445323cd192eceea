//! Decides how far a ledger may be pruned, and when it may skip blocks that others have pruned
//! (docs/internals/pruning.md).

use mod_smart::GroupId;

use crate::notes::Mark;

/// The facts about a channel that limit which of its old blocks may be pruned.
#[derive(Clone, Copy, Debug)]
pub struct Needs {
    /// Whether the ledger has not reached the join block yet.
    pub is_onboarding: bool,
    /// How far the takeover of this channel from a stock orderer has come. `None` if there was none.
    pub mark: Option<Mark>,
    /// The number of certified blocks.
    pub certified: u64,
    /// The oldest group that the channel has left and that still resubmits its envelopes to the successor, with the
    /// number of the last block that this group has ordered.
    pub passing_on: Option<(GroupId, u64)>,
}

/// Which blocks pruning must keep. The *window* of a block is the run of blocks, ending with it, whose envelopes a new
/// group would remember there to detect duplicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// Keep all blocks, because the chain is not verified until it reaches the join block.
    Onboarding,
    /// Keep all blocks, because the other members may ask for them during the takeover from the stock orderers.
    Takeover,
    /// Keep this block, the earlier ones that duplicate detection covers there, and all later blocks. The group that
    /// the channel has left searches them, so that it resubmits no envelope that is already ordered.
    Backlog(GroupId, u64),
    /// Keep this block, all later ones, and the earlier ones from which a new group would learn the recent envelopes to
    /// detect duplicates.
    Newest(u64),
}

impl Needs {
    #[must_use]
    pub fn limit(&self) -> Limit {
        let newest = self.certified.saturating_sub(1);
        match self.passing_on {
            _ if self.is_onboarding => Limit::Onboarding,
            _ if Mark::is_asking(self.mark) => Limit::Takeover,
            Some((group, last)) => Limit::Backlog(group, last.min(newest)),
            None => Limit::Newest(newest),
        }
    }
}

/// What a consenter's ledger waits for.
#[derive(Clone, Copy, Debug)]
pub enum Lack {
    /// The ledger lacks blocks that the consenter's group has made.
    Blocks {
        /// Whether no member has sent the next block, and at least one has said that it lacks that block.
        is_starved: bool,
    },
    /// The certificate of a stored block.
    Certificate,
    /// Nothing is known to be missing.
    Nothing,
}

impl Lack {
    /// Whether to ask if the other orderers have pruned the next block. A group that does not work on the channel here
    /// may have ended long ago, and only the later first block of their ledgers can show that.
    #[must_use]
    pub const fn may_be_pruned(self, is_group_at_work: bool) -> bool {
        !is_group_at_work || self.was_asked_for(true)
    }

    /// Whether the members have had their chance to send the missing block or certificate. Until then, the ledger does
    /// not skip ahead while any member still has the block.
    #[must_use]
    pub const fn was_asked_for(self, has_quorum: bool) -> bool {
        matches!((self, has_quorum), (Self::Blocks { is_starved: true }, _) | (Self::Certificate, true))
    }
}
