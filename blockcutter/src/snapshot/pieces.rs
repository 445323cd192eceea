//! The placement of a snapshot's large, *lasting* parts: config blocks and runs of envelope digests.
//!
//! Below [`Level::COMPACT`] they lie among the other fields. From that level on they follow all fields, each as a piece
//! that begins a chunk. The fields change with every checkpoint; the lasting parts keep their chunks and digests.

use bytes::Bytes;
use mod_smart::checkpoint::{Chunking, Snapshot};
use mod_smart::codec::{CodecError, Reader, Writer};

use crate::level::Level;
use crate::limits::{ORDERED_DIGESTS_MAX, PAGE_DIGESTS, REMEMBERED_DIGESTS_MAX, RUN_DIGESTS_MIN};
use crate::ordered::{EnvelopeDigest, OrderedDigests, Runs};

/// Writes a snapshot without copying its config blocks and arrays of envelope digests.
pub(super) struct PieceWriter {
    pub(super) fields: Writer,
    pieces: Vec<Bytes>,
    is_compact: bool,
    level: Level,
}

impl PieceWriter {
    pub(super) fn new(level: Level) -> Self {
        Self { fields: Writer::default(), pieces: Vec::new(), is_compact: !level.has_flat_snapshots(), level }
    }

    pub(super) fn config_block(&mut self, block: &Bytes) {
        self.fields.count(block.len());
        self.lasting(block.clone());
    }

    /// Writes a channel's digests of recently ordered envelopes. The compact format includes the evicted digests at the
    /// start of the first page, so that the page's bytes, and so its chunk, stay the same between checkpoints.
    pub(super) fn ordered(&mut self, runs: &Runs) {
        if self.is_compact {
            self.fields.count(runs.stored());
            if !self.level.has_fixed_duplicate_window() {
                self.fields.count(runs.len());
            }
            runs.sealed().for_each(|run| self.lasting(run.clone()));
        } else {
            self.fields.count(runs.len());
            runs.sealed_live().for_each(|run| self.lasting(run));
        }
        self.fields.raw(runs.loose());
    }

    pub(super) fn finish(mut self) -> Snapshot {
        if !self.is_compact {
            self.pieces.push(self.fields.finish());
            return Snapshot { pieces: self.pieces, chunking: Chunking::Fixed };
        }
        self.pieces.insert(0, self.fields.finish());
        Snapshot { pieces: self.pieces, chunking: Chunking::ByPiece }
    }

    fn lasting(&mut self, part: Bytes) {
        if !self.is_compact {
            self.pieces.push(std::mem::take(&mut self.fields).finish());
        }
        self.pieces.push(part);
    }
}

/// The unread rest of a snapshot's last section, which holds the config blocks and the envelope digests. `None` in
/// formats that put these among the other fields.
pub(super) struct LastingParts(Option<Bytes>);

impl LastingParts {
    /// Reads the total size of the snapshot's config blocks and envelope digests, and splits that section off the end
    /// of the reader.
    pub(super) fn split_off(reader: &mut Reader, level: Level) -> Result<Self, CodecError> {
        if level.has_flat_snapshots() {
            return Ok(Self(None));
        }
        let (bytes, mut rest) = (reader.u64()?, reader.rest());
        let fields = (rest.len() as u64).checked_sub(bytes).ok_or(CodecError::Truncated)?;
        *reader = Reader::new(rest.split_to(fields as usize));
        Ok(Self(Some(rest)))
    }

    pub(super) fn config_block(&mut self, reader: &mut Reader) -> Result<Bytes, CodecError> {
        match &mut self.0 {
            Some(lasting) => take(lasting, reader.u32()? as usize),
            None => reader.bytes(),
        }
    }

    /// Reads a channel's digests of recently ordered envelopes. `None` if a digest occurs twice.
    pub(super) fn ordered(&mut self, reader: &mut Reader, level: Level) -> Result<Option<OrderedDigests>, CodecError> {
        let stored = reader.u32()? as usize;
        let least = stored.min(ORDERED_DIGESTS_MAX);
        let kept = if level.has_fixed_duplicate_window() { least } else { reader.u32()? as usize };
        let evicted_max = if self.0.is_some() { PAGE_DIGESTS - 1 } else { 0 };
        if !(least..=stored.min(REMEMBERED_DIGESTS_MAX)).contains(&kept) || stored - kept > evicted_max {
            return Err(CodecError::Count(stored as u64));
        }
        let sealed = match &mut self.0 {
            Some(lasting) => take(lasting, (stored - stored % RUN_DIGESTS_MIN) * size_of::<EnvelopeDigest>())?,
            None => Bytes::new(),
        };
        let (sealed, _) = sealed.as_chunks();
        let (evicted, live) = sealed.split_at(stored - kept);
        let mut ordered = OrderedDigests::after(evicted);
        for digest in live.iter().copied().map(Ok).chain((sealed.len()..stored).map(|_| reader.array())) {
            if !ordered.insert_keeping(digest?, REMEMBERED_DIGESTS_MAX) {
                return Ok(None);
            }
        }
        Ok(Some(ordered))
    }
}

fn take(lasting: &mut Bytes, bytes: usize) -> Result<Bytes, CodecError> {
    if bytes > lasting.len() { Err(CodecError::Truncated) } else { Ok(lasting.split_to(bytes)) }
}
