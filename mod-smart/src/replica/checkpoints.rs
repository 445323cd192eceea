//! Checkpointing: agreement on a state, so that the journal before it can be truncated.
//!
//! Each checkpoint interval leaves a *mark* in the journal, a record at which the journal can be truncated. Older
//! records that recovery needs are written again after the mark: the regency, the votes of open instances, and every
//! body that has been pending since before the previous mark. So recovery from a checkpoint needs nothing before the
//! previous mark, and the bodies of every decision after a mark follow the previous mark.
//!
//! When a checkpoint is stable and matches the local state, the journal is truncated two marks before it. One interval
//! of decisions remains for replicas that lag a little. That checkpoint is the *base*. It replaces the truncated
//! records, so it is kept until a newer one is stable and matches, however many are taken meanwhile.
//!
//! A transferred state counts as such a checkpoint. Its mark is written once the state is durable, so a crash can leave
//! it without one. That only delays truncation, which counts the marks that were written.

use std::collections::{BTreeMap, BTreeSet};

use super::dropped::{DropReason, Handled, drop_if};
use super::{Replica, instance, report, send};
use crate::action::{Action, MisbehaviourKind, Recipients, Statement};
use crate::checkpoint::{CheckpointVote, Manifest, SignedCheckpoint, StableCheckpoint};
use crate::id::{Digest, Epoch, InstanceId, Regency, ReplicaId};
use crate::limits::{CHECKPOINT_VOTES_MAX, CHECKPOINTS_KEPT_MAX};
use crate::message::{Message, Status};
use crate::quorum::{View, Voters};
use crate::record::Record;

/// This replica's checkpoints, the members' votes for them, and the places at which the journal can be truncated.
#[derive(Debug, Default)]
pub(crate) struct Checkpoints {
    /// The newest stable checkpoint.
    stable: Option<StableCheckpoint>,
    /// The newest stable checkpoints, to compare with votes and local states that arrive late. A slow disk can finish a
    /// state many intervals after the others have agreed on it.
    agreed: BTreeMap<InstanceId, StableCheckpoint>,
    /// The newest checkpoint that a quorum has signed and that matches a local state. It replaces the truncated part of
    /// the journal, and serves state transfers.
    base: Option<(StableCheckpoint, Manifest)>,
    /// The manifests (chunk digests) of the newest checkpoint states on this replica's disk.
    taken: BTreeMap<InstanceId, Manifest>,
    /// This replica's newest checkpoint votes.
    own_votes: BTreeMap<InstanceId, Digest>,
    /// The newest checkpoint votes of every replica.
    votes: BTreeMap<ReplicaId, BTreeMap<InstanceId, SignedCheckpoint>>,
    /// The instances that have a [`Record::Mark`] in the journal, from the last truncation on. The journal can be
    /// truncated only at these records.
    marks: BTreeSet<InstanceId>,
    /// The instance at whose [`Record::Mark`] the journal was last truncated. 0 if it was not since this replica
    /// started.
    cut_at: InstanceId,
    /// Decisions up to this instance have been truncated from the journal.
    log_start: InstanceId,
    /// Whether ever fewer checkpoints are taken while none becomes stable: see [`Replica::enable_checkpoint_backoff`].
    backs_off: bool,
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
    fn is_worth_taking(&self, instance: InstanceId, interval: u64) -> bool {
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
    fn take(&mut self, instance: InstanceId, manifest: Manifest) {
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

    /// Records that the journal has a [`Record::Mark`] for this instance, and so can later be truncated there.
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
    fn record_vote(&mut self, signed: SignedCheckpoint) -> Handled {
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

    fn votes_for(&self, instance: InstanceId) -> impl Iterator<Item = &SignedCheckpoint> {
        self.votes.values().filter_map(move |votes| votes.get(&instance))
    }

    /// The stable checkpoint, if a quorum has cast this vote.
    fn certificate(&self, vote: CheckpointVote, view: &View) -> Option<StableCheckpoint> {
        let equal: Vec<SignedCheckpoint> =
            self.votes_for(vote.instance).filter(|signed| signed.vote == vote).copied().collect();
        let voters: Voters = equal.iter().map(|signed| signed.voter).collect();
        view.is_quorum(voters).then(|| StableCheckpoint::collect(vote, &equal))
    }

    /// Returns the instance at whose [`Record::Mark`] to truncate the journal, now that the checkpoint after `instance`
    /// is stable: the second mark before it. `None` if the journal is already truncated there.
    fn cut(&mut self, instance: InstanceId) -> Option<InstanceId> {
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

impl Replica {
    /// Takes ever fewer checkpoints while none becomes stable. The application must be able to restart from a state
    /// that is 32 intervals old.
    pub const fn enable_checkpoint_backoff(&mut self) {
        self.checkpoints.backs_off = true;
    }

    /// The checkpoint that this replica sends to replicas that lag further than its log reaches.
    #[must_use]
    pub fn base_checkpoint(&self) -> Option<&StableCheckpoint> {
        self.checkpoints.base_with_manifest().map(|(stable, _)| stable)
    }

    /// Takes a checkpoint if the last delivery completes a checkpoint interval. Called after each delivery.
    pub(super) fn checkpoint_if_due(&mut self, actions: &mut Vec<Action>) {
        if self.is_checkpoint_due() {
            self.pending.forget_implausible(|| instance::named(&self.instances));
            self.mark(self.delivered, actions);
            if self.checkpoints.is_worth_taking(self.delivered, self.limits.checkpoint_interval) {
                self.take_checkpoint(actions);
            } else {
                self.pending.remove_ended(&self.sessions);
            }
        }
    }

    pub(crate) const fn is_checkpoint_due(&self) -> bool {
        self.delivered.0.is_multiple_of(self.limits.checkpoint_interval)
    }

    pub(crate) fn take_checkpoint(&mut self, actions: &mut Vec<Action>) {
        self.pending.remove_ended(&self.sessions);
        actions.push(Action::TakeCheckpoint { instance: self.delivered, sessions: self.sessions.encode() });
    }

    /// Journals a [`Record::Mark`], at which the journal can later be truncated. After the mark, writes the older
    /// records again that recovery would still need.
    pub(crate) fn mark(&mut self, instance: InstanceId, actions: &mut Vec<Action>) {
        self.checkpoints.mark(instance);
        let mut records = vec![Record::Mark(instance)];
        records.extend(self.readmission.record());
        let wanted = self.journalled_stop();
        let asked = self.regencies.highest_asked().max(wanted);
        records.extend((asked > Regency(0)).then_some(Record::Stopped(asked)));
        records.extend((wanted < asked).then_some(Record::Stopped(wanted)));
        records.extend((!self.regencies.is_synced()).then_some(Record::Entered(self.regencies.current)));
        records.extend(self.regencies.sync.clone().map(Record::Synced));
        let ground = self.history.needed_checkpoint(self.delivered, self.limits.instances_open_max);
        records.extend(ground.cloned().map(Record::Stable));
        records.extend(self.checkpoints.stable.clone().map(Record::Stable));
        let leads = |epoch: Epoch| self.view.leader(Regency(epoch.0)) == self.me;
        for (id, instance) in &self.instances {
            records.extend(instance.records(*id, leads));
        }
        records.extend(self.pending.mark().into_iter().map(Record::Body));
        actions.extend(records.into_iter().map(Action::Persist));
    }

    /// Called when the host has stored a state. Votes for the state's digest, at most once.
    pub(super) fn on_checkpoint_taken(&mut self, instance: InstanceId, manifest: Manifest, actions: &mut Vec<Action>) {
        let digest = manifest.digest();
        self.checkpoints.take(instance, manifest);
        match self.checkpoints.own_votes.get(&instance) {
            Some(earlier) if *earlier != digest => report(self.me, MisbehaviourKind::Diverged, actions),
            None if !self.is_silent() => {
                let vote = CheckpointVote { instance, digest };
                self.checkpoints.record_own_vote(vote);
                actions.push(Action::Persist(Record::Checkpointed(vote)));
                actions.push(Action::Sign(Recipients::All, Statement::Checkpoint(vote)));
            }
            _ => {}
        }
        self.compare_state(instance, actions);
    }

    /// After a restart, reports if the newest local state that has a certificate differs from that certificate. The
    /// crash may have come before the two were compared.
    pub(crate) fn report_divergence(&self, actions: &mut Vec<Action>) {
        let Checkpoints { taken, agreed, .. } = &self.checkpoints;
        let mut compared = taken.iter().filter_map(|(at, ours)| Some(agreed.get(at)?.digest() == ours.digest()));
        if compared.next_back() == Some(false) {
            report(self.me, MisbehaviourKind::Diverged, actions);
        }
    }

    /// Resends the newest checkpoint vote after a restart, because the crash may have come before the vote was sent.
    pub(crate) fn repeat_checkpoint_vote(&self, actions: &mut Vec<Action>) {
        if let Some((&instance, &digest)) = self.checkpoints.own_votes.last_key_value()
            && !self.is_silent()
        {
            let vote = CheckpointVote { instance, digest };
            actions.push(Action::Sign(Recipients::All, Statement::Checkpoint(vote)));
        }
    }

    /// Retransmits this replica's votes for checkpoints that the peer does not know to be stable.
    pub(super) fn repair_checkpoint(&self, sender: ReplicaId, status: Status, actions: &mut Vec<Action>) {
        let own = self.checkpoints.votes.get(&self.me).into_iter().flat_map(BTreeMap::values);
        for signed in own.filter(|own| own.vote.instance > status.stable && own.vote.instance <= status.delivered) {
            send(sender, Message::Checkpoint(*signed), actions);
        }
    }

    /// Counts a checkpoint vote, which may be this replica's own. Its signature is already verified.
    pub(super) fn on_checkpoint(&mut self, signed: SignedCheckpoint, actions: &mut Vec<Action>) -> Handled {
        let CheckpointVote { instance, digest } = signed.vote;
        drop_if(instance.0 == 0 || !instance.0.is_multiple_of(self.limits.checkpoint_interval), DropReason::Invalid)?;
        let recorded = self.checkpoints.record_vote(signed);
        if recorded == Err(DropReason::Conflicting) {
            report(signed.voter, MisbehaviourKind::DoubleVote, actions);
        }
        recorded?;
        if let Some(agreed) = self.checkpoints.agreed.get(&instance) {
            if agreed.digest() != digest && signed.voter != self.me {
                report(signed.voter, MisbehaviourKind::Diverged, actions);
            }
        } else if instance > self.checkpoints.stable_instance()
            && let Some(stable) = self.checkpoints.certificate(signed.vote, &self.view)
        {
            self.become_stable(stable, actions);
        }
        Ok(())
    }

    /// Records a checkpoint that a quorum has signed, and reports the replicas that voted for another state.
    fn become_stable(&mut self, stable: StableCheckpoint, actions: &mut Vec<Action>) {
        let (instance, digest) = (stable.instance(), stable.digest());
        actions.push(Action::Persist(Record::Stable(stable.clone())));
        self.checkpoints.learn(stable);
        for signed in self.checkpoints.votes_for(instance).filter(|signed| signed.vote.digest != digest) {
            if signed.voter != self.me {
                report(signed.voter, MisbehaviourKind::Diverged, actions);
            }
        }
        self.compare_state(instance, actions);
    }

    /// Compares the local state with the quorum's once both are known. A match truncates the journal; a mismatch is
    /// reported.
    fn compare_state(&mut self, instance: InstanceId, actions: &mut Vec<Action>) {
        let agreed = self.checkpoints.agreed.get(&instance);
        let (Some(agreed), Some(manifest)) = (agreed, self.checkpoints.taken.get(&instance)) else { return };
        actions.push(Action::KeepStable(agreed.clone()));
        if manifest.digest() != agreed.digest() {
            return report(self.me, MisbehaviourKind::Diverged, actions);
        }
        self.truncate(instance, actions);
    }

    /// Truncates the journal for a checkpoint that is stable and durable here.
    pub(super) fn truncate(&mut self, instance: InstanceId, actions: &mut Vec<Action>) {
        if let Some(mark) = self.checkpoints.cut(instance) {
            actions.push(Action::Truncate(mark));
        }
    }
}

fn keep_newest<K: Ord + Copy, T>(kept: &mut BTreeMap<K, T>, at: K, value: T, count_max: usize) {
    kept.insert(at, value);
    while kept.len() > count_max {
        kept.pop_first();
    }
}

/// How many truncation points of the journal ([`Record::Mark`]), and how many stable checkpoints, are remembered. If no
/// checkpoint becomes stable for this many intervals, truncation is delayed.
const MARKS_MAX: usize = 64;
