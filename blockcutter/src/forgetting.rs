//! What a group forgets from [`crate::Level::FORGETTING`] on, so that its past neither fills its state nor refuses its future.

use std::cmp::Reverse;

use bytes::Bytes;
use fabric_proto::ChannelId;
use mod_smart::InstanceId;

use crate::admission::admit_envelope;
use crate::chain::{Chain, Tip};
use crate::limits::{CHANNELS_MAX, IDLE_INSTANCES_MIN};
use crate::ordered::OrderedDigests;
use crate::ordering::Ordering;
use crate::output::Output;

/// All that stays of a channel that has moved: enough to keep it from opening again, to pass on what it leaves over, and to tell a member that comes
/// late where its chain ends here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tombstone {
    pub(crate) opened_at: Tip,
    pub(crate) tip: Tip,
    /// Of the configuration that gave it away.
    pub(crate) sequence: u64,
}

impl Tombstone {
    /// Without the last configuration nobody here can vouch for an envelope that names it. Under an earlier sequence the next group judges it at its turn.
    pub(crate) fn leave_over(&self, channel: ChannelId, sequence: u64, given: Vec<Bytes>, out: &mut Vec<Output>) {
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
    /// Leaves a tombstone of each channel that has moved.
    pub(crate) fn forget_moved(&mut self) {
        self.chains.retain(|channel, chain| {
            if chain.is_moved {
                let (opened_at, tip, sequence) = (chain.opened_at, chain.tip, chain.config.sequence());
                self.tombstones.insert(channel.clone(), Tombstone { opened_at, tip, sequence });
            }
            !chain.is_moved
        });
    }

    /// A node serves [`CHANNELS_MAX`] channels at most, so beyond them administrators have removed some, which the group is not told. Those that have
    /// been idle longest stay open and lose their de-duplication memory, which is nearly all that they cost.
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
