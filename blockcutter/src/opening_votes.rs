//! The replicas' votes to open a channel.
//!
//! A channel opens when a quorum votes for the same genesis block, or for the same tip of a chain that other nodes
//! ordered so far (`docs/internals/membership.md#joining-and-opening`). Only digests are kept: the vote that completes
//! a quorum carries the block. A replica's later vote replaces its earlier one, so an administrator can join again
//! after joining with the wrong file.

use std::collections::BTreeMap;

use fabric_proto::ChannelId;
use mod_smart::{ReplicaId, Voters};
use sha2::{Digest as _, Sha256};

use crate::limits::OPENING_VOTES_PER_REPLICA_MAX;

/// SHA-256 of the bytes of a genesis block: what replicas compare when they open a channel.
pub type GenesisDigest = [u8; 32];

/// Computes the [`GenesisDigest`] of a marshalled block.
#[must_use]
pub fn genesis_digest(genesis: &[u8]) -> GenesisDigest {
    Sha256::digest(genesis).into()
}

/// The votes for channels that are not open. Every listed channel has at least one vote.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpeningVotes {
    channels: BTreeMap<ChannelId, BTreeMap<ReplicaId, GenesisDigest>>,
}

/// One replica's vote to open one channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpeningVote {
    /// The channel to open.
    pub channel: ChannelId,
    /// The replica that votes.
    pub replica: ReplicaId,
    /// The genesis block voted for. Different digests for one channel are a conflict that its administrators must
    /// resolve.
    pub genesis: GenesisDigest,
}

impl OpeningVotes {
    /// Records a vote and returns the replicas that voted for the same block. `None` if the replica has too many
    /// outstanding votes.
    pub fn on_vote(&mut self, vote: OpeningVote) -> Option<Voters> {
        let OpeningVote { channel, replica, genesis } = vote;
        let is_replacement = self.channels.get(&channel).is_some_and(|votes| votes.contains_key(&replica));
        if !is_replacement && self.count_of(replica) >= OPENING_VOTES_PER_REPLICA_MAX {
            return None;
        }
        let votes = self.channels.entry(channel).or_default();
        votes.insert(replica, genesis);
        Some(votes.iter().filter(|(_, other)| **other == genesis).map(|(&replica, _)| replica).collect())
    }

    /// Whether this vote is recorded already.
    #[must_use]
    pub fn contains(&self, vote: &OpeningVote) -> bool {
        self.channels.get(&vote.channel).and_then(|votes| votes.get(&vote.replica)) == Some(&vote.genesis)
    }

    /// Drops the votes for a channel that has opened.
    pub fn remove(&mut self, channel: &ChannelId) {
        self.channels.remove(channel);
    }

    /// Drops all votes of a replica that has reached its limit. The replica repeats those that its administrator has
    /// not withdrawn.
    pub(crate) fn make_space(&mut self, replica: ReplicaId) {
        if self.count_of(replica) >= OPENING_VOTES_PER_REPLICA_MAX {
            self.channels.retain(|_, votes| {
                votes.remove(&replica);
                !votes.is_empty()
            });
        }
    }

    /// All votes, sorted by channel and replica.
    pub fn iter(&self) -> impl Iterator<Item = OpeningVote> {
        self.channels.iter().flat_map(|(channel, votes)| {
            votes.iter().map(|(&replica, &genesis)| OpeningVote { channel: channel.clone(), replica, genesis })
        })
    }

    fn count_of(&self, replica: ReplicaId) -> usize {
        self.channels.values().filter(|votes| votes.contains_key(&replica)).count()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn vote(channel: &str, replica: u16, genesis: u8) -> OpeningVote {
        let channel = ChannelId::new(channel).unwrap();
        OpeningVote { channel, replica: ReplicaId(replica), genesis: [genesis; 32] }
    }

    fn voters(replicas: &[u16]) -> Option<Voters> {
        Some(replicas.iter().copied().map(ReplicaId).collect())
    }

    #[test]
    fn asks_for_one_genesis_add_up_and_a_later_one_replaces_an_earlier() {
        let mut votes = OpeningVotes::default();
        assert_eq!(votes.on_vote(vote("ch", 0, 1)), voters(&[0]));
        assert_eq!(votes.on_vote(vote("ch", 1, 2)), voters(&[1]));
        assert_eq!(votes.on_vote(vote("ch", 2, 1)), voters(&[0, 2]));
        assert_eq!(votes.on_vote(vote("other", 3, 1)), voters(&[3]));
        assert_eq!(votes.on_vote(vote("ch", 0, 2)), voters(&[0, 1]));
        assert_eq!(votes.on_vote(vote("ch", 0, 2)), voters(&[0, 1]));
        assert_eq!(
            votes.iter().collect::<Vec<_>>(),
            [vote("ch", 0, 2), vote("ch", 1, 2), vote("ch", 2, 1), vote("other", 3, 1)]
        );
        assert!(
            votes.contains(&vote("ch", 2, 1))
                && !votes.contains(&vote("ch", 2, 2))
                && !votes.contains(&vote("ch", 3, 1))
        );
        votes.remove(&ChannelId::new("ch").unwrap());
        assert_eq!(votes.iter().count(), 1);
    }

    #[test]
    fn one_replica_cannot_fill_the_state() {
        let mut votes = OpeningVotes::default();
        for number in 0..OPENING_VOTES_PER_REPLICA_MAX {
            assert!(votes.on_vote(vote(&format!("ch{number}"), 0, 1)).is_some());
        }
        assert_eq!(votes.on_vote(vote("one-more", 0, 1)), None);
        assert_eq!(votes.on_vote(vote("ch0", 0, 2)), voters(&[0]), "a replacement needs no quota");
        assert!(votes.on_vote(vote("one-more", 1, 1)).is_some(), "others have their own quota");
    }
}
