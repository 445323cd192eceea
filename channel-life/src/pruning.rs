//! How far a ledger may be pruned, and when it looks for a later start (docs/internals/pruning.md).

use mod_smart::GroupId;

use crate::notes::Mark;

/// What depends on the old blocks of a channel.
#[derive(Clone, Copy, Debug)]
pub struct Needs {
    /// Does the ledger lack the block that was joined?
    pub is_onboarding: bool,
    /// What became of a chain of Fabric's orderers.
    pub mark: Option<Mark>,
    /// The number of certified blocks.
    pub certified: u64,
    /// The oldest former group that is passing envelopes of the channel on, with its last block.
    pub passing_on: Option<(GroupId, u64)>,
}

/// Which blocks pruning must keep. The *window* of a block is the run of blocks, ending with it, whose envelopes a new
/// group would remember there to detect duplicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// Keep all blocks, because the chain is not verified yet.
    Onboarding,
    /// Keep all blocks, because the other members may ask for them during the takeover.
    Takeover,
    /// Keep this block's window and all later blocks. The former group searches them for envelopes that are already
    /// ordered.
    Backlog(GroupId, u64),
    /// Keep this block's window, which a move needs, and all later blocks.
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
    /// Blocks that the consenter's group has made.
    Blocks {
        /// Whether no member has sent the next block, and one has said that it lacks it.
        is_starved: bool,
    },
    /// The certificate of a stored block.
    Certificate,
    /// Nothing is known to be missing.
    Nothing,
}

impl Lack {
    /// Whether to ask if the others have pruned the next block. A group that does not work on the channel here may have
    /// ended long ago, and only a later start can show that.
    #[must_use]
    pub const fn may_be_pruned(self, is_group_at_work: bool) -> bool {
        !is_group_at_work || self.was_asked_for(true)
    }

    /// Whether the members have had their chance to send what is missing. Until then, the ledger does not fast-forward
    /// while any member still has the block.
    #[must_use]
    pub const fn was_asked_for(self, has_quorum: bool) -> bool {
        matches!((self, has_quorum), (Self::Blocks { is_starved: true }, _) | (Self::Certificate, true))
    }
}
