//! Keeps a frontend's requests apart from those for an earlier channel of the same name. Each chain of a name has a
//! *sequence base*, which requests add to their config sequence (docs/internals/membership.md#a-name-is-used-again).

use std::collections::BTreeMap;

use arc_swap::ArcSwap;
use fabric_proto::ChannelId;

use crate::admission::order::Order;

/// For each channel name in the frontend's group, the offset that requests add to their config sequence. By it the
/// nodes tell requests for the present chain from those for a removed chain of the same name.
#[derive(Debug, Default)]
pub(crate) struct SequenceBases {
    /// For each channel name, the number that requests add to its config sequences. Names with base 0 are left out.
    bases: ArcSwap<BTreeMap<ChannelId, u64>>,
}

impl SequenceBases {
    /// Adds the channel's offset to the envelope's config sequence. A request must carry that sum, so that the nodes do
    /// not take it for one of an earlier channel of the same name.
    pub(crate) fn add_base(&self, channel: &ChannelId, mut order: Order) -> Order {
        let (Order::Envelope { sequence, .. } | Order::Config { sequence, .. }) = &mut order;
        *sequence = sequence.saturating_add(self.base(channel));
        order
    }

    /// Raises the offset that requests for this channel add to their config sequence. A lower value is ignored.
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
