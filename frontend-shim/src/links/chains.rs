//! Which chain the requests of a frontend are for (docs/internals/membership.md#a-name-is-used-again).

use std::collections::BTreeMap;

use arc_swap::ArcSwap;
use fabric_proto::ChannelId;

use crate::admission::order::Order;

/// The sequence base of each channel name in the frontend's group. It tells a chain from earlier chains of the same
/// name.
#[derive(Debug, Default)]
pub(crate) struct SequenceBases {
    /// For each channel name, the number that requests add to its config sequences. Names with base 0 are left out.
    bases: ArcSwap<BTreeMap<ChannelId, u64>>,
}

impl SequenceBases {
    /// Adds the channel's base to the order's config sequence, as a request must name it.
    pub(crate) fn name(&self, channel: &ChannelId, mut order: Order) -> Order {
        let (Order::Envelope { sequence, .. } | Order::Config { sequence, .. }) = &mut order;
        *sequence = sequence.saturating_add(self.base(channel));
        order
    }

    /// Raises the channel's sequence base to `base`. A lower value is ignored.
    pub(crate) fn raise_base(&self, channel: &ChannelId, base: u64) {
        if base > self.base(channel) {
            self.bases.rcu(|known| {
                known
                    .iter()
                    .map(|(id, base)| (id.clone(), *base))
                    .chain([(channel.clone(), base)])
                    .collect::<BTreeMap<_, _>>()
            });
        }
    }

    fn base(&self, channel: &ChannelId) -> u64 {
        self.bases.load().get(channel).copied().unwrap_or(0)
    }
}
