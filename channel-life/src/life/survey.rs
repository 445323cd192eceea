//! What a node's disk says about one channel, and the role that follows from it.

use std::collections::BTreeSet;
use std::sync::Arc;

use fabric_proto::block::Tip;
use mod_smart::GroupId;

use super::step::{Opening, Why};
use crate::notes::{DepartureKind, Genesis, Left, Mark, Notes};

/// A channel's ledger and notes at one moment.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The hash of block 0; all zeros while the ledger is empty.
    pub genesis: Genesis,
    /// The number of blocks in the ledger.
    pub height: u64,
    /// The first block without a certificate, or the height at a node that collects none.
    pub next: u64,
    /// The spans of the chain, oldest first. Empty as long as the ledger lacks the join block.
    pub spans: Vec<Span>,
    /// The groups that channels of this name have left here.
    pub left: Left,
    /// The groups that this node has given up in a recovery, by [`Span::members`].
    pub fenced: BTreeSet<GroupId>,
    /// What became of a chain of Fabric's orderers.
    pub mark: Option<Mark>,
    /// The node's other notes.
    pub notes: Arc<Notes>,
}

/// Consecutive blocks that one group orders.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// Block 0, or the block that moved the channel here.
    pub founded_at: Tip,
    /// Whether the span's last stored block was ordered by its group, and not by stock orderers or a recovery.
    pub has_begun: bool,
    /// Whether a recovery has made the span's last stored block.
    pub is_given_up: bool,
    /// The span's group id, under the settings with which that group has run on this node.
    pub group: GroupId,
    /// The span's group id, under this node's current settings.
    pub configured: GroupId,
    /// The group id that the span's consenters have under plain settings, whatever this node's settings are.
    pub members: GroupId,
    /// Whether this node is one of the span's consenters.
    pub is_member: bool,
    /// Does [`Self::group`] have a folder here?
    pub has_folder: bool,
    /// Whether the span's configuration names an orderer besides this node.
    pub has_other_orderers: bool,
    /// Whether this node consents to the level at which the span's group closes chains.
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
    /// The index of the span that block [`Self::next`] belongs to. While the block of a move lacks its certificate,
    /// this is the span before the move.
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
        // If the ledger already has later blocks, the old group is needed only for the missing certificates, and can
        // give them only if its folder still exists.
        let is_closed = has(span.group, DepartureKind::Ended) || has_moved && !(has_later && span.has_folder);
        match span {
            _ if self.fenced.contains(&span.members) => Role::Follower(Why::Fenced),
            _ if is_closed => Role::Follower(Why::Left),
            Span { is_member: false, .. } => Role::Follower(Why::NoMember),
            // A group that the channel has left is the one that was founded here, whatever the settings are now.
            _ => Role::Consenter(if has_later { span.group } else { span.configured }),
        }
    }

    /// How the group of this span comes to order the channel.
    pub(super) fn opening(&self, span: &Span) -> Opening {
        let founded_at = span.founded_at.number;
        match self.mark {
            Some(Mark::Asking(last)) if last.min(self.height) >= founded_at => Opening::Takeover,
            Some(Mark::Open(last)) if last >= founded_at => Opening::TakenOver,
            // A group that has forgotten these blocks would order others in their place.
            _ if self.height > founded_at + 1 => Opening::Past,
            _ => Opening::Vote,
        }
    }

    /// The spans before the present one.
    pub(super) fn former(&self) -> &[Span] {
        &self.spans[..self.present().unwrap_or(0)]
    }

    /// Whether this node starts the group of a former span, for late members and for its backlog. It never does after a
    /// recovery: the group's journal may have blocks that the chain lacks, even at a node that took no part.
    pub(super) fn assists(&self, span: &Span) -> bool {
        span.is_member && span.has_folder && !span.is_given_up && !self.fenced.contains(&span.members)
    }
}
