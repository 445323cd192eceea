//! The small record that a group keeps of a channel that has moved to another group.

use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::block::Tip;

use crate::admission::admit_envelope;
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
