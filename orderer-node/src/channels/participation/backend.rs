//! What the participation API needs of the node behind it.

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_shim::channels::Channels;
use futures::future::BoxFuture;

use super::errors::{FetchError, JoinError, RemoveError, UpdateError};
use crate::channel_table::info::{BlockChoice, ChannelInfo};

/// The channels of a node, as the API sees them.
pub trait Registrar: Send + Sync + 'static {
    /// The channels joined here, sorted by name.
    fn list(&self) -> Vec<ChannelId>;

    /// This node's role and progress in a channel. `None` if the channel is not joined.
    fn info(&self, id: &ChannelId) -> Option<ChannelInfo>;

    /// Why this node is not doing its work for a channel. `None` if it is, or if the cause is unknown.
    fn failure(&self, _id: &ChannelId) -> Option<String> {
        None
    }

    /// The channels that the process serves. Every call is recorded in their audit log, if they have one.
    fn channels(&self) -> Option<Channels> {
        None
    }

    /// Joins a channel. The returned state is already in effect and survives a crash.
    fn join(&self, block: JoinBlock) -> BoxFuture<'_, Result<ChannelInfo, JoinError>>;

    /// Leaves a channel and begins to delete its data.
    fn remove(&self, id: ChannelId) -> BoxFuture<'_, Result<(), RemoveError>>;

    /// Submits a CONFIG_UPDATE envelope as a client would with Broadcast, and returns the channel's state.
    fn update(&self, id: ChannelId, envelope: Bytes) -> BoxFuture<'_, Result<ChannelInfo, UpdateError>>;

    /// Reads a block of the channel, encoded and with its metadata.
    fn fetch(&self, id: ChannelId, which: BlockChoice) -> BoxFuture<'_, Result<Bytes, FetchError>>;
}

/// A block that a channel can be joined with. Its form and its configuration are validated, its signatures are not.
#[derive(Clone, Debug)]
pub struct JoinBlock {
    /// The block's number; 0 for a genesis block.
    pub number: u64,
    /// The encoded block as it was received.
    pub bytes: Bytes,
    /// The configuration in the block, which names the channel.
    pub config: ChannelConfig,
}
