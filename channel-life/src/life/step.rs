//! The steps that a [`Life`](super::Life) asks its host to perform.

use fabric_proto::ChannelId;
use mod_smart::{GroupId, InstanceId};

use crate::notes::{Left, Note};

/// One step. The host finishes each before it begins the next, and may crash between any two.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// If this step fails, the host drops the channel's other steps and gives [`Input::Failed`](super::Input::Failed).
    Channel(ChannelId, ChannelStep),
    /// If this step fails, the host only logs the failure.
    Group(GroupId, GroupStep),
    /// Start no group until [`Self::StartGathered`]: a group that recovers needs all its channels at once.
    Gather,
    /// Start the groups that were deferred since [`Self::Gather`]. A failure ends the node.
    StartGathered,
    /// Refuse the administrator's request. A request without such a step has succeeded.
    Refuse(Refusal),
}

/// A step that concerns one channel. A span is an index into the last [`Survey`](super::Survey).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChannelStep {
    /// Store the block that the administrator has given.
    KeepJoinBlock,
    /// Delete the join block, and nothing else.
    ForgetJoinBlock,
    /// Mark the channel as being removed, so that a start after a crash only finishes the removal.
    BeginRemoval,
    /// Delete the mark that [`Self::BeginRemoval`] has written.
    EndRemoval,
    /// Add to the node's notes.
    Note(Note),
    /// Add to the node's notes, and go on even if that fails.
    TryNote(Note),
    /// Make the ledger durable, and then store which groups the channel has left.
    NoteLeft(Left),
    /// If the channel was taken over from stock orderers, note that the chain has continued beyond their last block.
    EndTakeover,
    /// Note that the files of Fabric's orderers must not be used again, if there are any.
    SpendTakeover,
    /// Open the ledger, or make an empty one.
    OpenLedger,
    CloseLedger,
    DeleteLedger,
    /// Move the ledger to a folder from which only the operator deletes it.
    SetLedgerAside,
    /// Read ledger and notes, and give [`Input::Surveyed`](super::Input::Surveyed).
    Survey,
    /// Order the channel in the group of this span, which starts if it does not run.
    Order {
        span: usize,
        group: GroupId,
        /// How the group comes to order the channel.
        opening: Opening,
        /// What clients see until enough members are in reach.
        arrival: Arrival,
        /// The stint that later events of the channel must carry.
        stint: Stint,
    },
    /// Start the group of a span that this node does not order, and give that group access to the channel's blocks.
    /// This step cannot fail.
    Assist(usize),
    /// Start the group of this span without the channel.
    StartGroup(usize),
    /// Remember the group of this span for [`GroupStep::Inquire`] and [`GroupStep::Rejoin`].
    Remember(usize),
    /// Pull the channel's blocks until this node is its consenter.
    Follow {
        /// Why this node follows the channel instead of ordering it.
        why: Why,
        /// The first block to pull. A crash may have left later ones without their certificates.
        next: u64,
        /// How often the follower has begun again. Selects the first source to ask.
        attempt: usize,
        /// Serve clients too: relay their envelopes to the group of this span, and collect the blocks that it pushes.
        relay: Option<usize>,
        /// The stint that later events of the channel must carry.
        stint: Stint,
    },
    /// Hold the channel's envelopes back for a move, and collect no more of its blocks in this group.
    LetMove(GroupId),
    /// Stop all work on the channel, end its clients' streams, and tell the other members.
    Leave,
    /// Give [`Input::Name`](super::Input::Name) for the channel's name in this group.
    LookAtName(GroupId),
    /// Delete the envelopes of this name that the group still has to pass on.
    DropBacklog(GroupId),
    /// Show the channel as waiting for its name in this group. Clients may read it if its span is given.
    HoldBack(GroupId, Option<usize>),
    /// Show that the channel's group has another chain of this name.
    ShowRefused,
    /// Give [`Event::TokenSigns`](super::Event::TokenSigns) once the HSM token signs again.
    AwaitToken(Stint),
    /// Show the channel as failed.
    ShowFailed(Occasion, String),
    /// Show why the channel's takeover has failed.
    ShowNotTakenOver(String),
    /// Show that the ledger has lost blocks that nobody else has.
    ShowShortfall,
    /// Show the channel as being removed.
    ShowRemoving,
    /// Show why the channel's removal has failed.
    ShowNotRemoved(String),
    /// Stop showing the channel, and give [`Input::Forgotten`](super::Input::Forgotten).
    Forget,
}

/// A step that concerns one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupStep {
    /// Note that the group has made a decision.
    NoteBegun,
    /// Stop the group's replica, which has nothing left to do up to instance `settled`.
    Sleep {
        /// The last instance delivered.
        settled: InstanceId,
        /// Whether the group wakes when a member or a frontend asks for it.
        is_on_call: bool,
    },
    /// Ask the group's members for their state, and give [`Input::CanReadmit`](super::Input::CanReadmit) if they could
    /// readmit this node.
    Inquire,
    /// Start the group without a channel.
    Rejoin,
    /// Cast (`true`) or withdraw (`false`) this node's vote to close the chain of this name.
    VoteOnClosing(ChannelId, bool),
}

/// Identifies one period in which a channel has one role. Events that carry an earlier stint are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stint(pub(super) u64);

/// How a group comes to order a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// This node votes to open the channel at the end of its ledger.
    Vote,
    /// The group has made blocks of the channel, so the channel must be open already.
    Past,
    /// This node asks the others how far the stock orderers have come, and votes to open the channel there.
    Takeover,
    /// The takeover from the stock orderers is complete.
    TakenOver,
}

/// What clients see of a channel that comes to a group.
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
    /// The node has given up the group in a recovery, and lacks the recovery block.
    Fenced,
    /// The node knows that the channel has left the group, and lacks the block that moved it.
    Left,
}

/// What has made a node look for its role in a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// The node's start, or the repair of the ledger.
    Start,
    /// The administrator's join.
    Join {
        /// Whether a ledger existed before the join. If so, it stays when the join fails.
        had_ledger: bool,
    },
    /// The channel has moved.
    Move,
    /// The channel was followed, or held back.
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
