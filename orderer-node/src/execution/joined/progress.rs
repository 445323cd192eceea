//! What the node tells the clients' side of a channel as its chain grows: configuration, level, metrics and traces.

use std::sync::Arc;

use blockcutter::{CutBlock, Level};
use fabric_channel::ChannelConfig;
use mod_smart::Epoch;
use tokio::time::Instant;

use super::JoinedChannel;

impl JoinedChannel {
    /// Puts a configuration in force for clients, the directory of members and the guard. Execution reports every
    /// configuration. The registrar reports those that no group at this node executes, after a takeover or a missed
    /// move. Reports may arrive out of order, so an older configuration changes nothing.
    pub(crate) fn on_config(&self, config: impl Into<Arc<ChannelConfig>>) {
        self.served.install_config(config);
    }

    /// Records the level that the group executes. Ignored once the channel has moved, because the former group's level
    /// may still rise.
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
