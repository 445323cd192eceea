//! Decoding of the config blocks that a chain depends on.
//!
//! The same bytes give the same result on every replica and at any time: no certificate is compared with a clock.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fabric_channel::{ChannelConfig, ConfigError};
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, BlockData, BlockHeader};
use fabric_proto::metadata::block_metadata;
use fabric_proto::{ChannelId, wire};
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use crate::limits::CONFIG_BLOCK_BYTES_MAX;

/// A decoded config block. Its parts share the memory of the bytes it was read from.
#[derive(Clone, Debug)]
pub struct ConfigBlock {
    /// The block, byte for byte.
    pub encoded: Bytes,
    pub header: BlockHeader,
    pub config: Arc<ChannelConfig>,
}

/// Why bytes cannot configure a channel.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigBlockReject {
    /// The block is longer than [`CONFIG_BLOCK_BYTES_MAX`].
    #[error("a config block of {bytes} bytes is longer than {CONFIG_BLOCK_BYTES_MAX}")]
    TooLong { bytes: usize },
    /// The bytes are not a block.
    #[error("malformed block: {0}")]
    Malformed(#[from] prost::DecodeError),
    #[error("the block has no header")]
    NoHeader,
    /// The block holds no configuration that this service can order under.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The configuration is another channel's.
    #[error("the block configures the channel {named}")]
    OtherChannel {
        /// The channel that the block configures.
        named: ChannelId,
    },
    /// A channel opens with block 0.
    #[error("the block has number {0}, a channel opens with block 0")]
    NotTheFirst(u64),
    /// A group cannot continue an existing chain from a block before the chain's last config block. Nor from block 0:
    /// such a channel opens with its genesis block.
    #[error("a chain that is at block {tip} cannot be taken up with config block {number}")]
    OtherTip {
        /// The number of the config block.
        number: u64,
        /// The number of the block from which the group was to continue the chain.
        tip: u64,
    },
    /// In a vote to continue an existing chain, the list of the last ordered envelopes holds a digest twice.
    #[error("an envelope is named twice among those ordered last")]
    OrderedTwice,
    /// Block 0 has a previous hash.
    #[error("block 0 names a previous block")]
    PreviousHash,
    /// The header does not belong to the data.
    #[error("the data hash in the header is not that of the data")]
    DataHash,
    /// The block has group marks (orderer capabilities that are part of a group's id), and the group that is asked to
    /// open the channel has none.
    #[error("the block has group marks, so it belongs to another ordering group")]
    GroupMarks,
}

impl ConfigBlock {
    /// Reads a config block with any number.
    pub fn decode(encoded: Bytes) -> Result<Self, ConfigBlockReject> {
        Self::decode_known(encoded, |_| None)
    }

    /// Like [`Self::decode`], but reuses a configuration that is known by the digest of its envelope. Parsing the
    /// certificates of many organisations dominates the cost.
    pub(crate) fn decode_known(
        encoded: Bytes,
        known: impl FnOnce(&[u8; 32]) -> Option<Arc<ChannelConfig>>,
    ) -> Result<Self, ConfigBlockReject> {
        check_length(&encoded)?;
        let Outline { header, data, .. } = Outline::decode(encoded.clone())?;
        let lists = wire::fields(&encoded).flatten().filter(|field| field.number == 2).filter_map(|it| it.content());
        let count = lists.flat_map(wire::fields).flatten().filter(|field| field.number == 1).count();
        let (1, Some(Last { entry })) = (count, data) else {
            return Err(ConfigError::NotAConfigBlock(format!("it holds {count} entries instead of one")).into());
        };
        let config = known(&Sha256::digest(&entry).into());
        let block = Block { header, data: Some(BlockData { data: vec![entry] }), metadata: None };
        let config = config.map_or_else(|| ChannelConfig::from_block(&block).map(Arc::new), Ok)?;
        let data_hash = data_hash(block.entries());
        let header = block.header.ok_or(ConfigBlockReject::NoHeader)?;
        if header.data_hash != data_hash.as_slice() {
            return Err(ConfigBlockReject::DataHash);
        }
        Ok(Self { encoded, header, config })
    }

    /// Reads a config block of this channel, with any number.
    pub fn of_channel(channel: &ChannelId, encoded: Bytes) -> Result<Self, ConfigBlockReject> {
        let block = Self::decode(encoded)?;
        let named = block.config.channel_id();
        if named != channel {
            return Err(ConfigBlockReject::OtherChannel { named: named.clone() });
        }
        Ok(block)
    }

    /// Reads the block with which `channel` is to open.
    pub fn genesis(channel: &ChannelId, encoded: Bytes) -> Result<Self, ConfigBlockReject> {
        let block = Self::of_channel(channel, encoded)?;
        if block.header.number != 0 {
            return Err(ConfigBlockReject::NotTheFirst(block.header.number));
        }
        if !block.header.previous_hash.is_empty() {
            return Err(ConfigBlockReject::PreviousHash);
        }
        Ok(block)
    }
}

/// Decodes only the header of a marshalled block, without validating its data.
pub(crate) fn header_of(encoded: &Bytes) -> Option<BlockHeader> {
    Outline::decode(encoded.clone()).ok()?.header
}

/// A `Block` that keeps only the last entry of each list. It parses exactly if the `Block` does, but in bounded memory:
/// in a `Block`, each empty entry of two bytes would take 32.
#[derive(Clone, PartialEq, prost::Message)]
struct Outline {
    #[prost(message, optional, tag = "1")]
    header: Option<BlockHeader>,
    #[prost(message, optional, tag = "2")]
    data: Option<Last>,
    #[prost(message, optional, tag = "3")]
    metadata: Option<Last>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Last {
    #[prost(bytes = "bytes", tag = "1")]
    entry: Bytes,
}

/// A config block as the state of a group keeps it: marshalled, naming itself as the last config block, without
/// signatures. Only the signatures differ from node to node.
#[must_use]
pub fn without_signatures(header: BlockHeader, data: Vec<Bytes>) -> Bytes {
    let metadata = block_metadata(header.number, Bytes::new(), Vec::new());
    let block = Block { header: Some(header), data: Some(BlockData { data }), metadata: Some(metadata) };
    block.encode_to_vec().into()
}

/// Checks the size limit of a config block.
pub(crate) fn check_length(encoded: &Bytes) -> Result<(), ConfigBlockReject> {
    let bytes = encoded.len();
    if bytes > CONFIG_BLOCK_BYTES_MAX { Err(ConfigBlockReject::TooLong { bytes }) } else { Ok(()) }
}

/// How long ordered envelopes may wait under this configuration before their block is cut.
///
/// On a channel of type BFT, Fabric uses `RequestBatchMaxInterval` and ignores `BatchTimeout`. An operator may have set
/// either as the longest wait, so the shorter one applies there (`fabric-channel/CONTRACT.md#block-cutting`).
#[must_use]
pub fn cut_timeout(config: &ChannelConfig) -> Duration {
    config.cut_timeout()
}
