//! The reasons why a node does not serve a channel, each with its label, its remedy, and how long it may last.

use std::time::Duration;

use super::lag::OVERDUE;

/// Why a node does not serve a channel or, as a follower, does not keep up with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The channel's group does not run here yet.
    Starting,
    /// The members that this node is connected to are too few for a quorum.
    NoQuorum,
    /// The connected members that vote are too few for a quorum.
    TooFewVote,
    /// The group has made decisions, and so many members have lost its journal that the rest is no quorum.
    JournalsLost,
    /// The other members are a quorum, but this node does not vote yet, because it is new or has lost its journal.
    NotVoting,
    /// The ledger lacks blocks, which are being fetched.
    Fetching,
    /// The ledger lacks blocks that no other node provides.
    BlocksUnavailable,
    /// The node executes decisions, stores blocks or certifies them too slowly.
    Behind,
    /// The node executes the group's decisions in time, and yet its chain stays shorter than that of the others.
    FewerBlocks,
    /// The ledger has blocks that the group's replicated state does not know of, as after a lost or old journal.
    LedgerAhead,
    /// Too many other nodes have different blocks under the same numbers.
    Forked,
    /// The group does not order the channel yet, because too few consenters have joined it.
    NotOpen,
    /// A takeover waits for a member that has not said how far its stock orderer's chain goes.
    Takeover,
    /// The group has an earlier chain of the channel's name.
    NameInUse,
    /// The members that sign the channel's blocks cannot certify one, though all together could.
    TooFewSign,
    /// Not even the signatures of all members together would certify a block, because of BlockValidation or invalid
    /// identities.
    Policy,
    /// Requests are pending, and the group has decided nothing for too long.
    Standstill,
    /// Stored blocks have waited too long for enough signatures, so peers do not get them.
    NotCertified,
    /// The channel is moving to another group, or this node is changing its role in it.
    Moving,
    /// The disk is nearly full.
    NoSpace,
    /// The channel does not accept an identity or key of this node.
    Identity,
    /// The HSM does not sign.
    Token,
    /// Blocks cannot be stored or collected.
    Storage,
    /// The node pulls blocks that it needs before it can take its role.
    Onboarding,
    /// A follower has not caught up.
    Pulling,
    /// No orderer tells this follower how many blocks the channel has.
    NoSource,
    /// A frontend has sessions with too few members to acknowledge an envelope or, without a vote, to certify a block.
    CutOff,
    /// Too few members tell a frontend that they serve the channel.
    Unserved,
    /// The members keep ignoring a frontend's requests for the channel, and nothing else is wrong.
    Blocked,
    /// A frontend lacks blocks that the members have.
    CatchingUp,
    /// The members have another chain under the channel's name than the frontend has.
    OtherChain,
    /// The node has barred itself from the channel's group in a disaster recovery.
    Fenced,
    /// The node has given the channel up after an error.
    Failed,
    /// The channel is being removed.
    Removing,
}

impl Reason {
    pub const ALL: [Self; 34] = [
        Self::Starting,
        Self::NoQuorum,
        Self::TooFewVote,
        Self::JournalsLost,
        Self::NotVoting,
        Self::Fetching,
        Self::BlocksUnavailable,
        Self::Behind,
        Self::FewerBlocks,
        Self::LedgerAhead,
        Self::Forked,
        Self::NotOpen,
        Self::Takeover,
        Self::NameInUse,
        Self::TooFewSign,
        Self::Policy,
        Self::Standstill,
        Self::NotCertified,
        Self::Moving,
        Self::NoSpace,
        Self::Identity,
        Self::Token,
        Self::Storage,
        Self::Onboarding,
        Self::Pulling,
        Self::NoSource,
        Self::CutOff,
        Self::Unserved,
        Self::Blocked,
        Self::CatchingUp,
        Self::OtherChain,
        Self::Fenced,
        Self::Failed,
        Self::Removing,
    ];

    /// The reason's name in reports, metrics, alerts and refusals. Other releases read it, so it must not change.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::NoQuorum => "no_quorum",
            Self::TooFewVote => "too_few_vote",
            Self::JournalsLost => "journals_lost",
            Self::NotVoting => "not_voting",
            Self::Fetching => "fetching",
            Self::BlocksUnavailable => "blocks_unavailable",
            Self::Behind => "behind",
            Self::FewerBlocks => "fewer_blocks",
            Self::LedgerAhead => "ledger_ahead",
            Self::Forked => "forked",
            Self::NotOpen => "not_open",
            Self::Takeover => "takeover",
            Self::NameInUse => "name_in_use",
            Self::TooFewSign => "too_few_sign",
            Self::Policy => "policy",
            Self::Standstill => "standstill",
            Self::NotCertified => "not_certified",
            Self::Moving => "moving",
            Self::NoSpace => "no_space",
            Self::Identity => "identity",
            Self::Token => "token",
            Self::Storage => "storage",
            Self::Onboarding => "onboarding",
            Self::Pulling => "pulling",
            Self::NoSource => "no_source",
            Self::CutOff => "cut_off",
            Self::Unserved => "unserved",
            Self::Blocked => "blocked",
            Self::CatchingUp => "catching_up",
            Self::OtherChain => "other_chain",
            Self::Fenced => "fenced",
            Self::Failed => "failed",
            Self::Removing => "removing",
        }
    }

    /// Prefixes the text of a refusal with `[label]`, because Fabric's answer has no field for a code.
    #[must_use]
    pub fn coded(self, text: &str) -> String {
        format!("[{}] {text}", self.label())
    }

    /// Reads the reason from a text made by [`Self::coded`]. `None` if the text has no label that this release knows.
    pub(crate) fn of_coded(text: &str) -> Option<Self> {
        let (label, _) = text.strip_prefix('[')?.split_once(']')?;
        Self::ALL.into_iter().find(|reason| reason.label() == label)
    }

    /// How long this reason may last without a new block before the node counts as stuck, and needs an operator. `None`
    /// if it may last for ever.
    pub(super) const fn grace_period(self) -> Option<Duration> {
        match self {
            Self::Policy | Self::NoSpace | Self::Identity | Self::Storage | Self::Fenced | Self::Failed => {
                Some(Duration::ZERO)
            }
            Self::JournalsLost
            | Self::BlocksUnavailable
            | Self::FewerBlocks
            | Self::LedgerAhead
            | Self::Forked
            | Self::Standstill
            | Self::OtherChain
            | Self::NotCertified => Some(OVERDUE),
            Self::NotVoting => Some(READMISSION_MAX),
            Self::Onboarding | Self::Pulling | Self::CatchingUp => Some(ONBOARDING_STALL_MAX),
            _ => None,
        }
    }

    /// The default description of this reason for operators, used when there are no details.
    pub(crate) const fn cause(self) -> &'static str {
        match self {
            Self::Starting => "its ordering group is starting here",
            Self::NoQuorum => "no quorum of its consenters answers",
            Self::TooFewVote => "no quorum of its consenters votes",
            Self::JournalsLost => "no quorum of its consenters votes, because too many have no journal of its group",
            Self::NameInUse => "its ordering group has an earlier chain of this name",
            Self::NotVoting => "this node does not vote yet, because it is new to the group or has no journal of it",
            Self::Fetching | Self::BlocksUnavailable => "blocks are missing here",
            Self::Behind => "this node is behind the others",
            Self::FewerBlocks => "this node executes what its group decides, and yet has fewer blocks than other nodes",
            Self::LedgerAhead => "the ledger has blocks that its ordering group does not know of here",
            Self::Forked => "the chain has forked: other nodes have different blocks under the same numbers",
            Self::NotOpen => "it is not open: too few of its consenters have joined it",
            Self::Takeover => "its takeover waits for consenters that may have later blocks",
            Self::TooFewSign | Self::Policy => "its consenters cannot certify a block",
            Self::Standstill => "requests wait, and nothing is ordered",
            Self::NotCertified => "its blocks wait for signatures, so peers do not get them",
            Self::Moving => "it is moving to another ordering group",
            Self::NoSpace => "there is no space on the disk",
            Self::Identity => "the channel does not accept the identity of this node",
            Self::Token => "the token does not sign",
            Self::Storage => "its blocks can no longer be stored or collected",
            Self::Onboarding => "the blocks that this node needs to take part are being fetched",
            Self::Pulling => "this follower has not caught up yet",
            Self::NoSource => "none of its orderers tells this follower how far the channel is",
            Self::CutOff => "too few of its nodes are in reach",
            Self::Unserved => "too few of its nodes serve it",
            Self::Blocked => "its nodes do not take the requests of this frontend",
            Self::CatchingUp => "its nodes have later blocks",
            Self::OtherChain => "its nodes have another chain of this name, or have lost blocks that are here",
            Self::Fenced => "this node has given up its ordering group in a recovery",
            Self::Failed => "the last operation on it failed",
            Self::Removing => "it is being removed",
        }
    }

    pub(super) const fn remedy(self) -> &'static str {
        match self {
            Self::Starting
            | Self::Fetching
            | Self::FewerBlocks
            | Self::LedgerAhead
            | Self::Moving
            | Self::Pulling
            | Self::Removing => "Wait",
            Self::NoQuorum => {
                "Start the missing nodes and join them to the channel, or repair the network \
                 (docs/troubleshooting.md#a-network-partition)"
            }
            Self::TooFewVote => {
                "Start the missing nodes. The members of a new group vote within seconds; for others, see \
                 docs/backup-and-recovery.md#how-many-disks-may-be-lost"
            }
            Self::JournalsLost => {
                "Do not remove the channel. Bring back the disks of these nodes \
                 (docs/backup-and-recovery.md#recover-the-original-disks), or recover it (docs/disaster-recovery.md)"
            }
            Self::NameInUse => {
                "First look at `status` on any node that is named, which may be restoring the earlier chain. To give that \
                 chain up, remove the channel from all its consenters, and join them all again with this block, at level 5 \
                 (docs/channels.md#use-a-name-again)"
            }
            Self::NotVoting => "Wait until the others have admitted it, and keep them running",
            Self::BlocksUnavailable => {
                "Wait: this node asks the others again, and looks for the start of a pruned ledger"
            }
            Self::Behind => {
                "Wait. If all nodes say so, reduce the load. If it lasts only here, look for a slow disk, token or link, or \
                 restart this node if `status` shows the same instance as at the others"
            }
            Self::Forked => {
                "Back up the ledgers of both branches, and ask the peers which one they have \
                 (docs/troubleshooting.md#a-channel-is-stuck)"
            }
            Self::NotOpen => {
                "In a recovery or a migration, let the other consenters finish it, and see `status` at each. Otherwise \
                 join them with the same block (docs/channels.md#osnadmin)"
            }
            Self::Takeover => {
                "Start them, or see their status. To go on without them and without any block that only they have, list \
                 their addresses in BFT.Ordering.TakeOverWithout (ORDERER_BFT_ORDERING_TAKEOVERWITHOUT) on the other \
                 nodes, and restart those (docs/migrate-from-fabric.md#if-a-node-does-not-come-back)"
            }
            Self::TooFewSign => "Start these nodes, or join them to the channel and let them catch up",
            Self::Policy => {
                "Restart the consenters with certificates that satisfy BlockValidation \
                 (docs/troubleshooting.md#the-channel-does-not-accept-the-node)"
            }
            Self::Standstill => "Compare `status` on all nodes, and look for hung nodes and full disks",
            Self::NotCertified => {
                "Look for late nodes and bad signatures in `status`, and for a slow disk here. Start a consenter that was \
                 just removed, and join or restore the channel there if it was deleted, because it may have to sign that block"
            }
            Self::NoSpace => "Free space (docs/backup-and-recovery.md#a-full-disk)",
            Self::Identity => "See docs/troubleshooting.md#the-channel-does-not-accept-the-node",
            Self::Token => "Repair the token or the connection to it (docs/keys.md#when-the-token-fails)",
            Self::Storage => {
                "If a file cannot be written, repair its disk or the permissions of its folder, and the node goes on by \
                 itself. Otherwise keep the log, and restart the node"
            }
            Self::Onboarding => "Wait. If the height does not grow, check that the channel's orderers are in reach",
            Self::NoSource => {
                "If this node's organisation was removed from the channel, or the channel has ended, remove the channel \
                 here. Otherwise check that its orderers are in reach"
            }
            Self::CutOff => {
                "The log says why each session fails. Start the nodes, repair the network, or replace an identity that \
                 they refuse. If they were replaced or have new TLS keys, see docs/frontends.md#a-frontend-is-stuck"
            }
            Self::Unserved => {
                "Bring back any node that is out of reach; /readyz of the others says why. If they order it no more, see \
                 docs/frontends.md#a-frontend-is-stuck"
            }
            Self::Blocked => {
                "Their /readyz says why. If they order it no more, see docs/frontends.md#a-frontend-is-stuck"
            }
            Self::CatchingUp => "Wait. If the height does not grow, see docs/frontends.md#a-frontend-is-stuck",
            Self::OtherChain => {
                "If the channel was made anew, remove it here and join it again (docs/frontends.md#channels), and \
                 then reset its peers. Otherwise keep these blocks for a recovery"
            }
            Self::Fenced => {
                "Finish the recovery, or begin one in a new folder if this channel was left out (docs/disaster-recovery.md)"
            }
            Self::Failed => "See docs/troubleshooting.md#a-channel-is-stuck",
        }
    }

    pub(super) const fn remedy_when_stuck(self) -> &'static str {
        match self {
            Self::BlocksUnavailable => {
                "No other node gives them, or the links are too slow for them. If the others have pruned them, this node goes \
                 on at their start within two minutes, or its log says why not (docs/pruning.md#a-node-that-is-stuck). \
                 Otherwise join the consenters that lack the channel, or restore the ledger of one node from a backup; \
                 if the channel was removed everywhere, see docs/channels.md#use-a-name-again"
            }
            Self::FewerBlocks => {
                "Its state differs from theirs, as after old copies or clones of nodes have run. Stop any clone. If all \
                 other consenters serve the channel, restore this node with --set-aside. Otherwise keep it running, because \
                 they may need its vote, and see docs/troubleshooting.md#a-channel-is-stuck"
            }
            Self::LedgerAhead => {
                "The journals of the group are lost, or older than the ledgers. Do not remove the channel. If the right \
                 ones still exist, put them back (docs/troubleshooting.md#a-channel-is-stuck). Otherwise recover it \
                 (docs/disaster-recovery.md)"
            }
            Self::Onboarding => {
                "No orderer gives them. Check that the channel's orderers are in reach, and that one of them serves the \
                 channel (docs/troubleshooting.md#a-channel-is-stuck)"
            }
            Self::Pulling => {
                "Its orderers have later blocks, and none arrives. Remove the cause for which pulling ends, and this node \
                 goes on by itself"
            }
            Self::CatchingUp => "See docs/frontends.md#a-frontend-is-stuck",
            Self::NotVoting => "Keep all other nodes running, and restart this one",
            _ => self.remedy(),
        }
    }
}

/// How long fetching blocks may stall before the node counts as stuck. Several orderer endpoints may each be silent for
/// ten seconds before one that works has its turn.
const ONBOARDING_STALL_MAX: Duration = Duration::from_secs(60);

/// How long a node may stay non-voting before it counts as stuck. A group readmits a member once in ten minutes.
const READMISSION_MAX: Duration = Duration::from_secs(11 * 60);
