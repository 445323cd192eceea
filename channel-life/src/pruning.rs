//! How far a ledger may be pruned (docs/internals/pruning.md#what-must-stay).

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

/// What must stay. A *window* is the blocks up to one that hold the envelopes which a new group would remember there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// Everything, because the chain is not verified yet.
    Onboarding,
    /// Everything, because the other members may ask for it.
    Takeover,
    /// From the window of this block on, in which the group looks for what it need not pass on.
    LeftOver(GroupId, u64),
    /// From the window of this block on, which a move needs.
    Newest(u64),
}

impl Needs {
    /// The decision.
    #[must_use]
    pub fn limit(&self) -> Limit {
        let newest = self.certified.saturating_sub(1);
        match self.passing_on {
            _ if self.is_onboarding => Limit::Onboarding,
            _ if Mark::is_asking(self.mark) => Limit::Takeover,
            Some((group, last)) => Limit::LeftOver(group, last.min(newest)),
            None => Limit::Newest(newest),
        }
    }
}
