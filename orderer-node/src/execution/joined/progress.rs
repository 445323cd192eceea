//! Reports the progress of a chain to the part of the node that serves clients: configuration, level, metrics, traces.

use std::sync::Arc;

use blockcutter::{CutBlock, Level};
use fabric_channel::ChannelConfig;
use mod_smart::Epoch;
use tokio::time::Instant;

use super::JoinedChannel;

impl JoinedChannel {
    /// Puts a configuration in force for serving clients, for the members' addresses and TLS keys, and for the checks
    /// of further updates. A group reports each configuration that it executes. The registrar reports those that no
    /// group at this node executes, after a takeover or a missed move. Reports may arrive out of order, so an older
    /// configuration changes nothing.
    pub(crate) fn on_config(&self, config: impl Into<Arc<ChannelConfig>>) {
        self.served.install_config(config);
    }

    /// Records the level (version of the rules) at which the group orders this channel. Ignored once the channel has
    /// moved to another group, because the former group's level may still rise.
    pub(crate) fn on_level(&self, level: Level) {
        if self.moved.borrow().is_none() {
            self.served.level().on_executed(level);
        }
    }

    /// Records for the metrics that block `number` has received its first envelope.
    pub(crate) fn on_cut_opened(&self, number: u64) {
        self.served.traffic().production().on_cut_opened(number, Instant::now().into_std());
    }

    /// Records for metrics and traces that a decision has completed a block that is not in the ledger yet.
    pub(crate) fn on_new_block(&self, block: &CutBlock, epoch: Epoch) {
        self.served.traffic().production().on_block(block, epoch, Instant::now().into_std());
        self.served.trace_decided(block.header.number);
    }

    /// Records for the metrics that a checkpoint covers the chain up to block `number`.
    pub(crate) fn on_checkpoint(&self, number: u64) {
        self.served.traffic().production().on_checkpoint(number);
    }
}
