//! What a node knows about one of its channels at one moment.

use std::cmp::Reverse;
use std::sync::Arc;

use blockcutter::update_rule::Signers;
use fabric_channel::ChannelConfig;
use fabric_proto::block::Tip;
use frontend_client::late_start::ConsenterAddresses;
use mod_smart::{GroupId, InstanceId, ReplicaId, View, Voters};

use crate::forks;
use crate::report::MemberReport;

/// The facts from which a node decides whether it serves a channel.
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
    /// The node orders the channel.
    Consenter(Box<Consenter<'a>>),
    /// The node pulls the channel's blocks.
    Follower(Follower),
    /// The node has no vote, and serves the channel's clients through the consenters.
    Relay(Relay),
    /// The node is changing its role in the channel, or the channel is moving to another group.
    Changing,
    /// The node waits for its group to close an earlier chain of the same name. The text describes the progress.
    HeldBack(String),
    /// The node has given the channel up, for the given reason.
    Failed(String),
    /// The administrator is removing the channel.
    Removing,
}

/// What a node knows about a channel that it orders.
#[derive(Clone, Debug)]
pub struct Consenter<'a> {
    /// The group in which the node orders the channel.
    pub group_id: GroupId,
    /// The state of the channel's group, if its replica runs here.
    pub group: Option<&'a Group>,
    /// The configuration in force.
    pub config: Arc<ChannelConfig>,
    /// Which identity each member signs blocks with.
    pub signers: Arc<Signers>,
    /// How many of the channel's blocks this node has cut, stored and certified.
    pub heights: Heights,
    /// Has the group opened the channel, and can envelopes reach it?
    pub is_open: bool,
    /// The addresses of the members that have yet to say how far their stock orderer's chain goes. A takeover
    /// [waits](crate::takeover::Wait) for them.
    pub takeover_awaits: Vec<String>,
    /// Does the ledger hold blocks that this group must have ordered?
    pub has_blocks_of_group: bool,
    /// Whether the group has ordered the config block that moves the channel to another group.
    pub has_moved: bool,
    /// Has a quorum given signs of life as often as the channel's configuration demands?
    pub has_heartbeats: bool,
    /// Whether every other member has failed to send the blocks that this node's ledger lacks.
    pub is_starved: bool,
    /// Do the members keep ignoring the requests of the node's own frontend for the channel?
    pub is_blocked: bool,
    /// Whether enough members have [shown](crate::missed_move::is_contradicted) other blocks than ours under the same
    /// numbers to prove a fork.
    pub is_contradicted: bool,
    /// Whether the task that stores or collects the channel's blocks has ended.
    pub has_storage_failed: bool,
    /// Why the block signatures of this node do not count.
    pub identity_fault: Option<String>,
    /// Why the other members refuse the links of this node, as far as it can tell.
    pub link_fault: Option<String>,
    /// Why this node's HSM token does not sign, if it has failed.
    pub token_fault: Option<String>,
    /// Set while envelopes are refused for lack of disk space. Describes the shortage.
    pub space_fault: Option<String>,
    /// Why a file that the node needs could not be written. The write is being retried.
    pub write_fault: Option<String>,
}

/// The channel's height at each stage of a block's path through a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Heights {
    /// The height at which this node's replicated state was last restored or opened. Blocks below it are not cut here,
    /// and can come only from other nodes.
    pub taken_up: u64,
    /// The number of blocks that the group's state has cut at this node.
    pub cut: u64,
    /// The number of blocks in the ledger.
    pub stored: u64,
    /// The number of stored blocks with a certificate. Equals `stored` at a node that collects no certificates.
    pub certified: u64,
}

/// What a node knows about one of its groups.
#[derive(Clone, Debug)]
pub struct Group {
    /// The group's members and quorum thresholds.
    pub view: View,
    /// This node's replica id in the group.
    pub me: ReplicaId,
    /// The group's members, this node included, in the order of their replica ids.
    pub members: Vec<Member>,
    /// Does the node know that the group has made a decision?
    pub has_begun: bool,
    /// Whether a state transfer to this node is running.
    pub is_transferring: bool,
    /// Whether the node has needed several state transfers in a row, without keeping up in between.
    pub repeats_transfers: bool,
    /// The last instance that this node's replica has delivered.
    pub delivered: InstanceId,
    /// The highest instance that the replica believes a correct member to have delivered. This is the only evidence of
    /// the progress of members that send no reports.
    pub believed: InstanceId,
    /// The last instance that this node has executed.
    pub executed: InstanceId,
    /// Whether the replica holds requests that are not ordered yet.
    pub has_pending: bool,
    /// The members with which the embedded frontend has a session. `None` at a node that serves no clients.
    pub sessions: Option<Voters>,
}

/// A member of a group.
#[derive(Clone, Debug)]
pub struct Member {
    /// The member's consenter id.
    pub id: u32,
    pub presence: Presence,
}

/// Whether another member of the group is connected, and what it last reported.
#[derive(Clone, Debug)]
pub enum Presence {
    /// The member is not linked in both directions, or has said nothing yet. Holds its reason if it refuses the link.
    Away(Option<String>),
    /// The member is linked, and this is its latest report.
    Reporting(Arc<MemberReport>),
}

/// What a node knows about a channel that it follows.
#[derive(Clone, Debug, Default)]
pub struct Follower {
    /// Whether the newest known configuration makes this node a consenter.
    pub is_member: bool,
    /// Whether one of this node's groups orders the channel. If so, a config block that the node has yet to pull makes
    /// it a consenter.
    pub votes: bool,
    /// Whether this node has barred itself from the channel's group in a disaster recovery.
    pub is_fenced: bool,
    /// Whether the ledger has not reached the join block yet.
    pub is_onboarding: bool,
    /// Whether every orderer endpoint has been asked for the next block in vain, and at least one has pruned it.
    pub is_starved: bool,
    /// What the channel's orderers last said about their newest block.
    pub sources: Sources,
    /// What is wrong with this node's identity or keys, if that keeps it from following.
    pub fault: Option<String>,
    /// Set while the follower pulls no blocks for lack of disk space. Describes the shortage.
    pub space_fault: Option<String>,
    /// Why the next block could not be written. The write is being retried.
    pub write_fault: Option<String>,
    /// Why the last attempt to pull blocks gave none.
    pub pull_fault: Option<String>,
}

/// What a process without a vote, which relays envelopes to the consenters, knows about a channel. It is a standalone
/// frontend, or a follower that serves clients.
#[derive(Clone, Debug)]
pub struct Relay {
    /// The group that envelopes are relayed to.
    pub view: View,
    /// Each member's consenter id and what it says about the channel, in the order of their replica ids.
    pub claims: Vec<(u32, Claim)>,
    /// Whether the channel's configuration in force names another group than the one that envelopes are relayed to.
    pub has_moved: bool,
    /// Do too few members say that they serve the channel ([`is_unserved`](crate::report::is_unserved))?
    pub is_unserved: bool,
    /// Do the members keep ignoring the frontend's requests for the channel?
    pub is_blocked: bool,
    /// Whether the task that stores or collects the channel's blocks has ended.
    pub has_storage_failed: bool,
    /// Set while envelopes are refused for lack of disk space. Describes the shortage.
    pub space_fault: Option<String>,
    /// Why the next block could not be written. The write is being retried.
    pub write_fault: Option<String>,
    /// Why the last attempt to pull blocks gave none.
    pub pull_fault: Option<String>,
    /// Whether one of this node's groups orders the channel. If so, a config block that the node lacks makes it a
    /// consenter.
    pub votes: bool,
}

/// What a member tells a frontend about one channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// There is no session with the member, or the member is silent.
    Away,
    /// The channel is not open at the member.
    Lacks,
    /// The member has another genesis block than the frontend, or another newest block under the same number.
    OtherChain,
    /// The member has the channel, currently at this height.
    Has(u64),
    /// The member's height when the session began. The member reports no later heights in this session.
    Had(u64),
}

impl Claim {
    /// Compares the member's newest block with the frontend's. Only tips of equal number can reveal a fork here: a
    /// shorter foreign chain shows by its height, and a longer one by its next block.
    #[must_use]
    pub fn of(theirs: Tip, ours: Option<Tip>) -> Self {
        let differs = forks::contradict(&[theirs], ours.as_slice());
        if differs { Self::OtherChain } else { Self::Has(theirs.number.saturating_add(1)) }
    }
}

/// What the orderers of a channel have answered when a follower asked for their newest block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sources {
    /// The orderers have been asked for the first time, and no answer has arrived yet.
    #[default]
    Unasked,
    /// No orderer has answered.
    Silent,
    /// The follower may not read the channel any more, so nothing is left to pull.
    Refuse,
    /// The newest block of the orderers has this number.
    Have(u64),
    /// A correct orderer's newest block differs from the follower's block of that number.
    Contradict,
}

impl Sources {
    /// Combines the newest block numbers that the orderer endpoints have reported. Picks the highest that a correct
    /// orderer must have, or else the lowest. `addresses` maps endpoints to consenters; without it, any endpoint is
    /// believed.
    #[must_use]
    pub fn of(mut newest: Vec<(&str, u64)>, addresses: Option<&ConsenterAddresses>) -> Self {
        newest.sort_unstable_by_key(|(_, number)| Reverse(*number));
        let (mut having, mut shown) = (Vec::new(), Self::Silent);
        for (address, number) in newest {
            having.push(address);
            shown = Self::Have(number);
            if addresses.is_none_or(|addresses| addresses.seem_to_include_correct(&having)) {
                break;
            }
        }
        shown
    }
}
