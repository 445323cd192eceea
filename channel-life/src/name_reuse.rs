//! What a consenter does with a channel whose name may belong to an earlier chain in its group
//! (docs/internals/membership.md#a-name-is-used-again).
//!
//! The earlier chain is closed when all members have voted so. A member votes only while it holds nothing of that
//! chain, its administrator has joined another chain or has removed and joined the same one again, and every other
//! member reports that it does not hold the chain either.

use fabric_proto::block::Tip;

use crate::serving::Presence;

/// What a consenter knows about earlier chains with the name of a channel that it has joined but does not order yet.
#[derive(Clone, Copy, Debug)]
pub struct NameEvidence {
    /// The block after which the group is to order the chain that is joined here.
    pub opening: Tip,
    /// Whether the ledger has no block beyond the one after which the group is to begin ordering.
    pub is_fresh: bool,
    /// Whether the group's replicated state has refused this chain, and has closed no chain of the name since.
    pub is_refused: bool,
    /// Whether this node has seen another chain of this name leave the group, while the chain that is joined here has
    /// never left one.
    pub has_seen_other_leave: bool,
    /// The chain that the group's replicated state has under this channel name, if any.
    pub occupant: Option<Occupant>,
    /// Whether the other members report a chain of this name.
    pub holders: Holders,
    /// Whether the group can close an old chain so that its name can be used again: it runs a level (rule version) that
    /// allows this, or every member in contact consents to that level.
    pub may_close: bool,
}

/// The chain that holds a channel name in a group's replicated state.
#[derive(Clone, Copy, Debug)]
pub struct Occupant {
    /// The block after which the group began to order this chain.
    pub opened_at: Tip,
    /// Whether the group has ordered a block of the chain.
    pub has_blocks: bool,
    /// Whether the chain has moved to another group. If so, nodes outside this group may still hold it.
    pub is_moved: bool,
}

/// Whether another member of the group holds a chain with a given channel name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holders {
    /// All other members report that they hold no chain with this name.
    Nobody,
    /// No member reports a chain with this name, but some are unreachable or have just started.
    Unknown,
    /// Another member reports that it holds a chain with this name.
    Somebody,
}

/// What a consenter does next with a joined channel whose name may belong to an earlier chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Begin to order the channel. The group's replicated state then accepts or refuses the chain.
    TakeUp,
    /// Wait until the other members have reported whether they hold the earlier chain.
    Wait,
    /// Vote to close the earlier chain, and wait for the others to do so.
    Close,
    /// Take no part in the channel.
    Refuse,
}

impl Holders {
    /// Sums up what the other members report about `channel`.
    pub fn among(others: impl IntoIterator<Item = Presence>, channel: &fabric_proto::ChannelId) -> Self {
        let of = |presence| match presence {
            Presence::Reporting(report) if report.channels.contains(channel) => Self::Somebody,
            // A report without a signing identity comes from a node that has just started and has not loaded its
            // channels. So it does not show that the node lacks the channel.
            Presence::Reporting(report) if !report.signer.is_empty() => Self::Nobody,
            Presence::Reporting(_) | Presence::Away(_) => Self::Unknown,
        };
        others.into_iter().map(of).max().unwrap_or(Self::Nobody)
    }
}

impl NameEvidence {
    #[must_use]
    pub fn next(&self) -> Next {
        let otherwise = if self.is_refused { Next::Refuse } else { Next::TakeUp };
        let Some(occupant) = self.occupant.filter(|_| self.may_close && self.is_fresh) else { return otherwise };
        let is_same = occupant.opened_at == self.opening;
        // The group's chain may be ours although it was opened at a later block, as after a takeover from Fabric's
        // orderers. Only a refusal, or having seen another chain leave, shows that it is not.
        let is_other = self.is_refused || self.has_seen_other_leave;
        let may_be_same = is_same || !is_other && occupant.opened_at.number > self.opening.number;
        if may_be_same && occupant.is_moved || is_same && (self.is_refused || !occupant.has_blocks) {
            return otherwise;
        }
        match self.holders {
            Holders::Nobody => Next::Close,
            Holders::Unknown if !self.is_refused => Next::Wait,
            Holders::Unknown | Holders::Somebody => otherwise,
        }
    }
}

/// The advice to an administrator whose join is refused because the group has another chain of the name.
pub(crate) const REMEDY: &str = "Join with a config block of the channel that exists. To use its name again, remove it from \
                                 all its consenters first, which must run and be at level 5 \
                                 (docs/channels.md#use-a-name-again)";

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: Tip = Tip { number: 0, header_hash: [1; 32] };
    const SAME: Occupant = Occupant { opened_at: OURS, has_blocks: true, is_moved: false };
    const OTHER: Occupant = Occupant { opened_at: Tip { number: 0, header_hash: [2; 32] }, ..SAME };

    fn sight(occupant: Occupant) -> NameEvidence {
        let (occupant, holders) = (Some(occupant), Holders::Nobody);
        NameEvidence {
            opening: OURS,
            is_fresh: true,
            is_refused: false,
            has_seen_other_leave: false,
            occupant,
            holders,
            may_close: true,
        }
    }

    #[test]
    fn a_chain_is_closed_only_when_every_member_is_heard_to_lack_it() {
        for occupant in [SAME, OTHER] {
            let next = |holders| NameEvidence { holders, ..sight(occupant) }.next();
            let all = [Holders::Nobody, Holders::Unknown, Holders::Somebody];
            assert_eq!(all.map(next), [Next::Close, Next::Wait, Next::TakeUp]);
            assert_eq!(NameEvidence { may_close: false, ..sight(occupant) }.next(), Next::TakeUp);
        }
    }

    #[test]
    fn a_genesis_block_whose_chain_may_go_on_elsewhere_gets_no_second_one() {
        let taken_over = Occupant { opened_at: Tip { number: 9, header_hash: [3; 32] }, ..SAME };
        for occupant in [SAME, taken_over] {
            assert_eq!(sight(Occupant { is_moved: true, ..occupant }).next(), Next::TakeUp);
        }
        assert_eq!(sight(Occupant { is_moved: true, ..OTHER }).next(), Next::Close);
    }

    #[test]
    fn the_name_of_a_chain_that_was_taken_over_and_has_moved_is_free_for_another_genesis_block() {
        let occupant = Occupant { opened_at: Tip { number: 9, header_hash: [3; 32] }, is_moved: true, ..SAME };
        assert_eq!(NameEvidence { has_seen_other_leave: true, ..sight(occupant) }.next(), Next::Close);
    }

    #[test]
    fn a_node_whose_ledger_has_blocks_or_contradicts_the_same_chain_never_votes() {
        assert_eq!(NameEvidence { is_refused: true, ..sight(OTHER) }.next(), Next::Close);
        assert_eq!(NameEvidence { is_refused: true, is_fresh: false, ..sight(OTHER) }.next(), Next::Refuse);
        assert_eq!(NameEvidence { is_refused: true, ..sight(SAME) }.next(), Next::Refuse);
        assert_eq!(sight(Occupant { has_blocks: false, ..SAME }).next(), Next::TakeUp);
    }
}
