//! How a channel begins in a group: with its genesis block, or at the tip of an existing chain.
//!
//! The second mode moves a channel to the group of its new consenters (`docs/internals/membership.md#succession`).
//! Everything that is transferred is a function of the chain: its last config block, its tip, and the digests of the
//! last ordered envelopes. So every member that holds the chain casts the same vote, whether or not it was in the old
//! group.

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::block::Tip;
use sha2::{Digest as _, Sha256};

use crate::config_block::{ConfigBlock, ConfigBlockReject, header_of};
use crate::opening_votes::{GenesisDigest, genesis_digest};
use crate::ordered::{EnvelopeDigest, OrderedDigests};

/// The content of a vote to open a channel.
#[derive(Clone, Debug)]
pub(crate) enum Mode {
    Genesis(Bytes),
    AtTip { config_block: Bytes, tip: Tip, ordered: Vec<EnvelopeDigest> },
}

/// The decoded content of a vote to open a channel. Shares no memory with the request body.
#[derive(Clone, Debug)]
pub(crate) struct Opening {
    pub(crate) block: ConfigBlock,
    /// The last block of an existing chain, and the digests of its last envelopes for duplicate detection. `None` if
    /// the channel opens with its genesis block.
    pub(crate) at_tip: Option<(Tip, OrderedDigests)>,
}

/// The part of a chain that one group has ordered since it opened it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrderedRange {
    /// The block after which the group began to order.
    pub opened_at: Tip,
    /// The last block that the group cut.
    pub tip: Tip,
    /// Whether the block at `tip` is a config block that moved the channel to other nodes.
    pub is_moved: bool,
}

/// Which group marks (orderer capabilities that are part of a group's id) a channel may have when this group opens it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Marks {
    #[default]
    Any,
    /// The channel may have no group mark. The group's id has none, so a member may run a release that cannot read
    /// them.
    None,
    /// The channel may have any group mark, and a configuration that earlier releases cannot read. The group's id keeps
    /// those releases out.
    AnyAndNewer,
}

impl Marks {
    pub(crate) fn admit(self, config: &ChannelConfig) -> Result<(), ConfigBlockReject> {
        // Only marks that stock Fabric refuses count here. A release that cannot read group marks still accepts their
        // portable form, as Fabric does.
        let is_marked = self == Self::None && config.orderer_capabilities().is_refused_by_fabric_orderers();
        if is_marked || (self != Self::AnyAndNewer && config.bars_earlier_releases()) {
            Err(ConfigBlockReject::GroupMarks)
        } else {
            Ok(())
        }
    }
}

impl Mode {
    /// The digest that the votes of a quorum must agree on for the channel to open.
    pub(crate) fn digest(&self) -> GenesisDigest {
        match self {
            Self::Genesis(genesis) => genesis_digest(genesis),
            Self::AtTip { config_block, tip, ordered } => {
                let mut hash = Sha256::new();
                hash.update(b"take up a channel 1");
                hash.update(genesis_digest(config_block));
                hash.update(tip.number.to_be_bytes());
                hash.update(tip.header_hash);
                for digest in ordered {
                    hash.update(digest);
                }
                hash.finalize().into()
            }
        }
    }

    /// The block after which the group would order the channel. Reads no configuration.
    pub(crate) fn tip(&self) -> Option<Tip> {
        match self {
            Self::Genesis(genesis) => header_of(genesis).map(|it| Tip { number: it.number, header_hash: it.hash() }),
            Self::AtTip { tip, .. } => Some(*tip),
        }
    }

    pub(crate) fn read(self, channel: &ChannelId, marks: Marks) -> Result<Opening, ConfigBlockReject> {
        let opening = match self {
            Self::Genesis(genesis) => {
                Opening { block: ConfigBlock::genesis(channel, Bytes::copy_from_slice(&genesis))?, at_tip: None }
            }
            Self::AtTip { config_block, tip, ordered } => {
                Opening::at_tip(channel, Bytes::copy_from_slice(&config_block), tip, ordered)?
            }
        };
        marks.admit(opening.config())?;
        Ok(opening)
    }
}

impl Opening {
    pub(crate) fn at_tip(
        channel: &ChannelId,
        config_block: Bytes,
        tip: Tip,
        ordered: Vec<EnvelopeDigest>,
    ) -> Result<Self, ConfigBlockReject> {
        let block = ConfigBlock::of_channel(channel, config_block)?;
        let number = block.header.number;
        let is_the_tip = tip.number == number;
        if tip.number == 0 || tip.number < number || (is_the_tip && tip.header_hash != block.header.hash()) {
            return Err(ConfigBlockReject::OtherTip { number, tip: tip.number });
        }
        let digests = OrderedDigests::of_distinct(ordered).ok_or(ConfigBlockReject::OrderedTwice)?;
        Ok(Self { block, at_tip: Some((tip, digests)) })
    }

    pub(crate) fn config(&self) -> &ChannelConfig {
        &self.block.config
    }
}
