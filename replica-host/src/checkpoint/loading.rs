//! Reads stored states and certificates, and verifies them.

use std::sync::Arc;

use bytes::Bytes;
use mod_smart::InstanceId;
use mod_smart::checkpoint::{Manifest, StableCheckpoint, split_state};
use mod_smart::codec::Reader;

use super::file::{self, Content, Defect, Kind, Origin, Unusable, Version};
use super::layout::Layout;
use super::{CONTENT_BYTES_MAX, Checkpoint, CheckpointError, CheckpointStore, DamagedFile, Found, StateFile};
use crate::disk::{DiskError, DiskFile, unknown_format};

/// What a stored state is loaded for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Loading {
    Read,
    Verify,
}

impl CheckpointStore {
    /// Verifies a state. With [`Loading::Verify`] its bytes may be left out.
    pub(super) fn load_state(
        &self,
        instance: InstanceId,
        loading: Loading,
    ) -> Result<(StateFile, Origin, Bytes), Unusable> {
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

    pub(super) fn load_newest(&self, instance: InstanceId) -> Result<(StateFile, Found), Unusable> {
        let (state, origin, bytes) = self.load_state(instance, Loading::Read)?;
        let (sessions, application) = split_state(bytes)?;
        let (checkpoint, manifest) = (Checkpoint { instance, sessions, application }, state.layout.manifest.clone());
        Ok((state, Found { checkpoint, manifest, origin, stable: None, older: Vec::new() }))
    }

    pub(super) fn load_certificate(&self, instance: InstanceId) -> Result<StableCheckpoint, Unusable> {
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

/// Reads a chunk of a layout from the file that holds it; none if the file is too short or holds other bytes.
pub(super) fn read_verified(file: &dyn DiskFile, layout: &Layout, index: u32) -> Result<Option<Vec<u8>>, DiskError> {
    let place = layout.places[index as usize];
    if place.offset.saturating_add(place.bytes.into()) > file.len()? {
        return Ok(None);
    }
    let mut chunk = vec![0; place.bytes as usize];
    file.read_at(place.offset, &mut chunk)?;
    Ok(layout.manifest.has(index, &chunk).then_some(chunk))
}

/// Most bytes of a certificate: a signature of every replica, and room.
const CERTIFICATE_BYTES_MAX: u64 = 64 << 10;
