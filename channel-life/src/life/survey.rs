//! What a node's disk says about one channel, and the role that follows from it.

use std::collections::BTreeSet;
use std::sync::Arc;

use fabric_proto::block::Tip;
use mod_smart::GroupId;

use super::step::{Opening, Why};
use crate::notes::{DepartureKind, Genesis, Left, Mark, Notes};

/// What a node's disk says about one channel at one moment: its ledger, and the node's notes about groups and removals.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The hash of block 0; all zeros while the ledger is empty.
    pub genesis: Genesis,
    /// The number of blocks in the ledger.
    pub height: u64,
    /// The first block without a certificate, or the height at a node that collects none.
    pub next: u64,
    /// The runs of blocks that one group has ordered each, oldest first. Empty as long as the ledger lacks the join
    /// block.
    pub spans: Vec<Span>,
    /// The groups that channels of this name have moved away from, as recorded on this node's disk.
    pub left: Left,
    /// The groups from which this node has barred itself in a disaster recovery, by their ids in [`Span::members`].
    pub fenced: BTreeSet<GroupId>,
    /// How far the takeover of this channel from a stock orderer has come. `None` if there was none.
    pub mark: Option<Mark>,
    /// The node's records of which groups have made a decision, and which channel names were removed or used again.
    pub notes: Arc<Notes>,
}

/// Consecutive blocks that one group orders.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// The block after which the span begins: block 0, or the config block that moved the channel to this group.
    pub founded_at: Tip,
    /// Whether the span's last stored block was ordered by its group, and not made by stock orderers or in a disaster
    /// recovery.
    pub has_begun: bool,
    /// Whether the span ends with a block of a disaster recovery, in which the operators have given its group up.
    pub is_given_up: bool,
    /// The span's group id, under the settings with which that group has run on this node.
    pub group: GroupId,
    /// The span's group id, under this node's current settings.
    pub configured: GroupId,
    /// The group id of the span's consenters under the baseline settings `PLAIN`. It stays the same whatever this
    /// node's settings are.
    pub members: GroupId,
    /// Whether this node is one of the span's consenters.
    pub is_member: bool,
    /// Whether this node's data folder has files of the span's group.
    pub has_folder: bool,
    /// Whether the span's configuration names an orderer besides this node.
    pub has_other_orderers: bool,
    /// Whether this node consents to the level (rule version) at which the span's group can close an old chain, so that
    /// its name can be used again.
    pub may_close: bool,
}

/// What a node is in a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The node orders the channel in this group.
    Consenter(GroupId),
    /// The node pulls the channel's blocks.
    Follower(Why),
}

impl Survey {
    /// The index of the span whose group orders the first uncertified block. While the config block that moves the
    /// channel lacks its certificate, this is the span before the move.
    #[must_use]
    pub fn present(&self) -> Option<usize> {
        self.spans.iter().rposition(|span| span.founded_at.number < self.next.max(1))
    }

    #[must_use]
    pub fn role(&self) -> Role {
        let Some(at) = self.present() else { return Role::Follower(Why::Onboarding) };
        let (span, has_later) = (&self.spans[at], at + 1 < self.spans.len());
        let has = |group, departure| self.left.has(self.genesis, group, departure);
        let has_moved = has(span.group, DepartureKind::Moved) || has(span.members, DepartureKind::Moved);
        // Do not return to a group that the channel has left. The exception is a ledger that has later blocks but lacks
        // certificates, which the old group can still give if its folder exists.
        let is_closed = has(span.group, DepartureKind::Ended) || has_moved && !(has_later && span.has_folder);
        match span {
            _ if self.fenced.contains(&span.members) => Role::Follower(Why::Fenced),
            _ if is_closed => Role::Follower(Why::Left),
            Span { is_member: false, .. } => Role::Follower(Why::NoMember),
            // For a group that the channel has left, use the id under which it has run here, even if this node's
            // settings have changed since.
            _ => Role::Consenter(if has_later { span.group } else { span.configured }),
        }
    }

    /// How the group of this span comes to order the channel.
    pub(super) fn opening(&self, span: &Span) -> Opening {
        let founded_at = span.founded_at.number;
        match self.mark {
            Some(Mark::Asking(last)) if last.min(self.height) >= founded_at => Opening::Takeover,
            Some(Mark::Open(last)) if last >= founded_at => Opening::TakenOver,
            // The ledger has blocks of this group, so do not vote to open the channel again. A group that has forgotten
            // these blocks would order others in their place.
            _ if self.height > founded_at + 1 => Opening::Past,
            _ => Opening::Vote,
        }
    }

    /// The spans of the chain whose groups the channel has left.
    pub(super) fn former(&self) -> &[Span] {
        &self.spans[..self.present().unwrap_or(0)]
    }

    /// Whether this node starts the group of an earlier span, to serve late members and to resubmit the envelopes left
    /// there. It never does after a disaster recovery: the group's journal may have blocks that the chain lacks, even
    /// at a node that took no part.
    pub(super) fn assists(&self, span: &Span) -> bool {
        span.is_member && span.has_folder && !span.is_given_up && !self.fenced.contains(&span.members)
    }
}
