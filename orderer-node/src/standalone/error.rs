//! What keeps a standalone frontend from starting.

use std::io;

use block_store::consenter_history::HistoryError;
use block_store::group::GroupError;
use block_store::ledger::LedgerError;
use fabric_proto::ChannelId;
use frontend_shim::channels::ChannelsError;
use frontend_shim::links::frontend::FrontendError;
use replica_host::tls::TlsError;

use crate::error_text::describe;

/// Why the process cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StandaloneError {
    /// The ledger of a channel cannot be opened.
    #[error("channel {channel}: {source}")]
    Ledger {
        /// The channel that failed.
        channel: ChannelId,
        /// The underlying error.
        source: LedgerError,
    },
    /// Too many channels.
    #[error(transparent)]
    Channels(#[from] ChannelsError),
    /// A channel that cannot be served.
    #[error("channel {channel}: {source}")]
    Serve {
        /// The channel that failed.
        channel: ChannelId,
        /// The underlying error.
        source: ServeError,
    },
    /// The certificates of a listener cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// An address that cannot be listened on.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The TCP address or socket path.
        address: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// No thread or socket.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Why a channel cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// Its consenters cannot be read from its ledger.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// Its consenters cannot be a group.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The frontend towards the nodes cannot start or take the channel.
    #[error(transparent)]
    Frontend(#[from] FrontendError),
}

/// For a cause that the released variants do not name.
pub(super) fn other(error: impl Into<anyhow::Error>) -> StandaloneError {
    io::Error::other(describe(&error.into())).into()
}

#[cfg(test)]
mod tests {
    use replica_host::disk::DiskError;

    use super::*;

    #[test]
    fn a_cause_is_told_once() {
        let error = DiskError { operation: "lock", path: "folder".into(), source: io::Error::other("it is held") };
        assert_eq!(other(error).to_string(), "cannot lock folder: it is held");
    }
}
