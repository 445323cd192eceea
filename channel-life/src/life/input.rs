//! The inputs with which the node or the simulator drives a [`Life`](super::Life).

use std::time::Duration;

use fabric_proto::ChannelId;
use mod_smart::{GroupId, InstanceId};

use super::step::RolePeriod;
use super::survey::Survey;
use crate::name_reuse::{Holders, Occupant};

/// An event, or the answer to an earlier step, for the state machine that decides a node's role in its channels.
#[derive(Clone, Debug)]
pub enum Input {
    /// The node starts, and finds an unfinished removal of this channel.
    ResumeRemoval(ChannelId),
    /// The node starts with these channels.
    Start(Vec<(ChannelId, Found)>),
    /// The administrator joins a channel, with a block that has passed the checks for a join.
    Join {
        channel: ChannelId,
        /// Whether a ledger of this name existed before the join.
        had_ledger: bool,
    },
    /// The administrator removes a channel. Its ledger is moved aside and not deleted, because it may be the only copy.
    Remove(ChannelId),
    /// What the channel's ledger and the node's notes on disk hold. Answers
    /// [`ChannelStep::Survey`](super::ChannelStep::Survey).
    Surveyed(ChannelId, Survey),
    /// What the group knows of earlier chains with this channel's name. Answers
    /// [`ChannelStep::LookAtName`](super::ChannelStep::LookAtName).
    Name(ChannelId, NameState),
    /// The channel is no longer listed, so its name is free. Answers
    /// [`ChannelStep::Forget`](super::ChannelStep::Forget).
    Forgotten(ChannelId),
    /// A step of this channel has failed.
    Failed(ChannelId, Failure),
    /// Something has happened to a channel. The event is ignored unless its id is that of the channel's current role.
    Event(ChannelId, RolePeriod, Event),
    /// The damaged blocks of this channel have been repaired.
    Repaired(ChannelId),
    /// The members of a group that a channel has left have answered that they could readmit this node, which has lost
    /// its vote there.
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
    /// The config block that moves the channel to another group is final here. A process that only relays envelopes may
    /// also report this when it is not sure.
    Moved,
    /// Another orderer has proven that the channel has moved to other consenters, although this node's group has not
    /// delivered that config block.
    Ended,
    /// The group refuses the channel, because its replicated state has another chain of this name.
    Refused,
    /// The follower has pulled a config block that makes this node a consenter.
    Promoted,
    /// The follower has reached the join block, and this node is no consenter there. The complete chain shows in which
    /// earlier groups it was one.
    Onboarded,
    /// The follower's newest block was ordered by a group of this service, and not by the stock orderers from which the
    /// chain was taken over.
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
    /// The group refuses the channel, because its replicated state has another chain of this name.
    OtherChain(String),
    /// The HSM token does not sign, which may be temporary.
    Token(String),
    /// The operating system has refused a resource, such as disk space or a file descriptor. This may be temporary.
    System(String),
    /// Any other cause.
    Other(String),
}

/// What a group knows about the chains that have used one channel name. A name can be used again after a removal.
#[derive(Clone, Copy, Debug)]
pub struct NameState {
    /// The chain that the group's replicated state has under this channel name, if any.
    pub occupant: Option<Occupant>,
    /// The offset that requests add to their config sequence because earlier chains have used the name.
    pub base: u64,
    /// Whether the other members report that they hold a chain with this channel name.
    pub holders: Holders,
    /// Whether the group can close an old chain so that its name can be used again: it runs a level (rule version) that
    /// allows this, or every member in contact consents to that level.
    pub may_close: bool,
}

/// What the host reports of a running group.
#[derive(Clone, Debug)]
pub struct GroupState {
    pub id: GroupId,
    /// The last instance that this node's replica has delivered.
    pub delivered: InstanceId,
    /// How many connections to other members the group has opened so far. A change counts as activity, and delays
    /// stopping an idle group.
    pub links: u64,
    /// Whether the group is resubmitting envelopes to a successor, fetching blocks, or being tried out before a move.
    /// It must not be stopped then.
    pub is_busy: bool,
    /// Whether the replica votes, and holds non-empty requests that are not ordered yet.
    pub holds_requests: bool,
    /// Whether this node has recorded on disk, since the group started, that the group has made a decision and that
    /// this node votes in it.
    pub is_noted: bool,
    /// The channel names whose old chains this node currently votes to close, so that the names can be used again.
    pub closing_votes: Vec<ChannelId>,
}
