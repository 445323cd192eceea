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

/// The votes for channels that are not open. Every listed replica has at least one vote.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpeningVotes {
    /// Keyed by replica first, so that the cost of a vote does not grow with the number of channels.
    replicas: BTreeMap<ReplicaId, BTreeMap<ChannelId, GenesisDigest>>,
}

/// One replica's vote to open one channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpeningVote {
    pub channel: ChannelId,
    pub replica: ReplicaId,
    /// The digest of the genesis block voted for. Different digests for one channel are a conflict that its
    /// administrators must resolve.
    pub genesis: GenesisDigest,
}

impl OpeningVotes {
    /// Records a vote to open a channel, and returns the replicas that voted for the same block. `None` if the replica
    /// has too many outstanding votes.
    pub fn on_vote(&mut self, vote: OpeningVote) -> Option<Voters> {
        let OpeningVote { channel, replica, genesis } = vote;
        let own = self.replicas.entry(replica).or_default();
        if own.len() >= OPENING_VOTES_PER_REPLICA_MAX && !own.contains_key(&channel) {
            return None;
        }
        own.insert(channel.clone(), genesis);
        let agreeing = self.replicas.iter().filter(|(_, votes)| votes.get(&channel) == Some(&genesis));
        Some(agreeing.map(|(&replica, _)| replica).collect())
    }

    /// Whether this vote is recorded already.
    #[must_use]
    pub fn contains(&self, vote: &OpeningVote) -> bool {
        self.replicas.get(&vote.replica).and_then(|votes| votes.get(&vote.channel)) == Some(&vote.genesis)
    }

    /// Drops the votes for a channel that has opened.
    pub fn remove(&mut self, channel: &ChannelId) {
        self.replicas.retain(|_, votes| {
            votes.remove(channel);
            !votes.is_empty()
        });
    }

    /// Drops all of a replica's votes to open channels, if it has [`OPENING_VOTES_PER_REPLICA_MAX`] of them. The
    /// replica repeats those that its administrator has not withdrawn.
    pub(crate) fn make_space(&mut self, replica: ReplicaId) {
        if self.replicas.get(&replica).is_some_and(|votes| votes.len() >= OPENING_VOTES_PER_REPLICA_MAX) {
            self.replicas.remove(&replica);
        }
    }

    /// All votes, sorted by channel and replica.
    pub fn iter(&self) -> impl Iterator<Item = OpeningVote> {
        let votes = self
            .replicas
            .iter()
            .flat_map(|(&replica, votes)| votes.iter().map(move |(channel, &genesis)| ((channel, replica), genesis)));
        let sorted: BTreeMap<_, _> = votes.collect();
        sorted.into_iter().map(|((channel, replica), genesis)| OpeningVote {
            channel: channel.clone(),
            replica,
            genesis,
        })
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
