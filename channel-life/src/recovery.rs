//! What a node gives up in a disaster recovery, and when it may (docs/internals/disaster-recovery.md).
//!
//! The node is stopped during a recovery, so it learns the outcome from its notes on disk, at the next start.

mod progress;

use std::collections::BTreeSet;

use fabric_proto::common::Block;
use fabric_proto::metadata::{metadata_value, ordered_by, parse_signatures_slot};
use mod_smart::{GroupId, ReplicaId, View, Voters};

pub use self::progress::{Awaited, Progress, Step, next_step};
use crate::notes::{DepartureKind, Genesis, Left};
use crate::serving::Reason;

/// The groups that a disaster recovery of one channel ends for good: every group under which a block of the proposal
/// was made.
#[derive(Clone, Debug)]
pub struct Fence {
    genesis: Genesis,
    /// Each ended group's id, and its id under the baseline settings `PLAIN`. The last entry is the group under which
    /// the recovery block was made.
    groups: Vec<(GroupId, GroupId)>,
}

impl Fence {
    /// `groups` has the group of each proposed block, and last the group that the recovery leads to, which is not
    /// fenced. Each entry is a group's id and its id under the baseline settings `PLAIN`.
    pub fn new(genesis: Genesis, groups: impl IntoIterator<Item = (GroupId, GroupId)>) -> Self {
        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.pop();
        Self { genesis, groups }
    }

    /// The group ids that a node must record as given up before it signs the recovery block. They stay valid if the
    /// node's settings change.
    pub fn members(&self) -> impl Iterator<Item = GroupId> {
        self.groups.iter().map(|(_, members)| *members)
    }

    /// Also records the given-up groups as ended in `left`, the list of groups that the channel has left, because
    /// earlier releases read only that list.
    pub fn add_to(&self, left: &mut Left) {
        for (group, _) in &self.groups {
            left.add(self.genesis, *group, DepartureKind::Ended);
        }
    }

    /// Whether this node's records show that the channel has already left the group that the recovery would end. A
    /// record that the node made by giving the group up itself is no such evidence.
    #[must_use]
    pub fn has_seen_move(&self, left: &Left, fenced: &BTreeSet<GroupId>) -> bool {
        self.groups.last().is_some_and(|(group, members)| {
            let has = |departure| left.has(self.genesis, *group, departure);
            has(DepartureKind::Moved) || has(DepartureKind::Ended) && !fenced.contains(members)
        })
    }
}

/// Whether the `running` members and this node could form a quorum, in which case the group needs no recovery. `f`
/// Byzantine members cannot fake such a quorum.
#[must_use]
pub fn may_be_alive(view: &View, running: Voters, me: Option<ReplicaId>) -> bool {
    !running.is_empty() && view.is_quorum(running.iter().chain(me).collect())
}

/// Whether a member that has lost its disk can return while the `running` members are up. Empty nodes that start
/// without a quorum of others could begin another chain.
#[must_use]
pub fn may_be_restored(view: &View, running: Voters, me: ReplicaId) -> bool {
    view.is_quorum(running.iter().filter(|member| *member != me).collect())
}

/// What an orderer's answer to a Broadcast shows about who votes in a channel's group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VotingReport {
    /// The orderer serves the channel, or runs a release that does not report problems with voting.
    NoComplaint,
    /// The orderer says that it does not vote in the channel's group.
    DoesNotVote,
    /// The orderer says that the voting members are no quorum.
    TooFewVote,
    /// The orderer does not answer, or refuses for a reason that has nothing to do with voting.
    Unclear,
}

impl VotingReport {
    /// Classifies the text with which an orderer refuses a valid envelope, by the `[label]` at its start.
    #[must_use]
    pub fn of_refusal(text: &str) -> Self {
        match Reason::of_coded(text) {
            Some(Reason::TooFewVote | Reason::JournalsLost) => Self::TooFewVote,
            Some(Reason::NotVoting) => Self::DoesNotVote,
            _ => Self::Unclear,
        }
    }
}

/// Whether the group needs the journal of the stopped member `me`, although a quorum of others is `running`. A member
/// that says that it or too many others do not vote only removes itself from that quorum, as it could by not running.
/// The journal is also needed if more answers say that too few vote than report no problem. Only there do endpoints of
/// no known member count.
#[must_use]
pub fn needs_journal(view: &View, running: Voters, me: ReplicaId, heard: &[(Option<ReplicaId>, VotingReport)]) -> bool {
    let complains = |member| {
        [VotingReport::DoesNotVote, VotingReport::TooFewVote].iter().any(|it| heard.contains(&(Some(member), *it)))
    };
    let count = |wanted: VotingReport| heard.iter().filter(|(_, said)| *said == wanted).count();
    !may_be_restored(view, running.iter().filter(|member| !complains(*member)).collect(), me)
        || count(VotingReport::TooFewVote) > count(VotingReport::NoComplaint)
}

/// How many members must start for a new group to begin, even if they are those with the least voting weight.
#[must_use]
pub fn founders(view: &View) -> usize {
    let lightest = by_weight(view);
    (1..view.n())
        .find(|count| view.is_founding_quorum(lightest[..*count].iter().copied().collect()))
        .unwrap_or(view.n())
}

/// Whether every quorum of the group `old`, which can sign the recovery block, is enough to begin the group `new` with
/// the same consenters.
#[must_use]
pub fn any_quorum_founds(old: &View, new: &View) -> bool {
    !old.is_quorum(by_weight(old).into_iter().rev().take(founders(new) - 1).collect())
}

/// The members in ascending order of voting weight.
fn by_weight(view: &View) -> Vec<ReplicaId> {
    let mut members: Vec<ReplicaId> = view.replicas().collect();
    members.sort_by_key(|member| view.weight(*member));
    members
}

/// Whether this is a config block that was signed in a disaster recovery, and not ordered by consensus.
#[must_use]
pub fn is_by_recovery(block: &Block) -> bool {
    let signed = block.metadata.as_ref().and_then(|metadata| parse_signatures_slot(metadata).ok());
    signed
        .zip(block.header.as_ref())
        .is_some_and(|(signed, header)| signed.value == metadata_value(header.number, ordered_by(0)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn view(n: usize) -> View {
        View::flat(GroupId([1; 32]), n).unwrap()
    }

    #[test]
    fn a_fence_ends_every_group_but_the_new_one_and_is_not_taken_for_a_move() {
        let fence = Fence::new([9; 32], [1, 2, 3].map(|it| (GroupId([it; 32]), GroupId([10 + it; 32]))));
        let (mut left, fenced) = (Left::default(), fence.members().collect());
        fence.add_to(&mut left);
        assert_eq!(fenced, BTreeSet::from([GroupId([11; 32]), GroupId([12; 32])]));
        assert!(!fence.has_seen_move(&left, &fenced));
        assert!(fence.has_seen_move(&left, &BTreeSet::new()), "others have proven that one");
        left.add([9; 32], GroupId([2; 32]), DepartureKind::Moved);
        assert!(fence.has_seen_move(&left, &fenced));
    }

    #[test]
    fn neither_one_byzantine_member_nor_a_lone_node_itself_prevents_a_recovery() {
        let is_alive = |n, running| may_be_alive(&view(n), Voters::from_bits(running), Some(ReplicaId(0)));
        assert_eq!([is_alive(1, 0), is_alive(4, 0b0010), is_alive(4, 0b0110)], [false, false, true]);
    }

    #[test]
    fn a_node_is_restored_only_beside_a_quorum_of_others() {
        let may = |n, running| may_be_restored(&view(n), Voters::from_bits(running), ReplicaId(0));
        assert_eq!([may(4, 0b1110), may(3, 0b110)], [true; 2]);
        assert_eq!([may(4, 0b0111), may(2, 0b10), may(1, 0)], [false; 3]);
    }

    #[test]
    fn a_journal_is_needed_if_the_others_say_that_too_few_of_them_vote() {
        let needs = |n, heard: &[(Option<ReplicaId>, VotingReport)]| {
            needs_journal(&view(n), view(n).replicas().collect(), ReplicaId(0), heard)
        };
        let content = (Some(ReplicaId(1)), VotingReport::NoComplaint);
        let silent = (Some(ReplicaId(2)), VotingReport::of_refusal(&Reason::NotVoting.coded("why")));
        let endpoint = (None, VotingReport::of_refusal(&Reason::JournalsLost.coded("why")));
        let stuck = (Some(ReplicaId(2)), VotingReport::of_refusal(&Reason::Standstill.coded("why")));
        assert_eq!([needs(4, &[content, silent]), needs(4, &[endpoint])], [true; 2]);
        assert_eq!([needs(7, &[content, silent]), needs(4, &[content, endpoint])], [false; 2]);
        assert_eq!([needs(4, &[stuck]), needs(4, &[])], [false; 2]);
    }

    #[test]
    fn only_the_code_of_a_refusal_is_testimony() {
        let quoting = Reason::Failed.coded(&Reason::TooFewVote.coded(Reason::TooFewVote.cause()));
        let texts = [quoting.as_str(), Reason::NotVoting.cause(), "[of_a_later_release] why", ""];
        assert_eq!(texts.map(VotingReport::of_refusal), [VotingReport::Unclear; 4]);
        assert_eq!(VotingReport::of_refusal("[too_few_vote] in other words"), VotingReport::TooFewVote);
    }

    #[test]
    fn those_who_can_sign_can_begin_in_a_group_of_four_but_not_of_three() {
        assert_eq!([4, 3].map(|n| any_quorum_founds(&view(n), &view(n))), [true, false]);
    }
}
