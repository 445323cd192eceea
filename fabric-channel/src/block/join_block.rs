//! The checks on a join block that need nothing but the block (fabric-channel/CONTRACT.md#joining-a-channel).
//!
//! The block is not verified: the operator vouches for it, and the fetched chain must match it later. The checks only
//! establish that it describes an application channel. The error texts are those that Fabric's tools and tests expect.

use fabric_proto::common::Block;
use thiserror::Error;

use crate::config::bundle::Bundle;
use crate::config::channel_config::{ConfigError, bundle_of};

/// Why no channel can be joined with a block.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum JoinBlockError {
    /// The block does not hold exactly one CONFIG envelope.
    #[error("block is not a config block")]
    NotAConfigBlock,
    /// The block has no metadata, which even a genesis block must have.
    #[error("invalid block: does not have metadata")]
    NoMetadata,
    /// The data hash in the header does not match the data.
    #[error("invalid block: Header.DataHash is different from Hash(block.Data)")]
    DataHash,
    /// The configuration is invalid for every peer and orderer.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The configuration is that of a system channel.
    #[error("invalid config: contains consortiums: system channel not supported")]
    Consortiums,
    /// The configuration has no application group.
    #[error("invalid config: must contain application config")]
    NoApplication,
}

/// Checks a block with which a node is to join a channel, and returns its configuration. Whether this service can order
/// the channel is checked later, by [`crate::ChannelConfig::from_bundle`].
pub fn read(block: &Block) -> Result<Bundle, JoinBlockError> {
    if !block.is_config() {
        return Err(JoinBlockError::NotAConfigBlock);
    }
    if block.metadata.as_ref().is_none_or(|metadata| metadata.metadata.is_empty()) {
        return Err(JoinBlockError::NoMetadata);
    }
    let hash = block.data.as_ref().map(fabric_proto::common::BlockData::hash);
    let named = block.header.as_ref().map(|header| &header.data_hash[..]);
    if hash.as_ref().map(<[u8; 32]>::as_slice) != named {
        return Err(JoinBlockError::DataHash);
    }
    let bundle = bundle_of(block)?;
    if bundle.consortiums().is_some() {
        return Err(JoinBlockError::Consortiums);
    }
    if bundle.application().is_none() {
        return Err(JoinBlockError::NoApplication);
    }
    Ok(bundle)
}
