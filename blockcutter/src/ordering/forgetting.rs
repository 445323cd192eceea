//! Garbage collection of moved and idle channels, from [`crate::Level::FORGETTING`] on, and of old envelope digests.
//!
//! Without it, past channels would fill a group's state and prevent new channels from opening.

use std::cmp::Reverse;

use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::block::Tip;
use mod_smart::InstanceId;

use crate::admission::admit_envelope;
use crate::chain::Chain;
use crate::limits::{CHANNELS_MAX, IDLE_INSTANCES_MIN, PERIOD_ENVELOPES_MIN};
use crate::ordered::OrderedDigests;
use crate::ordering::Ordering;
use crate::output::Output;

/// What remains of a channel that has moved to another group. This record keeps the channel from opening again, lets
/// late envelopes be resubmitted, and tells a lagging member where the chain ends in this group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tombstone {
    pub(crate) opened_at: Tip,
    pub(crate) tip: Tip,
    /// The sequence of the configuration that moved the channel.
    pub(crate) sequence: u64,
}

impl Tombstone {
    /// Outputs envelopes that were ordered after their channel moved, for resubmission to the next group. This group
    /// has dropped the last configuration, so it cannot validate an envelope that names it. The config sequence is
    /// lowered, which makes the next group validate the envelopes on execution.
    pub(crate) fn output_left_over(&self, channel: ChannelId, sequence: u64, given: Vec<Bytes>, out: &mut Vec<Output>) {
        let mut envelopes = Vec::new();
        for envelope in given {
            match admit_envelope(&channel, envelope) {
                Ok(envelope) => envelopes.push(envelope.bytes().clone()),
                Err(reject) => out.push(Output::Skipped { channel: Some(channel.clone()), reason: reject.into() }),
            }
        }
        if !envelopes.is_empty() {
            out.push(Output::LeftOver { channel, sequence: sequence.min(self.sequence.saturating_sub(1)), envelopes });
        }
    }
}

impl Ordering {
    /// Replaces each channel that has moved to another group by a [`Tombstone`], which keeps only where its chain began
    /// and ended here.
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
