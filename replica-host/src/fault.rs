//! Failures of a replica's own environment, which stop it or keep it from starting.

use std::io;
use std::path::PathBuf;

use mod_smart::replica::RecoveryError;
use mod_smart::{InstanceId, ReplicaId};
use tokio::sync::mpsc;

use crate::checkpoint::CheckpointError;
use crate::disk::DiskError;
use crate::journal::JournalError;

/// A failure of the disk, the journal or a task, after which the replica must stop.
#[derive(Debug, thiserror::Error)]
pub enum HostFault {
    /// The thread that writes the journal has failed, so records cannot be made durable.
    #[error(transparent)]
    Disk(#[from] DiskFault),
    /// A checkpoint cannot be saved.
    #[error("checkpoint: {0}")]
    Checkpoint(#[from] CheckpointError),
    /// The journal cannot be truncated.
    #[error("journal: {0}")]
    Journal(#[from] JournalError),
    /// Other members hold a vote of this replica, in this instance, that its own journal lacks.
    #[error(
        "this replica has voted in instance {0} and does not know of it: its data folder is an older copy or runs twice, or its disk lost what it had said to be written. It begins again like one that lost its disk"
    )]
    Forgotten(InstanceId),
    /// The named task, which must run as long as the replica, has ended.
    #[error("the {0} task ended")]
    Ended(&'static str),
}

/// Why the disk thread has failed. The replica must stop.
#[derive(Debug, thiserror::Error)]
pub enum DiskFault {
    /// The journal could not be written.
    #[error("the journal could not be written, so this replica must stop: {0}")]
    Journal(#[from] JournalError),
    /// The thread could not be started.
    #[error("the disk thread could not be started: {0}")]
    Start(#[source] std::io::Error),
    /// The thread ended by a panic.
    #[error("the disk thread panicked")]
    Panicked,
}

/// Why a replica has not started. `E` is the error of the function that makes the application.
#[derive(Debug, thiserror::Error)]
pub enum StartError<E> {
    /// The application cannot be constructed, or has failed on a decision that was replayed from the journal.
    #[error(transparent)]
    Application(E),
    /// A folder cannot be made or opened, or another replica holds it.
    #[error("cannot use folder {}: {cause}", path.display())]
    Folder {
        /// The folder of the journal or of the checkpoints.
        path: PathBuf,
        cause: DiskError,
    },
    /// The journal is that of another member of the group.
    #[error(
        "{} holds the journal of another member: check that this one has its own keys and its own folders. Only if its journal is lost, move these away and restore it as after a lost disk",
        path.display()
    )]
    OtherMember {
        /// The folder of the journal.
        path: PathBuf,
        /// The member that wrote the journal.
        owner: ReplicaId,
    },
    /// The stored vote keys of the members cannot be read.
    #[error("cannot read the vote keys: {0}")]
    VoteKeys(DiskError),
    /// The checkpoints cannot be read, or are those of another group or release.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// The journal cannot be read or written, or is that of another group or release.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The protocol cannot go on from the newest checkpoint.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// The disk failed while flipped bits in the journal were corrected, which only the sole member of a group does.
    #[error(transparent)]
    Correction(DiskError),
    /// The marker file which says that the journal lacks votes cannot be looked for or removed.
    #[error(transparent)]
    LostVotesMarker(io::Error),
    /// The thread that writes the journal cannot be started.
    #[error(transparent)]
    DiskThread(#[from] DiskFault),
    /// A task has ended during the start.
    #[error(transparent)]
    Host(#[from] HostFault),
    /// The system's source of random numbers has failed.
    #[error("the system gives no randomness")]
    Randomness,
}

impl StartError<anyhow::Error> {
    /// Unwraps the underlying error, for callers that look for its type in a chain of causes.
    #[must_use]
    pub fn into_cause(self) -> anyhow::Error {
        match self {
            Self::Application(cause) => cause,
            Self::Folder { path, cause } => {
                anyhow::Error::new(cause).context(format!("cannot use folder {}", path.display()))
            }
            Self::VoteKeys(cause) => anyhow::Error::new(cause).context("cannot read the vote keys"),
            Self::Checkpoint(cause) => cause.into(),
            Self::Journal(cause) => cause.into(),
            Self::Recovery(cause) => cause.into(),
            Self::Correction(cause) => cause.into(),
            Self::LostVotesMarker(cause) => cause.into(),
            Self::DiskThread(cause) => cause.into(),
            Self::Host(cause) => cause.into(),
            Self::OtherMember { .. } | Self::Randomness => anyhow::Error::msg(self.to_string()),
        }
    }
}

/// The handle through which a replica's tasks report a fault that must stop the replica. Only the first fault is kept.
#[derive(Debug)]
pub struct Faults<F>(mpsc::Sender<F>);

impl<F> Faults<F> {
    /// Creates the reporting end and the receiver of the first fault.
    #[must_use]
    pub fn channel() -> (Self, mpsc::Receiver<F>) {
        let (sender, receiver) = mpsc::channel(1);
        (Self(sender), receiver)
    }

    /// Reports a fault. Later ones are dropped, because the process is stopping.
    pub fn report(&self, fault: F) {
        drop(self.0.try_send(fault));
    }
}

impl<F: From<HostFault> + Send + 'static> Faults<F> {
    /// Spawns a task that the process cannot do without, and reports its panic.
    pub fn spawn_vital(&self, name: &'static str, task: impl Future<Output: Send> + Send + 'static) {
        let (task, faults) = (tokio::spawn(task), self.clone());
        tokio::spawn(async move {
            if task.await.is_err_and(|end| end.is_panic()) {
                faults.report(HostFault::Ended(name).into());
            }
        });
    }
}

impl<F> Clone for Faults<F> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}
