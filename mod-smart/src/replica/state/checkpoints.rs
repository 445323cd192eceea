//! A replica's checkpoints, the members' votes for them, and the places at which its journal can be truncated.

use std::collections::{BTreeMap, BTreeSet};

use crate::checkpoint::{CheckpointVote, Manifest, SignedCheckpoint, StableCheckpoint};
use crate::id::{Digest, InstanceId, ReplicaId};
use crate::limits::{CHECKPOINT_VOTES_MAX, CHECKPOINTS_KEPT_MAX};
use crate::quorum::{View, Voters};
use crate::replica::dropped::{DropReason, Handled};

/// This replica's checkpoints, the members' votes for them, and the places at which the journal can be truncated.
#[derive(Debug, Default)]
pub(crate) struct Checkpoints {
    /// The newest stable checkpoint.
    pub(crate) stable: Option<StableCheckpoint>,
    /// The newest stable checkpoints, to compare with votes and local states that arrive late. A slow disk can finish a
    /// state many intervals after the others have agreed on it.
    pub(crate) agreed: BTreeMap<InstanceId, StableCheckpoint>,
    /// The newest checkpoint that a quorum has signed and that matches a local state. It replaces the truncated part of
    /// the journal, and serves state transfers.
    base: Option<(StableCheckpoint, Manifest)>,
    /// The manifests (chunk digests) of the newest checkpoint states on this replica's disk.
    pub(crate) taken: BTreeMap<InstanceId, Manifest>,
    /// This replica's newest checkpoint votes.
    pub(crate) own_votes: BTreeMap<InstanceId, Digest>,
    /// The newest checkpoint votes of every replica.
    pub(crate) votes: BTreeMap<ReplicaId, BTreeMap<InstanceId, SignedCheckpoint>>,
    /// The instances that have a `Record::Mark` in the journal, from the last truncation on. The journal can be
    /// truncated only at these records.
    marks: BTreeSet<InstanceId>,
    /// The instance at whose `Record::Mark` the journal was last truncated. 0 if it was not since this replica
    /// started.
    cut_at: InstanceId,
    /// Decisions up to this instance have been truncated from the journal.
    log_start: InstanceId,
    /// Whether ever fewer checkpoints are taken while none becomes stable: see `Replica::enable_checkpoint_backoff`.
    pub(crate) backs_off: bool,
}

impl Checkpoints {
    /// The instance of the newest stable checkpoint; zero if there is none.
    pub(crate) fn stable_instance(&self) -> InstanceId {
        self.stable.as_ref().map_or(InstanceId(0), StableCheckpoint::instance)
    }

    /// Decisions up to this instance have been truncated from the journal.
    pub(crate) const fn log_start(&self) -> InstanceId {
        self.log_start
    }

    /// The newest checkpoint that a quorum has signed and that matches a local state. State transfers are served from
    /// it.
    pub(crate) fn base_with_manifest(&self) -> Option<(&StableCheckpoint, &Manifest)> {
        self.base.as_ref().map(|(stable, manifest)| (stable, manifest))
    }

    /// Whether to take the checkpoint that is due at `instance`. A host that needs several intervals to save a state
    /// skips different checkpoints than its peers do, and votes when they have forgotten theirs. So while no local
    /// checkpoint becomes stable, all replicas take ever fewer: only at multiples of a power of two, which replicas
    /// with different strides still have in common.
    pub(crate) fn is_worth_taking(&self, instance: InstanceId, interval: u64) -> bool {
        let base = self.base_with_manifest().map_or(0, |(stable, _)| stable.instance().0);
        let intervals_since = instance.0.saturating_sub(base) / interval;
        let stride = (intervals_since / ATTEMPTS_PER_STRIDE).clamp(1, STRIDE_MAX).next_power_of_two();
        !self.backs_off || (instance.0 / interval).is_multiple_of(stride)
    }

    /// Whether chunk `index` of the checkpoint after `instance` is stored on this replica.
    pub(crate) fn has_chunk(&self, instance: InstanceId, index: u32) -> bool {
        let base =
            self.base_with_manifest().filter(|(stable, _)| stable.instance() == instance).map(|(_, manifest)| manifest);
        base.or(self.taken.get(&instance)).is_some_and(|manifest| (index as usize) < manifest.chunks())
    }

    /// Restores a local checkpoint from the disk.
    pub(crate) fn restore(&mut self, instance: InstanceId, manifest: Manifest) {
        self.taken.insert(instance, manifest);
        self.rebase(instance);
    }

    /// Records a checkpoint that has just become durable.
    pub(crate) fn take(&mut self, instance: InstanceId, manifest: Manifest) {
        self.taken.insert(instance, manifest);
        self.forget_old();
        self.rebase(instance);
    }

    /// Records a transferred state, which replaces all decisions up to it.
    pub(crate) fn install(&mut self, stable: StableCheckpoint, manifest: Manifest) {
        self.base = Some((stable.clone(), manifest.clone()));
        self.begin_log(stable.instance());
        self.take(stable.instance(), manifest);
        self.learn(stable);
    }

    /// Forgets all but the newest local checkpoint states. Only those may still be used for truncation and state
    /// transfer once they are stable, because the host does not keep older states for long.
    pub(crate) fn forget_old(&mut self) {
        while self.taken.len() > CHECKPOINTS_KEPT_MAX {
            self.taken.pop_first();
        }
    }

    fn rebase(&mut self, instance: InstanceId) {
        if let (Some(stable), Some(manifest)) = (self.agreed.get(&instance), self.taken.get(&instance))
            && stable.digest() == manifest.digest()
            && self.base.as_ref().is_none_or(|(base, _)| base.instance() < instance)
        {
            self.base = Some((stable.clone(), manifest.clone()));
        }
    }

    /// Records a stable checkpoint. Returns whether it is the newest.
    pub(crate) fn learn(&mut self, stable: StableCheckpoint) -> bool {
        keep_newest(&mut self.agreed, stable.instance(), stable.clone(), MARKS_MAX);
        self.rebase(stable.instance());
        let is_newer = stable.instance() > self.stable_instance();
        if is_newer {
            self.stable = Some(stable);
        }
        is_newer
    }

    /// Records this replica's own checkpoint vote, new or replayed.
    pub(crate) fn record_own_vote(&mut self, vote: CheckpointVote) {
        keep_newest(&mut self.own_votes, vote.instance, vote.digest, CHECKPOINT_VOTES_MAX);
    }

    /// Records that the journal has a `Record::Mark` for this instance, and so can later be truncated there.
    pub(crate) fn mark(&mut self, instance: InstanceId) {
        self.marks.insert(instance);
        if self.marks.len() > MARKS_MAX {
            self.marks.pop_first();
        }
    }

    /// Records that the journal holds only the decisions after this instance.
    pub(crate) const fn begin_log(&mut self, after: InstanceId) {
        self.log_start = after;
    }

    /// Stores a checkpoint vote, unless the voter already has a vote for that instance, or has `CHECKPOINT_VOTES_MAX`
    /// votes for later instances.
    pub(crate) fn record_vote(&mut self, signed: SignedCheckpoint) -> Handled {
        let votes = self.votes.entry(signed.voter).or_default();
        match votes.get(&signed.vote.instance) {
            Some(earlier) if earlier.vote == signed.vote => return Err(DropReason::Duplicate),
            Some(_) => return Err(DropReason::Conflicting),
            None => {}
        }
        let is_full = votes.len() >= CHECKPOINT_VOTES_MAX;
        if is_full && votes.first_key_value().is_some_and(|(oldest, _)| *oldest > signed.vote.instance) {
            return Err(DropReason::Superseded);
        }
        keep_newest(votes, signed.vote.instance, signed, CHECKPOINT_VOTES_MAX);
        Ok(())
    }

    pub(crate) fn votes_for(&self, instance: InstanceId) -> impl Iterator<Item = &SignedCheckpoint> {
        self.votes.values().filter_map(move |votes| votes.get(&instance))
    }

    /// The stable checkpoint, if a quorum has cast this vote.
    pub(crate) fn certificate(&self, vote: CheckpointVote, view: &View) -> Option<StableCheckpoint> {
        let equal: Vec<SignedCheckpoint> =
            self.votes_for(vote.instance).filter(|signed| signed.vote == vote).copied().collect();
        let voters: Voters = equal.iter().map(|signed| signed.voter).collect();
        view.is_quorum(voters).then(|| StableCheckpoint::collect(vote, &equal))
    }

    /// Returns the instance at whose `Record::Mark` to truncate the journal, now that the checkpoint after `instance`
    /// is stable: the second mark before it. `None` if the journal is already truncated there.
    pub(crate) fn cut(&mut self, instance: InstanceId) -> Option<InstanceId> {
        let mut before = self.marks.range(..instance).rev();
        let (log_start, mark) = (*before.next()?, *before.next()?);
        if mark <= self.cut_at {
            return None;
        }
        self.log_start = self.log_start.max(log_start);
        self.marks = self.marks.split_off(&mark);
        self.cut_at = mark;
        Some(mark)
    }
}

/// While no checkpoint becomes stable, the distance between checkpoints grows. It first doubles after twice this many
/// checkpoint intervals.
const ATTEMPTS_PER_STRIDE: u64 = 8;

/// The largest distance between checkpoints while none becomes stable, in checkpoint intervals. A replica that lost its
/// disk needs a stable checkpoint to vote again, and so may have to wait that long.
const STRIDE_MAX: u64 = 32;

fn keep_newest<K: Ord + Copy, T>(kept: &mut BTreeMap<K, T>, at: K, value: T, count_max: usize) {
    kept.insert(at, value);
    while kept.len() > count_max {
        kept.pop_first();
    }
}

/// How many truncation points of the journal (`Record::Mark`), and how many stable checkpoints, are remembered. If no
/// checkpoint becomes stable for this many intervals, truncation is delayed.
const MARKS_MAX: usize = 64;
