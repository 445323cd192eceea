//! The failures that stop a node, such as a broken disk or a diverged ledger. Each is reported in one clear log line.

use std::error::Error;
use std::io;
use std::sync::Arc;

use block_store::ledger::LedgerError;
use channel_life::isolation::Cause;
use fabric_proto::ChannelId;
use frontend_shim::release::is_unknown_format;
use mod_smart::InstanceId;
use mod_smart::replica::RecoveryError;
use replica_host::HostFault;
use replica_host::journal::JournalError;

/// Why a node cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// The journal, a checkpoint or a task of a replica has failed.
    #[error(transparent)]
    Host(#[from] HostFault),
    #[error("ledger: {0}")]
    Ledger(#[from] LedgerError),
    /// A ledger could not be made durable.
    #[error("channel {channel}: the ledger cannot be made durable: {error}")]
    Unsynced {
        channel: ChannelId,
        #[source]
        error: Arc<LedgerError>,
    },
    /// A checkpoint that a quorum has signed cannot be decoded, because a different program or release wrote it.
    #[error("the state of the others cannot be restored: {0}")]
    State(#[from] blockcutter::RestoreError),
    /// A block could not be signed.
    #[error("cannot sign blocks: {0}")]
    Signing(String),
    /// The HSM token with the signing key has failed. Callers retry the signature, so this fault does not stop a node.
    #[error(transparent)]
    Token(#[from] frontend_shim::identity::token::TokenError),
    /// A decided block differs from the one stored under its number: a fork inside this node.
    #[error(
        "channel {channel}: block {number} was decided again with another header; the data folder does not belong to this history"
    )]
    Diverged {
        /// The channel's name.
        channel: String,
        /// The block's number.
        number: u64,
    },
    /// The administrator joined a channel with another genesis block than the one that a quorum opened it with.
    #[error("channel {channel}: its ordering group opened it with another genesis block than the one joined here")]
    OtherGenesis {
        /// The channel's name.
        channel: String,
    },
    /// The group has risen to a level (version of the replicated rules) that this release does not have.
    #[error(
        "its ordering group goes on at level {0}, and this release executes levels up to {highest}: start a release with level {0}, which goes on from here",
        highest = blockcutter::Level::HIGHEST
    )]
    Level(blockcutter::Level),
    /// A quorum has accepted a command that this release does not know. Skipping the command would produce different
    /// blocks than the other members make.
    #[error(
        "instance {0} holds a command that this release does not know ({1}): start the release of the other members, which goes on from here"
    )]
    Command(InstanceId, blockcutter::command::CommandError),
    /// A task that must run for ever has ended. Holds the task's name.
    #[error("the {0} task ended")]
    Ended(&'static str),
}

impl Fault {
    /// Whether a write failed for lack of space. The files are intact then, and the node continues once it is restarted
    /// with space.
    #[must_use]
    pub fn is_lack_of_room(&self) -> bool {
        self.has_cause(is_out_of_space)
    }

    fn has_cause(&self, is_it: fn(&io::Error) -> bool) -> bool {
        let mut cause: Option<&(dyn Error + 'static)> = Some(self);
        while let Some(found) = cause {
            if found.downcast_ref::<io::Error>().is_some_and(is_it) {
                return true;
            }
            cause = found.source();
        }
        false
    }

    /// Whether the fault concerns only one channel's chain, or the whole node.
    pub(crate) const fn isolation(&self) -> Cause {
        match self {
            Self::OtherGenesis { .. } => Cause::OtherGenesis,
            Self::Diverged { .. } | Self::Ledger(LedgerError::Fork { .. } | LedgerError::WrongTip { .. }) => {
                Cause::OtherHistory
            }
            _ => Cause::Node,
        }
    }

    /// Logs why this node stops and what its operator can do.
    pub fn log(&self) {
        if self.has_cause(|error| error.kind() == io::ErrorKind::FileTooLarge) {
            tracing::error!(fault = %self, "this node stops: a file has reached the limit on its size: raise `ulimit -f` or `LimitFSIZE`; nothing is lost, and it goes on from here");
        } else if self.is_lack_of_room() {
            tracing::error!(fault = %self, "this node stops: there is no space on its disk; nothing is lost, and it goes on from here");
        } else {
            tracing::error!(fault = %self, "this node stops");
        }
    }
}

/// Whether a start failed on data that a later release has stored.
pub(crate) fn is_of_later_release(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        is_unknown_format(cause)
            || matches!(cause.downcast_ref(), Some(JournalError::Version { .. } | JournalError::StartVersion { .. }))
            || matches!(cause.downcast_ref(), Some(blockcutter::RestoreError::Version { .. }))
            || matches!(cause.downcast_ref(), Some(RecoveryError::Checkpoint(..)))
            || matches!(cause.downcast_ref(), Some(Fault::Level(_) | Fault::Command(..)))
    })
}

/// Whether a write failed because of a full disk, a disk quota, or a limit on the size of files.
fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge)
}

/// The handle through which tasks report a [`Fault`] that must stop this node.
pub type Faults = replica_host::Faults<Fault>;

#[cfg(test)]
mod tests {
    use replica_host::checkpoint::CheckpointError;
    use replica_host::disk::DiskError;
    use replica_host::replica::disk_thread::DiskFault;

    use super::*;

    #[test]
    fn a_full_disk_is_told_from_a_broken_one_however_deep_it_lies() {
        let disk = |number| DiskError {
            operation: "write",
            path: "journal-000001.log".into(),
            source: io::Error::from_raw_os_error(number),
        };
        let ledger = |number| LedgerError::Io { path: "blocks".into(), source: io::Error::from_raw_os_error(number) };
        let unsynced = |number| {
            let channel = ChannelId::new("ch").expect("a name");
            Fault::Unsynced { channel, error: Arc::new(ledger(number)) }
        };
        for (number, is_lack) in [(ENOSPC, true), (EDQUOT, true), (EFBIG, true), (EIO, false)] {
            let journal = Fault::Host(DiskFault::Journal(JournalError::Disk(disk(number))).into());
            assert_eq!(journal.is_lack_of_room(), is_lack, "{journal}");
            assert_eq!(Fault::from(ledger(number)).is_lack_of_room(), is_lack);
            assert_eq!(unsynced(number).is_lack_of_room(), is_lack);
            assert_eq!(Fault::Host(CheckpointError::Disk(disk(number)).into()).is_lack_of_room(), is_lack);
        }
        assert!(!Fault::Ended("signing").is_lack_of_room());
    }

    const EIO: i32 = 5;
    const EFBIG: i32 = 27;
    const ENOSPC: i32 = 28;
    const EDQUOT: i32 = 122;
}
