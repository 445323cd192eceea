//! Packs and unpacks the frames of one connection, by the protocol that [`super::packing`] describes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use super::frame::{Frame, FrameError, LENGTH_BYTES, encode_frame};
use crate::dictionary::{Packer, UNPACKED_BYTES_MAX, UnpackError, Unpacker, unpacked_length};

/// The kind of a packed frame.
pub const PACKED: u8 = 127;

/// The kind of the control message which says that its sender reads packed frames.
pub const UNPACKS_NOTICE: u8 = 150;

/// A token bucket that bounds how far packed frames expand: it holds how many bytes of original frames may be sent
/// packed now. The reader counts every frame that the writer counts, so the reader's bucket never holds less.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bucket(pub(super) usize);

impl Bucket {
    pub(super) const FULL: Self = Self(UNPACKED_BYTES_MAX);

    /// How many bytes of unpacked frames each byte on the wire adds to the token bucket. Ordinary envelopes expand
    /// three to six times when unpacked.
    ///
    /// Part of the link protocol, like the size of a full bucket: a reader with less would refuse a correct writer.
    const EXPANSION_MAX: usize = 32;

    fn after_spending(self, original_bytes: usize) -> Option<Self> {
        self.0.checked_sub(original_bytes).map(Self)
    }

    pub(super) fn after_earning(self, payload_bytes: usize) -> Self {
        Self(self.0.saturating_add(payload_bytes.saturating_mul(Self::EXPANSION_MAX)).min(Self::FULL.0))
    }
}

/// The writer's state for packing frames.
#[derive(Debug)]
pub(super) struct Packing {
    pub(super) peer_unpacks: Arc<AtomicBool>,
    pub(super) announcement: Announcement,
    pub(super) packer: Packer,
    /// How many packed bytes were sent so far. A new certificate's number is its offset in that stream.
    pub(super) position: u64,
    pub(super) bucket: Bucket,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Announcement {
    AfterOffer,
    Due,
    Sent,
}

impl Packing {
    /// Returns `frame` as it is to be sent, packed if the other end can unpack. First appends to `before` the control
    /// message that says that this end can unpack, if that is due.
    pub(super) fn prepare(&mut self, frame: Bytes, before: &mut impl bytes::BufMut) -> Bytes {
        let peer_unpacks = self.peer_unpacks.load(Ordering::Relaxed);
        if self.announcement == Announcement::Due || self.announcement == Announcement::AfterOffer && peer_unpacks {
            before.put_slice(&encode_frame(UNPACKS_NOTICE, &[]));
            self.announcement = Announcement::Sent;
        }
        if peer_unpacks { self.pack(&frame).unwrap_or(frame) } else { frame }
    }

    fn pack(&mut self, frame: &[u8]) -> Option<Bytes> {
        let (length, content) = frame.split_first_chunk::<LENGTH_BYTES>()?;
        if u32::from_be_bytes(*length) as usize != content.len() {
            return None;
        }
        let mut packed = Vec::new();
        // Check the token bucket before packing. Packing adds certificates to the writer's dictionary, so a packed
        // frame must be sent, or the reader would lack them.
        let rest = self.bucket.after_spending(content.len());
        let Some(rest) = rest.filter(|_| self.packer.pack(content, self.position, &mut packed)) else {
            self.bucket = self.bucket.after_earning(content.len().saturating_sub(1));
            return None;
        };
        self.bucket = rest.after_earning(packed.len());
        self.position += packed.len() as u64;
        Some(encode_frame(PACKED, &[&packed]))
    }
}

/// The reader's state for unpacking frames.
#[derive(Debug)]
pub(super) struct Unpacking {
    pub(super) peer_unpacks: Arc<AtomicBool>,
    pub(super) unpacker: Unpacker,
    /// How many packed bytes were received so far. A new certificate's number is its offset in that stream.
    pub(super) position: u64,
    pub(super) bucket: Bucket,
}

impl Unpacking {
    /// Returns the original of a packed frame, and `None` for any other frame. A frame that is too long changes
    /// nothing, and can be read again.
    pub(super) fn on_frame(&mut self, kind: u8, payload: &[u8], bytes_max: usize) -> Result<Option<Frame>, FrameError> {
        if kind == UNPACKS_NOTICE {
            self.peer_unpacks.store(true, Ordering::Relaxed);
        }
        if kind != PACKED {
            self.bucket = self.bucket.after_earning(payload.len());
            return Ok(None);
        }
        let length = unpacked_length(payload)?;
        if length > bytes_max {
            return Err(FrameError::TooLong { length, bytes_max });
        }
        let rest = self.bucket.after_spending(length).ok_or(UnpackError::Malformed("frames expand too much"))?;
        self.bucket = rest.after_earning(payload.len());
        let mut content = Vec::new();
        self.unpacker.unpack(payload, self.position, &mut content)?;
        self.position += payload.len() as u64;
        let kind = *content.first().ok_or(FrameError::Empty)?;
        Ok(Some(Frame { kind, payload: Bytes::from(content).slice(1..) }))
    }
}
