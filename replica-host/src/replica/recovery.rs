//! Restores a replica from its newest checkpoint plus the journal after it.
//!
//! With a complete journal, the replica resends its messages and continues. With a damaged or lost journal it may have
//! signed votes that it no longer knows. The damaged journal is then moved aside unused, and the replica starts silent
//! (non-voting) from its newest durable checkpoint until the others have repaired it
//! (docs/internals/recovery.md#a-lost-disk). An empty disk cannot be told from a lost one, so a new replica
//! starts in the same way; if a whole quorum is new, its members learn that from each other.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::rand;
use bytes::Bytes;
use mod_smart::own_votes::OwnVotes;
use mod_smart::replica::{Founding, LargeBatches};
use mod_smart::{Action, Limits, Recovered, Replica, ReplicaId, View};

use super::checkpointing::PendingCheckpoint;
use super::past::{self, Unusable, instance_of};
use super::serving::DamageSeen;
use crate::application::Application;
use crate::checkpoint::{CheckpointStore, Found, StateSource};
use crate::disk::{DirDisk, Disk};
use crate::fault::StartError;
use crate::journal::{self, Journal, JournalOptions, Replay, owner};
use crate::replica::own_votes::LostVotesMarker;

/// The inputs of a recovery.
pub(super) struct Recovery<M> {
    pub(super) me: ReplicaId,
    pub(super) view: View,
    pub(super) limits: Limits,
    /// The group's folder, which contains the folder of checkpoints.
    pub(super) dir: PathBuf,
    pub(super) journal_dir: PathBuf,
    pub(super) journal_options: JournalOptions,
    pub(super) form: Form,
    pub(super) founding: Founding,
    pub(super) large_batches: LargeBatches,
    /// Records the damage that the recovery finds.
    pub(super) damage: Arc<DamageSeen>,
    /// Makes the application from the pieces of a snapshot, or in its initial state.
    pub(super) make: M,
}

/// Whether the application is restored from one buffer or from several.
pub(super) enum Form {
    /// The snapshot comes in a single buffer.
    Whole,
    /// The snapshot comes in several buffers, which the application may keep. See [`CheckpointStore::open_shared`].
    Pieces,
}

/// The result of a recovery.
pub(super) struct Restored<A: Application> {
    pub(super) replica: Replica,
    pub(super) application: A,
    pub(super) journal: Journal,
    pub(super) checkpoints: CheckpointStore,
    /// The actions that repeat the replica's messages from before the restart. They are performed before any new ones.
    pub(super) resends: Vec<Action>,
    /// The newest checkpoint that became due during the replay and still has to be saved.
    pub(super) pending_checkpoint: Option<PendingCheckpoint<A::Fault>>,
    /// The votes that the replica knows it has cast.
    pub(super) votes: OwnVotes,
}

/// A replica and its application after the replay.
struct Replayed<A: Application> {
    recovered: Recovered,
    application: A,
    pending_checkpoint: Option<PendingCheckpoint<A::Fault>>,
    votes: OwnVotes,
}

impl<A: Application, E: From<A::Fault>, M: Fn(Option<Vec<Bytes>>) -> Result<A, E>> Recovery<M> {
    /// Loads the newest checkpoint and executes every later decision again.
    ///
    /// # Errors
    /// The disk fails, its content belongs to another member, group, version or history, or a repair is needed and the
    /// group has no other members.
    pub(super) async fn run(self) -> Result<Restored<A>, StartError<E>> {
        let journal = disk(&self.journal_dir)?;
        let (me, path) = (self.me, self.journal_dir.clone());
        let owner = owner::of(&*journal).map_err(|cause| StartError::Folder { path: path.clone(), cause })?;
        if let Some(owner) = owner.filter(|owner| *owner != me) {
            return Err(StartError::OtherMember { path, owner });
        }
        let mut restored = self.recover(journal).await?;
        if owner.is_none() {
            restored.journal.claim_at_next_decision(me);
        }
        Ok(restored)
    }

    async fn recover(self, journal: Arc<dyn Disk>) -> Result<Restored<A>, StartError<E>> {
        let group = self.view.group();
        let states = disk(&self.dir.join(CHECKPOINTS))?;
        let (checkpoints, opened, pieces) = match self.form {
            Form::Pieces => CheckpointStore::open_shared(states, group)?,
            Form::Whole => {
                let (checkpoints, opened) = CheckpointStore::open(states, group)?;
                let whole = opened.newest.iter().map(|found| found.checkpoint.application.clone()).collect();
                (checkpoints, opened, whole)
            }
        };
        for damaged in &opened.damaged {
            let (file, reason) = (&damaged.file, &damaged.reason);
            tracing::error!(file, reason, "a file of a checkpoint is damaged and is not used");
            self.damage.note_checkpoint(&format!("{file}: {reason}"), instance_of(opened.newest.as_ref()));
        }
        let newest = opened.newest;
        let disk = journal;
        if self.view.n() == 1 {
            for correction in journal::correct_flipped_bits(&*disk).map_err(StartError::Correction)? {
                tracing::warn!(dir = %self.journal_dir.display(), "{correction}; check the disk");
                self.damage.count(&correction);
            }
        }
        let lost_votes = LostVotesMarker::of(&self.dir);
        if lost_votes.find().map_err(StartError::LostVotesMarker)? {
            let restored = self.begin_silent(&disk, checkpoints, newest, &pieces, &Unusable::lost_votes())?;
            lost_votes.clear().map_err(StartError::LostVotesMarker)?;
            return Ok(restored);
        }
        let unusable = match past::open(&disk, group, self.journal_options, newest.as_ref())? {
            Err(unusable) => unusable,
            Ok((journal, replay)) => match self.replay(&checkpoints, newest.as_ref(), &pieces, replay).await? {
                Ok(Replayed { recovered, application, pending_checkpoint, mut votes }) => {
                    let mut resends = Vec::new();
                    let replica = recovered.finish(&mut resends);
                    votes.note_all(&resends);
                    let pending_checkpoint =
                        pending_checkpoint.filter(|pending| past::may_save(&journal, pending.checkpoint.instance));
                    tracing::info!(%group, checkpoint = %instance_of(newest.as_ref()), delivered = %replica.delivered(),
                        regency = %replica.regency(), pending = replica.pending().0, "recovered the ordering group");
                    return Ok(Restored {
                        replica,
                        application,
                        journal,
                        checkpoints,
                        resends,
                        pending_checkpoint,
                        votes,
                    });
                }
                Err(unusable) => {
                    drop(journal);
                    unusable
                }
            },
        };
        self.begin_silent(&disk, checkpoints, newest, &pieces, &unusable)
    }

    /// Starts without a journal, as a non-voting replica that the others repair.
    fn begin_silent(
        &self,
        disk: &Arc<dyn Disk>,
        checkpoints: CheckpointStore,
        newest: Option<Found>,
        pieces: &[Bytes],
        unusable: &Unusable,
    ) -> Result<Restored<A>, StartError<E>> {
        let (group, at) = (self.view.group(), instance_of(newest.as_ref()));
        match unusable {
            // Lost votes are not recorded as damage: an old copy of the data folder is no fault of the disk.
            _ if *unusable == Unusable::lost_votes() => {}
            Unusable::Damaged(what) => self.damage.note_journal(what),
            Unusable::Empty if newest.is_some() => tracing::error!(dir = %self.journal_dir.display(),
                checkpoint = %at, "there is a checkpoint but no journal: it was lost, and this replica stays silent until the others have repaired it"),
            Unusable::Empty => tracing::info!(%group,
                "nothing is stored here: this replica is new, or its disk was lost; it asks the others"),
        }
        let on_set_aside = |what: &str, prefix: &str| {
            tracing::error!(dir = %self.journal_dir.display(), checkpoint = %at,
                "{what}. The journal was moved aside whole, to files that begin with {prefix}: this replica may have forgotten what it signed, and stays silent until the others have repaired it");
        };
        let journal =
            past::replace(disk, group, self.journal_options, &checkpoints, newest.as_ref(), unusable, on_set_aside)?;
        let Replayed { recovered, application, mut votes, .. } = self.restore(&checkpoints, newest.as_ref(), pieces)?;
        let mut resends = Vec::new();
        let replica = recovered.finish_silent(nonce()?, &mut resends);
        votes.note_all(&resends);
        Ok(Restored { replica, application, journal, checkpoints, resends, pending_checkpoint: None, votes })
    }

    async fn replay(
        &self,
        checkpoints: &CheckpointStore,
        newest: Option<&Found>,
        pieces: &[Bytes],
        replay: Replay,
    ) -> Result<Result<Replayed<A>, Unusable>, StartError<E>> {
        let mut replayed = self.restore(checkpoints, newest, pieces)?;
        let mut actions = Vec::new();
        for record in replay {
            let record = match record {
                Ok(record) => record,
                Err(error) if error.is_damage() => return Ok(Err(Unusable::Damaged(error.to_string()))),
                Err(error) => return Err(error.into()),
            };
            // Collect the replica's past votes from the journal. The journal is their only source here, so the result,
            // which would report a vote that it lacks, is ignored.
            replayed.votes.note(&record);
            if let Err(error) = replayed.recovered.replay(record, &mut actions) {
                return Ok(Err(Unusable::Damaged(error.to_string())));
            }
            for action in actions.drain(..) {
                match action {
                    Action::Deliver(decision) => {
                        let delivered = replayed.application.deliver(decision).await;
                        delivered.map_err(|fault| StartError::Application(fault.into()))?;
                    }
                    Action::TakeCheckpoint { instance, sessions } if replayed.application.has_snapshot() => {
                        replayed.pending_checkpoint =
                            Some(PendingCheckpoint::now(instance, sessions, &replayed.application));
                    }
                    _ => {}
                }
            }
        }
        Ok(Ok(replayed))
    }

    /// Builds the replica and the application as of the checkpoint, before any replay.
    fn restore(
        &self,
        checkpoints: &CheckpointStore,
        newest: Option<&Found>,
        pieces: &[Bytes],
    ) -> Result<Replayed<A>, StartError<E>> {
        let restored = newest.map(past::restored);
        let recovered = Recovered::new(self.me, self.view.clone(), self.limits.clone(), restored)?
            .knowing(self.founding)
            .allowing(self.large_batches);
        let application = (self.make)(newest.map(|_| pieces.to_vec())).map_err(StartError::Application)?;
        if newest.is_some_and(|found| found.origin == StateSource::Ours) {
            application.on_own_checkpoint();
        }
        if newest.is_none()
            && let Some(initial) = application.shared_snapshot()
        {
            checkpoints.begin_with(initial);
        }
        Ok(Replayed { recovered, application, pending_checkpoint: None, votes: OwnVotes::new(self.me) })
    }
}

fn disk<E>(path: &Path) -> Result<Arc<dyn Disk>, StartError<E>> {
    Ok(Arc::new(DirDisk::open(path).map_err(|cause| StartError::Folder { path: path.to_owned(), cause })?))
}

/// A random number for the probe with which a replica without a journal asks the others for their state. It keeps
/// answers to earlier probes from being replayed.
fn nonce<E>() -> Result<u64, StartError<E>> {
    let mut bytes = [0; 8];
    rand::fill(&mut bytes).map_err(|_| StartError::Randomness)?;
    Ok(u64::from_be_bytes(bytes))
}

/// The folder of checkpoints, within [`super::ReplicaSetup::dir`].
pub const CHECKPOINTS: &str = "checkpoints";
