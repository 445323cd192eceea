//! What a [`Life`](super::Life) has its host do.

use fabric_proto::ChannelId;
use mod_smart::{GroupId, InstanceId};

use crate::notes::{Left, Note};

/// One step. The host finishes each before it begins the next, and may crash between any two.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// If it fails, the host drops the channel's other steps and gives [`Input::Failed`](super::Input::Failed).
    Channel(ChannelId, ChannelStep),
    /// A failure is only logged.
    Group(GroupId, GroupStep),
    /// Start no group until [`Self::StartGathered`]: a group that recovers needs all its channels at once.
    Gather,
    /// Start them. A failure ends the node.
    StartGathered,
    /// Answer the administrator with this. Without such a step his request has succeeded.
    Refuse(Refusal),
}

/// A step that concerns one channel. A span is an index into the last [`Survey`](super::Survey).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChannelStep {
    /// Store the block that the administrator has given.
    KeepJoinBlock,
    /// Delete that block, and nothing else.
    ForgetJoinBlock,
    /// Note that after a crash nothing goes on but the removal.
    BeginRemoval,
    /// Delete that note.
    EndRemoval,
    /// Add to the node's notes.
    Note(Note),
    /// The same, but go on if it fails.
    TryNote(Note),
    /// Make the ledger durable, and then this note.
    NoteLeft(Left),
    /// Note that the channel has gone on behind what was taken over from Fabric's orderers, if it was.
    EndTakeover,
    /// Note that the files of Fabric's orderers must not be used again, if there are any.
    SpendTakeover,
    /// Open the ledger, or make an empty one.
    OpenLedger,
    /// Let go of it.
    CloseLedger,
    /// Delete it.
    DeleteLedger,
    /// Move it to where only the operator deletes it.
    SetLedgerAside,
    /// Read ledger and notes, and give [`Input::Surveyed`](super::Input::Surveyed).
    Survey,
    /// Order the channel in the group of this span, which starts if it does not run.
    Order {
        /// The span.
        span: usize,
        /// Its group.
        group: GroupId,
        /// How the group comes to order it.
        opening: Opening,
        /// What clients see meanwhile.
        arrival: Arrival,
        /// For the events that follow.
        stint: Stint,
    },
    /// Start the group of a span that this node does not order, and show it the channel's blocks. This cannot fail.
    Assist(usize),
    /// Start the group of this span without the channel.
    StartGroup(usize),
    /// Remember the group of this span for [`GroupStep::Inquire`] and [`GroupStep::Rejoin`].
    Remember(usize),
    /// Pull the channel's blocks until this node is its consenter.
    Follow {
        /// Why it is none yet.
        why: Why,
        /// The first block to pull. A crash may have left later ones without their certificates.
        next: u64,
        /// Where among the sources to begin.
        attempt: usize,
        /// Serve clients too: relay their envelopes to the group of this span, and collect the blocks that it pushes.
        relay: Option<usize>,
        /// For the events that follow.
        stint: Stint,
    },
    /// Let the channel's envelopes wait, and collect no more of its blocks in this group.
    LetMove(GroupId),
    /// Stop all work on the channel, end its clients' streams, and tell the other members.
    Leave,
    /// Give [`Input::Name`](super::Input::Name) for the channel's name in this group.
    LookAtName(GroupId),
    /// Delete the envelopes of this name that the group still has to pass on.
    DropBacklog(GroupId),
    /// Show the channel as waiting for its name in this group. Clients may read it if its span is given.
    HoldBack(GroupId, Option<usize>),
    /// Show that its group has another chain of this name.
    ShowRefused,
    /// Give [`Event::TokenSigns`](super::Event::TokenSigns) when that is so.
    AwaitToken(Stint),
    /// Show the channel as failed.
    ShowFailed(Occasion, String),
    /// Show why its takeover has failed.
    ShowNotTakenOver(String),
    /// Show that the ledger has lost blocks that nobody else has.
    ShowShortfall,
    /// Show it as being removed.
    ShowRemoving,
    /// Show why its removal has failed.
    ShowNotRemoved(String),
    /// Show it no more, and give [`Input::Forgotten`](super::Input::Forgotten).
    Forget,
}

/// A step that concerns one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupStep {
    /// Note that it has made a decision.
    NoteBegun,
    /// Stop its replica, which has nothing left to do up to this instance.
    Sleep {
        /// The last instance delivered.
        settled: InstanceId,
        /// Does it wake when a member or a frontend asks for it?
        is_on_call: bool,
    },
    /// Ask its members what they have of it, and give [`Input::CanReadmit`](super::Input::CanReadmit) if they could.
    Inquire,
    /// Start it without a channel.
    Rejoin,
    /// See to it that this node's vote to close the chain of this name stands, or does not.
    VoteOnClosing(ChannelId, bool),
}

/// One period in which a channel has one role. An event of an earlier one is out of date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stint(pub(super) u64);

/// How a group comes to order a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// This node votes to open it where its ledger ends.
    Vote,
    /// The group has made blocks of it, so it must be open.
    Past,
    /// This node asks the others how far Fabric's orderers have come, and votes for that.
    Takeover,
    /// That is done.
    TakenOver,
}

/// What clients see of a channel that comes to a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// It is served, and refuses envelopes until enough members are in reach.
    Here,
    /// It was served by another group just now: its envelopes wait until enough members are in reach.
    Moving,
}

/// Why a node follows a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// It lacks the block that it was joined with.
    Onboarding,
    /// It is no consenter.
    NoMember,
    /// It has given up the group in a recovery, and lacks the recovery block.
    Fenced,
    /// It knows that the channel has left the group, and lacks the block that moved it.
    Left,
}

/// What has made a node look for its role in a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// Its own start, or the repair of the ledger.
    Start,
    /// The administrator's join.
    Join {
        /// Was there a ledger before? It stays if the join fails.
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
    /// The channel is joined.
    Exists,
    /// It is not.
    NotFound,
    /// It is being removed.
    Removing,
    /// A step has failed for this cause.
    Failed(String),
}
