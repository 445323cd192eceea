//! A checkpoint in memory: the state to save, and what is found on the disk at a start.

use bytes::Bytes;
use mod_smart::InstanceId;
use mod_smart::checkpoint::{Manifest, Snapshot, StableCheckpoint};
use mod_smart::limits::{STATE_CHUNK_BYTES, STATE_CHUNKS_MAX};

use super::error::DamagedFile;
use super::file::StateSource;
use super::layout::TABLE_BYTES_MAX;

/// The state of a replica after an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The last instance that the state includes.
    pub instance: InstanceId,
    /// The replicated state of the consensus itself: which requests of each client session have been ordered.
    pub sessions: Bytes,
    /// The state of the application.
    pub application: Bytes,
}

/// A [`Checkpoint`] whose snapshot shares memory with the application's state, instead of being a copy.
#[derive(Clone, Debug)]
pub struct SharedCheckpoint {
    /// The last instance that the state includes.
    pub instance: InstanceId,
    /// The replicated state of the consensus itself: which requests of each client session have been ordered.
    pub sessions: Bytes,
    /// The state of the application.
    pub application: Snapshot,
}

impl From<Checkpoint> for SharedCheckpoint {
    fn from(Checkpoint { instance, sessions, application }: Checkpoint) -> Self {
        Self { instance, sessions, application: application.into() }
    }
}

/// A stored checkpoint from which a replica can recover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    pub checkpoint: Checkpoint,
    /// The size and the chunk digests of the state.
    pub manifest: Manifest,
    /// Whether this replica took the state itself or received it.
    pub origin: StateSource,
    /// The quorum's certificate for the newest stable state on this disk. If no stored state is stable, the newest
    /// stored certificate.
    pub stable: Option<StableCheckpoint>,
    /// The older stored states that pass verification, each with its instance and its chunk digests.
    pub older: Vec<(InstanceId, Manifest)>,
}

/// The checkpoints and the damaged files that [`super::CheckpointStore::open`] found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Opened {
    /// The newest checkpoint that verifies.
    pub newest: Option<Found>,
    /// The files of states and certificates that fail verification. Old files that are kept only because newer states
    /// reuse their chunks are not listed.
    pub damaged: Vec<DamagedFile>,
}

/// The size limit of a checkpoint's state: the most chunks that a manifest can list, each of full size.
pub const BYTES_MAX: u64 = STATE_CHUNKS_MAX as u64 * STATE_CHUNK_BYTES as u64;

pub(super) const CONTENT_BYTES_MAX: u64 = BYTES_MAX + TABLE_BYTES_MAX;
