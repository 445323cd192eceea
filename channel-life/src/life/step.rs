//! The steps that a [`Life`](super::Life) asks its host, the node or the simulator, to perform.

use fabric_proto::ChannelId;
use mod_smart::{GroupId, InstanceId};

use crate::notes::{Left, Note};

/// One action for the node to perform. The node finishes each before it begins the next, and may crash between any two.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A step for one channel. If it fails, the node drops the channel's other steps and answers with
    /// [`Input::Failed`](super::Input::Failed).
    Channel(ChannelId, ChannelStep),
    /// A step for one group. If it fails, the node only logs the failure.
    Group(GroupId, GroupStep),
    /// Start no group until [`Self::StartGathered`]: a group that recovers from its journal needs all its channels at
    /// once.
    Gather,
    /// Start the groups that were deferred since [`Self::Gather`]. If that fails, the node exits.
    StartGathered,
    /// Refuse the administrator's request. A request without such a step has succeeded.
    Refuse(Refusal),
}

/// A step that concerns one channel. A `span` is a run of the channel's blocks that one group orders, given as an index
/// into the spans of the last [`Survey`](super::Survey).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChannelStep {
    /// Store the join block that the administrator has given.
    KeepJoinBlock,
    /// Delete the join block, and nothing else.
    ForgetJoinBlock,
    /// Mark the channel as being removed, so that a start after a crash only finishes the removal.
    BeginRemoval,
    /// Delete the mark on disk which says that the channel's removal is unfinished.
    EndRemoval,
    /// Add an entry to the notes that the node keeps on disk about groups and channel names.
    Note(Note),
    /// Add an entry to the node's notes on disk, and go on even if that write fails.
    TryNote(Note),
    /// Make the ledger durable, and then store which groups the channel has left.
    NoteLeft(Left),
    /// If the channel was taken over from stock orderers, note that the chain has continued beyond their last block.
    EndTakeover,
    /// If a stock orderer has left files of this channel, record that they must never be taken over again.
    SpendTakeover,
    /// Open the ledger, or make an empty one.
    OpenLedger,
    CloseLedger,
    DeleteLedger,
    /// Move the ledger to a folder from which only the operator deletes it.
    SetLedgerAside,
    /// Read the channel's ledger and the node's notes on disk, and answer with
    /// [`Input::Surveyed`](super::Input::Surveyed).
    Survey,
    /// Order the channel in `group`, whose consenters are those of the chain's span number `span`. The group is started
    /// if it does not run.
    Order {
        span: usize,
        group: GroupId,
        /// Whether the channel is open in the group already, or how this node votes to open it.
        opening: Opening,
        /// Whether clients' envelopes are refused or wait until enough members are reachable.
        arrival: Arrival,
        /// The id of this period as a consenter. Later events of the channel must carry it, or they are ignored.
        role_period: RolePeriod,
    },
    /// Start the group that has ordered an earlier span of the chain, given by its index, and give it access to the
    /// channel's blocks, so that it can serve late members. This step cannot fail.
    Assist(usize),
    /// Start the group that orders this span of the chain, given by its index, but do not give it the channel yet.
    StartGroup(usize),
    /// Remember the members of the group that has ordered this earlier span of the chain, for [`GroupStep::Inquire`]
    /// and [`GroupStep::Rejoin`].
    Remember(usize),
    /// Pull the channel's blocks until this node is its consenter.
    Follow {
        /// Why this node follows the channel instead of ordering it.
        why: Why,
        /// The first block to pull. A crash may have left later ones without their certificates.
        next: u64,
        /// How often the follower has discarded its pulled chain and begun again. Selects the first orderer endpoint to
        /// ask.
        attempt: usize,
        /// If set, serve clients too: relay their envelopes to the group that orders the span of the chain with this
        /// index, and collect the blocks that it pushes.
        relay: Option<usize>,
        /// The id of this period as a follower. Later events of the channel must carry it, or they are ignored.
        role_period: RolePeriod,
    },
    /// The channel is moving away from this group: make clients' envelopes wait, and collect no more of its blocks
    /// there.
    LetMove(GroupId),
    /// Stop all work on the channel, end its clients' streams, and tell the other members.
    Leave,
    /// Find out whether this group has an earlier chain with the channel's name, and answer with
    /// [`Input::Name`](super::Input::Name).
    LookAtName(GroupId),
    /// Delete the envelopes for this channel name that the group has yet to resubmit to a successor. They belong to a
    /// closed chain.
    DropBacklog(GroupId),
    /// Show the channel as waiting until this group has closed an earlier chain of its name. If the index of a span is
    /// given, clients may read the channel meanwhile.
    HoldBack(GroupId, Option<usize>),
    /// Show that the channel's group has another chain of this name.
    ShowRefused,
    /// Answer with [`Event::TokenSigns`](super::Event::TokenSigns) once the HSM token signs again.
    AwaitToken(RolePeriod),
    /// Show the channel as failed.
    ShowFailed(Occasion, String),
    /// Show why the channel could not be taken over from the stock orderer's files.
    ShowNotTakenOver(String),
    /// Show that the ledger has lost blocks that nobody else has.
    ShowShortfall,
    /// Show the channel as being removed.
    ShowRemoving,
    /// Show why the channel's removal has failed.
    ShowNotRemoved(String),
    /// Stop listing the channel, and answer with [`Input::Forgotten`](super::Input::Forgotten).
    Forget,
}

/// A step that concerns one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupStep {
    /// Record on disk that the group has made a decision, so that it never begins again from an empty state.
    NoteBegun,
    /// Stop the replica of a group without channels, which has nothing left to do up to instance `settled`.
    Sleep {
        /// The last consensus instance that the replica has delivered.
        settled: InstanceId,
        /// Whether the stopped replica starts again when a member or a frontend asks for its group.
        is_on_call: bool,
    },
    /// Ask the members of a former group for their state, and answer with
    /// [`Input::CanReadmit`](super::Input::CanReadmit) if they could readmit this node.
    Inquire,
    /// Start the replica of a former group, without a channel, so that the other members can readmit it.
    Rejoin,
    /// Cast (`true`) or withdraw (`false`) this node's vote to close the old chain of this channel name, so that the
    /// name can be used again.
    VoteOnClosing(ChannelId, bool),
}

/// Identifies one period in which this node has one role in a channel. Events that carry the id of an earlier period
/// are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RolePeriod(pub(super) u64);

/// How a channel is opened in a group, so that the group orders its next block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// This node votes to open the channel at the end of its ledger.
    Vote,
    /// The group has made blocks of the channel, so the channel must be open already.
    Past,
    /// This node asks the other members how far their stock orderers' chains go, and votes to open the channel after
    /// the newest block.
    Takeover,
    /// The takeover from the stock orderers is complete.
    TakenOver,
}

/// What happens to clients' envelopes while a channel is starting in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// The channel is served, and refuses envelopes until enough members are in reach.
    Here,
    /// Another group served the channel until just now. Its envelopes wait until enough members are in reach.
    Moving,
}

/// Why a node follows a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// The node's ledger has not reached the join block.
    Onboarding,
    /// The node is no consenter of the channel.
    NoMember,
    /// The node has barred itself from the channel's group in a disaster recovery, and lacks the config block that ends
    /// the recovery.
    Fenced,
    /// The node knows that the channel has left the group, and lacks the block that moved it.
    Left,
}

/// The event because of which a node works out its role in a channel. It determines how a failure is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// The node's start, or the repair of the ledger.
    Start,
    /// The administrator's join.
    Join {
        /// Whether a ledger existed before the join. If so, it stays when the join fails.
        had_ledger: bool,
    },
    /// The channel has moved to another group.
    Move,
    /// The node takes a new role after following the channel, or after waiting for its name to become free.
    Return,
}

/// Why an administrator's request has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The channel is already joined.
    Exists,
    /// The channel is not joined.
    NotFound,
    /// The channel is being removed.
    Removing,
    /// A step has failed for this cause.
    Failed(String),
}
