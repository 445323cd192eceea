//! Crash recovery: rebuilds a replica by replaying the journal on top of a checkpoint.
//!
//! The replica repeats what it sent before the crash, and nothing else. Proposals and votes are resent as recorded.
//! Promised bodies return to the pool. Decisions after the checkpoint are delivered again, to an application that was
//! restored to the checkpoint. The regency is the last one entered, with or without its SYNC.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::state::Replica;
use super::state::distance::LargeBatches;
use super::state::pending::Admission;
use super::state::readmission::{Founding, Readmission};
use super::state::regencies::{Asked, Regencies};
use crate::action::{Action, Recipients, Statement};
use crate::certificate::{Vote, VoteKind, WriteCertificate};
use crate::checkpoint::{Manifest, StableCheckpoint};
use crate::codec::CodecError;
use crate::id::{Client, Digest, InstanceId, Regency, ReplicaId, Time};
use crate::limits::Limits;
use crate::message::{Message, Propose};
use crate::quorum::View;
use crate::record::{Decided, ReadmissionProgress, Record};
use crate::request::Request;
use crate::seal::Sealed;
use crate::sessions::{RequestState, Sessions};
use crate::synchronization::Sync;

/// The newest checkpoint that is durable here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The instance after which the checkpoint was taken.
    pub instance: InstanceId,
    /// The encoded table of client sessions, as [`Action::TakeCheckpoint`] or [`Action::InstallState`] gave it.
    pub sessions: Bytes,
    /// The size of the checkpoint's state and the digests of its chunks.
    pub manifest: Manifest,
    /// The quorum's signatures for the newest stored state that has them: this state, or an older one.
    pub stable: Option<StableCheckpoint>,
    /// Older checkpoint states that are also kept. If the newest is not stable, one of these serves state transfers.
    pub older: Vec<(InstanceId, Manifest)>,
}

/// A replica that is replaying its journal.
#[derive(Debug)]
pub struct Recovered {
    replica: Replica,
    log: Log,
    /// The checkpoint whose certificate the host has stored.
    kept_stable: Option<InstanceId>,
    /// An instance after which a checkpoint was due, and whose [`Record::Mark`] has not been read from the journal yet.
    /// If the crash lost the record, it is written after the replay.
    unmarked: Option<InstanceId>,
    silence: Option<ReadmissionProgress>,
    was_silent: bool,
    is_founder: bool,
    answered: Vec<(ReplicaId, u64)>,
    /// Replayed requests of ended client sessions that no replayed decision has named so far. They may have to be
    /// resubmitted.
    ended: BTreeMap<Digest, Sealed<Request>>,
    /// Whether there was a checkpoint or a record to start from.
    has_past: bool,
    /// Whether the journal held nothing but a new replica's first record, `Record::Silent` without bounds.
    has_only_begun: bool,
    founding: Founding,
    proposed: Vec<Propose>,
    voted: Vec<Vote>,
    certified: Vec<WriteCertificate>,
    asked: Asked,
    entered: Regency,
    sync: Option<Sync>,
}

/// Why recovery failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    /// The checkpoint's table of client sessions does not decode.
    #[error("the checkpoint after instance {0} is not readable: {1}")]
    Checkpoint(InstanceId, CodecError),
    /// The journal has a gap: a decision is missing before the record that is being replayed.
    #[error("the journal goes from instance {delivered} to {found}")]
    Gap {
        /// The last instance that the checkpoint or the journal covers before the gap.
        delivered: InstanceId,
        /// The instance of the first record after the gap.
        found: InstanceId,
    },
    /// A decision names a body that no earlier record holds.
    #[error("instance {instance} names request {digest}, whose body is not in the journal")]
    Body {
        /// The instance of the decision.
        instance: InstanceId,
        /// The digest of the missing body.
        digest: Digest,
    },
}

impl Recovered {
    /// Begins a recovery from a checkpoint, or from the empty state.
    ///
    /// # Errors
    /// The checkpoint does not decode.
    pub fn new(me: ReplicaId, view: View, limits: Limits, checkpoint: Option<Restored>) -> Result<Self, RecoveryError> {
        let has_past = checkpoint.is_some();
        let mut replica = Replica::new(me, view, limits);
        if let Some(Restored { instance, sessions, manifest, stable, older }) = checkpoint {
            let width = replica.limits.session_window;
            replica.sessions = Sessions::decode_with_capacity(sessions, width, replica.view.clients_max())
                .map_err(|error| RecoveryError::Checkpoint(instance, error))?;
            replica.delivered = instance;
            replica.pending.ordered.delivered(instance);
            for (instance, manifest) in older {
                replica.checkpoints.restore(instance, manifest);
            }
            replica.checkpoints.restore(instance, manifest);
            if let Some(stable) = stable {
                if stable.instance() <= instance {
                    replica.history.note_stable_checkpoint(&stable);
                }
                replica.checkpoints.learn(stable);
            }
        }
        Ok(Self {
            kept_stable: replica.base_checkpoint().map(StableCheckpoint::instance),
            replica,
            log: Log::default(),
            unmarked: None,
            silence: None,
            was_silent: false,
            is_founder: false,
            answered: Vec::new(),
            ended: BTreeMap::new(),
            has_past,
            has_only_begun: false,
            founding: Founding::Unknown,
            proposed: Vec::new(),
            voted: Vec::new(),
            certified: Vec::new(),
            asked: Asked::default(),
            entered: Regency(0),
            sync: None,
        })
    }

    /// Tells the replica what its host knows, from outside the journal, about whether the group is new.
    #[must_use]
    pub fn knowing(self, founding: Founding) -> Self {
        Self { founding, ..self }
    }

    /// Applies [`Replica::allow_large_batches`] before the replay, because the journal may hold a large proposal.
    #[must_use]
    pub fn allowing(mut self, large_batches: LargeBatches) -> Self {
        self.replica.allow_large_batches(large_batches);
        self
    }

    /// Replays one record, in journal order. The journal may start where it was truncated, and may lack decisions that
    /// the checkpoint covers. The only actions are deliveries, and checkpoints to take again.
    ///
    /// # Errors
    /// The journal does not continue the checkpoint, or contradicts itself.
    pub fn replay(&mut self, record: Record, actions: &mut Vec<Action>) -> Result<(), RecoveryError> {
        self.has_only_begun =
            !self.has_past && matches!(record, Record::Silent(ReadmissionProgress { until: None, .. }));
        self.has_past = true;
        match record {
            Record::Body(request) => {
                let unbounded = Limits { pending_bytes_max: usize::MAX, ..self.replica.limits.clone() };
                let sessions = &self.replica.sessions;
                let admitted = self.replica.pending.admit(Time(0), &request, Admission::Needed, sessions, &unbounded);
                debug_assert_ne!(admitted, Err(crate::action::Answer::Overloaded));
                self.replica.pending.renew(request.digest());
                let id = request.value().id;
                match sessions.state_of(id) {
                    RequestState::Ended => {
                        self.replica.pending.adopt_orphans([request.clone()]);
                        self.ended.insert(request.digest(), request);
                    }
                    // This replica resubmitted a request whose client session had ended, and the resubmission was
                    // ordered. So the kept copy can go.
                    RequestState::Ordered if id.client == Client::Replica(self.replica.me) => {
                        self.replica.pending.release_orphan(&request);
                    }
                    _ => {}
                }
            }
            Record::Proposed(propose) => self.proposed.push(propose),
            Record::Voted(vote) => self.voted.push(vote),
            Record::Certified(certificate) => self.certified.push(certificate),
            Record::Decided(decided) => self.replay_decided(decided, actions)?,
            Record::Stopped(regency) => self.asked.read(regency),
            Record::Entered(regency) => self.entered = self.entered.max(regency),
            Record::Synced(sync) => {
                if self.sync.as_ref().is_none_or(|known| known.regency <= sync.regency) {
                    self.sync = Some(sync);
                }
            }
            Record::Checkpointed(vote) => self.replica.checkpoints.record_own_vote(vote),
            Record::Stable(stable) => {
                if stable.instance() <= self.replica.delivered {
                    self.replica.history.note_stable_checkpoint(&stable);
                }
                self.replica.checkpoints.learn(stable);
            }
            // A checkpoint's mark beyond the last delivery shows that a transferred state is lost, even if no later
            // decision is left to show the gap. Votes may have been lost with that state.
            Record::Mark(found) if found > self.replica.delivered => {
                return Err(RecoveryError::Gap { delivered: self.replica.delivered, found });
            }
            Record::Mark(instance) => {
                self.unmarked = None;
                self.log.marks += 1;
                if self.log.marks == 2 {
                    self.log.second_mark = instance;
                }
                self.replica.pending.marked();
                self.replica.checkpoints.mark(instance);
            }
            Record::Silent(silence) => (self.silence, self.was_silent) = (Some(silence), true),
            Record::Readmitted => {
                // Work out whether this replica was among the first voters of a new group. If so, the instance that it
                // had to pass before voting was at most two windows of open instances beyond the start.
                let margin = 2 * self.replica.limits.instances_open_max;
                let is_first =
                    |silence: ReadmissionProgress| silence.until.is_none_or(|until| until.delivered.0 <= margin);
                self.is_founder = self.silence.take().is_some_and(is_first) && self.replica.delivered.0 == 0;
            }
            Record::Answered(replica, nonce) => self.answered.push((replica, nonce)),
        }
        Ok(())
    }

    /// Ends the replay. Returns the replica and appends the messages that it resends.
    #[must_use]
    pub fn finish(mut self, actions: &mut Vec<Action>) -> Replica {
        // In crash-only mode a new replica's first journal commit has two records. If the second is missing, the crash
        // tore the commit and nothing was sent, so start again as a new replica.
        if let Some(silence) = self.silence.filter(|_| self.has_only_begun && !self.replica.view.has_writes()) {
            (self.has_past, self.has_only_begun) = (false, false);
            return self.finish_silent(silence.nonce, actions);
        }
        let replica = &mut self.replica;
        replica.pending.remove_ended(&replica.sessions);
        replica.pending.begin();
        replica.readmission = Readmission::recover(
            self.silence,
            self.was_silent,
            self.has_past,
            self.founding,
            replica.me,
            &self.answered,
        );
        replica.readmission.is_founder = self.is_founder && self.silence.is_none();
        replica.checkpoints.begin_log(self.log.start(replica.delivered, replica.checkpoints.stable_instance()));
        replica.regencies = Regencies::recover(self.asked, self.entered, self.sync, replica.me);
        replica.recover_resignation();
        let (first, epoch) = (replica.delivered, replica.epoch());
        let leads = replica.leader() == replica.me;
        for propose in self.proposed.into_iter().filter(|propose| propose.instance > first) {
            if let Some(instance) = replica.instance_mut(propose.instance)
                && instance.propose(propose.clone()).is_ok()
                && leads
                && propose.epoch == epoch
            {
                actions.push(Action::Send(Recipients::Others, Message::Propose(propose)));
            }
        }
        for certificate in self.certified.into_iter().filter(|certificate| certificate.instance() > first) {
            if let Some(instance) = replica.instance_mut(certificate.instance()) {
                instance.restore_certificate(certificate);
            }
        }
        for vote in self.voted.into_iter().filter(|vote| vote.instance > first) {
            let Some(instance) = replica.instance_mut(vote.instance) else { continue };
            let cast = match vote.kind {
                VoteKind::Write => instance.write_once(vote.epoch, vote.digest),
                VoteKind::Accept => instance.accept_once(vote.epoch, vote.digest),
            };
            if cast && vote.epoch == epoch {
                actions.push(Action::Sign(Recipients::All, Statement::Vote(vote)));
            }
        }
        if !replica.regencies.is_synced() {
            replica.send_stop_data(actions);
        }
        replica.adopt_proofs();
        if let Some(instance) = self.unmarked {
            replica.mark(instance, actions);
        }
        replica.checkpoints.forget_old();
        // The crash may have come after a stable checkpoint was journalled, but before the host stored its certificate.
        let unkept = replica.base_checkpoint().filter(|base| Some(base.instance()) > self.kept_stable);
        actions.extend(unkept.cloned().map(Action::KeepStable));
        replica.report_divergence(actions);
        replica.repeat_checkpoint_vote(actions);
        // The crash may have come between a proposal's record and that of the vote for it.
        self.replica.open_next(Time(0), actions);
        self.replica
    }

    /// Ends the recovery of a replica whose journal is lost or damaged, so that nothing was replayed. The replica does
    /// not know its earlier votes and is non-voting until it is readmitted. `nonce` identifies the replies to its probe
    /// and must differ for every disk loss.
    #[must_use]
    pub fn finish_silent(mut self, nonce: u64, actions: &mut Vec<Action>) -> Replica {
        let silence = ReadmissionProgress { nonce, until: None };
        (self.silence, self.was_silent) = (Some(silence), true);
        actions.push(Action::Persist(Record::Silent(silence)));
        if !self.replica.view.has_writes() {
            let me = self.replica.me;
            self.answered.push((me, nonce));
            actions.push(Action::Persist(Record::Answered(me, nonce)));
        }
        self.finish(actions)
    }

    fn replay_decided(&mut self, decided: Decided, actions: &mut Vec<Action>) -> Result<(), RecoveryError> {
        let (replica, found) = (&mut self.replica, decided.proof.instance());
        self.proposed.retain(|propose| propose.instance > found);
        self.voted.retain(|vote| vote.instance > found);
        self.certified.retain(|certificate| certificate.instance() > found);
        self.log.decided(found);
        if found <= replica.delivered {
            for request in decided.requests.iter().filter_map(|request| self.ended.remove(request)) {
                replica.pending.release_orphan(&request);
            }
            replica.pending.ordered.decided_before(found, &decided.requests);
            replica.history.deliver(decided.proof, replica.limits.instances_open_max);
            return Ok(());
        }
        if found != replica.delivered.next() {
            return Err(RecoveryError::Gap { delivered: replica.delivered, found });
        }
        let mut bodies = Vec::with_capacity(decided.requests.len());
        for digest in &decided.requests {
            let body = replica.pending.body(*digest);
            bodies.push(body.cloned().ok_or(RecoveryError::Body { instance: found, digest: *digest })?);
        }
        let bodies: Vec<Sealed<_>> = bodies;
        let mut performed = Vec::new();
        replica.deliver(Time(0), decided, bodies, &mut performed);
        if replica.is_checkpoint_due() {
            self.unmarked = Some(found);
            replica.take_checkpoint(&mut performed);
        }
        actions.extend(performed.into_iter().filter(|action| !matches!(action, Action::Persist(_))));
        Ok(())
    }
}

/// The range of decisions that the journal can serve.
#[derive(Debug, Default)]
struct Log {
    /// The first and the last decision in the journal.
    range: Option<(InstanceId, InstanceId)>,
    /// The last instance that is missing between two decisions, because a state transfer skipped it.
    gap: InstanceId,
    marks: usize,
    second_mark: InstanceId,
}

impl Log {
    fn decided(&mut self, instance: InstanceId) {
        let before = InstanceId(instance.0.saturating_sub(1));
        let (first, last) = self.range.unwrap_or((instance, before));
        if instance > last.next() {
            self.gap = before;
        }
        self.range = Some((first, last.max(instance)));
    }

    /// The last instance whose decision or bodies may be missing from the journal. A truncated journal holds at least
    /// three [`Record::Mark`] records, and the bodies of every decision after its second mark, which lies before the
    /// `stable` checkpoint. Any other journal is complete, even if it begins after a transferred state, and there may
    /// be no state that could replace its decisions.
    fn start(&self, delivered: InstanceId, stable: InstanceId) -> InstanceId {
        let Some((first, last)) = self.range else { return delivered };
        if last < delivered {
            return delivered;
        }
        let may_be_truncated = first.0 > 1 && self.marks >= 2 && self.second_mark < stable;
        // A state transfer writes a mark without a decision, so the first decision may come later than the second mark.
        let absent = InstanceId(first.0.saturating_sub(1)).max(self.gap);
        if may_be_truncated { absent.max(self.second_mark) } else { absent }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate::Proof;
    use crate::id::{Epoch, FrontendId, GroupId, RequestId, Sequence, SessionId};
    use crate::limits::CLIENTS_MAX;
    use crate::request::Request;
    use crate::seal::NoKey;

    fn read(records: Vec<Record>) -> (Replica, Vec<Action>) {
        let view = View::flat(GroupId([0; 32]), 4).expect("four replicas");
        let mut recovered = Recovered::new(ReplicaId(1), view, Limits::default(), None).expect("nothing to decode");
        let mut actions = Vec::new();
        for record in records {
            recovered.replay(record, &mut actions).expect("the journal fits");
        }
        (recovered.finish(&mut actions), actions)
    }

    #[test]
    fn a_journal_that_begins_after_a_transfer_serves_every_decision_after_the_stable_checkpoint() {
        let mut log = Log { marks: 2, second_mark: InstanceId(120), ..Log::default() };
        (101..=135).for_each(|instance| log.decided(InstanceId(instance)));
        assert_eq!([100, 110, 130].map(|stable| log.start(InstanceId(135), InstanceId(stable)).0), [100, 100, 120]);
    }

    #[test]
    fn a_journal_that_begins_with_several_transfers_serves_no_decision_before_the_last() {
        let mut log = Log { marks: 3, second_mark: InstanceId(50), ..Log::default() };
        (101..=105).for_each(|instance| log.decided(InstanceId(instance)));
        assert_eq!(log.start(InstanceId(105), InstanceId(100)), InstanceId(100));
    }

    #[test]
    fn a_journal_is_refused_without_the_transferred_state_that_it_continues() {
        let view = View::flat(GroupId([0; 32]), 4).expect("four replicas");
        let mut recovered = Recovered::new(ReplicaId(1), view, Limits::default(), None).expect("nothing to decode");
        let replayed = recovered.replay(Record::Mark(InstanceId(150)), &mut Vec::new());
        assert_eq!(replayed, Err(RecoveryError::Gap { delivered: InstanceId(0), found: InstanceId(150) }));
    }

    /// A frontend is evicted when more than `CLIENTS_MAX` others were active since, and its session ends then.
    #[test]
    fn what_a_forgotten_frontend_was_promised_is_taken_over() {
        let request = |name: u16, sequence: u64| {
            let mut id = [0; 32];
            id[..2].copy_from_slice(&name.to_be_bytes());
            let client = Client::Frontend(FrontendId(id));
            let id = RequestId { client, session: SessionId(9), sequence: Sequence(sequence) };
            Request { id, body: Bytes::from_static(b"x") }.seal(GroupId([0; 32]), &NoKey)
        };
        let promised = request(0, 2);
        let mut records = vec![Record::Body(promised.clone())];
        for (instance, name) in (1..).zip(0..=CLIENTS_MAX as u16) {
            let ordered = request(name, 1);
            let batch = vec![ordered.digest()];
            let proof = Proof::collect(InstanceId(instance), Epoch(0), Digest::of_batch(&batch), &[]);
            records.extend([Record::Body(ordered), Record::Decided(Decided { proof, requests: batch })]);
        }
        let early = records[..records.len() - 2].to_vec();
        assert_eq!(read(early.clone()).0.take_orphans(9), [], "it is known still");
        // Its session can also end in the batch that would have ordered it.
        let newcomer = request(CLIENTS_MAX as u16, 1);
        let batch = vec![newcomer.digest(), promised.digest()];
        let proof = Proof::collect(InstanceId(CLIENTS_MAX as u64 + 1), Epoch(0), Digest::of_batch(&batch), &[]);
        let together = [Record::Body(newcomer), Record::Decided(Decided { proof, requests: batch })];
        for records in [records, early.into_iter().chain(together).collect()] {
            let mut replica = read(records).0;
            assert_eq!(replica.take_orphans(9), std::slice::from_ref(&promised));
            assert_eq!(replica.take_orphans(9), [], "once");
            assert!(replica.pending.is_empty() && replica.pending.has_orphans());
        }
    }

    /// The first release accepted any session number, so its journals may hold implausibly high ones.
    #[test]
    fn a_journal_with_a_session_from_the_far_future_is_read_whole() {
        let client = Client::Frontend(FrontendId([7; 32]));
        let requests = [1, 2].map(|sequence| {
            let id = RequestId { client, session: SessionId(u64::MAX), sequence: Sequence(sequence) };
            Request { id, body: Bytes::from_static(b"x") }.seal(GroupId([0; 32]), &NoKey)
        });
        let batches = requests.clone().map(|request| vec![request.digest()]);
        let proof = Proof::collect(InstanceId(1), Epoch(0), Digest::of_batch(&batches[0]), &[]);
        let propose = Propose { instance: InstanceId(2), epoch: Epoch(0), requests: batches[1].clone() };
        let [first, second] = requests.map(Record::Body);
        let decided = Record::Decided(Decided { proof, requests: batches[0].clone() });
        let (replica, actions) = read(vec![first, second, decided, Record::Proposed(propose)]);
        let delivered = actions.iter().filter_map(|action| match action {
            Action::Deliver(decision) => Some(decision.requests.iter().map(Sealed::digest).collect::<Vec<_>>()),
            _ => None,
        });
        assert_eq!(delivered.collect::<Vec<_>>(), [batches[0].clone()]);
        assert!(replica.pending.body(batches[1][0]).is_some(), "the open instance may still be decided");
        assert!(replica.pending.body(batches[0][0]).is_none());
        assert_eq!(replica.pending.oldest(), None, "nobody is pressed to propose it");
    }
}
