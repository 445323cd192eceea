//! Garbage collection of moved and idle channels, from [`crate::Level::FORGETTING`] on, and of old envelope digests.
//!
//! Without it, past channels would fill a group's state and prevent new channels from opening.

use std::cmp::Reverse;

use mod_smart::InstanceId;

use super::state::Ordering;
use super::tombstone::Tombstone;
use crate::chain::Chain;
use crate::limits::{CHANNELS_MAX, IDLE_INSTANCES_MIN, PERIOD_ENVELOPES_MIN};
use crate::ordered::OrderedDigests;

impl Ordering {
    /// Replaces each channel that has moved to another group by a [`Tombstone`], which keeps its last config sequence,
    /// and where its chain began and ended here.
    pub(crate) fn forget_moved(&mut self) {
        self.chains.retain(|channel, chain| {
            if chain.is_moved {
                let (opened_at, tip, sequence) = (chain.opened_at, chain.tip, chain.config.sequence());
                self.tombstones.insert(channel.clone(), Tombstone { opened_at, tip, sequence });
            }
            !chain.is_moved
        });
    }

    /// Starts the next period of duplicate detection once the group has ordered enough envelopes in the current one.
    /// Each channel then forgets the digests that are neither among the group's newest envelopes nor among its own last
    /// `ORDERED_DIGESTS_MAX`.
    pub(crate) fn end_period_if_due(&mut self) {
        if usize::from(self.period_envelopes) < PERIOD_ENVELOPES_MIN {
            return;
        }
        self.period_envelopes = 0;
        for chain in self.chains.values_mut() {
            chain.share.end_period();
            chain.ordered.keep_newest(chain.share.digests_kept());
        }
    }

    /// Frees the memory of idle channels. A node serves at most [`CHANNELS_MAX`] channels. If the group has more,
    /// administrators have removed some, and the group is not told which. The channels that have been idle longest stay
    /// open but lose their digests for duplicate detection, which is nearly all of their cost.
    pub(crate) fn forget_idle(&mut self, now: InstanceId) {
        let is_idle =
            |chain: &Chain| !chain.cutter.is_open() && now.0.saturating_sub(chain.active_at.0) >= IDLE_INSTANCES_MIN;
        let mut chains: Vec<_> = self.chains.values_mut().collect();
        chains.sort_by_key(|chain| Reverse(chain.active_at));
        for chain in chains.into_iter().skip(CHANNELS_MAX).filter(|chain| is_idle(chain)) {
            chain.ordered = OrderedDigests::default();
        }
    }
}
