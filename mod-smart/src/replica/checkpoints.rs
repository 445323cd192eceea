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

use std::collections::BTreeMap;

use super::dropped::{DropReason, Handled, drop_if};
use super::state::checkpoints::Checkpoints;
use super::state::{Replica, instance};
use crate::action::{Action, MisbehaviourKind, Recipients, Statement, report, send};
use crate::checkpoint::{CheckpointVote, Manifest, SignedCheckpoint, StableCheckpoint};
use crate::id::{Epoch, InstanceId, Regency, ReplicaId};
use crate::message::{Message, Status};
use crate::record::Record;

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
