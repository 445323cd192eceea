//! Counts the replicas' replies about a transaction: whether enough confirm it, and if not, why. Does no I/O.
//!
//! Answers need `f + 1` replicas, of which one is correct. A transaction's changes need a quorum. Each replica keeps
//! the locks of the changes that it has endorsed, and two quorums share a correct replica. So locks exclude each other
//! whichever replicas first ran the transactions.

use std::collections::BTreeMap;

use bytes::Bytes;
use replicated_service::{ReplicaId, View, Voters};

use crate::protocol::{Endorsement, Reply, Status};

pub struct VoteCount<'a> {
    view: &'a View,
    /// The hashes of the answers that the application has got, which the replicas must reproduce.
    expected: &'a [Bytes],
    master: Option<ReplicaId>,
    votes: Vec<(ReplicaId, Reply)>,
    heard: Voters,
}

/// Why too few replicas confirm a transaction.
#[derive(Debug, PartialEq, Eq)]
pub enum VoteFailure {
    /// Too few replicas could check the transaction, or concurrent commits explain their different results.
    Unconfirmed,
    /// A correct replica has a different answer to the statement with the index `step`, or has computed different
    /// changes if `step` is `None`.
    Differs {
        step: Option<usize>,
        /// Whether `f + 1` replicas agree with each other, and not with the master, the replica that gave the
        /// application its answers.
        is_against_master: bool,
    },
}

impl<'a> VoteCount<'a> {
    pub const fn new(view: &'a View, expected: &'a [Bytes], master: Option<ReplicaId>) -> Self {
        Self { view, expected, master, votes: Vec::new(), heard: Voters::NONE }
    }

    /// Records a reply, and returns whether it confirms the answers.
    pub fn add(&mut self, replica: ReplicaId, reply: Reply) -> bool {
        let confirms = reply.status() == Status::Done && reply.fingerprints == self.expected;
        // Do not count a member that is silent, lags or sends nonsense as heard. It may be one of the `f` faulty
        // members, so it must not shorten the wait for the others.
        if reply.status() != Status::Unfit {
            self.heard.insert(replica);
        }
        self.votes.extend((reply.status() == Status::Done).then_some((replica, reply)));
        confirms
    }

    /// The replicas that have replied properly, even if only to say that they could not run the transaction.
    pub const fn heard(&self) -> Voters {
        self.heard
    }

    /// The votes of a sufficient set of replicas that confirm the answers and agree on the transaction's end, if there
    /// is one.
    pub fn agreed(&self) -> Option<Vec<&(ReplicaId, Reply)>> {
        let mut confirming = self.votes.iter().filter(|(_, reply)| reply.fingerprints == self.expected);
        confirming.find_map(|(_, reply)| {
            let alike: Vec<_> = self.votes.iter().filter(|(_, other)| are_alike(reply, other)).collect();
            let voters = alike.iter().map(|(replica, _)| *replica).collect();
            let has_effects = reply.endorsement.as_ref().is_some_and(|it| !it.effects.is_empty());
            (if has_effects { self.view.is_quorum(voters) } else { self.view.is_believable(voters) }).then_some(alike)
        })
    }

    /// The endorsement that `votes` share, with those tables that `f + 1` of them list as `unchanged`: no concurrent
    /// commit may have written these. All correct replicas name a table that the transaction has read, so a faulty
    /// replica can neither add a table nor leave one out.
    pub fn endorsement(&self, votes: &[&(ReplicaId, Reply)]) -> Option<Endorsement> {
        let mut voters = BTreeMap::<&String, Voters>::new();
        for (replica, reply) in votes {
            for table in reply.endorsement.iter().flat_map(|it| &it.unchanged) {
                voters.entry(table).or_insert(Voters::NONE).insert(*replica);
            }
        }
        voters.retain(|_, voters| self.view.is_believable(*voters));
        Some(Endorsement { unchanged: voters.into_keys().cloned().collect(), ..votes.first()?.1.endorsement.clone()? })
    }

    /// Explains why the transaction is not confirmed. `may_be_outdated(step, commits)` tells whether a replica that has
    /// seen that many commits may rightly differ at that statement.
    pub fn failure(&self, may_be_outdated: impl Fn(usize, u64) -> bool) -> VoteFailure {
        let of_master = self
            .votes
            .iter()
            .find(|(replica, _)| Some(*replica) == self.master)
            .and_then(|it| it.1.endorsement.as_ref());
        let is_disturbed =
            |it: &Endorsement| it.error.as_ref().is_some_and(|it| it.is_circumstantial() || it.sees_later_commits());
        let dissent = |vote: &'_ (ReplicaId, Reply)| {
            let (_, Reply { fingerprints, outdated, endorsement, commits, .. }) = vote;
            let step = (0..self.expected.len()).find(|step| fingerprints.get(*step) != Some(&self.expected[*step]));
            let differs = match (step, endorsement.as_ref().zip(of_master)) {
                (Some(step), _) => !outdated.contains(&(step as u32)),
                (None, Some((own, other))) => !own.is_like(other) && !is_disturbed(own) && !is_disturbed(other),
                (None, None) => false,
            };
            (differs && !may_be_outdated(step.unwrap_or(self.expected.len()), *commits)).then_some(step)
        };
        let dissenting: Vec<_> = self.votes.iter().filter_map(|vote| Some((vote, dissent(vote)?))).collect();
        let are_believable = |with: Option<&Reply>| {
            let alike = dissenting.iter().filter(|((_, reply), _)| with.is_none_or(|with| are_alike(with, reply)));
            self.view.is_believable(alike.map(|((replica, _), _)| *replica).collect())
        };
        if !are_believable(None) {
            return VoteFailure::Unconfirmed;
        }
        let against = dissenting.iter().find(|((_, reply), _)| are_believable(Some(reply)));
        VoteFailure::Differs {
            step: against.or(dissenting.first()).and_then(|(_, step)| *step),
            is_against_master: against.is_some(),
        }
    }
}

fn are_alike(one: &Reply, other: &Reply) -> bool {
    let endorsements = one.endorsement.as_ref().zip(other.endorsement.as_ref());
    one.fingerprints == other.fingerprints
        && endorsements.map_or(one.endorsement == other.endorsement, |(a, b)| a.is_like(b))
}

#[cfg(test)]
mod tests {
    use replicated_service::testing::Circumstances;

    use super::*;

    /// Each vote is its fingerprints as letters, and after a colon its effects. The first is the master's. `!` is a
    /// conflict.
    fn count(votes: &[&'static str]) -> Result<usize, VoteFailure> {
        let (view, expected) = (Circumstances::new(0).at().membership().view().clone(), ["a", "b"].map(Bytes::from));
        let mut vote_count = VoteCount::new(&view, &expected, Some(ReplicaId(0)));
        for (replica, vote) in view.replicas().zip(votes) {
            let (answers, effects) = vote.split_once(':').unwrap_or((vote, ""));
            let fingerprints = answers.bytes().map(|letter| vec![letter].into()).collect();
            let outdated = answers.find('!').map(|step| step as u32).into_iter().collect();
            let endorsement = Some(Endorsement { effects: effects.into(), ..Endorsement::default() });
            vote_count.add(replica, Reply { fingerprints, outdated, endorsement, ..Status::Done.into() });
        }
        vote_count.agreed().map(|votes| votes.len()).ok_or_else(|| vote_count.failure(|_, _| false))
    }

    #[test]
    fn answers_take_two_of_four_and_effects_three() {
        assert_eq!(count(&["ab", "ax", "ab"]), Ok(2));
        assert_eq!(count(&["ab:1", "ab:1"]), Err(VoteFailure::Unconfirmed));
        assert_eq!(count(&["ab:1", "ab:2", "ab:1", "ab:1"]), Ok(3));
        assert_eq!(count(&["ab:lie", "ab:1", "ab:1", "ab:1"]), Ok(3), "its answers were true");
    }

    #[test]
    fn one_replica_neither_adds_nor_hides_a_table_that_must_be_unchanged() {
        let view = Circumstances::new(0).at().membership().view().clone();
        let mut vote_count = VoteCount::new(&view, &[], None);
        for (replica, tables) in view.replicas().zip(["busy busy", "read cached", "read"]) {
            let unchanged = tables.split(' ').map(str::to_owned).collect();
            let endorsement = Some(Endorsement { effects: "1".into(), unchanged, ..Endorsement::default() });
            vote_count.add(replica, Reply { endorsement, ..Status::Done.into() });
        }
        let endorsement = vote_count.agreed().and_then(|votes| vote_count.endorsement(&votes));
        assert_eq!(endorsement.unwrap_or_default().unchanged, ["read"]);
    }

    #[test]
    fn a_master_is_blamed_only_by_two_that_agree_and_have_met_no_conflict() {
        let differs = |step, is_against_master| Err(VoteFailure::Differs { step, is_against_master });
        assert_eq!(count(&["ab", "xb"]), Err(VoteFailure::Unconfirmed));
        assert_eq!(count(&["ab", "a!", "a!", "xb"]), Err(VoteFailure::Unconfirmed));
        assert_eq!(count(&["ab", "xb", "ay", "ay"]), differs(Some(1), true));
        assert_eq!(count(&["ab", "ax", "ay", "az"]), differs(Some(1), false));
        assert_eq!(count(&["ab:1", "ab:2", "ab:3", "ab:4"]), differs(None, false));
    }
}
