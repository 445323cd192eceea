//! Stores what recovery starts from: own checkpoints, their certificates, transferred states.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use mod_smart::checkpoint::{Chunking, Snapshot, join_pieces};
use mod_smart::{Digest, Event, InstanceId, StableCheckpoint};
use tokio::sync::mpsc;

use crate::application::Application;
use crate::checkpoint::{CheckpointError, CheckpointStore, SharedCheckpoint};
use crate::fault::{Faults, HostFault};
use crate::journal::Truncator;
use crate::work_pool::blocking::spawn_blocking;

/// Stores checkpoints and truncates the journal before them, in background tasks.
#[derive(Debug)]
pub(crate) struct Checkpointing<F> {
    checkpoints: Arc<CheckpointStore>,
    truncator: Truncator,
    /// A lock that is held while a checkpoint that this replica took itself is being saved.
    saving: Arc<tokio::sync::Mutex<()>>,
    /// The replica's queue for its own events, through which it learns that a state is durable.
    own: mpsc::Sender<Event>,
    faults: Faults<F>,
}

/// A checkpoint that is taken and not yet saved.
pub(super) struct PendingCheckpoint<F> {
    pub checkpoint: SharedCheckpoint,
    /// Completes once the application has made its data outside the snapshot durable ([`Application::flush`]).
    flushed: BoxFuture<'static, Result<(), F>>,
}

impl<F> PendingCheckpoint<F> {
    /// Takes a snapshot of the application, which must have executed exactly the decisions up to `instance`, and begins
    /// its flush.
    pub(super) fn now(instance: InstanceId, sessions: Bytes, application: &impl Application<Fault = F>) -> Self {
        let snapshot = application.shared_snapshot().unwrap_or_else(|| application.snapshot().into());
        let checkpoint = SharedCheckpoint { instance, sessions, application: snapshot };
        Self { checkpoint, flushed: application.flush() }
    }
}

impl<F: From<HostFault> + Send + 'static> Checkpointing<F> {
    #[must_use]
    pub(crate) fn new(
        checkpoints: Arc<CheckpointStore>,
        truncator: Truncator,
        own: mpsc::Sender<Event>,
        faults: Faults<F>,
    ) -> Self {
        Self { checkpoints, truncator, saving: Arc::default(), own, faults }
    }

    /// Whether a checkpoint can be taken now. While one is being saved the next is skipped, so recovery starts from an
    /// older one.
    #[must_use]
    pub(crate) fn is_free(&self) -> bool {
        self.saving.try_lock().is_ok()
    }

    /// Saves a checkpoint that this replica took, in the background, once the application has flushed its own storage.
    /// Does nothing while another checkpoint is being saved.
    pub(super) fn save(&self, pending: PendingCheckpoint<F>) {
        let Ok(saving) = Arc::clone(&self.saving).try_lock_owned() else { return };
        let (store, own, faults) = (Arc::clone(&self.checkpoints), self.own.clone(), self.faults.clone());
        tokio::spawn(async move {
            let PendingCheckpoint { checkpoint, flushed } = pending;
            let instance = checkpoint.instance;
            let flushed = tokio::select! {
                flushed = flushed => flushed,
                // The replica has ended, so give up this checkpoint. Recovery then starts from the one before.
                () = own.closed() => return,
            };
            if let Err(fault) = flushed {
                return faults.report(fault);
            }
            let save = move || match store.save_shared(&checkpoint) {
                // A state that is too large to save does not stop the replica. Every member and every replay would
                // reach the same state, and only a running group can shrink it.
                Err(error @ CheckpointError::TooLarge { .. }) => {
                    tracing::error!(%instance, "a checkpoint was left out, so the journal grows: {error}");
                    Ok(None)
                }
                saved => Ok(Some(saved?)),
            };
            if let Some(Some(manifest)) = blocking(save, &faults).await {
                tracing::debug!(%instance, "a checkpoint is durable");
                drop(saving);
                drop(own.send(Event::CheckpointTaken { instance, manifest }).await);
            }
        });
    }

    /// Stores the quorum's certificate of a stable checkpoint, in the background.
    pub(crate) fn keep_stable(&self, stable: StableCheckpoint) {
        let (store, faults) = (Arc::clone(&self.checkpoints), self.faults.clone());
        tokio::spawn(async move {
            let instance = stable.instance();
            if blocking(move || Ok(store.keep_stable(&stable)?), &faults).await.is_some() {
                tracing::debug!(%instance, "a checkpoint is stable");
            }
        });
    }

    /// Deletes, in the background, the journal segments before the `Record::Mark` of the checkpoint after instance
    /// `mark`.
    pub(crate) fn truncate(&self, mark: InstanceId) {
        let (truncator, faults) = (self.truncator.clone(), self.faults.clone());
        tokio::spawn(async move {
            if let Some(segments @ 1..) = blocking(move || Ok(truncator.truncate(mark)?), &faults).await {
                tracing::debug!(%mark, segments, "the journal was truncated");
            }
        });
    }

    /// Looks for the chunks of a state transfer in the local checkpoints, in the background, and gives the replica
    /// those that it need not fetch.
    pub(crate) fn find_chunks(&self, instance: InstanceId, digests: BTreeSet<Digest>) {
        let (store, own, faults) = (Arc::clone(&self.checkpoints), self.own.clone(), self.faults.clone());
        self.faults.spawn_vital("state transfer", async move {
            let wanted = digests.len();
            if let Some(chunks) = blocking(move || Ok(store.find_chunks(&digests)), &faults).await {
                let (chunks_here, chunks_to_fetch) = (chunks.len(), wanted - chunks.len());
                tracing::info!(%instance, chunks_here, chunks_to_fetch,
                    "state transfer: the log of the others begins after what is missing here");
                drop(own.send(Event::ChunksFound { instance, chunks }).await);
            }
        });
    }

    /// Restores the application from a transferred state at once, and saves that state in the background. The replica
    /// delivers nothing until it learns that the state is durable. [`crate::checkpoint`] describes what a power loss
    /// leaves behind.
    ///
    /// # Errors
    /// The application cannot continue from the state, although a quorum signed it: the state is invalid, or the
    /// application's own storage holds another history.
    pub(crate) fn install(
        &self,
        stable: StableCheckpoint,
        sessions: Bytes,
        pieces: Vec<Bytes>,
        application: &mut impl Application<Fault = F>,
    ) -> Result<(), F> {
        let (instance, bytes) = (stable.instance(), pieces.iter().map(Bytes::len).sum::<usize>());
        tracing::info!(%instance, bytes, "state transfer: the state has come in full");
        let checkpoint = SharedCheckpoint { instance, sessions, application: restore(application, pieces)? };
        let (store, own, faults) = (Arc::clone(&self.checkpoints), self.own.clone(), self.faults.clone());
        self.faults.spawn_vital("state transfer", async move {
            if blocking(move || Ok(store.install_shared(&stable, &checkpoint)?), &faults).await.is_some() {
                tracing::info!(%instance, "state transfer: done, this replica goes on from the state of the others");
                drop(own.send(Event::StateInstalled(instance)).await);
            }
        });
        Ok(())
    }
}

/// Restores the application from the transferred buffers `pieces`, and returns the snapshot to save. Under
/// [`Chunking::ByPiece`] that is the application's own new snapshot, because only the application knows the borders by
/// which the quorum has cut the state into chunks.
fn restore<A: Application>(application: &mut A, pieces: Vec<Bytes>) -> Result<Snapshot, A::Fault> {
    let received = match application.restore_pieces(&pieces) {
        Some(restored) => restored.map(|()| Snapshot { pieces, chunking: Chunking::Fixed })?,
        None => {
            let whole = join_pieces(pieces);
            application.restore(whole.clone())?;
            whole.into()
        }
    };
    Ok(application.shared_snapshot().filter(|own| own.chunking == Chunking::ByPiece).unwrap_or(received))
}

/// Runs `work` on a blocking thread and reports its failure.
async fn blocking<T: Send + 'static, F: From<HostFault>>(
    work: impl FnOnce() -> Result<T, HostFault> + Send + 'static,
    faults: &Faults<F>,
) -> Option<T> {
    let fault = match spawn_blocking(work).await {
        Ok(Ok(done)) => return Some(done),
        Ok(Err(fault)) => fault,
        Err(_) => HostFault::Ended("checkpoint"),
    };
    faults.report(fault.into());
    None
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use futures::FutureExt as _;
    use mod_smart::GroupId;

    use super::*;
    use crate::disk::MemDisk;
    use crate::journal::{Journal, JournalOptions};

    #[tokio::test]
    async fn a_state_that_is_too_large_is_left_out_and_shown_until_a_smaller_one_is_saved() {
        let (disk, group) = (Arc::new(MemDisk::default()), GroupId([4; 32]));
        let (journal, _) = Journal::open(disk.clone(), group, JournalOptions::default(), InstanceId(0)).unwrap();
        let store = Arc::new(CheckpointStore::open(disk, group).unwrap().0);
        let ((own, _events), (faults, mut reported)) = (mpsc::channel(1), Faults::<HostFault>::channel());
        let checkpointing = Checkpointing::new(Arc::clone(&store), journal.truncator(), own, faults);
        for (instance, mib) in [(10, 4097), (20, 1)] {
            let application = Snapshot { pieces: vec![vec![0; 1 << 20].into(); mib], chunking: Chunking::ByPiece };
            let checkpoint = SharedCheckpoint { instance: InstanceId(instance), sessions: Bytes::new(), application };
            checkpointing.save(PendingCheckpoint { checkpoint, flushed: Box::pin(async { Ok(()) }) });
            drop(checkpointing.saving.lock().await);
            assert!(reported.try_recv().is_err());
            assert_eq!(store.is_outgrown(), mib > 1);
        }
        assert_eq!(store.instances(), [InstanceId(20)]);
    }

    #[test]
    fn a_panic_while_a_checkpoint_is_stored_is_a_fault_and_the_end_of_the_runtime_is_none() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (faults, mut reported) = Faults::<HostFault>::channel();
        assert_eq!(runtime.block_on(blocking::<(), _>(|| panic!("on purpose"), &faults)), None);
        assert_matches!(reported.try_recv(), Ok(HostFault::Ended("checkpoint")));

        let handle = runtime.handle().clone();
        drop(runtime);
        let _entered = handle.enter();
        assert_eq!(blocking(|| Ok(()), &faults).now_or_never().flatten(), None);
        assert_matches!(reported.try_recv(), Err(_));
    }

    struct WriteOnly;

    impl Application for WriteOnly {
        type Fault = HostFault;
        type Control = ();

        async fn deliver(&mut self, _: mod_smart::Decision) -> Result<(), HostFault> {
            Ok(())
        }

        fn snapshot(&self) -> Bytes {
            panic!("the state was serialised")
        }

        fn restore(&mut self, _: Bytes) -> Result<(), HostFault> {
            Ok(())
        }
    }

    #[test]
    fn a_transferred_state_is_not_serialised_again() {
        assert_eq!(restore(&mut WriteOnly, vec!["sta".into(), "te".into()]).unwrap().concat(), "state");
    }
}
