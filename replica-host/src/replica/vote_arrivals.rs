//! Measures how long after the first vote of a round each member's vote arrives.
//!
//! A quorum waits for its slowest member, so these delays show where a group's latency comes from. No decision depends
//! on them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use mod_smart::certificate::{Vote, VoteKind};
use mod_smart::quorum::Voters;
use mod_smart::{InstanceId, ReplicaId};

/// For each member of a group, how long after the first vote of a round its votes arrive.
#[derive(Debug, Default)]
pub struct VoteArrivals(Mutex<Arrivals>);

#[derive(Debug, Default)]
struct Arrivals {
    /// The most recent rounds, oldest first.
    rounds: VecDeque<Round>,
    delays: BTreeMap<ReplicaId, VoteDelays>,
}

/// The WRITE or the ACCEPT round of one instance: when its first vote arrived, and who has voted.
#[derive(Debug)]
struct Round {
    instance: InstanceId,
    kind: VoteKind,
    began: Instant,
    seen: Voters,
}

/// The accumulated delays of one member's votes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VoteDelays {
    /// How many votes were measured.
    pub votes: u64,
    /// The sum of the measured votes' delays.
    pub total: Duration,
}

impl VoteArrivals {
    /// Records the arrival of a verified vote.
    pub fn note(&self, voter: ReplicaId, vote: &Vote) {
        self.note_at(voter, vote, Instant::now());
    }

    /// The delays so far, by member.
    #[must_use]
    pub fn read(&self) -> BTreeMap<ReplicaId, VoteDelays> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).delays.clone()
    }

    fn note_at(&self, voter: ReplicaId, vote: &Vote, now: Instant) {
        let mut arrivals = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_this = |round: &&mut Round| round.instance == vote.instance && round.kind == vote.kind;
        let began = match arrivals.rounds.iter_mut().rev().find(is_this) {
            Some(round) => {
                // Votes are sent again after a connection broke; the first one counts.
                if !round.seen.insert(voter) {
                    return;
                }
                round.began
            }
            None => {
                if arrivals.rounds.len() >= ROUNDS_MAX {
                    arrivals.rounds.pop_front();
                }
                let mut seen = Voters::default();
                seen.insert(voter);
                arrivals.rounds.push_back(Round { instance: vote.instance, kind: vote.kind, began: now, seen });
                now
            }
        };
        let delays = arrivals.delays.entry(voter).or_default();
        delays.votes += 1;
        delays.total += now.saturating_duration_since(began);
    }
}

/// How many voting rounds are remembered. A late vote of a forgotten round counts as the first of that round, with no
/// delay.
const ROUNDS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use mod_smart::{Digest, Epoch};

    use super::*;

    #[test]
    fn the_delay_is_counted_from_the_first_vote_of_the_same_kind_and_once() {
        let arrivals = VoteArrivals::default();
        let now = Instant::now();
        let vote =
            |kind, instance| Vote { kind, instance: InstanceId(instance), epoch: Epoch(0), digest: Digest([0; 32]) };
        let note = |replica, kind, instance, ms| {
            arrivals.note_at(ReplicaId(replica), &vote(kind, instance), now + Duration::from_millis(ms));
        };
        note(1, VoteKind::Write, 7, 0);
        note(2, VoteKind::Write, 7, 5);
        note(1, VoteKind::Accept, 7, 10);
        note(2, VoteKind::Accept, 7, 40);
        note(2, VoteKind::Accept, 7, 90);
        let delays = arrivals.read();
        assert_eq!(delays[&ReplicaId(1)], VoteDelays { votes: 2, total: Duration::ZERO });
        assert_eq!(delays[&ReplicaId(2)], VoteDelays { votes: 2, total: Duration::from_millis(35) });
    }

    #[test]
    fn what_is_kept_is_bounded() {
        let arrivals = VoteArrivals::default();
        for instance in 0..10_000 {
            let vote = Vote {
                kind: VoteKind::Write,
                instance: InstanceId(instance),
                epoch: Epoch(0),
                digest: Digest([0; 32]),
            };
            arrivals.note(ReplicaId(1), &vote);
        }
        assert_eq!(arrivals.0.lock().map(|arrivals| arrivals.rounds.len()).ok(), Some(ROUNDS_MAX));
    }
}
