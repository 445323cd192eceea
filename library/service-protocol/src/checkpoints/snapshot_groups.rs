//! Groups the members by the digests of their checkpoints that no quorum has signed.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use mod_smart::{Digest, InstanceId, ReplicaId, Voters};

use crate::membership::Membership;

/// The members, partitioned by the snapshot digest that each reports for one checkpoint.
#[derive(Debug)]
pub struct SnapshotGroups<'a> {
    membership: &'a Membership,
    groups: Vec<Voters>,
}

impl<'a> SnapshotGroups<'a> {
    /// Groups the members by their `answers`, which come from [`encode`] and are in the order of the members. The
    /// members are at different checkpoints, so this takes a checkpoint on which no quorum can agree, or else the one
    /// that most members have.
    #[must_use]
    pub fn of(membership: &'a Membership, answers: &[Option<Bytes>]) -> Self {
        let mut checkpoints = BTreeMap::<InstanceId, BTreeMap<&[u8], Voters>>::new();
        for ((replica, _), answer) in membership.places().zip(answers) {
            for (instance, digest) in answer.as_deref().map(decode).unwrap_or_default() {
                checkpoints.entry(instance).or_default().entry(digest).or_insert(Voters::NONE).insert(replica);
            }
        }
        let all = checkpoints.into_values().map(|groups| Self { membership, groups: groups.into_values().collect() });
        let telling = all.max_by_key(|it| (it.is_split(), std::cmp::Reverse(it.unknown().count())));
        telling.unwrap_or(Self { membership, groups: Vec::new() })
    }

    /// Whether no set of members with equal snapshots is a quorum, even together with all that have not answered. So
    /// `f` faulty members cannot make this true by lying.
    #[must_use]
    pub fn is_split(&self) -> bool {
        let may_be_quorum =
            |group: &Voters| self.membership.view().is_quorum(group.iter().chain(self.unknown()).collect());
        !self.groups.is_empty() && !self.groups.iter().any(may_be_quorum)
    }

    fn unknown(&self) -> impl Iterator<Item = ReplicaId> {
        let replicas = self.membership.places().map(|(replica, _)| replica);
        replicas.filter(|replica| !self.groups.iter().any(|group| group.contains(*replica)))
    }

    fn ids(&self, replicas: Voters) -> Vec<u32> {
        self.membership.places().filter(|(replica, _)| replicas.contains(*replica)).map(|(_, it)| it.id).collect()
    }
}

/// Prints the member ids of each set, as in `[1, 2] [3] unknown: [4]`.
impl fmt::Display for SnapshotGroups<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut groups: Vec<_> = self.groups.iter().map(|group| self.ids(*group)).collect();
        groups.sort_unstable();
        let unknown = Some(self.ids(self.unknown().collect())).filter(|ids| !ids.is_empty());
        let parts = groups.iter().map(|ids| format!("{ids:?}")).chain(unknown.map(|ids| format!("unknown: {ids:?}")));
        f.write_str(&parts.collect::<Vec<_>>().join(" "))
    }
}

/// Encodes a member's report of its checkpoints that are not stable yet.
#[must_use]
pub fn encode(checkpoints: &[(InstanceId, Digest)]) -> Bytes {
    checkpoints.iter().flat_map(|(instance, digest)| instance.0.to_be_bytes().into_iter().chain(digest.0)).collect()
}

fn decode(answer: &[u8]) -> BTreeMap<InstanceId, &[u8]> {
    let (entries, _) = answer.as_chunks::<{ 8 + size_of::<Digest>() }>();
    let entries = entries.iter().take(CHECKPOINTS_MAX).filter_map(|entry| entry.split_first_chunk());
    entries.map(|(instance, digest)| (InstanceId(u64::from_be_bytes(*instance)), digest)).collect()
}

/// Most checkpoints that are read from one member's report: more than a correct member keeps.
const CHECKPOINTS_MAX: usize = 16;
