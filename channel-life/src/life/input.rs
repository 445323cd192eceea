//! What the host tells a [`Life`](super::Life).

use std::time::Duration;

use fabric_proto::ChannelId;
use mod_smart::{GroupId, InstanceId};

use super::step::Stint;
use super::survey::Survey;
use crate::name_reuse::{Holders, Occupant};

/// One input.
#[derive(Clone, Debug)]
pub enum Input {
    /// The node starts, and a removal has not come to its end.
    ResumeRemoval(ChannelId),
    /// It starts with these channels.
    Start(Vec<(ChannelId, Found)>),
    /// The administrator joins a channel with a block that has passed the guards.
    Join {
        /// Its name.
        channel: ChannelId,
        /// Is there a ledger of this name?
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
    /// Damaged blocks of this channel are back.
    Repaired(ChannelId),
    /// The members of a former group could readmit this node.
    CanReadmit(GroupId),
    /// The time by any steady clock, several times a second, with the groups that run.
    Tick(Duration, Vec<GroupState>),
}

/// What a node finds of a channel at its start.
#[derive(Clone, Debug)]
pub enum Found {
    /// Its join block and its ledger.
    Joined(Survey),
    /// Its join block, and this obstacle.
    Unreadable(Failure),
    /// Only a chain of Fabric's orderers, which cannot be taken over for this cause.
    NotTakenOver(String),
}

/// What happens to a channel that is ordered or followed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The block that moves it to another group is final here. A channel that is relayed may also report this in doubt.
    Moved,
    /// Another orderer has proven such a block, which the group does not give.
    Ended,
    /// The group's state has another chain of this name.
    Refused,
    /// The follower has a configuration that makes this node a consenter.
    Promoted,
    /// It has reached the join block, and this node is no consenter. The chain now tells where it was one.
    Onboarded,
    /// The follower's newest block was ordered by a group, and not by Fabric's orderers.
    Continued,
    /// What the follower has pulled is not the chain of the join block.
    Misled,
    /// The follower cannot go on, for this cause.
    Lost(Failure),
    /// The token signs again.
    TokenSigns,
}

/// Why a step has failed, in words for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The group's state has another chain of this name.
    OtherChain(String),
    /// The token does not sign, which may pass.
    Token(String),
    /// The operating system has refused something, such as space or a descriptor. That may pass too.
    System(String),
    /// Any other cause.
    Other(String),
}

/// A name in the state of a group.
#[derive(Clone, Copy, Debug)]
pub struct NameState {
    /// Its chain.
    pub occupant: Option<Occupant>,
    /// Its base.
    pub base: u64,
    /// Whether the other members hold a chain of the name.
    pub holders: Holders,
    /// Has the group reached the level that closes chains, or does every member that is heard consent to it?
    pub may_close: bool,
}

/// A group that runs.
#[derive(Clone, Debug)]
pub struct GroupState {
    /// Its id.
    pub id: GroupId,
    /// The last instance that its replica has delivered.
    pub delivered: InstanceId,
    /// How many links it has had.
    pub links: u64,
    /// Is it passing envelopes on, fetching blocks or being tried?
    pub is_busy: bool,
    /// Does its replica vote, and hold requests with content that are not ordered yet?
    pub holds_requests: bool,
    /// Is it noted that it has decided, and that this node votes there?
    pub is_noted: bool,
    /// The names whose chains this node has a standing vote to close.
    pub closing_votes: Vec<ChannelId>,
}
