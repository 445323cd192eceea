//! Opens a checkpoint store: reads the stored states and certificates, and verifies them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use mod_smart::checkpoint::{ChunkedState, Manifest, StableCheckpoint, join_pieces, split_chunks};
use mod_smart::codec::Reader;
use mod_smart::{Digest, GroupId, InstanceId};

use super::error::{CheckpointError, DamagedFile};
use super::file::{self, Content, Defect, Extent, Kind, StateSource, Unusable, Version};
use super::layout::{Layout, StateFile, TABLE_BYTES_MAX, read_verified};
use super::retention::KEPT;
use super::state::{CONTENT_BYTES_MAX, Checkpoint, Found, Opened};
use super::store::{CheckpointStore, lock};
use crate::disk::Disk;

/// The form in which the caller wants a stored state.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Loading {
    /// Return the state in one buffer.
    Whole,
    /// Return each chunk in a buffer of its own, if the state is stored as a list of chunks.
    Pieces,
    Verify,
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
    /// it empty in the checkpoint. Under `Chunking::ByPiece` each chunk has its own buffer, which the store shares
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
            newest.stable = kept.newest_stable().or(kept.certificates.values().next_back()).cloned();
            let older = kept.states.range(..newest.checkpoint.instance);
            newest.older = older.map(|(instance, state)| (*instance, state.layout.manifest.clone())).collect();
        }
        Ok((store, opened, pieces))
    }

    /// Finds the chunks with these digests in the stored states and in the application's initial state, so that a state
    /// transfer need not fetch them. Chunks that are still in memory are shared, not copied. The others are read and
    /// verified, and left out if that fails.
    #[must_use]
    pub fn find_chunks(&self, digests: &BTreeSet<Digest>) -> BTreeMap<Digest, Bytes> {
        let mut found = {
            let mut hashed = lock(&self.hashed);
            if let Some(initial) = lock(&self.initial).take() {
                *hashed = ChunkedState::new(&Bytes::new(), &initial, None).ok();
            }
            hashed.as_ref().map(|state| state.find(digests)).unwrap_or_default()
        };
        let (states, mut failure) = (self.kept().states.clone(), None);
        for (instance, state) in states.iter().rev() {
            for (index, digest) in (0..).zip(state.layout.manifest.digests()) {
                if digests.contains(digest) && !found.contains_key(digest) {
                    match self.read_chunk(*instance, index) {
                        Ok(chunk) => found.extend(chunk.map(|chunk| (*digest, chunk))),
                        Err(error) => failure = Some(error),
                    }
                }
            }
        }
        if let Some(error) = failure {
            tracing::error!(%error, "a file of a checkpoint is damaged; its chunks are written anew");
        }
        found
    }

    /// Verifies the `nth` oldest stored state and its certificate as a restart would, and returns the state's size in
    /// bytes. `None` if there is no such state.
    pub(crate) fn verify(&self, nth: usize) -> Option<Result<Result<u64, DamagedFile>, CheckpointError>> {
        let kept = self.kept();
        let (instance, bytes) = kept.states.iter().nth(nth).map(|(at, state)| (*at, state.layout.manifest.bytes()))?;
        let has_certificate = kept.certificates.contains_key(&instance);
        drop(kept);
        let (kind, loaded) = match self.load_state(instance, Loading::Verify).map(drop) {
            Ok(()) if has_certificate => (Kind::Certificate, self.load_certificate(instance).map(drop)),
            loaded => (Kind::State, loaded),
        };
        let mut kept = self.kept();
        let is_kept =
            kept.states.contains_key(&instance) && kept.certificates.contains_key(&instance) == has_certificate;
        match &loaded {
            // A failure is no damage if the state and its files were deleted during the check.
            Err(_) if !is_kept => return Some(Ok(Ok(0))),
            // A state that differs from the quorum's is reported elsewhere, where the checkpoint votes are compared.
            Err(Unusable::Defect(Defect::NotTheQuorums)) => return Some(Ok(Ok(bytes))),
            Err(Unusable::Defect(Defect::Chunk { file, .. })) => _ = kept.damaged_files.insert(*file),
            _ => {}
        }
        Some(self.classify(kind, instance, loaded.map(|()| bytes)))
    }

    /// Reads and verifies a stored state. Returns its file, origin and format, and the buffers whose concatenation is
    /// the state. With [`Loading::Verify`] the buffers may be left out.
    fn load_state(
        &self,
        instance: InstanceId,
        loading: Loading,
    ) -> Result<(StateFile, StateSource, Version, Vec<Bytes>), Unusable> {
        let extent = Extent::Listing(TABLE_BYTES_MAX);
        let Content { file, version, origin, bytes } =
            Kind::State.read(&*self.disk, self.group, instance, CONTENT_BYTES_MAX, extent)?;
        let (layout, parts) = match version {
            Version::Whole => (Layout::whole(instance, bytes.len(), Manifest::of(&bytes)?), vec![bytes]),
            Version::Listed => {
                let mut layout = Layout::decode(instance, bytes)?;
                layout.files.insert(instance, file.len()?);
                self.measure_files(&mut layout)?;
                // Reserve the buffer once, because growing it would hold a large state twice. The files' sizes cap the
                // reservation: the listed chunks may overlap in their files, so the list alone could claim any size.
                let capacity = layout.manifest.bytes().min(layout.files.values().sum());
                let mut whole = Vec::with_capacity(if loading == Loading::Whole { capacity as usize } else { 0 });
                let mut chunks = Vec::new();
                for (index, place) in (0..).zip(&layout.places) {
                    let defect = || Defect::Chunk { index, file: place.file };
                    let holder = file::open_chunks(&*self.disk, place.file)?.ok_or_else(defect)?;
                    let chunk = read_verified(&*holder, &layout, index)?.ok_or_else(defect)?;
                    match loading {
                        Loading::Whole => whole.extend_from_slice(&chunk),
                        Loading::Pieces => chunks.push(chunk.into()),
                        Loading::Verify => {}
                    }
                }
                (layout, if loading == Loading::Whole { vec![whole.into()] } else { chunks })
            }
        };
        if self.kept().certificates.get(&instance).is_some_and(|stable| stable.digest() != layout.manifest.digest()) {
            return Err(Defect::NotTheQuorums.into());
        }
        Ok((StateFile { file, layout: Arc::new(layout) }, origin, version, parts))
    }

    /// Records in `layout` the size of each file that holds one of its chunks, and checks that every chunk lies within
    /// its file.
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

    /// Loads the state that recovery starts from. With [`Loading::Pieces`] the application's snapshot is returned
    /// separately, and is empty in the checkpoint.
    fn load_newest(
        &self,
        instance: InstanceId,
        loading: Loading,
    ) -> Result<(StateFile, (Found, Vec<Bytes>)), Unusable> {
        let (state, origin, version, parts) = self.load_state(instance, loading)?;
        let (manifest, (sessions, mut pieces)) = (state.layout.manifest.clone(), split_chunks(parts.clone())?);
        if loading == Loading::Pieces && version == Version::Listed {
            *lock(&self.hashed) = Some(ChunkedState::from_verified(manifest.clone(), &parts));
        }
        let application =
            if loading == Loading::Whole { join_pieces(std::mem::take(&mut pieces)) } else { Bytes::new() };
        let checkpoint = Checkpoint { instance, sessions, application };
        Ok((state, (Found { checkpoint, manifest, origin, stable: None, older: Vec::new() }, pieces)))
    }

    fn load_certificate(&self, instance: InstanceId) -> Result<StableCheckpoint, Unusable> {
        let content = Kind::Certificate.read(&*self.disk, self.group, instance, CERTIFICATE_BYTES_MAX, Extent::All)?;
        let mut reader = Reader::new(content.bytes);
        let stable = StableCheckpoint::decode(&mut reader)?;
        reader.finish()?;
        if stable.instance() != instance {
            return Err(Defect::Name(stable.instance()).into());
        }
        Ok(stable)
    }
}

/// Most bytes of a certificate: a signature of every replica, and a margin.
const CERTIFICATE_BYTES_MAX: u64 = 64 << 10;
