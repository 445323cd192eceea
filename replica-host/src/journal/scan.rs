//! Scans a segment, telling a torn write from damage.
//!
//! A commit that a power loss interrupted leaves any of its sectors behind, in any order. It was never acknowledged, so
//! the journal is cut off at its first bad frame. Bytes that a later commit follows were durable, so a bad frame there
//! is damage. Each frame records how far the segment was synced when it was written, which tells the two apart.

use std::sync::Arc;

use bytes::Bytes;

use crate::disk::DiskError;
use crate::journal::frame::{HEAD_BYTES, Position};
use crate::journal::limits::SCAN_BYTES;
use crate::journal::segment::{SEGMENT_HEAD_BYTES, Segment};

/// Reads the frames of a segment in order.
#[derive(Debug)]
pub(crate) struct Scan {
    segment: Arc<Segment>,
    /// The offset at which the scan stops: the end of the file, or of its committed part.
    end: u32,
    offset: u32,
    /// The offset of the previous frame, or 0 for the head of the segment.
    before: u32,
    /// The offset up to which the frames read so far say that the segment was synced.
    synced: u32,
    /// The checksum of the previous frame, which the next frame must name as its predecessor.
    chain: Option<u32>,
    window: Vec<u8>,
    window_start: u32,
}

/// What the scan finds next.
#[derive(Debug)]
pub(crate) enum Step<Payload = Bytes> {
    /// A good frame.
    Frame(Position, Payload),
    /// The end of the scanned range, exactly behind a frame.
    End,
    /// Bytes that are no good frame: damage, or a torn write.
    Bad(Bad),
}

/// An offset in a segment at which the scan expected a frame and found damage or a torn write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bad {
    pub(crate) offset: u32,
    pub(crate) reason: &'static str,
    /// The first byte that may differ from what was written. If the checksum chain is broken, that is the start of the
    /// previous frame.
    suspect: u32,
}

impl Scan {
    /// Reads a segment from its first frame up to `end`.
    pub(crate) fn new(segment: Arc<Segment>, end: u32) -> Self {
        let chain = Some(segment.chain);
        let first = SEGMENT_HEAD_BYTES as u32;
        Self { segment, end, offset: first, before: 0, synced: 0, chain, window: Vec::new(), window_start: 0 }
    }

    /// Where the next frame would begin.
    pub(crate) const fn offset(&self) -> u32 {
        self.offset
    }

    /// The offset up to which the frames read so far say that the segment was synced.
    pub(crate) const fn synced(&self) -> u32 {
        self.synced
    }

    /// The checksum that the next frame must name as its predecessor: that of the last frame read, or at first the one
    /// in the segment's head.
    pub(crate) fn chain(&self) -> u32 {
        self.chain.unwrap_or(self.segment.chain)
    }

    pub(crate) const fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    /// Reads the next frame. At the end or at a bad frame the scan does not advance, so further calls give the same
    /// result.
    pub(crate) fn step(&mut self) -> Result<Step, DiskError> {
        self.advance(Bytes::copy_from_slice)
    }

    /// Verifies the next frame without copying its payload.
    pub(crate) fn verify_next(&mut self) -> Result<Step<()>, DiskError> {
        self.advance(|_| ())
    }

    fn advance<Payload>(&mut self, take: fn(&[u8]) -> Payload) -> Result<Step<Payload>, DiskError> {
        let (offset, stamp) = (self.offset, self.segment.stamp);
        let left = self.end.saturating_sub(offset) as usize;
        if left == 0 {
            return Ok(Step::End);
        }
        let bad = |reason| Ok(Step::Bad(Bad { offset, reason, suspect: offset }));
        let head = match stamp.head(self.view(offset, HEAD_BYTES.min(left))?, left.saturating_sub(HEAD_BYTES) as u64) {
            Ok(head) => head,
            Err(reason) => return bad(reason),
        };
        let bytes = HEAD_BYTES + head.length as usize;
        let payload = &self.view(offset, bytes)?[HEAD_BYTES..];
        if !stamp.is_intact(offset, head, payload) {
            return bad("the checksum of a record does not match");
        }
        let payload = take(payload);
        if self.chain.is_some_and(|chain| chain != head.previous) {
            let reason = "a record does not follow the one before it";
            return Ok(Step::Bad(Bad { offset, reason, suspect: self.before }));
        }
        self.chain = Some(head.checksum);
        self.synced = self.synced.max(head.synced).min(offset);
        self.before = offset;
        self.offset += bytes as u32;
        Ok(Step::Frame(Position { segment: self.segment.number, offset, length: head.length }, payload))
    }

    /// Whether the bad bytes had been synced, so that they are damage and not a torn write. True if any later frame
    /// says that the segment was synced beyond them when that frame was written.
    pub(crate) fn was_synced(&mut self, bad: &Bad) -> Result<bool, DiskError> {
        let (end, mark) = (self.end, self.segment.stamp.mark);
        let mut at = bad.offset;
        while at < end && (end - at) as usize >= HEAD_BYTES {
            let left = (end - at) as usize;
            let window = self.view(at, left.min(SCAN_BYTES))?;
            let heads = window.len() - HEAD_BYTES + 1;
            let Some(found) = window[..heads + mark.len() - 1].windows(mark.len()).position(|four| four == mark) else {
                at += heads as u32;
                continue;
            };
            at += found as u32;
            if self.claims_sync_beyond(bad.suspect, at)? {
                return Ok(true);
            }
            at += 1;
        }
        Ok(false)
    }

    /// Whether an intact frame begins at offset `at` and says that the byte at `suspect` was synced before the frame
    /// was written. The frame's link to its predecessor is not checked.
    fn claims_sync_beyond(&mut self, suspect: u32, at: u32) -> Result<bool, DiskError> {
        let stamp = self.segment.stamp;
        let space = u64::from(self.end - at) - HEAD_BYTES as u64;
        let Ok(head) = stamp.head(self.view(at, HEAD_BYTES)?, space) else { return Ok(false) };
        if head.synced <= suspect {
            return Ok(false);
        }
        let frame = self.view(at, HEAD_BYTES + head.length as usize)?;
        Ok(stamp.is_intact(at, head, &frame[HEAD_BYTES..]))
    }

    /// The `bytes` bytes at `offset` of the segment, read through the scan's buffer. They must lie before the end of
    /// the scan.
    fn view(&mut self, offset: u32, bytes: usize) -> Result<&[u8], DiskError> {
        let held = u64::from(self.window_start)..u64::from(self.window_start) + self.window.len() as u64;
        if !(held.contains(&u64::from(offset)) && u64::from(offset) + bytes as u64 <= held.end) {
            let most = (self.end - offset) as usize;
            self.window.truncate(SCAN_BYTES);
            self.window.shrink_to(SCAN_BYTES);
            self.window.resize(bytes.max(SCAN_BYTES).min(most), 0);
            self.segment.file.read_at(u64::from(offset), &mut self.window)?;
            self.window_start = offset;
        }
        let start = (offset - self.window_start) as usize;
        Ok(&self.window[start..start + bytes])
    }
}
