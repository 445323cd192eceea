//! Failures of a replica's own environment, which stop it.

use mod_smart::InstanceId;
use tokio::sync::mpsc;

use crate::checkpoint::CheckpointError;
use crate::journal::JournalError;
use crate::replica::disk_thread::DiskFault;

/// Why the host cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum HostFault {
    /// Records cannot be made durable.
    #[error(transparent)]
    Disk(#[from] DiskFault),
    /// A checkpoint cannot be saved.
    #[error("checkpoint: {0}")]
    Checkpoint(#[from] CheckpointError),
    /// The journal cannot be truncated.
    #[error("journal: {0}")]
    Journal(#[from] JournalError),
    /// The others know of a vote of this replica that its journal does not hold.
    #[error(
        "this replica has voted in instance {0} and does not know of it: its data folder is an older copy or runs twice, or its disk lost what it had said to be written. It begins again like one that lost its disk"
    )]
    Forgotten(InstanceId),
    /// A task that must run for ever ended.
    #[error("the {0} task ended")]
    Ended(&'static str),
}

/// Where faults are reported. Only the first is kept.
#[derive(Debug)]
pub struct Faults<F>(mpsc::Sender<F>);

impl<F> Faults<F> {
    /// A place to report to, and the receiver of the report.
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

impl<F> Clone for Faults<F> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}
