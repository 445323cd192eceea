//! A single frame: its encoding, its size limit, and why it may be unreadable.

use std::io;

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::dictionary::UnpackError;

/// A frame as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The type of the frame. Each protocol defines its own kinds.
    pub kind: u8,
    /// Everything after the kind.
    pub payload: Bytes,
}

/// Why no frame could be read.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The connection failed or ended inside a frame.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The announced length is 0, so the frame lacks even the byte for its kind.
    #[error("a frame of no bytes")]
    Empty,
    /// The announced length is above the bound.
    #[error("a frame of {length} bytes, {bytes_max} are allowed")]
    TooLong {
        /// The length that the sender announced.
        length: usize,
        /// The most that this reader accepts.
        bytes_max: usize,
    },
    /// A frame in which certificates are [replaced by numbers](super::packing) cannot be restored.
    #[error(transparent)]
    Packed(#[from] UnpackError),
}

/// The bytes of a frame whose payload is these parts, one after the other. They can go to any number of connections
/// without a copy.
///
/// # Panics
/// The payload is longer than [`FRAME_BYTES_MAX`], which the application's bounds must exclude.
#[must_use]
pub fn encode_frame(kind: u8, parts: &[&[u8]]) -> Bytes {
    let payload_bytes = parts.iter().map(|part| part.len()).sum();
    let head = frame_head(kind, payload_bytes);
    let mut frame = BytesMut::with_capacity(head.len() + payload_bytes);
    frame.put_slice(&head);
    for part in parts {
        frame.put_slice(part);
    }
    frame.freeze()
}

/// The length and kind that precede a payload of `payload_bytes` bytes.
///
/// # Panics
/// The frame would be longer than [`FRAME_BYTES_MAX`].
#[must_use]
pub fn frame_head(kind: u8, payload_bytes: usize) -> [u8; LENGTH_BYTES + 1] {
    let length = 1 + payload_bytes;
    assert!(length <= FRAME_BYTES_MAX, "a frame of {length} bytes");
    let mut head = [kind; LENGTH_BYTES + 1];
    head[..LENGTH_BYTES].copy_from_slice(&(length as u32).to_be_bytes());
    head
}

/// Most bytes of a frame after its length: a payload of 100 MiB and its overhead.
pub const FRAME_BYTES_MAX: usize = 110 << 20;

pub(super) const LENGTH_BYTES: usize = 4;
