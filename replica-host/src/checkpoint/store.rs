//! Saves checkpoints, serves their chunks, and deletes the files that are not needed any more.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use mod_smart::checkpoint::{ChunkedState, Chunking, Manifest, Snapshot, StableCheckpoint};
use mod_smart::codec::Writer;
use mod_smart::{Digest, GroupId, InstanceId};

use super::error::{CheckpointError, DamagedFile};
use super::file::{self, Content, Defect, Extent, Kind, StateSource, Unusable, Version};
use super::layout::{Layout, StateFile, read_verified};
use super::retention::Retained;
use super::state::{CONTENT_BYTES_MAX, Checkpoint, Found, SharedCheckpoint};
use crate::disk::{Disk, DiskError, unknown_format};

/// The checkpoints of one ordering group. Any thread may use it; every method blocks.
#[derive(Debug)]
pub struct CheckpointStore {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) group: GroupId,
    /// A lock that is held while checkpoint files are written and removed.
    pub(super) changing: Mutex<()>,
    pub(super) kept: Mutex<Retained>,
    /// The state that was last saved or loaded, with its chunk digests, so that unchanged chunks are not hashed again.
    /// Only set under [`Chunking::ByPiece`]. Shares memory with the application, except where the application's state
    /// has changed since.
    pub(super) hashed: Mutex<Option<ChunkedState>>,
    /// The application's initial state, from which a state transfer may take chunks. See [`Self::begin_with`].
    pub(super) initial: Mutex<Option<Snapshot>>,
    /// The instance of the latest checkpoint attempt, if its state was too large to be saved.
    pub(super) outgrown: Mutex<Option<InstanceId>>,
}

impl CheckpointStore {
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
        kept.damaged_files.insert(place.file);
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
                && !kept.damaged_files.contains(&file)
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

    pub(super) fn on_disk(&self, kind: Kind) -> Result<Vec<InstanceId>, CheckpointError> {
        let mut instances: Vec<InstanceId> = self.disk.list()?.iter().filter_map(|file| kind.parse(file)).collect();
        instances.sort_unstable();
        Ok(instances)
    }

    pub(super) fn kept(&self) -> MutexGuard<'_, Retained> {
        lock(&self.kept)
    }

    /// Deletes the files that no kept state needs, unless they are newer than all kept states, and the leftovers of
    /// interrupted savings.
    fn forget_old(&self) -> Result<(), DiskError> {
        let mut kept = self.kept();
        kept.forget_old();
        let needed: BTreeSet<_> = kept.states.values().flat_map(|state| state.layout.files.keys().copied()).collect();
        kept.damaged_files.retain(|file| needed.contains(file));
        let (states, certificates): (Vec<_>, Vec<_>) =
            (kept.states.keys().copied().collect(), kept.certificates.keys().copied().collect());
        drop(kept);
        let newest = states.last().copied();
        let is_kept = |instances: &[InstanceId], at: InstanceId| {
            instances.contains(&at) || newest.is_none_or(|newest| at > newest)
        };
        for file in self.disk.list()? {
            let state = Kind::State.parse(&file).is_some_and(|at| !is_kept(&states, at) && !needed.contains(&at));
            let certificate = Kind::Certificate.parse(&file).is_some_and(|at| !certificates.contains(&at));
            if file::is_left_behind(&file) || state || certificate {
                self.disk.remove(&file)?;
            }
        }
        Ok(())
    }

    /// Verifies the next few chunks that stored states reuse from older files. If one fails, its file is not reused any
    /// more, so the next states write those chunks anew.
    fn scrub(&self) {
        let due = self.kept().next_to_scrub();
        for (layout, index) in due {
            let holder = layout.places[index as usize].file;
            let read = file::open_chunks(&*self.disk, holder)
                .and_then(|file| file.map_or(Ok(None), |file| read_verified(&*file, &layout, index)));
            let reason = match read {
                Ok(Some(_)) => continue,
                Ok(None) => Defect::Chunk { index, file: holder }.to_string(),
                Err(error) => error.to_string(),
            };
            if self.kept().damaged_files.insert(holder) {
                let file = Kind::State.name(holder);
                tracing::error!(file, reason, "a file of a checkpoint is damaged; its chunks are written anew");
            }
        }
    }

    /// Sorts the failure to load a checkpoint file. A defective file gives the inner error, which the replica survives.
    /// A failing disk, or a file of another group or a later release, gives the outer error.
    pub(super) fn classify<T>(
        &self,
        kind: Kind,
        instance: InstanceId,
        loaded: Result<T, Unusable>,
    ) -> Result<Result<T, DamagedFile>, CheckpointError> {
        let file = kind.name(instance);
        match loaded {
            Ok(loaded) => Ok(Ok(loaded)),
            Err(Unusable::Defect(defect)) => Ok(Err(DamagedFile { file, reason: defect.to_string() })),
            Err(Unusable::Unknown(what)) => Err(unknown_format(file, what).into()),
            Err(Unusable::Disk(error)) => Err(error.into()),
            Err(Unusable::OtherGroup(found)) => Err(CheckpointError::OtherGroup { file, found, expected: self.group }),
        }
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
