//! The data types of the participation API.

use std::str::FromStr;

use fabric_proto::ChannelId;
use serde::Serialize;

/// A channel as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelInfo {
    pub id: ChannelId,
    /// This node's role in the channel.
    pub relation: ConsensusRelation,
    /// The node's progress in the channel.
    pub status: ChannelStatus,
    /// Blocks stored.
    pub height: u64,
}

/// A node's role in a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ConsensusRelation {
    /// The node is one of the channel's consenters.
    Consenter,
    /// The node is no consenter, and fetches the channel's blocks.
    Follower,
    /// The node fetches only config blocks, as orderers of older networks may.
    ConfigTracker,
    /// The channel is ordered without a cluster.
    Other,
}

impl ConsensusRelation {
    /// The value of `participation_consensus_relation` (fabric-channel/CONTRACT.md#metrics).
    #[must_use]
    pub const fn metric(self) -> u8 {
        match self {
            Self::Other => 0,
            Self::Consenter => 1,
            Self::Follower => 2,
            Self::ConfigTracker => 3,
        }
    }
}

/// How far a node has come in a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ChannelStatus {
    /// The node serves or follows the channel, or waits for the other consenters of a new channel.
    Active,
    /// The node waits for blocks or for other nodes.
    Onboarding,
    /// The node stores no blocks of the channel.
    Inactive,
    /// The channel is stuck until an operator acts.
    Failed,
}

impl ChannelStatus {
    /// The value of `participation_status` (fabric-channel/CONTRACT.md#metrics).
    #[must_use]
    pub const fn metric(self) -> u8 {
        match self {
            Self::Inactive => 0,
            Self::Active => 1,
            Self::Onboarding => 2,
            Self::Failed => 3,
        }
    }
}

/// The block that a fetch request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockChoice {
    Newest,
    Oldest,
    /// The newest config block.
    Config,
    Number(u64),
}

impl FromStr for BlockChoice {
    type Err = BlockChoiceError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "newest" => Ok(Self::Newest),
            "oldest" => Ok(Self::Oldest),
            "config" => Ok(Self::Config),
            // Refuse a leading plus sign, which `parse` accepts.
            _ => match text.parse() {
                Ok(number) if !text.starts_with('+') => Ok(Self::Number(number)),
                _ => Err(BlockChoiceError(text.to_owned())),
            },
        }
    }
}

/// A block id that is neither a known word nor a number in digits.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid block ID: '{0}' not equal <newest|oldest|config|(number)>")]
pub struct BlockChoiceError(String);
