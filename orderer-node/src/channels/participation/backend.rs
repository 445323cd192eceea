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

    /// What a channel is to this node; `None` if it has not joined it.
    fn info(&self, id: &ChannelId) -> Option<ChannelInfo>;

    /// Why this node does not do its work for a channel, if that is so and the cause is known.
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

    /// An encoded block with its metadata.
    fn fetch(&self, id: ChannelId, which: BlockChoice) -> BoxFuture<'_, Result<Bytes, FetchError>>;
}

/// A block that a channel can be joined with. Its form and its configuration are validated, its signatures are not.
#[derive(Clone, Debug)]
pub struct JoinBlock {
    /// Its number; 0 for a genesis block.
    pub number: u64,
    /// The block as it came.
    pub bytes: Bytes,
    /// The configuration in it, which names the channel.
    pub config: ChannelConfig,
}
