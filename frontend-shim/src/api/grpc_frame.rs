//! The length-prefixed framing of gRPC messages.

use bytes::{BufMut, Bytes, BytesMut};

/// The gRPC frame around an encoded message: not compressed, four bytes of length.
pub(crate) fn frame(message: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(5 + message.len());
    put_frame(&mut out, message);
    out.freeze()
}

pub(crate) fn put_frame(out: &mut BytesMut, message: &[u8]) {
    out.put_u8(0);
    out.put_u32(message.len() as u32);
    out.put_slice(message);
}
