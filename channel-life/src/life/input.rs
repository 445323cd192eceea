//! What the host tells a [`Life`](super::Life).

use std::time::Duration;

use fabric_proto::ChannelId;
use mod_smart::{GroupId, InstanceId};

use super::step::Stint;
use super::survey::Survey;
use crate::name_reuse::{Holders, Occupant};

/// An event or answer that the host feeds into the state machine.
#[derive(Clone, Debug)]
pub enum Input {
    /// The node starts, and finds an unfinished removal of this channel.
    ResumeRemoval(ChannelId),
    /// The node starts with these channels.
    Start(Vec<(ChannelId, Found)>),
    /// The administrator joins a channel with a block that has passed the guards.
    Join {
        channel: ChannelId,
        /// Whether a ledger of this name existed before the join.
        had_ledger: bool,
    },
    /// The administrator removes a channel. Its blocks are set aside, because they may be the only copy.
    Remove(ChannelId),
    /// The answer to [`ChannelStep::Survey`](super::ChannelStep::Survey).
    Surveyed(ChannelId, Survey),
    /// The answer to [`ChannelStep::LookAtName`](super::ChannelStep::LookAtName).
    Name(ChannelId, NameState),
    /// The answer to [`ChannelStep::Forget`](super::ChannelStep::Forget).
    Forgotten(ChannelId),
    /// A step of this channel has failed.
    Failed(ChannelId, Failure),
    /// Something has happened to a channel in this stint.
    Event(ChannelId, Stint, Event),
    /// The damaged blocks of this channel have been repaired.
    Repaired(ChannelId),
    /// The members of a former group could readmit this node.
    CanReadmit(GroupId),
    /// The time by any monotonic clock, and the running groups. Given several times a second.
    Tick(Duration, Vec<GroupState>),
}

/// What a node finds of a channel at its start.
#[derive(Clone, Debug)]
pub enum Found {
    /// The join block and the ledger are readable.
    Joined(Survey),
    /// The join block exists, but the channel cannot be loaded.
    Unreadable(Failure),
    /// There is only a stock orderer's chain, which cannot be taken over for the given reason.
    NotTakenOver(String),
}

/// What happens to a channel that is ordered or followed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The block that moves the channel to another group is final here. A relay may also report this when in doubt.
    Moved,
    /// Another orderer has proven a move whose block the group does not deliver.
    Ended,
    /// The group's state has another chain of this name.
    Refused,
    /// The follower has a configuration that makes this node a consenter.
    Promoted,
    /// The follower has reached the join block, and this node is no consenter. The chain shows where it once was one.
    Onboarded,
    /// The follower's newest block was ordered by a group, and not by Fabric's orderers.
    Continued,
    /// What the follower has pulled is not the chain of the join block.
    Misled,
    /// The follower cannot go on.
    Lost(Failure),
    /// The HSM token signs again.
    TokenSigns,
}

/// Why a step has failed, in words for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The group's state has another chain of this name.
    OtherChain(String),
    /// The HSM token does not sign, which may be temporary.
    Token(String),
    /// The operating system has refused a resource, such as disk space or a file descriptor. This may be temporary.
    System(String),
    /// Any other cause.
    Other(String),
}

/// What a group knows about one channel name.
#[derive(Clone, Copy, Debug)]
pub struct NameState {
    /// The chain that the group's state has under the name.
    pub occupant: Option<Occupant>,
    /// The offset that requests add to their config sequence because earlier chains have used the name.
    pub base: u64,
    /// Whether the other members hold a chain of the name.
    pub holders: Holders,
    /// Has the group reached the level that closes chains, or does every member that is heard consent to it?
    pub may_close: bool,
}

/// What the host reports of a running group.
#[derive(Clone, Debug)]
pub struct GroupState {
    pub id: GroupId,
    /// The last instance that this node's replica has delivered.
    pub delivered: InstanceId,
    /// How many links the group has had so far. A change counts as activity.
    pub links: u64,
    /// Whether the group is passing envelopes on, fetching blocks or taking part in a trial.
    pub is_busy: bool,
    /// Whether the replica votes, and holds non-empty requests that are not ordered yet.
    pub holds_requests: bool,
    /// Whether it has been noted, since the group started, that it has made a decision and that this node votes in it.
    pub is_noted: bool,
    /// The channel names whose chains this node currently votes to close.
    pub closing_votes: Vec<ChannelId>,
}
