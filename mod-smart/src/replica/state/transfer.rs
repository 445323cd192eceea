//! The state transfer in progress: the checkpoint that is being downloaded, or installed.

use super::incoming::Incoming;
use crate::checkpoint::{Manifest, StableCheckpoint};
use crate::id::{InstanceId, Time};
use crate::quorum::View;
use crate::sessions::Sessions;

/// The state transfer in progress, if any.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    pub(crate) incoming: Option<Incoming>,
    pub(crate) installing: Option<Installing>,
    /// The last state that was installed since this replica started.
    pub(crate) installed: Option<InstanceId>,
    /// Whether a transfer first looks for chunks in the local states: see `Replica::enable_chunk_reuse`.
    pub(crate) reuses_chunks: bool,
}

/// A completely transferred state that the host is making durable.
#[derive(Debug)]
pub(crate) struct Installing {
    pub(crate) checkpoint: StableCheckpoint,
    pub(crate) manifest: Manifest,
    pub(crate) sessions: Sessions,
}

impl Transfer {
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.incoming.as_ref().map(Incoming::deadline)
    }

    /// Whether the transfer is advancing, so that asking for decisions would gain nothing.
    pub(crate) fn is_progressing(&self, now: Time, view: &View) -> bool {
        self.installing.is_some() || self.incoming.as_ref().is_some_and(|incoming| incoming.is_progressing(now, view))
    }
}
