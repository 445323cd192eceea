//! A channel's relation, status and height, in the terms of Fabric's participation API.

use std::str::FromStr;

use fabric_proto::ChannelId;
use serde::Serialize;

/// A channel as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelInfo {
    /// The channel's name.
    pub id: ChannelId,
    /// What this node is in it.
    pub relation: ConsensusRelation,
    /// The node's progress in the channel.
    pub status: ChannelStatus,
    /// Blocks stored.
    pub height: u64,
}

/// What a node is in a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ConsensusRelation {
    /// One of its consenters.
    Consenter,
    /// Not a consenter: it fetches blocks.
    Follower,
    /// It fetches configuration blocks only; orderers of older networks.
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
    /// It serves or follows the channel, or waits for the other consenters of a new one.
    Active,
    /// It waits for blocks or for other nodes.
    Onboarding,
    /// It stores no blocks of the channel.
    Inactive,
    /// It is stuck until somebody acts.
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

/// Which block is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockChoice {
    /// The last one.
    Newest,
    /// The first one.
    Oldest,
    /// The last one with a configuration.
    Config,
    /// The one of this number.
    Number(u64),
}

impl FromStr for BlockChoice {
    type Err = BlockChoiceError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "newest" => Ok(Self::Newest),
            "oldest" => Ok(Self::Oldest),
            "config" => Ok(Self::Config),
            // `parse` takes a plus sign too.
            _ => match text.parse() {
                Ok(number) if !text.starts_with('+') => Ok(Self::Number(number)),
                _ => Err(BlockChoiceError(text.to_owned())),
            },
        }
    }
}

/// A text that is neither a known word nor a number in digits.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid block ID: '{0}' not equal <newest|oldest|config|(number)>")]
pub struct BlockChoiceError(String);
