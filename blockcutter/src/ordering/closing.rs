//! Counts the members' votes to close a chain, so that its channel name can be used again.

use fabric_proto::ChannelId;
use mod_smart::{ReplicaId, Voters};

use super::state::Ordering;
use crate::closing::{Closing, Closings};
use crate::opening::OrderedRange;

impl Ordering {
    /// The names under which this group has closed a chain, or has votes to do so.
    #[must_use]
    pub const fn closings(&self) -> &Closings {
        &self.closings
    }

    /// Counts a vote to close a chain. Closing needs every member's vote, because any member may hold the only copy of
    /// the chain.
    pub(super) fn on_closing_vote(&mut self, replica: ReplicaId, channel: ChannelId, base: u64, closes: bool) {
        let closing = self.closings.0.get(&channel).copied().unwrap_or_default();
        let Some(OrderedRange { tip, .. }) = self.ordered_range(&channel).filter(|_| closing.base == base) else {
            return;
        };
        let standing = closing.votes.filter(|(_, at)| *at == tip).map_or(Voters::NONE, |(voters, _)| voters);
        let others = standing.iter().filter(|voter| *voter != replica);
        let voters: Voters = others.chain(closes.then_some(replica)).collect();
        if !self.view.is_everybody(voters) {
            let votes = (!voters.is_empty()).then_some((voters, tip));
            return self.closings.set(channel, Closing { base, votes });
        }
        let of_chain = self.chains.remove(&channel).map(|chain| chain.config.sequence());
        let last = of_chain.or(self.tombstones.remove(&channel).map(|tombstone| tombstone.sequence)).unwrap_or(0);
        self.closings.set(channel, Closing { base: base.saturating_add(last).saturating_add(1), votes: None });
    }
}
