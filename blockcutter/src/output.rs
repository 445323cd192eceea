//! The outputs of the ordering application.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::block::Tip;
use fabric_proto::common::BlockHeader;
use mod_smart::{InstanceId, Regency, ReplicaId};

use crate::admission::EnvelopeReject;
use crate::command::CommandError;
use crate::config_block::ConfigBlockReject;
use crate::level::Level;

/// One result of executing a command.
#[derive(Clone, Debug)]
pub enum Output {
    /// A channel is open: its envelopes are ordered from now on.
    Opened {
        channel: ChannelId,
        /// The channel's block 0, byte for byte as the replicas voted for it.
        genesis: Bytes,
        /// The configuration in the genesis block.
        config: Arc<ChannelConfig>,
    },
    /// A channel that others ordered before is ordered here from now on.
    TakenUp {
        channel: ChannelId,
        /// The last block that the former group ordered.
        tip: Tip,
        /// The configuration in force.
        config: Arc<ChannelConfig>,
    },
    /// The next block of a chain.
    Block(CutBlock),
    /// The preceding block was a config block; its configuration is in force from now on.
    Configured { channel: ChannelId, config: Arc<ChannelConfig> },
    /// The preceding block moved the channel to other nodes. It is the last block in this group.
    Moved {
        channel: ChannelId,
        /// The config block that moved the channel.
        tip: Tip,
    },
    /// Envelopes of a channel that has moved. They were acknowledged, so they must be resubmitted to the nodes that
    /// order it now.
    LeftOver {
        channel: ChannelId,
        /// The config sequence under which the envelopes were admitted.
        sequence: u64,
        /// The marshalled envelopes, in the order in which to resubmit them.
        envelopes: Vec<Bytes>,
    },
    /// Envelopes have begun to wait for a block. The replica starts a batch timer for this block number, and votes to
    /// cut the block if it is still not cut when the timer fires.
    CutOpened {
        channel: ChannelId,
        /// The number of the block that the waiting envelopes will become.
        number: u64,
        /// How long the envelopes may wait: the channel's batch timeout.
        timeout: Duration,
    },
    /// The leader of this regency transfers leadership to another replica. The host passes this on as
    /// [`mod_smart::Event::HandOver`].
    HandOver {
        /// The regency whose leader submitted the command.
        regency: Regency,
        /// The replica that is to lead next.
        to: ReplicaId,
    },
    /// The rules of this level are in force from the next command on.
    LevelRaised(Level),
    /// The group raised its rule level beyond what this release supports. Later outputs differ from those of the other
    /// replicas, so this replica must stop.
    LevelUnknown(Level),
    /// A command, or one envelope of it, had no effect.
    Skipped {
        /// The channel of the command; `None` if it names none or the body is malformed.
        channel: Option<ChannelId>,
        reason: SkipReason,
    },
}

/// A block that lacks only its signatures. Equal on every replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CutBlock {
    /// The channel whose chain the block extends.
    pub channel: ChannelId,
    /// Number, previous hash, data hash.
    pub header: BlockHeader,
    /// The hash of the header, which the next block will name.
    pub header_hash: [u8; 32],
    /// The marshalled envelopes, at least one.
    pub data: Vec<Bytes>,
    /// A marshalled `OrdererBlockMetadata` that names the last config block and the instance. Signatures cover it
    /// together with the header. It depends only on the ordered commands.
    pub metadata_value: Bytes,
    /// The number of the channel's last config block; its own if it is one.
    pub last_config: u64,
    /// The consensus instance that completed the block.
    pub ordered_by: InstanceId,
    /// Whether the block holds a CONFIG envelope, as its only entry.
    pub is_config: bool,
}

/// Why an ordered command or envelope has no effect. Every replica skips it for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SkipReason {
    /// The body is not a list of commands.
    #[error("malformed request body: {0}")]
    Malformed(#[from] CommandError),
    /// A command that only replicas of the group may send, or only the one that leads.
    #[error("only replicas of the group may ask for this, and for a hand-over only the one that leads")]
    NotAllowed,
    /// Nothing is ordered in this channel yet.
    #[error("the channel is not open")]
    ChannelNotOpen,
    /// The envelope failed validation.
    #[error(transparent)]
    Envelope(#[from] EnvelopeReject),
    /// The envelope is above the channel's `absolute_max_bytes`.
    #[error("an envelope of {size} bytes is larger than the channel allows, {size_max}")]
    TooLarge {
        /// Payload and signature, in bytes.
        size: u64,
        /// The channel's limit.
        size_max: u32,
    },
    /// The envelope is among those that the channel has ordered recently.
    #[error("the envelope has been ordered already")]
    Duplicate,
    /// A config update that is based on an outdated sequence: another update was ordered first.
    #[error("it leads on from config sequence {found}, {current} is in force")]
    OtherSequence {
        /// The sequence in force.
        current: u64,
        /// The sequence that the command names.
        found: u64,
    },
    /// A vote to cut a block after the batch timeout has no effect: the block was cut in the meantime, or no envelope
    /// is waiting.
    #[error("block {0} is not open")]
    NotOpenCut(u64),
    /// The block cannot configure the channel.
    #[error(transparent)]
    ConfigBlock(Box<ConfigBlockReject>),
    /// A vote to open a channel that is already open with the same genesis block or tip.
    #[error("the channel is open")]
    ChannelOpen,
    /// The channel opened before, with another genesis block, or this group continued its chain from another block.
    #[error("the channel is open with another genesis block")]
    OtherGenesis,
    /// Other nodes order the channel now.
    #[error("the channel has moved to other ordering nodes")]
    Moved,
    /// The replica has too many outstanding votes to open channels.
    #[error("too many channels asked for by one replica")]
    TooManyAsks,
    /// The group orders as many channels as it can.
    #[error("too many channels")]
    TooManyChannels,
}

impl From<ConfigBlockReject> for SkipReason {
    fn from(reject: ConfigBlockReject) -> Self {
        Self::ConfigBlock(Box::new(reject))
    }
}

pub(crate) fn skip(out: &mut Vec<Output>, channel: ChannelId, reason: SkipReason) {
    out.push(Output::Skipped { channel: Some(channel), reason });
}
