//! Counts distinct voters for a digest, reporting the threshold exactly once. The caller defines the threshold.

use std::collections::BTreeMap;

use crate::certificate::SignedVote;
use crate::id::{Digest, ReplicaId};
use crate::quorum::Voters;

/// The votes of one kind in one epoch of one instance.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    votes: BTreeMap<ReplicaId, SignedVote>,
    reached: bool,
}

/// What a vote did to a tally.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Counted {
    /// The votes for the digest are not a quorum yet, or a quorum was reported before.
    Waiting,
    /// The same vote was counted before.
    Duplicate,
    /// This vote reaches the threshold for its digest.
    Reached,
    /// The voter voted for another digest before; the first vote counts.
    Double,
}

impl Tally {
    pub(crate) fn count(&mut self, vote: SignedVote, is_enough: impl Fn(Voters) -> bool) -> Counted {
        if let Some(earlier) = self.votes.get(&vote.voter) {
            return if earlier.vote == vote.vote { Counted::Duplicate } else { Counted::Double };
        }
        self.votes.insert(vote.voter, vote);
        if self.reached || !is_enough(self.voters(vote.vote.digest)) {
            return Counted::Waiting;
        }
        self.reached = true;
        Counted::Reached
    }

    /// The replicas that voted for this digest.
    pub(crate) fn voters(&self, digest: Digest) -> Voters {
        self.votes.values().filter(|v| v.vote.digest == digest).map(|v| v.voter).collect()
    }

    /// The votes for this digest, in the order of the voters.
    pub(crate) fn votes_for(&self, digest: Digest) -> Vec<SignedVote> {
        self.votes.values().filter(|v| v.vote.digest == digest).copied().collect()
    }

    /// The vote of this voter.
    pub(crate) fn vote_of(&self, voter: ReplicaId) -> Option<SignedVote> {
        self.votes.get(&voter).copied()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::certificate::{Vote, VoteKind};
    use crate::id::{Epoch, GroupId, InstanceId};
    use crate::quorum::View;
    use crate::seal::Signature;

    fn vote(voter: u16, digest: u8) -> SignedVote {
        let vote =
            Vote { kind: VoteKind::Write, instance: InstanceId(1), epoch: Epoch(0), digest: Digest([digest; 32]) };
        SignedVote { vote, voter: ReplicaId(voter), signature: Signature([0; 64]) }
    }

    #[test]
    fn a_quorum_is_said_once_and_a_repeated_vote_weighs_nothing() {
        let view = View::flat(GroupId([0; 32]), 4).unwrap();
        let is_quorum = |voters| view.is_quorum(voters);
        let mut tally = Tally::default();
        assert_eq!(tally.count(vote(0, 1), is_quorum), Counted::Waiting);
        assert_eq!(tally.count(vote(0, 1), is_quorum), Counted::Duplicate);
        assert_eq!(tally.count(vote(1, 1), is_quorum), Counted::Waiting);
        assert_eq!(tally.count(vote(2, 2), is_quorum), Counted::Waiting);
        assert_eq!(tally.count(vote(2, 1), is_quorum), Counted::Double);
        assert_eq!(tally.count(vote(3, 1), is_quorum), Counted::Reached);
        assert_eq!(tally.votes_for(Digest([1; 32])).len(), 3);
    }
}
