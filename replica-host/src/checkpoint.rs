//! Checkpoints on disk: the state after an instance, from which this or another replica can continue.
//!
//! A checkpoint is one file with the state and, once a quorum has signed that state, a second file with the
//! certificate. The newest state that verifies is used. The newest two are kept, because the newest may turn out to be
//! damaged, and a joining replica may be reading the older one. The newest stable state is kept too, however old: the
//! journal was truncated for it, and the group may need a joining replica before a newer one can become stable.
//!
//! A state is hashed and transferred in chunks. If the chunks follow the pieces of the application's snapshot
//! ([`Chunking::ByPiece`]), a new state takes its unchanged chunks from older files, which stay as long as a kept state
//! needs them. A state shares no file with the state before it, so one damaged file never costs both of the newest two.
//! The price is that each chunk is written twice. Each saving also verifies a few reused chunks, so that damage does
//! not add up.
//!
//! # What a loss of power leaves behind
//!
//! Our own state is saved once the application has flushed the data that it refers to (for example, the blocks of a
//! ledger). A transferred state is restored in the application at once, in its place in the order, and saved in the
//! steps below. The replica is told, and delivery resumes, after the third. The application fetches missing data
//! concurrently with all of them:
//!
//! 1. The certificate is durable. *Lost power before or after it:* a certificate without a state means nothing; it is
//!    cleared away by a later saving. Recovery starts from the older state and the journal, and the transfer begins
//!    again. The application compares what it has stored already with what it executes again.
//! 2. The state is durable under its name. *Lost power after it:* recovery starts from it. What the journal says of
//!    instances up to it is skipped, and so is the gap between the two. The application fetches the data that the state
//!    refers to, before and while it executes new decisions.
//! 3. The older states are forgotten. *Lost power after it, or in the middle:* more files than needed.
//! 4. The application has fetched its missing data. *Lost power in the middle:* it resumes the fetch. Until then no
//!    state of our own is saved, so this one is what recovery starts from.

mod file;
mod layout;
mod loading;
mod retention;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
pub use file::StateSource;
use file::{Content, Defect, Extent, Kind, Unusable, Version};
use layout::{Layout, TABLE_BYTES_MAX};
use loading::{Loading, read_verified};
use mod_smart::checkpoint::{ChunkedState, Chunking, Manifest, Snapshot, StableCheckpoint};
use mod_smart::codec::Writer;
use mod_smart::limits::{CHECKPOINTS_KEPT_MAX, STATE_CHUNK_BYTES, STATE_CHUNKS_MAX};
use mod_smart::{Digest, GroupId, InstanceId};
use retention::Retained;

use crate::disk::{Disk, DiskError, DiskFile};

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

/// The checkpoints of one ordering group. Any thread may use it; every method blocks.
#[derive(Debug)]
pub struct CheckpointStore {
    disk: Arc<dyn Disk>,
    group: GroupId,
    /// A lock that is held while checkpoint files are written and removed.
    changing: Mutex<()>,
    kept: Mutex<Retained>,
    /// The state that was last saved or loaded, with its chunk digests, so that unchanged chunks are not hashed again.
    /// Only set under [`Chunking::ByPiece`]. Shares memory with the application, except where the application's state
    /// has changed since.
    hashed: Mutex<Option<ChunkedState>>,
    /// The application's initial state, from which a state transfer may take chunks. See [`Self::begin_with`].
    initial: Mutex<Option<Snapshot>>,
    /// The instance of the latest checkpoint attempt, if its state was too large to be saved.
    outgrown: Mutex<Option<InstanceId>>,
}

/// The open file of a stored state, and where the state's chunks are. The content was verified once.
#[derive(Clone, Debug)]
struct StateFile {
    file: Arc<dyn DiskFile>,
    layout: Arc<Layout>,
}

/// Why a checkpoint cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// The disk failed. The older checkpoints are still there.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The state is larger than a checkpoint may be.
    #[error("a state of {bytes} bytes is larger than a checkpoint may be")]
    TooLarge { bytes: usize },
    /// The checkpoint file belongs to another ordering group.
    #[error("{file} belongs to ordering group {found}, not to {expected}")]
    OtherGroup {
        file: String,
        /// The group that the file names.
        found: GroupId,
        /// The group that the store was opened for.
        expected: GroupId,
    },
    /// A state that verified earlier has changed on the disk.
    #[error("{file} is damaged in chunk {index}; nothing of it was given away")]
    Damaged { file: String, index: u32 },
    /// A transferred state does not match the certificate with which it was to be installed.
    #[error("the state after instance {0} is not the one that its certificate names")]
    OtherState(InstanceId),
}

/// A checkpoint file that fails verification. It stays on the disk until newer checkpoints replace it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedFile {
    pub file: String,
    pub reason: String,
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

/// The checkpoints and the damaged files that [`CheckpointStore::open`] found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Opened {
    /// The newest checkpoint that verifies.
    pub newest: Option<Found>,
    /// The files of states and certificates that fail verification. Old files that are kept only because newer states
    /// reuse their chunks are not listed.
    pub damaged: Vec<DamagedFile>,
}

impl CheckpointStore {
    /// Opens the store and reads the newest checkpoint.
    ///
    /// # Errors
    /// The disk fails, or the checkpoints are another group's or a later release's. A damaged checkpoint is no error.
    pub fn open(disk: Arc<dyn Disk>, group: GroupId) -> Result<(Self, Opened), CheckpointError> {
        Self::load(disk, group, Loading::Whole).map(|(store, opened, _)| (store, opened))
    }

    /// Like [`CheckpointStore::open`], but returns the application's snapshot as a list of buffers (pieces), and leaves
    /// it empty in the checkpoint. Under [`Chunking::ByPiece`] each chunk has its own buffer, which the store shares
    /// until the next saving. So a piece that the application keeps is not hashed again, nor read again for a state
    /// transfer.
    ///
    /// # Errors
    /// The disk fails, or the checkpoints are another group's or a later release's.
    pub fn open_shared(disk: Arc<dyn Disk>, group: GroupId) -> Result<(Self, Opened, Vec<Bytes>), CheckpointError> {
        Self::load(disk, group, Loading::Pieces)
    }

    fn load(
        disk: Arc<dyn Disk>,
        group: GroupId,
        loading: Loading,
    ) -> Result<(Self, Opened, Vec<Bytes>), CheckpointError> {
        let (changing, kept, hashed, initial) = Default::default();
        let store = Self { disk, group, changing, kept, hashed, initial, outgrown: Mutex::new(None) };
        let (mut opened, mut pieces) = (Opened::default(), Vec::new());
        for instance in store.on_disk(Kind::Certificate)?.into_iter().rev() {
            match store.classify(Kind::Certificate, instance, store.load_certificate(instance))? {
                Ok(certificate) => drop(store.kept().certificates.insert(instance, certificate)),
                Err(damaged) => opened.damaged.push(damaged),
            }
        }
        for (newer, instance) in store.on_disk(Kind::State)?.into_iter().rev().enumerate() {
            if !store.kept().would_keep_older(instance) {
                continue;
            }
            let loaded = match opened.newest {
                None => store.load_newest(instance, loading).map(|(state, found)| (state, Some(found))),
                Some(_) => store.load_state(instance, Loading::Verify).map(|(state, ..)| (state, None)),
            };
            // An old file may be kept only because newer states reuse its chunks. The files that its own state needs
            // may then be deleted already, which is no damage.
            let is_only_donor = matches!(loaded, Err(Unusable::Defect(Defect::Chunk { .. })))
                && newer >= KEPT
                && !store.kept().certificates.contains_key(&instance);
            match store.classify(Kind::State, instance, loaded)? {
                Ok((state, found)) => {
                    if let Some(found) = found {
                        (opened.newest, pieces) = (Some(found.0), found.1);
                    }
                    store.kept().states.insert(instance, state);
                }
                Err(_) if is_only_donor => {}
                Err(damaged) => opened.damaged.push(damaged),
            }
        }
        if let Some(newest) = &mut opened.newest {
            let kept = store.kept();
            newest.stable = kept.base().or(kept.certificates.values().next_back()).cloned();
            let older = kept.states.range(..newest.checkpoint.instance);
            newest.older = older.map(|(instance, state)| (*instance, state.layout.manifest.clone())).collect();
        }
        Ok((store, opened, pieces))
    }

    /// Lets a state transfer take chunks from the application's initial state, until another state is saved. Only a
    /// transfer hashes the initial state, so that a start does not wait for the hashing.
    pub(crate) fn begin_with(&self, application: Snapshot) {
        *lock(&self.initial) = (application.chunking == Chunking::ByPiece).then_some(application);
    }

    /// Durably stores a checkpoint that this replica took itself, then removes the states that are not needed any more.
    /// Returns the state's manifest: its size and chunk digests.
    ///
    /// # Errors
    /// The state is too large, or the disk fails. After a disk failure, a restart finds either the older checkpoints or
    /// already this one.
    pub fn save(&self, checkpoint: &Checkpoint) -> Result<Manifest, CheckpointError> {
        self.save_shared(&checkpoint.clone().into())
    }

    /// Saves a state like [`CheckpointStore::save`]. Under [`Chunking::ByPiece`], only new chunks are hashed and
    /// written.
    ///
    /// # Errors
    /// The state is too large, or the disk fails, as with [`CheckpointStore::save`].
    pub fn save_shared(&self, checkpoint: &SharedCheckpoint) -> Result<Manifest, CheckpointError> {
        let state = self.cut(checkpoint)?;
        let _one_at_a_time = lock(&self.changing);
        self.write_state(checkpoint.instance, StateSource::Ours, &state)?;
        Ok(state.manifest().clone())
    }

    /// Durably relabels a checkpoint as [`StateSource::Others`] when the journal is lost. Recovery expects the journal
    /// to hold a `Record::Mark` for a checkpoint that this replica took itself, and would otherwise take the new
    /// journal for damaged.
    pub fn disown(&self, found: &Found) -> Result<(), CheckpointError> {
        if found.origin == StateSource::Others {
            return Ok(());
        }
        let (disk, instance) = (&*self.disk, found.checkpoint.instance);
        let _one_at_a_time = lock(&self.changing);
        // The file's content is copied unchanged, so the offsets at which other states find its chunks stay valid.
        let stored = Kind::State.read(disk, self.group, instance, CONTENT_BYTES_MAX, Extent::All);
        let Ok(Content { version, bytes, .. }) = self.classify(Kind::State, instance, stored)? else {
            return Err(CheckpointError::Damaged { file: Kind::State.name(instance), index: 0 });
        };
        let file = Kind::State.write(disk, self.group, instance, StateSource::Others, version, &[bytes])?;
        self.kept().states.entry(instance).and_modify(|state| state.file = file);
        Ok(self.forget_old()?)
    }

    /// Makes a transferred state durable, with its certificate.
    ///
    /// # Errors
    /// The certificate names another state, the state is too large, or the disk fails.
    pub fn install(&self, stable: &StableCheckpoint, checkpoint: &Checkpoint) -> Result<(), CheckpointError> {
        self.install_shared(stable, &checkpoint.clone().into())
    }

    /// Makes a transferred state durable, with its certificate. The state must be cut into chunks as the replicas that
    /// signed it have cut it.
    ///
    /// # Errors
    /// The certificate names another state, the state is too large, or the disk fails.
    pub fn install_shared(
        &self,
        stable: &StableCheckpoint,
        checkpoint: &SharedCheckpoint,
    ) -> Result<(), CheckpointError> {
        let state = self.cut(checkpoint)?;
        if stable.instance() != checkpoint.instance || stable.digest() != state.manifest().digest() {
            return Err(CheckpointError::OtherState(checkpoint.instance));
        }
        let _one_at_a_time = lock(&self.changing);
        self.write_certificate(stable)?;
        self.write_state(checkpoint.instance, StateSource::Others, &state)
    }

    /// Stores the quorum's certificate for a checkpoint that became stable, whether or not its state is on this disk
    /// yet.
    pub fn keep_stable(&self, stable: &StableCheckpoint) -> Result<(), CheckpointError> {
        let _one_at_a_time = lock(&self.changing);
        self.write_certificate(stable)?;
        Ok(self.forget_old()?)
    }

    /// Reads and verifies chunk `index` of the state after `instance`. `None` if that state is not stored or has no
    /// such chunk.
    ///
    /// # Errors
    /// The disk fails, or the chunk is not what was written.
    pub fn read_chunk(&self, instance: InstanceId, index: u32) -> Result<Option<Bytes>, CheckpointError> {
        let Some(state) = self.kept().states.get(&instance).cloned() else { return Ok(None) };
        let Some(&place) = state.layout.places.get(index as usize) else { return Ok(None) };
        let file = if place.file == instance { Some(state.file) } else { file::open_chunks(&*self.disk, place.file)? };
        let read = file.map_or(Ok(None), |file| read_verified(&*file, &state.layout, index));
        if let Ok(Some(chunk)) = read {
            return Ok(Some(chunk.into()));
        }
        let mut kept = self.kept();
        // A failed read is no damage if the state and its files were deleted during the read.
        if !kept.states.contains_key(&instance) {
            return Ok(None);
        }
        kept.spoiled.insert(place.file);
        read?;
        Err(CheckpointError::Damaged { file: Kind::State.name(place.file), index })
    }

    /// Drops the store's references to the application's latest snapshot, to free that memory. The next saving then
    /// hashes its whole state.
    pub fn release_memory(&self) {
        *lock(&self.initial) = None;
        *lock(&self.hashed) = None;
    }

    /// The instances of the stored states that have passed verification, oldest first.
    #[must_use]
    pub fn instances(&self) -> Vec<InstanceId> {
        self.kept().states.keys().copied().collect()
    }

    /// The newest instance whose state a quorum is known to have signed.
    #[must_use]
    pub fn stable_instance(&self) -> Option<InstanceId> {
        self.kept().certificates.last_key_value().map(|(instance, _)| *instance)
    }

    /// The digests of the kept states that are newer than the [newest stable one](Self::stable_instance), oldest first.
    #[must_use]
    pub fn unconfirmed(&self) -> Vec<(InstanceId, Digest)> {
        let (stable, kept) = (self.stable_instance(), self.kept());
        let later = kept.states.iter().filter(|(instance, _)| Some(**instance) > stable);
        later.map(|(instance, state)| (*instance, state.layout.manifest.digest())).collect()
    }

    /// Whether the latest checkpoint was left out because its state was too large to be saved.
    #[must_use]
    pub fn is_outgrown(&self) -> bool {
        self.outgrown_at().is_some()
    }

    /// The instance of the latest checkpoint, if it was left out because its state was too large to be saved.
    #[must_use]
    pub fn outgrown_at(&self) -> Option<InstanceId> {
        *lock(&self.outgrown)
    }

    fn cut(&self, checkpoint: &SharedCheckpoint) -> Result<ChunkedState, CheckpointError> {
        let (SharedCheckpoint { sessions, application, .. }, mut hashed) = (checkpoint, lock(&self.hashed));
        let state = ChunkedState::new(sessions, application, hashed.as_ref());
        *lock(&self.outgrown) = state.is_err().then_some(checkpoint.instance);
        let state = state.map_err(|_| CheckpointError::TooLarge { bytes: sessions.len() + application.bytes() })?;
        *hashed = (state.chunking() == Chunking::ByPiece).then(|| state.clone());
        *lock(&self.initial) = None;
        Ok(state)
    }

    fn write_state(
        &self,
        instance: InstanceId,
        origin: StateSource,
        state: &ChunkedState,
    ) -> Result<(), CheckpointError> {
        // Do not overwrite this instance's file if a newer durable state takes chunks from it.
        if self.kept().states.iter().any(|(at, newer)| *at > instance && newer.layout.files.contains_key(&instance)) {
            return Ok(());
        }
        let (version, (layout, content)) = match state.chunking() {
            Chunking::ByPiece => (Version::Listed, self.lay_out(instance, state)?),
            Chunking::Fixed => {
                let content = state.chunks().concat();
                let layout = Layout::whole(instance, content.iter().map(Bytes::len).sum(), state.manifest().clone());
                (Version::Whole, (layout, content))
            }
        };
        // Remove leftovers first: on a full disk, this state may fit only into the space of a saving that failed.
        for name in self.disk.list()?.iter().filter(|name| file::is_left_behind(name)) {
            self.disk.remove(name)?;
        }
        let file = Kind::State.write(&*self.disk, self.group, instance, origin, version, &content)?;
        self.kept().states.insert(instance, StateFile { file, layout: Arc::new(layout) });
        Ok(self.forget_old()?)
    }

    /// Chooses where the chunks of a new state are stored, and returns the content of its file. The state reuses chunks
    /// of the last state but one, but no file that the last state uses, so one damaged file cannot ruin both of the
    /// newest states.
    fn lay_out(&self, instance: InstanceId, state: &ChunkedState) -> Result<(Layout, Vec<Bytes>), CheckpointError> {
        self.scrub();
        let present = self.on_disk(Kind::State)?;
        let kept = self.kept();
        let mut before = kept.states.range(..instance).rev().map(|(_, state)| &*state.layout);
        let (last, donor) = (before.next(), before.next());
        let is_usable = |file| {
            present.binary_search(&file).is_ok()
                && !kept.spoiled.contains(&file)
                && last.is_none_or(|last| !last.files.contains_key(&file))
        };
        Ok(Layout::listed(instance, state, donor, is_usable))
    }

    fn write_certificate(&self, stable: &StableCheckpoint) -> Result<(), DiskError> {
        let mut writer = Writer::with_capacity(512);
        stable.encode(&mut writer);
        let (instance, content) = (stable.instance(), [writer.finish()]);
        Kind::Certificate.write(&*self.disk, self.group, instance, StateSource::Others, Version::Whole, &content)?;
        self.kept().certificates.insert(instance, stable.clone());
        Ok(())
    }

    fn on_disk(&self, kind: Kind) -> Result<Vec<InstanceId>, CheckpointError> {
        let mut instances: Vec<InstanceId> = self.disk.list()?.iter().filter_map(|file| kind.parse(file)).collect();
        instances.sort_unstable();
        Ok(instances)
    }

    fn kept(&self) -> MutexGuard<'_, Retained> {
        lock(&self.kept)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How many of the newest good states are always kept: as many as the protocol serves to other replicas.
pub const KEPT: usize = CHECKPOINTS_KEPT_MAX;

/// The size limit of a checkpoint's state: the most chunks that a manifest can list, each of full size.
pub const BYTES_MAX: u64 = STATE_CHUNKS_MAX as u64 * STATE_CHUNK_BYTES as u64;

const CONTENT_BYTES_MAX: u64 = BYTES_MAX + TABLE_BYTES_MAX;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
