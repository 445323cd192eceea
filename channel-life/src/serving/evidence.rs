//! What a node knows about one of its channels at one moment.

use std::cmp::Reverse;
use std::sync::Arc;

use fabric_channel::ChannelConfig;
use fabric_proto::block::Tip;
use frontend_client::late_start::Witnesses;
use mod_smart::{GroupId, InstanceId, ReplicaId, View, Voters};

use crate::report::MemberReport;
use crate::{Signers, forks};

/// All that a verdict rests on.
#[derive(Clone, Debug)]
pub struct Evidence<'a> {
    /// How many blocks are final here.
    pub height: u64,
    /// What the node is in the channel.
    pub role: Role<'a>,
}

/// What a node is in a channel.
#[derive(Clone, Debug)]
pub enum Role<'a> {
    /// It orders the channel.
    Consenter(Box<Consenter<'a>>),
    /// It pulls the channel's blocks.
    Follower(Follower),
    /// It has no vote, and serves the channel's clients through the consenters.
    Relay(Relay),
    /// It is between two roles or groups.
    Changing,
    /// It waits until its group has closed an earlier chain of the name, which is so far.
    HeldBack(String),
    /// It has given the channel up, for this cause.
    Failed(String),
    /// Its administrator removes the channel.
    Removing,
}

/// What a node knows about a channel that it orders.
#[derive(Clone, Debug)]
pub struct Consenter<'a> {
    /// The group in which it orders the channel.
    pub group_id: GroupId,
    /// That group, if it runs.
    pub group: Option<&'a Group>,
    /// The configuration in force.
    pub config: Arc<ChannelConfig>,
    /// Who signs as whom.
    pub signers: Arc<Signers>,
    /// How far the channel's blocks have come.
    pub heights: Heights,
    /// Has the group opened the channel, and can envelopes reach it?
    pub is_open: bool,
    /// The addresses of the members that a takeover [waits for](crate::takeover::Wait).
    pub takeover_awaits: Vec<String>,
    /// Does the ledger hold blocks that this group must have ordered?
    pub has_blocks_of_group: bool,
    /// Has the group ordered its last block of the channel?
    pub has_moved: bool,
    /// Has a quorum given signs of life as often as the channel's configuration demands?
    pub has_heartbeats: bool,
    /// Has every other member failed to give the blocks that are missing here?
    pub is_starved: bool,
    /// Do the members keep ignoring the requests of the node's own frontend for the channel?
    pub is_blocked: bool,
    /// Have enough members [shown](crate::missed_move::is_contradicted) other blocks than those here?
    pub is_contradicted: bool,
    /// Have storing or collecting its blocks ended?
    pub has_storage_failed: bool,
    /// Why the block signatures of this node do not count.
    pub identity_fault: Option<String>,
    /// Why the other members refuse the links of this node, as far as it can tell.
    pub link_fault: Option<String>,
    /// Why this node's token does not sign.
    pub token_fault: Option<String>,
    /// Why no envelopes are taken for lack of space.
    pub space_fault: Option<String>,
    /// Why a file that it needs to go on could not be written. That is tried again.
    pub write_fault: Option<String>,
}

/// Numbers of blocks at the stages of their path through a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Heights {
    /// The height from which the node's state went on. Blocks below it come only from other nodes.
    pub taken_up: u64,
    /// Blocks that the group's state has here.
    pub cut: u64,
    /// Blocks in the ledger.
    pub stored: u64,
    /// Those of them that have a certificate; all of them at a node that collects none.
    pub certified: u64,
}

/// What a node knows about one of its groups.
#[derive(Clone, Debug)]
pub struct Group {
    /// Its thresholds.
    pub view: View,
    /// The node's place in it.
    pub me: ReplicaId,
    /// Its members, the node included, in the order of the view.
    pub members: Vec<Member>,
    /// Does the node know that the group has made a decision?
    pub has_begun: bool,
    /// Is the node taking over the state of the others?
    pub is_transferring: bool,
    /// Has it done so again and again, without keeping up in between?
    pub repeats_transfers: bool,
    /// The last instance that its replica has delivered.
    pub delivered: InstanceId,
    /// The highest instance that its replica believes a correct member to have delivered. Members that send no reports
    /// tell it only there.
    pub believed: InstanceId,
    /// The last instance that it has executed.
    pub executed: InstanceId,
    /// Does its replica hold requests that are not ordered yet?
    pub has_pending: bool,
    /// The members with which the node's own frontend has a session. None at a node that serves no clients.
    pub sessions: Option<Voters>,
}

/// A member of a group.
#[derive(Clone, Debug)]
pub struct Member {
    /// Its consenter id.
    pub id: u32,
    /// What the node hears of it.
    pub presence: Presence,
}

/// What a node hears of a member.
#[derive(Clone, Debug)]
pub enum Presence {
    /// It is not linked in both directions, or has said nothing yet. With its reason, if it refuses the link.
    Away(Option<String>),
    /// It is linked, and runs a release that sends no reports. It counts as voting and signing.
    Linked,
    /// It is linked, and this is its latest report.
    Reporting(Arc<MemberReport>),
}

/// What a node knows about a channel that it follows.
#[derive(Clone, Debug, Default)]
pub struct Follower {
    /// Does the newest configuration that it knows make it a consenter?
    pub is_member: bool,
    /// Does one of its groups order the channel? Then it is a consenter by a block that it lacks.
    pub votes: bool,
    /// Has it given up the channel's group in a recovery?
    pub is_fenced: bool,
    /// Does it lack the block that it was joined with?
    pub is_onboarding: bool,
    /// Has every source been asked for the next block in vain, and one lacks it?
    pub is_starved: bool,
    /// How far the channel's orderers were.
    pub sources: Sources,
    /// What is wrong with its identity or keys, if that spoils its work.
    pub fault: Option<String>,
    /// Why it pulls no blocks for lack of space.
    pub space_fault: Option<String>,
    /// See [`Relay::write_fault`].
    pub write_fault: Option<String>,
    /// See [`Relay::pull_fault`].
    pub pull_fault: Option<String>,
}

/// What a frontend knows about a channel, or a follower that serves clients.
#[derive(Clone, Debug)]
pub struct Relay {
    /// The group that it relays to.
    pub view: View,
    /// The consenter id of each member with what that says, in the order of the view.
    pub claims: Vec<(u32, Claim)>,
    /// Does the configuration in force name another group?
    pub has_moved: bool,
    /// Do too few members say that they serve the channel ([`is_unserved`](crate::report::is_unserved))?
    pub is_unserved: bool,
    /// Do the members keep ignoring the frontend's requests for the channel?
    pub is_blocked: bool,
    /// Have storing or collecting its blocks ended?
    pub has_storage_failed: bool,
    /// Why no envelopes are taken for lack of space.
    pub space_fault: Option<String>,
    /// Why its next block could not be written. That is tried again.
    pub write_fault: Option<String>,
    /// Why the last attempt to pull blocks gave none.
    pub pull_fault: Option<String>,
    /// See [`Follower::votes`].
    pub votes: bool,
}

/// What a member tells a frontend about one channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// Nothing: there is no session, or it is silent.
    Away,
    /// The channel is not open there.
    Lacks,
    /// It has another genesis block, or another newest block under the same number.
    OtherChain,
    /// It has so many blocks.
    Has(u64),
    /// It had so many when the session began. Earlier releases say no more.
    Had(u64),
}

impl Claim {
    /// From the member's newest block and the frontend's. A shorter chain shows by its height, and a longer one by its
    /// next block.
    #[must_use]
    pub fn of(theirs: Tip, ours: Option<Tip>) -> Self {
        let differs = forks::contradict(&[theirs], ours.as_slice());
        if differs { Self::OtherChain } else { Self::Has(theirs.number.saturating_add(1)) }
    }
}

/// What the orderers of a channel have answered when a follower asked for their newest block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sources {
    /// The first answers are in flight.
    #[default]
    Unasked,
    /// None has answered.
    Silent,
    /// The follower may not read the channel any more, so nothing is left to pull.
    Refuse,
    /// They have the block with this number.
    Have(u64),
    /// The newest block of a correct one is another than the follower's block of that number.
    Contradict,
}

impl Sources {
    /// From the newest block at each address that has answered: the highest that a correct orderer has, or else the
    /// lowest. Without `witnesses`, any source is believed.
    #[must_use]
    pub fn of(mut newest: Vec<(&str, u64)>, witnesses: Option<&Witnesses>) -> Self {
        newest.sort_unstable_by_key(|(_, number)| Reverse(*number));
        let (mut having, mut shown) = (Vec::new(), Self::Silent);
        for (address, number) in newest {
            having.push(address);
            shown = Self::Have(number);
            if witnesses.is_none_or(|witnesses| witnesses.seem_to_include_correct(&having)) {
                break;
            }
        }
        shown
    }
}
