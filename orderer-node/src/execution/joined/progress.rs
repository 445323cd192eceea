//! What the node tells the clients' side of a channel as its chain grows: configuration, level, metrics and traces.

use std::sync::Arc;

use blockcutter::{CutBlock, Level};
use fabric_channel::ChannelConfig;
use mod_smart::Epoch;
use tokio::time::Instant;

use super::JoinedChannel;

impl JoinedChannel {
    /// Puts a configuration of the chain in force for clients, the directory of members and the guard. Execution
    /// reports each one. The registrar reports those that no group here executes: of a chain that is taken over, and of
    /// a move that this member has missed. They may overtake each other, so an older one changes nothing.
    pub(crate) fn on_config(&self, config: impl Into<Arc<ChannelConfig>>) {
        self.served.install_config(config);
    }

    /// The group executes the rules of this level. It may rise after the channel has left it.
    pub(crate) fn on_level(&self, level: Level) {
        if self.moved.borrow().is_none() {
            self.served.level().on_executed(level);
            // A release that cannot read packed blocks cannot be in this group any more.
            if level >= Level::COMPACT {
                self.ledger.start_packing();
            }
        }
    }

    /// This block has its first envelope.
    pub(crate) fn on_cut_opened(&self, number: u64) {
        self.served.traffic().production().on_cut_opened(number, Instant::now().into_std());
    }

    /// A decision completes a block that the ledger does not have.
    pub(crate) fn on_new_block(&self, block: &CutBlock, epoch: Epoch) {
        self.served.traffic().production().on_block(block, epoch, Instant::now().into_std());
        self.served.trace_decided(block.header.number);
    }

    /// A checkpoint holds the chain up to this block.
    pub(crate) fn on_checkpoint(&self, number: u64) {
        self.served.traffic().production().on_checkpoint(number);
    }
}
