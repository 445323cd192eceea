//! Checkpoints on disk: the state after an instance, from which this or another replica can continue.
//!
//! A checkpoint is one file with the state and, once a quorum has signed that state, a second file with the
//! certificate. The newest state that verifies is used. The newest two are kept, because the newest may turn out to be
//! damaged, and a joining replica may be reading the older one. The newest stable state is kept too, however old: the
//! journal was truncated for it, and the group may need a joining replica before a newer one can become stable.
//!
//! A state that is cut by piece takes unchanged chunks from older files, which stay as long as a kept state needs them.
//! It shares no file with the state before it, so one damaged file never costs both of the newest two. The price is
//! that each chunk is written twice. Each saving also verifies a few reused chunks, so that damage does not add up.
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

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use mod_smart::checkpoint::{ChunkedState, Chunking, Manifest, Snapshot, StableCheckpoint, split_state};
use mod_smart::codec::{Reader, Writer};
use mod_smart::limits::{CHECKPOINTS_KEPT_MAX, STATE_CHUNK_BYTES, STATE_CHUNKS_MAX};
use mod_smart::{Digest, GroupId, InstanceId};

use crate::disk::{Disk, DiskError, DiskFile, unknown_format};
pub use file::Origin;
use file::{Content, Defect, Kind, Unusable, Version};
use layout::{Layout, TABLE_BYTES_MAX};

/// The state of a replica after an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The instance after which it was taken.
    pub instance: InstanceId,
    /// The replicated part of the protocol core: the session windows.
    pub sessions: Bytes,
    /// The state of the application.
    pub application: Bytes,
}

/// A [`Checkpoint`] that shares its memory with the application.
#[derive(Clone, Debug)]
pub struct SharedCheckpoint {
    /// The instance after which it was taken.
    pub instance: InstanceId,
    /// The session windows.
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
    /// Held while files are written and removed.
    changing: Mutex<()>,
    kept: Mutex<Retained>,
    /// The last state, if it was cut by piece. It holds memory of its own only where the application has changed since.
    hashed: Mutex<Option<ChunkedState>>,
}

/// What is on the disk and known to be good.
#[derive(Debug, Default)]
struct Retained {
    states: BTreeMap<InstanceId, StateFile>,
    certificates: BTreeMap<InstanceId, StableCheckpoint>,
    /// Files in which a chunk could not be read. New states take nothing from them.
    spoiled: BTreeSet<InstanceId>,
    /// The digest and the file of the chunk that was scrubbed last.
    scrubbed: Option<(Digest, InstanceId)>,
}

/// A state whose content was verified once.
#[derive(Clone, Debug)]
struct StateFile {
    file: Arc<dyn DiskFile>,
    layout: Arc<Layout>,
}

/// What a stored state is loaded for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Loading {
    Read,
    Verify,
}

/// Why a checkpoint cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// The disk failed. The older checkpoints are still there.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The state is larger than a checkpoint may be.
    #[error("a state of {bytes} bytes is larger than a checkpoint may be")]
    TooLarge {
        /// The state's size in bytes.
        bytes: usize,
    },
    /// The file is another group's.
    #[error("{file} belongs to ordering group {found}, not to {expected}")]
    OtherGroup {
        /// The name of the file.
        file: String,
        /// The group it names.
        found: GroupId,
        /// The group it was opened for.
        expected: GroupId,
    },
    /// A state that verified earlier has changed on the disk.
    #[error("{file} is damaged in chunk {index}; nothing of it was given away")]
    Damaged {
        /// The name of the file.
        file: String,
        /// The number of the chunk.
        index: u32,
    },
    /// A state was to be installed under a certificate for another one.
    #[error("the state after instance {0} is not the one that its certificate names")]
    OtherState(InstanceId),
}

/// A file that does not verify. It stays on the disk until newer ones replace it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedFile {
    /// The name of the file.
    pub file: String,
    /// What is wrong with it.
    pub reason: String,
}

/// A checkpoint that can be recovered from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The state.
    pub checkpoint: Checkpoint,
    /// Its manifest.
    pub manifest: Manifest,
    /// Where it comes from.
    pub origin: Origin,
    /// The certificate of the newest stable state that is kept, else the newest that is known.
    pub stable: Option<StableCheckpoint>,
    /// Older states that verify.
    pub older: Vec<(InstanceId, Manifest)>,
}

/// What was found when the store was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Opened {
    /// The newest checkpoint that verifies.
    pub newest: Option<Found>,
    /// States and certificates that do not, without the files that only remain as sources of chunks.
    pub damaged: Vec<DamagedFile>,
}

impl CheckpointStore {
    /// Opens the store and reads the newest checkpoint.
    ///
    /// # Errors
    /// The disk fails, or the checkpoints are another group's or a later release's. A damaged checkpoint is no error.
    pub fn open(disk: Arc<dyn Disk>, group: GroupId) -> Result<(Self, Opened), CheckpointError> {
        let store = Self { disk, group, changing: Mutex::default(), kept: Mutex::default(), hashed: Mutex::default() };
        let mut opened = Opened::default();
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
                None => store.load_newest(instance).map(|(state, found)| (state, Some(found))),
                Some(_) => store.load_state(instance, Loading::Verify).map(|(state, ..)| (state, None)),
            };
            // A file that stays for its chunks outlives the files that its own state needs.
            let is_only_donor = matches!(loaded, Err(Unusable::Defect(Defect::Chunk { .. })))
                && newer >= KEPT
                && !store.kept().certificates.contains_key(&instance);
            match store.classify(Kind::State, instance, loaded)? {
                Ok((state, found)) => {
                    opened.newest = opened.newest.or(found);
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
        Ok((store, opened))
    }

    /// Makes a state of our own durable, then forgets those that are needed no more. Gives its manifest.
    ///
    /// # Errors
    /// The disk fails: then the older checkpoints still count, or this one does already. Or it is too large.
    pub fn save(&self, checkpoint: &Checkpoint) -> Result<Manifest, CheckpointError> {
        self.save_shared(&checkpoint.clone().into())
    }

    /// Like [`CheckpointStore::save`]. Of a state that is cut by piece, it hashes and writes what is new.
    ///
    /// # Errors
    /// As for [`CheckpointStore::save`].
    pub fn save_shared(&self, checkpoint: &SharedCheckpoint) -> Result<Manifest, CheckpointError> {
        let state = self.cut(checkpoint)?;
        let _one_at_a_time = lock(&self.changing);
        self.write_state((checkpoint.instance, Origin::Ours), &state)?;
        Ok(state.manifest().clone())
    }

    /// Notes durably that the journal that held this checkpoint's mark, if any did, is lost.
    ///
    /// # Errors
    /// As for [`CheckpointStore::save`].
    pub fn disown(&self, found: &Found) -> Result<(), CheckpointError> {
        if found.origin == Origin::Others {
            return Ok(());
        }
        let (disk, instance) = (&*self.disk, found.checkpoint.instance);
        let _one_at_a_time = lock(&self.changing);
        // The content is copied as it is, so its chunks stay in their places.
        let stored = Kind::State.read(disk, self.group, instance, CONTENT_BYTES_MAX);
        let Ok(Content { version, bytes, .. }) = self.classify(Kind::State, instance, stored)? else {
            return Err(CheckpointError::Damaged { file: Kind::State.name(instance), index: 0 });
        };
        let file = Kind::State.write(disk, self.group, (instance, Origin::Others), (version, &[bytes]))?;
        self.kept().states.entry(instance).and_modify(|state| state.file = file);
        Ok(self.forget_old()?)
    }

    /// Makes a transferred state durable, with its certificate.
    ///
    /// # Errors
    /// As for [`CheckpointStore::save`]; or the certificate names another state.
    pub fn install(&self, stable: &StableCheckpoint, checkpoint: &Checkpoint) -> Result<(), CheckpointError> {
        self.install_shared(stable, &checkpoint.clone().into())
    }

    /// Like [`CheckpointStore::install`]. The state must be cut as the replicas that signed it have cut it.
    ///
    /// # Errors
    /// As for [`CheckpointStore::install`].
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
        self.write_state((checkpoint.instance, Origin::Others), &state)
    }

    /// Keeps the certificate of a checkpoint that became stable, whether its state is here already or not.
    ///
    /// # Errors
    /// The disk fails.
    pub fn keep_stable(&self, stable: &StableCheckpoint) -> Result<(), CheckpointError> {
        let _one_at_a_time = lock(&self.changing);
        self.write_certificate(stable)?;
        Ok(self.forget_old()?)
    }

    /// A chunk of the state after this instance; none if that is not kept or has no such chunk.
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
        // Its files may have been removed meanwhile.
        if !kept.states.contains_key(&instance) {
            return Ok(None);
        }
        kept.spoiled.insert(place.file);
        read?;
        Err(CheckpointError::Damaged { file: Kind::State.name(place.file), index })
    }

    /// Instances of the states that are known to be good, oldest first.
    #[must_use]
    pub fn instances(&self) -> Vec<InstanceId> {
        self.kept().states.keys().copied().collect()
    }

    /// The newest instance whose state a quorum is known to have signed.
    #[must_use]
    pub fn stable_instance(&self) -> Option<InstanceId> {
        self.kept().certificates.last_key_value().map(|(instance, _)| *instance)
    }

    fn cut(&self, checkpoint: &SharedCheckpoint) -> Result<ChunkedState, CheckpointError> {
        let (SharedCheckpoint { sessions, application, .. }, mut hashed) = (checkpoint, lock(&self.hashed));
        let state = ChunkedState::new(sessions, application, hashed.as_ref())
            .map_err(|_| CheckpointError::TooLarge { bytes: sessions.len() + application.bytes() })?;
        *hashed = (state.chunking() == Chunking::ByPiece).then(|| state.clone());
        Ok(state)
    }

    fn write_state(&self, about: (InstanceId, Origin), state: &ChunkedState) -> Result<(), CheckpointError> {
        let (instance, _) = about;
        // A newer state is durable and needs the file of this name as it is.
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
        let file = Kind::State.write(&*self.disk, self.group, about, (version, &content))?;
        self.kept().states.insert(instance, StateFile { file, layout: Arc::new(layout) });
        Ok(self.forget_old()?)
    }

    /// Takes chunks from the last state but one, and no file that the last one uses.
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

    /// Verifies the next few reused chunks. A file that fails is spoiled, so the next states write its chunks anew.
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
            if self.kept().spoiled.insert(holder) {
                let file = Kind::State.name(holder);
                tracing::error!(file, reason, "a file of a checkpoint is damaged; its chunks are written anew");
            }
        }
    }

    fn write_certificate(&self, stable: &StableCheckpoint) -> Result<(), DiskError> {
        let mut writer = Writer::with_capacity(512);
        stable.encode(&mut writer);
        let about = (stable.instance(), Origin::Others);
        Kind::Certificate.write(&*self.disk, self.group, about, (Version::Whole, &[writer.finish()]))?;
        self.kept().certificates.insert(stable.instance(), stable.clone());
        Ok(())
    }

    /// Removes what is neither kept nor newer than what is kept, and what an interrupted saving left behind.
    fn forget_old(&self) -> Result<(), DiskError> {
        let mut kept = self.kept();
        kept.forget_old();
        let needed: BTreeSet<_> = kept.states.values().flat_map(|state| state.layout.files.keys().copied()).collect();
        kept.spoiled.retain(|file| needed.contains(file));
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

    fn on_disk(&self, kind: Kind) -> Result<Vec<InstanceId>, CheckpointError> {
        let mut instances: Vec<InstanceId> = self.disk.list()?.iter().filter_map(|file| kind.parse(file)).collect();
        instances.sort_unstable();
        Ok(instances)
    }

    /// Verifies a state. With [`Loading::Verify`] its bytes may be left out.
    fn load_state(&self, instance: InstanceId, loading: Loading) -> Result<(StateFile, Origin, Bytes), Unusable> {
        let Content { file, version, origin, bytes } =
            Kind::State.read(&*self.disk, self.group, instance, CONTENT_BYTES_MAX)?;
        let (layout, bytes) = match version {
            Version::Whole => (Layout::whole(instance, bytes.len(), Manifest::of(&bytes)?), bytes),
            Version::Listed => {
                let mut layout = Layout::decode(instance, bytes)?;
                layout.files.insert(instance, file.len()?);
                self.measure_files(&mut layout)?;
                // Reserved once, because growing would hold a large state twice. Places may overlap, so the list alone
                // could claim any size.
                let room = layout.manifest.bytes().min(layout.files.values().sum());
                let mut state = Vec::with_capacity(if loading == Loading::Read { room as usize } else { 0 });
                for (index, place) in (0..).zip(&layout.places) {
                    let defect = || Defect::Chunk { index, file: place.file };
                    let holder = file::open_chunks(&*self.disk, place.file)?.ok_or_else(defect)?;
                    let chunk = read_verified(&*holder, &layout, index)?.ok_or_else(defect)?;
                    if loading == Loading::Read {
                        state.extend_from_slice(&chunk);
                    }
                }
                (layout, state.into())
            }
        };
        if self.kept().certificates.get(&instance).is_some_and(|stable| stable.digest() != layout.manifest.digest()) {
            return Err(Defect::NotTheQuorums.into());
        }
        Ok((StateFile { file, layout: Arc::new(layout) }, origin, bytes))
    }

    /// Notes the size of each file that a layout names, and checks that every chunk lies within its file.
    fn measure_files(&self, layout: &mut Layout) -> Result<(), Unusable> {
        for (index, place) in (0..).zip(&layout.places) {
            let defect = || Defect::Chunk { index, file: place.file };
            let size = match layout.files.get(&place.file) {
                Some(size) => *size,
                None => file::open_chunks(&*self.disk, place.file)?.ok_or_else(defect)?.len()?,
            };
            if place.offset.saturating_add(place.bytes.into()) > size {
                return Err(defect().into());
            }
            layout.files.insert(place.file, size);
        }
        Ok(())
    }

    fn load_newest(&self, instance: InstanceId) -> Result<(StateFile, Found), Unusable> {
        let (state, origin, bytes) = self.load_state(instance, Loading::Read)?;
        let (sessions, application) = split_state(bytes)?;
        let (checkpoint, manifest) = (Checkpoint { instance, sessions, application }, state.layout.manifest.clone());
        Ok((state, Found { checkpoint, manifest, origin, stable: None, older: Vec::new() }))
    }

    fn load_certificate(&self, instance: InstanceId) -> Result<StableCheckpoint, Unusable> {
        let content = Kind::Certificate.read(&*self.disk, self.group, instance, CERTIFICATE_BYTES_MAX)?;
        let mut reader = Reader::new(content.bytes);
        let stable = StableCheckpoint::decode(&mut reader)?;
        reader.finish()?;
        if stable.instance() != instance {
            return Err(Defect::Name(stable.instance()).into());
        }
        Ok(stable)
    }

    /// Reports a defective file as damaged. A failing disk, or a file of another group, is an error.
    fn classify<T>(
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

    fn kept(&self) -> MutexGuard<'_, Retained> {
        lock(&self.kept)
    }
}

impl Retained {
    /// The certificate of the newest state that is a quorum's.
    fn base(&self) -> Option<&StableCheckpoint> {
        self.states.iter().rev().find_map(|(instance, state)| {
            self.certificates.get(instance).filter(|stable| stable.digest() == state.layout.manifest.digest())
        })
    }

    /// Whether a state that is older than all of these would be kept. If not, its file is at most a source of chunks.
    fn would_keep_older(&self, instance: InstanceId) -> bool {
        let may_be_base = self.states.len() < UNSTABLE_KEPT || self.certificates.contains_key(&instance);
        self.states.len() < KEPT || may_be_base && self.base().is_none()
    }

    /// The next chunks that kept states take from older files. They take turns in the order of their digests, because
    /// numbers shift from state to state, and in the order of files the turn might never return to the oldest.
    fn next_to_scrub(&mut self) -> Vec<(Arc<Layout>, u32)> {
        let mut reused = BTreeMap::new();
        for (instance, StateFile { layout, .. }) in &self.states {
            for (index, (digest, place)) in (0..).zip(layout.manifest.digests().iter().zip(&layout.places)) {
                if place.file != *instance && !self.spoiled.contains(&place.file) {
                    reused.insert((*digest, place.file), (layout, index));
                }
            }
        }
        let done = reused.keys().take_while(|key| Some(**key) <= self.scrubbed).count();
        let mut due = Vec::new();
        for (key, (layout, index)) in reused.iter().cycle().skip(done).take(SCRUBBED_PER_SAVE.min(reused.len())) {
            self.scrubbed = Some(*key);
            due.push((Arc::clone(layout), *index));
        }
        due
    }

    /// Keeps the newest states and the newest stable one, and of the certificates those of kept states and the newest.
    fn forget_old(&mut self) {
        let base = self.base().map(StableCheckpoint::instance);
        let mut newer = self.states.len();
        self.states.retain(|instance, _| {
            newer -= 1;
            let may_become_stable = Some(*instance) > base && newer < UNSTABLE_KEPT;
            newer < KEPT || may_become_stable || Some(*instance) == base
        });
        let newest = self.certificates.last_key_value().map(|(instance, _)| *instance);
        let states = &self.states;
        self.certificates.retain(|instance, _| states.contains_key(instance) || newest == Some(*instance));
    }
}

/// Reads a chunk of a layout from the file that holds it; none if the file is too short or holds other bytes.
fn read_verified(file: &dyn DiskFile, layout: &Layout, index: u32) -> Result<Option<Vec<u8>>, DiskError> {
    let place = layout.places[index as usize];
    if place.offset.saturating_add(place.bytes.into()) > file.len()? {
        return Ok(None);
    }
    let mut chunk = vec![0; place.bytes as usize];
    file.read_at(place.offset, &mut chunk)?;
    Ok(layout.manifest.has(index, &chunk).then_some(chunk))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How many of the newest good states are always kept: as many as the protocol serves to other replicas.
pub const KEPT: usize = CHECKPOINTS_KEPT_MAX;

/// How many are kept that are newer than any stable one. More, because states are saved while a certificate is on its
/// way here.
const UNSTABLE_KEPT: usize = KEPT + 2;

/// How many reused chunks each saving verifies: at most 1 MiB to read and hash.
const SCRUBBED_PER_SAVE: usize = 4;

/// Most bytes of a state: what a manifest can describe.
pub const BYTES_MAX: u64 = STATE_CHUNKS_MAX as u64 * STATE_CHUNK_BYTES as u64;

const CONTENT_BYTES_MAX: u64 = BYTES_MAX + TABLE_BYTES_MAX;

/// Most bytes of a certificate: a signature of every replica, and room.
const CERTIFICATE_BYTES_MAX: u64 = 64 << 10;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
