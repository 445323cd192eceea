//! In which checkpoint files, and at which offsets, the chunks of a stored state are.
//!
//! The file of a state that is chunked with `Chunking::ByPiece` lists all chunks, but holds only those that the state
//! does not reuse from older files:
//!
//! ```text
//! count u32 | count times (digest 32 | file u64 | offset u64 | length u32) | own chunks
//! ```
//!
//! `file` is the instance of the checkpoint that wrote the chunk. A file is used only while at least half of it is
//! needed. So dead chunks at most double the space that a state takes, and moving live ones at most doubles the writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use mod_smart::checkpoint::{ChunkedState, Manifest};
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::limits::{STATE_CHUNK_BYTES, STATE_CHUNKS_MAX};
use mod_smart::{Digest, InstanceId};

use super::file::{HEAD_BYTES, OVERHEAD_BYTES};
use crate::disk::{DiskError, DiskFile};

/// The digests and the storage locations of a state's chunks, in the order of the state.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) manifest: Manifest,
    pub(super) places: Vec<Place>,
    /// The size of the state's own file, and of each file that it takes chunks from.
    pub(super) files: BTreeMap<InstanceId, u64>,
}

/// The open file of a stored state, and where the state's chunks are. The content was verified once.
#[derive(Clone, Debug)]
pub(super) struct StateFile {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) layout: Arc<Layout>,
}

/// The location of a chunk: the checkpoint whose file holds it, and the byte range in that file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) file: InstanceId,
    pub(super) offset: u64,
    pub(super) bytes: u32,
}

impl Layout {
    /// The layout of a file that holds a whole state of this size.
    pub(super) fn whole(file: InstanceId, bytes: usize, manifest: Manifest) -> Self {
        let place = |start: usize| Place {
            file,
            offset: (HEAD_BYTES + start) as u64,
            bytes: STATE_CHUNK_BYTES.min(bytes - start) as u32,
        };
        let places = (0..bytes).step_by(STATE_CHUNK_BYTES).map(place).collect();
        Self { manifest, places, files: BTreeMap::from([(file, OVERHEAD_BYTES + bytes as u64)]) }
    }

    /// Lays out a state so that it reuses as many chunks as it can from the files of the older state `donor`, as far as
    /// `is_usable` allows them. Also returns the content of the new state's own file.
    pub(super) fn listed(
        file: InstanceId,
        state: &ChunkedState,
        donor: Option<&Self>,
        is_usable: impl Fn(InstanceId) -> bool,
    ) -> (Self, Vec<Bytes>) {
        let manifest = state.manifest().clone();
        let (reusable, mut files) = donor.map(|donor| donor.offer(&manifest, is_usable)).unwrap_or_default();
        let table_bytes = 4 + ENTRY_BYTES * manifest.chunks();
        let (mut table, mut content, mut places) = (Writer::with_capacity(table_bytes), Vec::new(), Vec::new());
        let mut end = (HEAD_BYTES + table_bytes) as u64;
        table.count(manifest.chunks());
        for (digest, parts) in manifest.digests().iter().zip(state.chunks()) {
            let place = reusable.get(digest).copied().unwrap_or_else(|| {
                let place = Place { file, offset: end, bytes: parts.iter().map(Bytes::len).sum::<usize>() as u32 };
                content.extend_from_slice(parts);
                end += u64::from(place.bytes);
                place
            });
            table.raw(&digest.0);
            table.u64(place.file.0);
            table.u64(place.offset);
            table.u32(place.bytes);
            places.push(place);
        }
        content.insert(0, table.finish());
        files.insert(file, end - HEAD_BYTES as u64 + OVERHEAD_BYTES);
        (Self { manifest, places, files }, content)
    }

    /// Decodes the list of chunks at the start of a state file's content. The caller must fill in the file sizes,
    /// `files`.
    pub(super) fn decode(file: InstanceId, content: Bytes) -> Result<Self, CodecError> {
        let entries = Reader::new(content).list(STATE_CHUNKS_MAX, ENTRY_BYTES, |reader| {
            let digest = Digest(reader.array()?);
            let place = Place { file: InstanceId(reader.u64()?), offset: reader.u64()?, bytes: reader.u32()? };
            match place {
                _ if place.file > file => Err(CodecError::Count(place.file.0)),
                _ if place.bytes as usize > STATE_CHUNK_BYTES => Err(CodecError::Count(place.bytes.into())),
                _ => Ok((digest, place)),
            }
        })?;
        let (digests, places): (Vec<_>, Vec<_>) = entries.into_iter().unzip();
        let manifest = Manifest::new(places.iter().map(|place| u64::from(place.bytes)).sum(), digests)?;
        Ok(Self { manifest, places, files: BTreeMap::new() })
    }

    /// The stored chunks that a new state with the manifest `wanted` should reuse from this layout, and the sizes of
    /// their files. A file qualifies only if the new state needs at least half of it.
    fn offer(
        &self,
        wanted: &Manifest,
        is_usable: impl Fn(InstanceId) -> bool,
    ) -> (BTreeMap<Digest, Place>, BTreeMap<InstanceId, u64>) {
        let stored: BTreeMap<_, _> = self.manifest.digests().iter().zip(&self.places).collect();
        let mut offered: BTreeMap<_, _> =
            wanted.digests().iter().filter_map(|digest| Some((*digest, **stored.get(digest)?))).collect();
        let mut needed = BTreeMap::<InstanceId, u64>::new();
        offered.values().for_each(|place| *needed.entry(place.file).or_default() += u64::from(place.bytes));
        let mut files = self.files.clone();
        files.retain(|file, size| is_usable(*file) && needed.get(file).is_some_and(|needed| 2 * needed >= *size));
        offered.retain(|_, place| files.contains_key(&place.file));
        (offered, files)
    }
}

/// Reads chunk `index` of a state from the file that holds it. `None` if the file is too short or the chunk's digest
/// does not match.
pub(super) fn read_verified(file: &dyn DiskFile, layout: &Layout, index: u32) -> Result<Option<Vec<u8>>, DiskError> {
    let place = layout.places[index as usize];
    if place.offset.saturating_add(place.bytes.into()) > file.len()? {
        return Ok(None);
    }
    let mut chunk = vec![0; place.bytes as usize];
    file.read_at(place.offset, &mut chunk)?;
    Ok(layout.manifest.has(index, &chunk).then_some(chunk))
}

const ENTRY_BYTES: usize = 32 + 8 + 8 + 4;

/// The size limit of the list of chunks at the start of a state file.
pub(super) const TABLE_BYTES_MAX: u64 = (4 + ENTRY_BYTES * STATE_CHUNKS_MAX) as u64;
